//! A small shop: visitors fill a cart and keep it when they log in, and users see where they are logged in.
//!
//! Run `sojourn dev` first, then `cargo run --example axum [host:port ...]`, and open http://127.0.0.1:3000 (the
//! environment variable `PORT` names another port). Kill nodes meanwhile, or a whole region: `sojourn dev kill na`.
#![allow(clippy::print_stdout)]

use axum::{
    Form, Router,
    response::{Html, Redirect},
    routing::{get, post},
};
use serde::Deserialize;
use sojourn_client::{
    Client,
    web::{Session, SessionError, SojournLayer},
};
use std::{collections::BTreeMap, fmt::Write, time::Duration};

/// How many of each article.
type Cart = BTreeMap<String, u32>;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let client = Client::connect(addresses()).await?;
    let app = Router::new()
        .route("/", get(shop))
        .route("/cart", post(add_to_cart))
        .route("/login", post(login))
        .route("/logout", post(logout))
        .route("/logout-everywhere", post(logout_everywhere))
        // Leave `without_https` out where the site has https, as all sites should that are not on your own machine.
        .layer(SojournLayer::new(client).without_https());
    let port = std::env::var("PORT").map_or(Ok(3_000), |port| port.parse::<u16>())?;
    let listener = tokio::net::TcpListener::bind(("127.0.0.1", port)).await?;
    println!("listening on http://{}", listener.local_addr()?);
    Ok(axum::serve(listener, app).await?)
}

async fn shop(session: Session) -> Result<Html<String>, SessionError> {
    let cart: Cart = session.get("cart").await?.unwrap_or_default();
    let form = format!("<form method=post><input type=hidden name=token value={}>", session.csrf_token().await?);
    let mut page = "<!doctype html><title>Shop</title><h1>Shop</h1>".to_owned();
    for message in session.take_flashes::<String>().await? {
        let _written = write!(page, "<p role=status>{}", escaped(&message));
    }
    page += "<ul>";
    for (article, count) in &cart {
        let _written = write!(page, "<li>{count} × {}", escaped(article));
    }
    page += &format!(
        "</ul>{form}<button formaction=/cart name=article value=apple>Add an apple</button>
        <button formaction=/cart name=article value=pear>Add a pear</button></form>"
    );
    let Some(user) = session.user().await? else {
        page += &format!(
            "{form}<input name=user placeholder=Name required><label><input type=checkbox name=remember>Remember me</label>
            <button formaction=/login>Log in</button></form>"
        );
        return Ok(Html(page));
    };
    let _written = write!(page, "<p>{} is logged in on:<ul>", escaped(&user));
    for device in session.devices().await? {
        let _written = write!(page, "<li>{}{}", device.name(), if device.is_this { " (this one)" } else { "" });
    }
    page += &format!(
        "</ul>{form}<button formaction=/logout>Log out</button>
        <button formaction=/logout-everywhere>Log out everywhere</button></form>"
    );
    Ok(Html(page))
}

/// What any of the forms has.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Sent {
    token: String,
    article: String,
    user: String,
    remember: Option<String>,
}

async fn add_to_cart(session: Session, Form(sent): Form<Sent>) -> Result<Redirect, SessionError> {
    session.check_csrf_token(&sent.token).await?;
    session.update("cart", |cart: &mut Cart| *cart.entry(sent.article.clone()).or_default() += 1).await?;
    Ok(Redirect::to("/"))
}

async fn login(session: Session, Form(sent): Form<Sent>) -> Result<Redirect, SessionError> {
    session.check_csrf_token(&sent.token).await?;
    // Check a password here.
    session.remember(sent.remember.map(|_| Duration::from_secs(14 * 86_400))).await?;
    session.login(sent.user).await?;
    Ok(Redirect::to("/"))
}

async fn logout(session: Session, Form(sent): Form<Sent>) -> Result<Redirect, SessionError> {
    session.check_csrf_token(&sent.token).await?;
    session.destroy().await?;
    Ok(Redirect::to("/"))
}

async fn logout_everywhere(session: Session, Form(sent): Form<Sent>) -> Result<Redirect, SessionError> {
    session.check_csrf_token(&sent.token).await?;
    let ended = session.log_out_everywhere().await?;
    session.flash(format!("Sessions that have ended: {ended}")).await?;
    Ok(Redirect::to("/"))
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

/// One node is enough: the client learns all others, in all regions.
fn addresses() -> Vec<String> {
    let given: Vec<String> = std::env::args().skip(1).collect();
    if given.is_empty() { vec!["127.0.0.1:7400".to_owned()] } else { given }
}
