//! Sessions of an axum application, as its browsers meet them.

use crate::{
    browser::Browser,
    region::{SOON, client, client_with, live, shared},
};
use axum::{
    Router,
    extract::{Path, State},
    http::StatusCode,
    routing::get,
};
use sojourn_client::{
    Client, Error, Filter, NewSession, Owner, SessionId,
    web::{Device, Session, SessionError, SojournLayer},
};
use sojourn_core::policy::Policy;
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

const COOKIE: &str = "__Host-session";
const SEEN: &str = "__Host-session-seen";

type Said = Result<String, SessionError>;

async fn read(session: Session, Path(key): Path<String>) -> Said {
    Ok(session.get(&key).await?.unwrap_or_else(|| "-".to_owned()))
}

async fn set(session: Session, Path((key, value)): Path<(String, String)>) -> Result<(), SessionError> {
    session.insert(&key, value).await
}

async fn count(session: Session, Path(key): Path<String>) -> Said {
    let add = |count: &mut u64| {
        *count += 1;
        *count
    };
    Ok(session.update(&key, add).await?.to_string())
}

async fn add(session: Session, Path(article): Path<String>) -> Result<(), SessionError> {
    session.update("articles", |all: &mut BTreeSet<String>| _ = all.insert(article.clone())).await
}

async fn drop_article(session: Session, Path(article): Path<String>) -> Result<(), SessionError> {
    session.update("articles", |all: &mut BTreeSet<String>| _ = all.remove(&article)).await
}

async fn articles(session: Session) -> Said {
    Ok(session.get::<Vec<String>>("articles").await?.unwrap_or_default().join(" "))
}

async fn login(session: Session, Path((user, device)): Path<(String, String)>) -> Result<(), SessionError> {
    session.insert("at", "login").await?;
    session.login(Owner::from(user).label("device", device)).await
}

async fn user(session: Session) -> Said {
    Ok(session.user().await?.unwrap_or_else(|| "-".to_owned()))
}

async fn devices(session: Session) -> Said {
    let name = |device: Device| format!("{}{}", device.labels["device"], if device.is_this { "*" } else { "" });
    let mut names: Vec<String> = session.devices().await?.into_iter().map(name).collect();
    names[1..].sort();
    Ok(names.join(" "))
}

async fn log_out_device(session: Session, Path(name): Path<String>) -> Said {
    let devices = session.devices().await?;
    let device = devices.iter().find(|device| device.labels["device"] == name).expect("it is listed");
    assert!(session.log_out_device(&device.handle).await? && !session.log_out_device("none").await?);
    Ok(device.handle.clone())
}

async fn remove(session: Session, Path(key): Path<String>) -> Said {
    Ok(session.remove(&key).await?.to_string())
}

async fn log_out(session: Session) -> Result<(), SessionError> {
    session.destroy().await
}

async fn log_out_others(session: Session) -> Said {
    Ok(session.log_out_others().await?.to_string())
}

async fn log_out_everywhere(session: Session) -> Said {
    Ok(session.log_out_everywhere().await?.to_string())
}

/// An application with a session for everybody.
pub fn app(sessions: SojournLayer) -> Router {
    Router::new()
        .route("/read/{key}", get(read))
        .route("/set/{key}/{value}", get(set))
        .route("/remove/{key}", get(remove))
        .route("/count/{key}", get(count))
        .route("/add/{article}", get(add))
        .route("/drop/{article}", get(drop_article))
        .route("/articles", get(articles))
        .route("/login/{user}/{device}", get(login))
        .route("/user", get(user))
        .route("/devices", get(devices))
        .route("/logout", get(log_out))
        .route("/logout/{device}", get(log_out_device))
        .route("/others", get(log_out_others))
        .route("/everywhere", get(log_out_everywhere))
        .route("/plain", get("nothing"))
        .layer(sessions)
}

async fn version(client: &Client, browser: &Browser) -> u64 {
    let id = SessionId::from(&*browser.cookies[COOKIE]);
    live(client, &id).await.version.sequence
}

#[tokio::test]
async fn a_session_begins_with_its_first_value_and_the_browser_is_told_only_news() {
    let client = client("web").await;
    let mut browser = Browser::new(&app(SojournLayer::new(client.clone())));
    for path in ["/read/a", "/remove/a", "/logout", "/plain"] {
        assert_eq!(browser.get(path).await.cookies, [""; 0], "{path}");
    }
    assert_eq!(client.count(Filter::all()).await.expect("counted").sessions, 0);

    let begun = browser.get("/set/a/1").await;
    let id = browser.cookies[COOKIE].clone();
    assert_eq!(begun.cookies[0], format!("{COOKIE}={id}; Path=/; HttpOnly; SameSite=Lax; Secure"));
    assert!(begun.cookies[1].starts_with(SEEN) && begun.cookies.len() == 2, "{:?}", begun.cookies);
    let written = version(&client, &browser).await;
    for (path, text) in [("/read/a", "1"), ("/set/a/1", ""), ("/remove/b", "false"), ("/plain", "nothing")] {
        let answer = browser.get(path).await;
        assert_eq!((answer.status, &*answer.text, answer.cookies.len()), (StatusCode::OK, text, 0), "{path}");
    }
    assert_eq!(version(&client, &browser).await, written, "nothing was changed");
    browser.text("/set/b/2").await;
    assert_eq!((browser.text("/remove/a").await, browser.text("/read/a").await), ("true".into(), "-".into()));
    assert_eq!((browser.text("/read/b").await, &browser.cookies[COOKIE]), ("2".into(), &id));

    assert_eq!(browser.with("city", "Zürich").text("/read/b").await, "2");

    // What is no session's cookie is the same as none, and no way to anything else in the namespace.
    client.create(NewSession::new().id("settings".into()).field("b", "\"secret\"")).await.expect("created");
    let forged = id.replace(&id[20..21], if &id[20..21] == "A" { "B" } else { "A" });
    for bad in [&*forged, "settings", "", "\"", &id[1..]] {
        let mut stranger = browser.with(COOKIE, bad);
        let answer = stranger.get("/read/b").await;
        assert_eq!((&*answer.text, answer.cookies.len()), ("-", 0), "{bad}");
    }
    let mut late = browser.clone();
    assert_eq!(browser.get("/logout").await.cookies.len(), 1);
    assert!(!browser.cookies.contains_key(COOKIE));
    assert_eq!(late.text("/read/b").await, "-");
}

#[tokio::test]
async fn requests_at_the_same_time_lose_nothing() {
    let region = shared().await;
    region.create_namespace("parallel", Policy::default()).await;
    // On a busy machine, the last of so many waits for long.
    let client = region.builder("parallel").deadline(SOON).connect().await.expect("connected");
    let mut browser = Browser::new(&app(SojournLayer::new(client.clone())));
    browser.text("/set/a/1").await;
    let requests = (0..40).flat_map(|number| [format!("/set/key{number}/{number}"), "/count/all".to_owned()]);
    let answers = requests.map(|path| {
        let mut tab = browser.clone();
        tokio::spawn(async move { tab.text(&path).await })
    });
    for answer in futures::future::join_all(answers).await {
        answer.expect("answered");
    }
    for number in 0..40 {
        assert_eq!(browser.text(&format!("/read/key{number}")).await, number.to_string());
    }
    assert_eq!(browser.text("/count/all").await, "41");
}

#[tokio::test]
async fn a_login_takes_the_visitors_session_over_under_another_id() {
    let client = client("login").await;
    let app = app(SojournLayer::new(client.clone()));
    let mut browser = Browser::new(&app);
    browser.text("/set/cart/apple").await;
    let planted = browser.clone();
    browser.text("/login/ada/phone").await;
    assert_ne!(browser.cookies[COOKIE], planted.cookies[COOKIE]);
    for (path, ours, theirs) in [("/user", "ada", "-"), ("/read/cart", "apple", "-"), ("/read/at", "login", "-")] {
        assert_eq!((&*browser.text(path).await, &*planted.clone().text(path).await), (ours, theirs), "{path}");
    }

    let mut others = Vec::new();
    for device in ["laptop", "tablet", "watch"] {
        let mut other = Browser::new(&app);
        other.text(&format!("/login/ada/{device}")).await;
        others.push(other);
    }
    assert_eq!(browser.text("/devices").await, "phone* laptop tablet watch");
    let handle = browser.text("/logout/tablet").await;
    assert_eq!(browser.with(COOKIE, &handle).text("/user").await, "-", "a handle opens nothing");
    assert_eq!((&*others[1].text("/user").await, &*others[0].text("/user").await), ("-", "ada"));
    assert_eq!((&*browser.text("/others").await, &*others[0].text("/user").await), ("2", "-"));
    others[0].text("/login/ada/laptop").await;
    assert_eq!(browser.text("/everywhere").await, "2");
    assert_eq!((&*others[0].text("/user").await, browser.cookies.contains_key(COOKIE)), ("-", false));

    // Another user of the browser finds nothing of the first one's.
    browser.text("/set/cart/pear").await;
    browser.text("/login/ada/phone").await;
    let ada = browser.clone();
    browser.text("/login/bob/phone").await;
    assert_eq!((&*browser.text("/user").await, &*browser.text("/read/cart").await), ("bob", "-"));
    assert_eq!(ada.clone().text("/user").await, "-");
}

async fn logged_out_meanwhile(
    State(client): State<Client>,
    session: Session,
    Path(id): Path<String>,
) -> Result<&'static str, SessionError> {
    session.insert("a", "late").await?;
    client.destroy(&SessionId::from(&*id)).await?;
    Ok("done")
}

async fn revoked_meanwhile(State(client): State<Client>, session: Session) -> Result<&'static str, SessionError> {
    let login = client.begin_login("ada").await?;
    client.revoke("ada").await?;
    session.login(login).await?;
    Ok("done")
}

#[tokio::test]
async fn what_was_not_saved_is_not_passed_off_as_done() {
    let client = client_with("unsaved", Policy { size_bytes_max: 2_000, ..Policy::default() }).await;
    let slow = Router::new()
        .route("/late/{id}", get(logged_out_meanwhile))
        .route("/slow", get(revoked_meanwhile))
        .with_state(client.clone())
        .layer(SojournLayer::new(client.clone()));
    let app = app(SojournLayer::new(client)).merge(slow);
    let mut browser = Browser::new(&app);
    browser.text("/set/a/1").await;
    let too_large = browser.get(&format!("/set/b/{}", "x".repeat(3_000))).await;
    assert_eq!(
        (too_large.status, &*too_large.text),
        (StatusCode::INTERNAL_SERVER_ERROR, "This change was not saved because your session would be too large.\n")
    );
    let error = too_large.response.extensions().get::<SessionError>();
    assert!(matches!(error, Some(SessionError::Store(Error::TooLarge { .. }))), "{error:?}");

    let revoked = browser.get("/slow").await;
    assert_eq!((revoked.status, browser.text("/user").await), (StatusCode::UNAUTHORIZED, "-".to_owned()));
    assert_eq!(browser.text("/read/a").await, "1", "the visitor's session goes on under its other id");

    // A logout that came meanwhile stays one.
    let id = browser.cookies[COOKIE].clone();
    assert_eq!(browser.get(&format!("/late/{id}")).await.status, StatusCode::CONFLICT);
    assert_eq!((browser.cookies[COOKIE].clone(), browser.text("/read/a").await), (id, "-".to_owned()));
}

#[tokio::test]
async fn a_session_that_is_used_goes_on() {
    let client = client("touched").await;
    let sessions = SojournLayer::new(client.clone()).without_https().lifetime(Duration::from_secs(20));
    let mut browser = Browser::new(&app(sessions));
    let began = Instant::now();
    let begun = browser.get("/set/a/1").await;
    assert!(begun.cookies[0].ends_with("; Max-Age=34560000"), "{:?}", begun.cookies);
    let id = SessionId::from(&*browser.cookies["session"]);
    let deadline_ms = async || live(&client, &id).await.idle_deadline_ms;
    let first_ms = deadline_ms().await;
    while deadline_ms().await == first_ms {
        assert!(began.elapsed() < SOON, "it is touched in time");
        assert_eq!(browser.get("/read/a").await.cookies, [""; 0]);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(began.elapsed() > Duration::from_secs(1), "not at each request");
}
