//! The middlewares of other crates with Sojourn as their store.

use crate::{
    browser::Browser,
    region::{client, live},
};
use actix_session::{SessionExt, SessionMiddleware};
use actix_web::{
    App, HttpRequest, HttpResponse,
    cookie::Key,
    http::header::{COOKIE, SET_COOKIE},
    test as server, web,
};
use axum::{Router, extract::Path, http::StatusCode, routing::get};
use sojourn_client::{Client, SessionId, SojournStore};
use std::future::{Ready, ready};
use tower_sessions::{Session, SessionManagerLayer, session::Error};

async fn set(session: Session, Path((key, value)): Path<(String, u32)>) -> Result<(), StatusCode> {
    session.insert(&key, value).await.map_err(failed)
}

async fn read(session: Session, Path(key): Path<String>) -> Result<String, StatusCode> {
    Ok(format!("{:?}", session.get::<u32>(&key).await.map_err(failed)?))
}

async fn remove(session: Session, Path(key): Path<String>) -> Result<String, StatusCode> {
    Ok(format!("{:?}", session.remove::<u32>(&key).await.map_err(failed)?))
}

/// Sets a value to another one and back, and saves each.
async fn there_and_back(session: Session, Path(key): Path<String>) -> Result<(), StatusCode> {
    let before: Option<u32> = session.get(&key).await.map_err(failed)?;
    session.insert(&key, 1_000).await.map_err(failed)?;
    session.insert("passing", 1).await.map_err(failed)?;
    session.save().await.map_err(failed)?;
    session.insert(&key, before).await.map_err(failed)?;
    session.remove::<u32>("passing").await.map_err(failed)?;
    session.save().await.map_err(failed)
}

/// Another request logs the user out meanwhile.
async fn too_late(session: Session) -> Result<(), StatusCode> {
    session.insert("key3", 9).await.map_err(failed)?;
    session.delete().await.map_err(failed)
}

async fn says_goodbye(session: Session) -> Result<(), StatusCode> {
    session.flush().await.map_err(failed)?;
    session.insert("goodbye", 1).await.map_err(failed)
}

async fn renew(session: Session) -> Result<(), StatusCode> {
    session.cycle_id().await.map_err(failed)
}

async fn end(session: Session) -> Result<(), StatusCode> {
    session.flush().await.map_err(failed)
}

fn failed(error: Error) -> StatusCode {
    panic!("{error}")
}

#[tokio::test]
async fn tower_sessions_merges_what_requests_change_at_the_same_time() {
    let client = client("tower-sessions").await;
    let app = Router::new()
        .route("/set/{key}/{value}", get(set))
        .route("/read/{key}", get(read))
        .route("/remove/{key}", get(remove))
        .route("/back/{key}", get(there_and_back))
        .route("/late", get(too_late))
        .route("/goodbye", get(says_goodbye))
        .route("/renew", get(renew))
        .route("/end", get(end))
        .layer(SessionManagerLayer::new(SojournStore::new(client.clone())));
    let mut browser = Browser::new(&app);
    browser.text("/set/key0/0").await;
    let requests = (1..=40).map(|number| {
        let mut tab = browser.clone();
        tokio::spawn(async move { tab.text(&format!("/set/key{number}/{number}")).await })
    });
    for answer in futures::future::join_all(requests).await {
        answer.expect("answered");
    }
    for number in 0..=40 {
        assert_eq!(browser.text(&format!("/read/key{number}")).await, format!("Some({number})"));
    }
    assert_eq!((&*browser.text("/remove/key7").await, &*browser.text("/read/key7").await), ("Some(7)", "None"));
    browser.text("/back/key3").await;
    let fields = async |id: String| live(&client, &SessionId::new(id)).await.fields;
    let stored = fields(browser.cookies["id"].clone()).await;
    assert_eq!((stored.len(), &stored[b"key3".as_slice()][..]), (40, b"3".as_slice()), "values are fields");

    let before = browser.clone();
    browser.text("/renew").await;
    assert_ne!(browser.cookies["id"], before.cookies["id"]);
    assert_eq!((&*browser.text("/read/key3").await, &*before.clone().text("/read/key3").await), ("Some(3)", "None"));
    assert_eq!(fields(browser.cookies["id"].clone()).await.len(), 40);
    browser.text("/end").await;
    assert_eq!(browser.text("/read/key3").await, "None");

    browser.text("/set/key3/3").await;
    let before = browser.cookies["id"].clone();
    browser.text("/goodbye").await;
    assert_ne!(browser.cookies["id"], before, "an id that has ended stays so");
    assert_eq!(browser.text("/late").await + &browser.text("/read/key3").await, "None");
}

fn add(request: HttpRequest, path: web::Path<String>) -> Ready<HttpResponse> {
    request.get_session().insert(path.as_str(), 1).expect("JSON");
    ready(HttpResponse::Ok().finish())
}

fn keys(request: HttpRequest) -> Ready<String> {
    let entries = request.get_session().entries().clone();
    ready(entries.keys().filter(|key| key.starts_with("key")).count().to_string())
}

fn purge(request: HttpRequest) -> Ready<HttpResponse> {
    request.get_session().purge();
    ready(HttpResponse::Ok().finish())
}

#[test]
fn actix_session_merges_what_requests_change_at_the_same_time() {
    actix_web::rt::System::new().block_on(async {
        actix(client("actix-session").await).await;
    });
}

async fn actix(client: Client) {
    let app = App::new()
        .wrap(SessionMiddleware::new(SojournStore::new(client), Key::generate()))
        .route("/add/{key}", web::get().to(add))
        .route("/keys", web::get().to(keys))
        .route("/purge", web::get().to(purge));
    let app = server::init_service(app).await;
    let ask = async |path: &str, cookie: Option<&str>| {
        let request = server::TestRequest::get().uri(path);
        let request = match cookie {
            Some(cookie) => request.insert_header((COOKIE, cookie)),
            None => request,
        };
        let response = server::call_service(&app, request.to_request()).await;
        assert!(response.status().is_success(), "{path}: {}", response.status());
        let set = response.headers().get(SET_COOKIE).map(|cookie| cookie.to_str().expect("text").to_owned());
        (set, String::from_utf8(server::read_body(response).await.to_vec()).expect("text"))
    };
    let set = ask("/add/key0", None).await.0.expect("a cookie");
    let cookie = set.split(';').next();
    let paths: Vec<String> = (1..=40).map(|number| format!("/add/key{number}")).collect();
    futures::future::join_all(paths.iter().map(|path| ask(path.as_str(), cookie))).await;
    assert_eq!(ask("/keys", cookie).await.1, "41");
    ask("/purge", cookie).await;
    assert_eq!(ask("/keys", cookie).await.1, "0");
}

#[test]
fn both_versions_of_actix_session_read_what_the_other_has_saved() {
    use actix_session::storage::SessionStore as Now;
    use actix_session_0_11::storage::SessionStore as Before;
    actix_web::rt::System::new().block_on(async {
        let (store, hour) = (SojournStore::new(Client::in_memory()), actix_web::cookie::time::Duration::hours(1));
        let key =
            Before::save(&store, [("cart".to_owned(), r#"["apple"]"#.to_owned())].into(), &hour).await.expect("saved");
        let same = String::from(key.as_ref()).try_into().expect("a key");
        let mut state = Now::load(&store, &same).await.expect("read").expect("it lives");
        assert_eq!(state["cart"][0], "apple");
        state.insert("user".to_owned(), "ada".into());
        Now::update(&store, same, state, &hour).await.expect("saved");
        assert_eq!(Before::load(&store, &key).await.expect("read").expect("it lives")["user"], r#""ada""#);
    });
}
