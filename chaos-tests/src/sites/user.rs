//! A user with a browser, who checks every answer.

use super::Site;
use anyhow::ensure;
use serde_json::{Value, json};
use sojourn_test_kit::{Request, in_parallel};
use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// See the module's documentation.
#[derive(Clone)]
pub struct User {
    number: usize,
    /// That of the last login. It is kept after a logout, as by somebody who has stolen it.
    cookie: Option<String>,
    is_logged_in: bool,
}

impl User {
    /// Logs in, as a new visitor.
    ///
    /// # Errors
    /// The site fails.
    pub fn log_in(&mut self, site: &Site) -> anyhow::Result<()> {
        self.cookie = None;
        (_, self.cookie) = self.ask(site, "POST", "/login", &json!({ "user": self.name() }).to_string())?;
        self.is_logged_in = true;
        Ok(())
    }

    /// Views a page.
    ///
    /// # Errors
    /// The site fails, or is wrong about whether the user is logged in.
    pub fn view(&self, site: &Site) -> anyhow::Result<()> {
        let ((page, _), expected) = (self.ask(site, "GET", "/", "")?, self.is_logged_in.then(|| self.name()));
        ensure!(page["user"].as_str() == expected.as_deref(), "the page is {page}, but the user is {expected:?}");
        Ok(())
    }

    /// Logs out.
    ///
    /// # Errors
    /// The site fails.
    pub fn log_out(&mut self, site: &Site) -> anyhow::Result<()> {
        self.is_logged_in = false;
        self.ask(site, "POST", "/logout", "{}").map(drop)
    }

    /// Notes that the session has ended without a logout.
    pub fn expect_no_session(&mut self) {
        self.is_logged_in = false;
    }

    fn name(&self) -> String {
        format!("user{}", self.number)
    }

    fn ask(&self, site: &Site, method: &str, path: &str, json: &str) -> anyhow::Result<(Value, Option<String>)> {
        let request = Request { method, path, cookie: self.cookie.as_deref(), json, timeout: ANSWER_TIMEOUT };
        let response = site.send(&request)?;
        Ok((serde_json::from_str(&response.body)?, response.cookie))
    }
}

/// Lets so many new users act at the same time, each with its position among them.
///
/// # Errors
/// The first error of any.
pub fn with_users<T: Send>(
    count: usize,
    act: impl Fn(usize, User) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<T>> {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let new = || User { number: NEXT.fetch_add(1, Relaxed), cookie: None, is_logged_in: false };
    in_parallel(0..count, |position| act(position, new()))
}
