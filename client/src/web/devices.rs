//! The devices on which a user is logged in.

use super::{
    Session, SessionError,
    account::{FROM, text},
    shared::Shared,
};
use crate::{Filter, Session as Record};
use std::{cmp::Reverse, collections::BTreeMap};

/// The labels that a login gives its session, where it knows them.
pub(super) const BROWSER: &str = "sojourn.browser";
pub(super) const COUNTRY: &str = "sojourn.country";

/// What `User-Agent` has, and the name for it. The first that fits counts: browsers name those whom they take after.
const BROWSERS: [(&str, &str); 11] = [
    ("Edg", "Edge"),
    ("OPR/", "Opera"),
    ("SamsungBrowser/", "Samsung Internet"),
    ("YaBrowser/", "Yandex Browser"),
    ("Vivaldi/", "Vivaldi"),
    ("Firefox/", "Firefox"),
    ("FxiOS/", "Firefox"),
    ("CriOS/", "Chrome"),
    ("Chrome/", "Chrome"),
    ("Safari/", "Safari"),
    ("curl/", "curl"),
];
const SYSTEMS: [(&str, &str); 7] = [
    ("iPhone", "iPhone"),
    ("iPad", "iPad"),
    ("Android", "Android"),
    ("Windows", "Windows"),
    ("CrOS", "ChromeOS"),
    ("Macintosh", "macOS"),
    ("Linux", "Linux"),
];

/// One of the user's sessions, described without its id or any other credential.
///
/// ```no_run
/// # async fn example(session: sojourn_client::web::Session) -> Result<(), sojourn_client::web::SessionError> {
/// for device in session.devices().await?.iter().filter(|device| !device.is_this) {
///     session.log_out_device(&device.handle).await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device {
    /// Identifies the session for [`Session::log_out_device`]. It is not a credential and is safe to display.
    pub handle: String,
    /// Whether this is the current request's session.
    pub is_this: bool,
    /// When the user logged in on this device, in ms since the Unix epoch.
    pub since_ms: u64,
    /// When the session was last used, accurate to about a minute.
    pub used_at_ms: u64,
    /// The labels set at login. The layer adds `sojourn.browser` and `sojourn.country`.
    pub labels: BTreeMap<String, String>,
}

impl Device {
    /// Returns a display name such as `Firefox on Linux (GB)`. The country requires
    /// [`client_address`](super::SojournLayer::client_address). The name contains no visitor-supplied text.
    pub fn name(&self) -> String {
        let browser = self.labels.get(BROWSER).map_or("An unknown browser", String::as_str);
        self.labels.get(COUNTRY).map_or_else(|| browser.to_owned(), |country| format!("{browser} ({country})"))
    }
}

/// What a `User-Agent` says, such as `Firefox on Linux`.
pub(super) fn browser(user_agent: &[u8]) -> Option<String> {
    let user_agent = String::from_utf8_lossy(user_agent);
    let first = |known: &[(&str, &'static str)]| {
        known.iter().find(|(sign, _)| user_agent.contains(sign)).map(|(_, name)| *name)
    };
    match (first(&BROWSERS), first(&SYSTEMS)) {
        (browser, Some(system)) => Some(format!("{} on {system}", browser.unwrap_or("An app"))),
        (browser, None) => browser.map(str::to_owned),
    }
}

impl Session {
    /// Deletes the user's other sessions and returns their number. It may miss a session created in another region
    /// within the last second.
    ///
    /// # Errors
    /// Fails if the store is unreachable. Some sessions may then still exist.
    pub async fn log_out_others(&self) -> Result<u64, SessionError> {
        let mut ended = 0;
        for other in self.shared.others().await?.1 {
            ended += u64::from(self.shared.client.destroy(&other.id).await?);
        }
        Ok(ended)
    }

    /// Lists the user's sessions: this one first, then the most recently used.
    ///
    /// # Errors
    /// Fails if the store is unreachable.
    pub async fn devices(&self) -> Result<Vec<Device>, SessionError> {
        let (this, others) = self.shared.others().await?;
        let this = this.map(|this| device(this, true));
        let mut others: Vec<Device> = others.into_iter().map(|other| device(other, false)).collect();
        others.sort_by_key(|device| Reverse(device.used_at_ms));
        Ok(this.into_iter().chain(others).collect())
    }

    /// Deletes the session of one of the user's [`devices`](Session::devices). Returns whether it existed.
    ///
    /// # Errors
    /// Fails if the store is unreachable.
    pub async fn log_out_device(&self, handle: &str) -> Result<bool, SessionError> {
        let (this, others) = self.shared.others().await?;
        if this.is_some_and(|this| this.id.handle() == handle) {
            self.destroy().await?;
            return Ok(true);
        }
        match others.into_iter().find(|other| other.id.handle() == handle) {
            Some(other) => Ok(self.shared.client.destroy(&other.id).await?),
            None => Ok(false),
        }
    }
}

impl Shared {
    /// The user's sessions: that of this request, and all others.
    async fn others(&self) -> Result<(Option<Record>, Vec<Record>), SessionError> {
        let state = self.read().await?;
        if let Some(outage) = state.outage.as_ref().filter(|_| state.is_blind()) {
            return Err(outage.clone().into());
        }
        let (Some(user), Some(live)) = (state.user(), &state.live) else { return Ok((None, Vec::new())) };
        let id = live.id.clone();
        drop(state);
        let all = self.client.list(Filter::all().user(user)).collect().await?;
        let (this, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|session| session.id == id);
        Ok((this.into_iter().next(), others))
    }
}

fn device(session: Record, is_this: bool) -> Device {
    let mut labels = session.owner.unwrap_or_default().labels;
    labels.remove(FROM.as_bytes());
    Device {
        handle: session.id.handle(),
        is_this,
        since_ms: session.created_at_ms,
        used_at_ms: session.written_at_ms,
        labels: labels.into_iter().map(|(name, value)| (text(&name), text(&value))).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn browsers_are_told_from_those_whom_they_take_after() {
        let webkit = "AppleWebKit/537.36 (KHTML, like Gecko)";
        for (system, rest, name) in [
            ("X11; Linux x86_64; rv:140.0", "Gecko/20100101 Firefox/140.0", "Firefox on Linux"),
            ("Windows NT 10.0; Win64; x64", "Chrome/140.0.0.0 Safari/537.36 Edg/140.0.0.0", "Edge on Windows"),
            ("Linux; Android 10; K", "Chrome/140.0.0.0 Mobile Safari/537.36", "Chrome on Android"),
            ("iPhone; CPU iPhone OS 18_6 like Mac OS X", "CriOS/140.0 Mobile/15E148 Safari/604.1", "Chrome on iPhone"),
            ("Macintosh; Intel Mac OS X 10_15_7", "Version/26.0 Safari/605.1.15", "Safari on macOS"),
            ("iPad; CPU OS 18_6 like Mac OS X", "Mobile/15E148", "An app on iPad"),
        ] {
            assert_eq!(browser(format!("Mozilla/5.0 ({system}) {webkit} {rest}").as_bytes()).as_deref(), Some(name));
        }
        assert_eq!(browser(b"<script>\xff"), None);
    }
}
