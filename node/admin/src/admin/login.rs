//! Logging in from a browser. The login is kept in a cookie that no script can read, and only on the node that was asked:
//! another node, or this one after a restart, asks for the password again.

use super::{Body, DONE, HttpError, Node};
use crate::api::{Done, Login, Me};
use axum::{
    Extension, Json,
    extract::ConnectInfo,
    http::{HeaderMap, HeaderName, header},
};
use parking_lot::Mutex;
use sojourn_core::access::{Role, Users};
use sojourn_gateway::{
    access::{Caller, Credentials},
    connections::Peer,
};
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

const COOKIE: &str = "sojourn_login";

/// After this time the password is asked for again.
const LOGIN_AGE_MAX: Duration = Duration::from_secs(12 * 60 * 60);

/// The most logins at a time; the oldest ends first.
const LOGINS_MAX: usize = 1_000;

/// Logins of browsers.
#[derive(Default)]
pub struct BrowserLogins(Mutex<HashMap<String, BrowserLogin>>);

struct BrowserLogin {
    name: Arc<str>,
    /// The hashes of the user's passwords then. Once none of them opens the door any more, nor does the cookie.
    passwords: Vec<String>,
    since: Instant,
}

impl BrowserLogins {
    fn add(&self, id: String, login: BrowserLogin) {
        let mut logins = self.0.lock();
        logins.retain(|_, login| login.since.elapsed() < LOGIN_AGE_MAX);
        if logins.len() >= LOGINS_MAX
            && let Some(oldest) = logins.iter().min_by_key(|(_, login)| login.since).map(|(id, _)| id.clone())
        {
            logins.remove(&oldest);
        }
        logins.insert(id, login);
    }

    /// The user who sent these cookies, with the present role.
    pub fn of(&self, cookies: &str, users: &Users) -> Option<(Arc<str>, Role)> {
        let logins = self.0.lock();
        let login = logins.get(id_in(cookies)?).filter(|login| login.since.elapsed() < LOGIN_AGE_MAX)?;
        let user = users.get(&*login.name)?;
        let is_valid = login.passwords.iter().any(|hash| user.passwords.contains(hash));
        is_valid.then(|| (login.name.clone(), user.role))
    }
}

fn id_in(cookies: &str) -> Option<&str> {
    let pairs = cookies.split(';').filter_map(|cookie| cookie.trim().split_once('='));
    pairs.filter(|(name, _)| *name == COOKIE).map(|(_, value)| value).next()
}

pub async fn log_in(
    node: Node,
    ConnectInfo(Peer { address, .. }): ConnectInfo<Peer>,
    Body(Login { user, password }): Body<Login>,
) -> Result<([(HeaderName, String); 1], Json<Me>), HttpError> {
    let region = node.backend.region();
    let credentials = Credentials::Password { user, secret: password.into_bytes().into() };
    let login = node.gate.log_in(&region.users, &credentials, ("http", address.ip()), node.backend.now_ms()).await?;
    let id = format!("{:016x}{:016x}", node.backend.random_u64(), node.backend.random_u64());
    // Other machines reach the port by TLS only, unless the node is open; a browser keeps no secure cookie without it.
    let secure = if node.open || address.ip().to_canonical().is_loopback() { "" } else { "; Secure" };
    let age = LOGIN_AGE_MAX.as_secs();
    let cookie = format!("{COOKIE}={id}; Path=/; Max-Age={age}; HttpOnly; SameSite=Strict{secure}");
    let me = Me { user: Some(login.name.to_string()), role: login.user.role.name().to_owned() };
    node.logins.add(id, BrowserLogin { name: login.name, passwords: login.user.passwords, since: Instant::now() });
    Ok(([(header::SET_COOKIE, cookie)], Json(me)))
}

pub async fn log_out(node: Node, headers: HeaderMap) -> ([(HeaderName, String); 1], Json<Done>) {
    let cookies = headers.get(header::COOKIE).and_then(|value| value.to_str().ok());
    if let Some(id) = cookies.and_then(id_in) {
        node.logins.0.lock().remove(id);
    }
    let cookie = format!("{COOKIE}=; Path=/; Max-Age=0; HttpOnly; SameSite=Strict");
    ([(header::SET_COOKIE, cookie)], DONE)
}

/// Who asks.
pub async fn me(Extension(caller): Extension<Caller>) -> Json<Me> {
    Json(Me { user: caller.name.map(|name| name.to_string()), role: caller.role.name().to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::access::User;

    #[test]
    fn a_login_ends_with_the_password_that_it_was_made_with() {
        let logins = BrowserLogins::default();
        let user = |passwords: &[&str]| User {
            role: Role::Viewer,
            passwords: passwords.iter().map(|hash| (*hash).to_owned()).collect(),
            ..User::default()
        };
        let users = |passwords| Users::from([("ada".to_owned(), user(passwords))]);
        let login = BrowserLogin { name: "ada".into(), passwords: vec!["old".into()], since: Instant::now() };
        logins.add("7f".into(), login);
        let cookies = "theme=dark; sojourn_login=7f";
        assert_eq!(logins.of(cookies, &users(&["new", "old"])), Some(("ada".into(), Role::Viewer)));
        assert_eq!(logins.of(cookies, &users(&["new"])), None);
        assert_eq!(logins.of(cookies, &Users::new()), None);
        assert_eq!(logins.of("sojourn_login=7e", &users(&["old"])), None);
    }
}
