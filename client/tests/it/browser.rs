//! A browser: keeps the cookies that an application sets, and sends them back.

use axum::{
    Router,
    body::Body,
    http::{
        Request, Response, StatusCode,
        header::{COOKIE, SET_COOKIE, USER_AGENT},
    },
};
use http_body_util::BodyExt;
use std::collections::BTreeMap;
use tower::ServiceExt;

#[derive(Clone)]
pub struct Browser {
    app: Router,
    pub cookies: BTreeMap<String, String>,
}

/// What the browser was answered.
pub struct Answer {
    pub status: StatusCode,
    pub text: String,
    /// Its `Set-Cookie` headers.
    pub cookies: Vec<String>,
    pub response: Response<()>,
}

impl Browser {
    pub fn new(app: &Router) -> Self {
        Self { app: app.clone(), cookies: BTreeMap::new() }
    }

    /// The same browser with another cookie.
    pub fn with(&self, name: &str, value: &str) -> Self {
        let mut other = self.clone();
        other.cookies.insert(name.to_owned(), value.to_owned());
        other
    }

    pub async fn get(&mut self, path: &str) -> Answer {
        let cookies: Vec<String> = self.cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let mut request = Request::get(path)
            .header(USER_AGENT, "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0");
        if !cookies.is_empty() {
            request = request.header(COOKIE, cookies.join("; ").into_bytes());
        }
        let request = request.body(Body::empty()).expect("a request");
        let (head, body) = self.app.clone().oneshot(request).await.expect("answered").into_parts();
        let body = body.collect().await.expect("a body").to_bytes();
        let set = head.headers.get_all(SET_COOKIE).into_iter().map(|cookie| cookie.to_str().expect("text").to_owned());
        let set: Vec<String> = set.collect();
        for cookie in &set {
            let (name, value) = cookie.split(';').next().and_then(|pair| pair.split_once('=')).expect("a cookie");
            if cookie.contains("Max-Age=0") {
                self.cookies.remove(name);
            } else {
                self.cookies.insert(name.to_owned(), value.to_owned());
            }
        }
        let text = String::from_utf8(body.into()).expect("text");
        Answer { status: head.status, text, cookies: set, response: Response::from_parts(head, ()) }
    }

    /// The text of a successful answer.
    pub async fn text(&mut self, path: &str) -> String {
        let answer = self.get(path).await;
        assert_eq!(answer.status, StatusCode::OK, "{path}: {}", answer.text);
        answer.text
    }
}
