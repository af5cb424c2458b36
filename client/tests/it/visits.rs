//! What handlers do with a session beside its values, and what overlapping requests make of it.

use crate::{
    browser::Browser,
    region::{client, shared},
};
use axum::{
    Router,
    extract::{Path, State},
    http::StatusCode,
    routing::get,
};
use sojourn_client::{
    Client, Error, Filter, MemoryStore,
    web::{Session, SessionError, SojournLayer},
};
use std::time::Duration;

type Tested = Result<(), SessionError>;

const DAY: Duration = Duration::from_secs(86_400);

/// A region's nodes, and memory.
async fn both(namespace: &str) -> [Client; 2] {
    [client(namespace).await, Client::in_memory()]
}

async fn changes_password(State(client): State<Client>, session: Session) -> Tested {
    tokio::time::sleep(Duration::from_millis(5)).await;
    client.revoke("ada").await?;
    session.login("ada").await
}

#[tokio::test]
async fn a_login_does_not_outlive_a_logout_that_came_while_the_password_was_checked() -> Tested {
    for client in both("checked").await {
        let layer = SojournLayer::new(client.clone());
        let (slow, other) = (layer.first_visit(), layer.first_visit());
        other.login("ada").await?;
        tokio::time::sleep(Duration::from_millis(20)).await;
        other.log_out_everywhere().await?;
        slow.insert("role", "admin").await?;
        let refused = slow.login("ada").await;
        assert!(matches!(refused, Err(SessionError::Store(Error::Revoked { .. }))), "{refused:?}");
        assert_eq!(slow.next_request().await?.keys().await?, [""; 0], "nothing of the login is saved");
        slow.login(&"bob".to_owned()).await?;

        // Whoever has logged the user out may log in again, and so may all who come later.
        other.login("ada").await?;
        layer.first_visit().login("ada").await?;
        let app = Router::new().route("/", get(changes_password)).with_state(client.clone()).layer(layer);
        Browser::new(&app).text("/").await;
        assert_eq!(client.count(Filter::all().user("ada")).await?.sessions, 1);
    }
    Ok(())
}

#[tokio::test]
async fn two_logins_with_one_cookie_end_with_one_session() -> Tested {
    for client in both("twice").await {
        let visitor = SojournLayer::new(client).first_visit();
        visitor.insert("cart", ["apple"]).await?;
        let mut requests = Vec::new();
        for _ in 0..4 {
            requests.push(visitor.next_request().await?);
        }
        let [first, early, late, stranger] = &requests[..] else { panic!("four") };
        early.user().await?;
        for request in [first, early, late] {
            request.login("ada").await?;
            assert_eq!(request.cookie().await?, first.cookie().await?);
            assert_eq!(request.next_request().await?.get("cart").await?, Some(["apple".to_owned()]));
        }
        assert_eq!(late.devices().await?.len(), 1);
        stranger.login("eve").await?;
        assert_eq!(stranger.keys().await?, [""; 0], "who has planted the id gets nothing");
    }
    Ok(())
}

#[tokio::test]
async fn another_id_keeps_user_and_values_and_clearing_keeps_the_user() -> Tested {
    for client in both("renewed").await {
        let before = SojournLayer::new(client).first_visit();
        before.renew_id().await?;
        before.insert("b", 1).await?;
        before.remember(DAY).await?;
        before.login("ada").await?;
        let (session, stolen) = (before.next_request().await?, before.next_request().await?);
        session.renew_id().await?;
        session.insert("a", 2).await?;
        session.renew_id().await?;
        assert_eq!(stolen.user().await?, None);
        let session = session.next_request().await?;
        assert_eq!(session.keys().await?, ["a", "b"]);
        session.clear().await?;
        let session = session.next_request().await?;
        assert_eq!((session.keys().await?.len(), session.user().await?.as_deref()), (0, Some("ada")));
    }
    Ok(())
}

async fn remember(session: Session, Path(days): Path<u32>) -> Tested {
    session.remember((days > 0).then(|| DAY * days)).await
}

#[tokio::test]
async fn a_visitor_who_is_remembered_outlives_the_browser_and_the_others() {
    let store = MemoryStore::new();
    let layer = SojournLayer::new(store.client());
    let app = crate::web::app(layer.clone()).route("/remember/{days}", get(remember).layer(layer));
    let mut browser = Browser::new(&app);
    let lasts =
        async |browser: &mut Browser, path: &str| browser.get(path).await.cookies[0].contains("Max-Age=34560000");
    assert!(!lasts(&mut browser, "/set/a/1").await);
    assert!(lasts(&mut browser, "/remember/7").await && lasts(&mut browser, "/login/ada/phone").await);
    store.skip(DAY * 6);
    assert!(!lasts(&mut browser, "/remember/0").await && lasts(&mut browser, "/remember/7").await);
    store.skip(DAY * 6);
    assert_eq!(browser.text("/set/a/2").await + &browser.text("/user").await, "ada");
    store.skip(DAY * 8);
    assert_eq!(browser.text("/user").await, "-");
}

#[tokio::test]
async fn messages_are_shown_once_and_in_order() -> Tested {
    let session = Session::in_memory();
    session.flash("first").await?;
    let tabs = [session.next_request().await?, session.next_request().await?];
    for tab in &tabs {
        tab.flash("of a tab").await?;
    }
    tabs[0].flash(7).await?;
    tabs[0].save().await?;
    let page = tabs[1].next_request().await?;
    assert_eq!(page.take_flashes::<String>().await?, ["first", "of a tab", "of a tab"]);
    let page = page.next_request().await?;
    assert_eq!((page.take_flashes::<String>().await?.len(), page.keys().await?.len()), (0, 0));
    for number in 0..40 {
        page.flash(number).await?;
    }
    assert_eq!(page.take_flashes::<u32>().await?, Vec::from_iter(8..40));
    Ok(())
}

#[tokio::test]
async fn a_form_counts_only_with_a_token_of_its_visitor() {
    let client = Client::in_memory();
    let layer = SojournLayer::new(client.clone());
    let forms = Router::new().route("/form", get(async |session: Session| session.csrf_token().await)).route(
        "/send/{token}",
        get(async |session: Session, Path(token): Path<String>| session.check_csrf_token(&token).await),
    );
    let app = crate::web::app(layer.clone()).merge(forms.layer(layer));
    let (mut browser, mut other) = (Browser::new(&app), Browser::new(&app));
    let counts = async |browser: &mut Browser, token: &str| match browser.get(&format!("/send/{token}")).await.status {
        StatusCode::FORBIDDEN => false,
        status => status.is_success() || panic!("{status}"),
    };
    let (early, foreign) = (browser.text("/form").await, other.text("/form").await);
    assert_ne!(early, browser.text("/form").await);
    assert_eq!(client.count(Filter::all()).await.expect("counted").sessions, 0, "a form begins no session");
    browser.text("/set/cart/apple").await;
    let later = browser.text("/form").await;
    for (token, is_good) in [(&*early, true), (&later, true), (&foreign, false), ("x", false), (&later[..40], false)] {
        assert_eq!(counts(&mut browser, token).await, is_good, "{token}");
    }
    assert!(!counts(&mut Browser::new(&app), &early).await);
    browser.text("/login/ada/phone").await;
    let own = browser.text("/form").await;
    for (token, is_good) in [(&early, false), (&later, false), (&own, true)] {
        assert_eq!(counts(&mut browser, token).await, is_good, "{token}");
    }
}

#[tokio::test]
async fn a_device_is_named_by_its_browser_and_country() {
    let layer = SojournLayer::new(client("named").await).client_address(|_, _| "81.2.69.142".parse().ok());
    let name = async |session: Session| Ok::<_, SessionError>(session.devices().await?[0].name());
    let mut browser = Browser::new(&crate::web::app(layer.clone()).route("/name", get(name).layer(layer)));
    browser.text("/login/ada/laptop").await;
    assert_eq!(browser.text("/name").await, "Firefox on Linux (GB)");
}

#[tokio::test]
async fn an_administrator_acts_as_a_user_and_the_audit_log_knows() -> Tested {
    let client = client("impersonated").await;
    let layer = SojournLayer::new(client.clone());
    let (admin, ada) = (layer.first_visit(), layer.first_visit());
    assert!(admin.impersonate("ada").await.is_err(), "nobody is logged in");
    admin.login("root").await?;
    ada.login("ada").await?;
    let who = async |session: &Session| {
        let next = session.next_request().await?;
        Ok::<_, SessionError>([next.user().await?, next.impersonator().await?].map(Option::unwrap_or_default))
    };
    admin.impersonate("ada").await?;
    assert_eq!((who(&admin).await?, ada.devices().await?.len()), (["ada", "root"].map(String::from), 1));
    admin.stop_impersonating().await?;
    assert_eq!(who(&admin).await?, ["root", ""]);
    admin.impersonate("ada").await?;
    client.revoke("root").await?;
    assert_eq!((who(&admin).await?, who(&ada).await?), (["", ""].map(String::from), ["ada", ""].map(String::from)));

    let has = |line: &str, parts: &[&str]| parts.iter().all(|part| line.contains(part));
    let began = [r#""session.impersonate""#, r##""by":"#"##, r##""user":"#"##, r#""done""#];
    for parts in [&began[..], &["session.impersonate-end"]] {
        shared().await.until_audited(|line| has(line, parts)).await;
    }
    Ok(())
}
