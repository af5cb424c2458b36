//! An application whose store cannot be reached: it says so, or goes on with temporary sessions.

use crate::{
    browser::Browser,
    region::{Region, SOON, connect_hasty, live},
    web::app,
};
use axum::http::StatusCode;
use sojourn_client::{
    Client, MemoryStore, Read,
    web::{Degraded, Recovery, Session, SessionError, SojournLayer},
};
use std::time::{Duration, Instant};

const KEPT: &str = "session-kept";

/// Gets a page until the store is back.
async fn until_back(browser: &mut Browser, path: &str) -> String {
    let began = Instant::now();
    loop {
        let answer = browser.get(path).await;
        if answer.status == StatusCode::OK && !answer.response.headers().contains_key("x-session-degraded") {
            return answer.text;
        }
        assert!(began.elapsed() < SOON, "the store is back in time for {path}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn choose(session: Session) -> Result<String, SessionError> {
    let cart: Option<String> = session.kept("cart").await?;
    let before: Option<String> = session.get("cart").await?;
    session.merge_kept().await?;
    Ok(format!("{cart:?} {before:?}"))
}

#[tokio::test]
async fn without_a_store_an_application_says_so_or_goes_on() {
    let mut region = Region::start_sharded(1).await;
    let client = connect_hasty(region.builder("default").deadline(Duration::from_secs(2))).await;
    let layer = SojournLayer::new(client).without_https();
    let degraded = |recovery| {
        let degraded = Degraded::new([7; 32]).expect("a long secret").on_recovery(recovery);
        layer.clone().degraded(degraded.patience(Duration::from_millis(500)))
    };
    let choosing =
        |recovery| app(degraded(recovery)).route("/choose", axum::routing::get(choose).layer(degraded(recovery)));
    let asks = choosing(Recovery::Ask);
    let mut strict = Browser::new(&app(layer.clone()));
    let mut going_on =
        [Browser::new(&choosing(Recovery::Merge)), Browser::new(&app(degraded(Recovery::Drop))), Browser::new(&asks)];
    until_back(&mut strict, "/set/cart/apple").await;
    for browser in &mut going_on {
        until_back(browser, "/set/cart/apple").await;
        until_back(browser, "/add/book").await;
    }
    let mut newcomer = Browser::new(&app(degraded(Recovery::Merge)));
    let mut asked_newcomer = Browser::new(&asks);

    region.kill_all();
    for path in ["/read/cart", "/set/cart/pear", "/logout"] {
        assert_eq!(strict.get(path).await.status, StatusCode::SERVICE_UNAVAILABLE, "{path}");
    }
    assert_eq!(strict.get("/plain").await.status, StatusCode::OK, "who needs no session needs no store");
    for browser in going_on.iter_mut().chain([&mut newcomer, &mut asked_newcomer]) {
        assert_eq!(browser.text("/read/cart").await, "-");
        let answer = browser.get("/set/cart/pear").await;
        assert_eq!(answer.status, StatusCode::OK);
        assert_eq!(answer.response.headers()["x-session-degraded"], "true");
        assert!(!browser.cookies[KEPT].contains("pear"), "it is sealed");
        assert_eq!(browser.text("/add/pen").await + &browser.text("/read/cart").await, "pear");
        assert_eq!(browser.get("/login/ada/phone").await.status, StatusCode::SERVICE_UNAVAILABLE);
        let large = browser.get(&format!("/set/large/{}", "x".repeat(4_000))).await;
        assert_eq!(large.status, StatusCode::SERVICE_UNAVAILABLE, "the browser cannot keep it");
    }

    region.start_all().await;
    let [merges, drops, asks] = &mut going_on;
    assert_eq!(until_back(&mut strict, "/read/cart").await, "apple");
    assert_eq!(until_back(merges, "/articles").await, "book pen");
    assert_eq!(until_back(merges, "/read/cart").await, "apple", "it was not read, so it is not replaced");
    until_back(merges, "/drop/pen").await;
    assert_eq!(until_back(merges, "/choose").await, "Some(\"pear\") Some(\"apple\")");
    assert_eq!(until_back(merges, "/articles").await, "book", "it is merged once");
    assert_eq!(until_back(&mut newcomer, "/read/cart").await, "pear");
    assert_eq!(until_back(&mut newcomer, "/read/at").await, "-", "nothing of a login that failed is kept");
    assert_eq!(until_back(drops, "/read/cart").await, "apple");
    assert_eq!(until_back(asks, "/read/cart").await, "apple");
    assert!(!merges.cookies.contains_key(KEPT) && !drops.cookies.contains_key(KEPT) && asks.cookies.contains_key(KEPT));
    assert_eq!(until_back(asks, "/choose").await, "Some(\"pear\") Some(\"apple\")");
    assert_eq!((&*until_back(asks, "/read/cart").await, asks.cookies.contains_key(KEPT)), ("pear", false));
    assert_eq!(until_back(asks, "/articles").await, "book pen");
    assert_eq!(until_back(merges, "/read/cart").await, "pear", "it is saved");
    // What waits for a decision goes along when the session begins, and when somebody logs in.
    for path in ["/set/a/1", "/login/ada/phone", "/read/a"] {
        until_back(&mut asked_newcomer, path).await;
    }
    assert_eq!(until_back(&mut asked_newcomer, "/choose").await, "Some(\"pear\") None");
}

#[tokio::test]
async fn visitors_of_a_lost_region_stay_logged_in_and_keep_their_carts() {
    let [mut na, eu] = Region::start_world([("na", 2), ("eu", 1)]).await;
    let client = connect_hasty(Client::builder([na.address(0), eu.address(0)]).deadline(SOON)).await;
    let in_na = na.builder("default").connect().await.expect("connected");
    let mut visitor = Browser::new(&app(SojournLayer::new(in_na).without_https()));
    for path in ["/add/book", "/add/lamp", "/login/ada/phone"] {
        visitor.text(path).await;
    }
    let degraded = Degraded::new([7; 32]).expect("a long secret");
    let site = Browser::new(&app(SojournLayer::new(client).without_https().degraded(degraded)));
    let mut browser = site.with("session", &visitor.cookies["session"]);
    let (in_eu, id) =
        (eu.builder("default").connect().await.expect("connected"), visitor.cookies["session"].as_str().into());
    let (began, stale) = (Instant::now(), in_eu.reads(Read::Stale { max_age: SOON }));
    // Only a leader that has heard the home knows how old its copies are, and a lead may be on its way as the home stops.
    loop {
        while live(&stale, &id).await.age_ms == 0 {
            assert!(began.elapsed() < SOON, "the copy answers in time");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        na.stop_all().await;
        // Until then the copy is as good as its home.
        tokio::time::sleep(Duration::from_secs(2)).await;
        if tokio::time::timeout(Duration::from_secs(1), stale.get(&id)).await.is_ok() {
            break;
        }
        na.revive_all().await;
    }
    assert_eq!(until_back(&mut browser, "/user").await, "ada");
    for path in ["/drop/book", "/add/pen"] {
        // On a busy machine the copy may come too late for a request.
        while browser.text(path).await + &browser.text("/user").await != "ada" {}
    }
    let answer = browser.get("/articles").await;
    assert_eq!((&*answer.text, answer.response.headers().contains_key("x-session-degraded")), ("lamp pen", true));

    na.revive_all().await;
    assert_eq!(
        (&*until_back(&mut browser, "/articles").await, browser.cookies.contains_key(KEPT)),
        ("lamp pen", false)
    );
    assert_eq!(visitor.text("/articles").await, "lamp pen");
}

#[tokio::test]
async fn what_was_read_from_a_session_ends_with_it() {
    let store = MemoryStore::new();
    let degraded = Degraded::new([7; 32]).expect("a long secret").patience(Duration::from_millis(300));
    let layer = SojournLayer::new(store.client()).without_https().degraded(degraded);
    let down = store.clone();
    let fails_midway = async move |session: Session| {
        session.user().await?;
        down.set_down(true);
        session.update("articles", |all: &mut Vec<String>| all.push("pen".to_owned())).await
    };
    let mut browser = Browser::new(&app(layer.clone()).route("/midway", axum::routing::get(fails_midway).layer(layer)));
    for path in ["/add/book", "/login/ada/phone", "/midway", "/set/theme/dark"] {
        browser.text(path).await;
    }
    assert_eq!(browser.text("/articles").await, "book pen");
    store.set_down(false);
    store.client().revoke("ada").await.expect("revoked");
    assert_eq!(until_back(&mut browser, "/articles").await + &until_back(&mut browser, "/read/theme").await, "dark");
}
