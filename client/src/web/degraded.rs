//! What a site does while a session's home does not answer: it reads the copy of any region, or else goes on with a temporary
//! session. What requests change is kept in the browser, in a sealed cookie, and comes into the session once its home is back.
//!
//! The cookie is encrypted and bound to the session's id, so that nobody reads, alters or moves it. A browser can send
//! an earlier one again for an hour.

use super::kept::{self, Kept};
use crate::{Client, Error, Session as Record, SessionId, calls::unavailable};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use futures_util::future::{Either, select};
use parking_lot::Mutex;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    digest::{Context, SHA256},
};
use sojourn_core::{RegionId, minted_ids::stated};
use std::{
    collections::BTreeMap,
    pin::pin,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};
use tokio::time::{sleep, timeout};

/// How long changes are kept in the browser.
pub(super) const KEPT_FOR: Duration = Duration::from_secs(3_600);

/// The most that browsers take as a cookie's value, less what its name needs.
const COOKIE_BYTES_MAX: usize = 3_900;

/// By default nginx answers 502 if all headers of a response exceed 4 KiB (`proxy_buffer_size`). This leaves the others 1.5 KiB.
const COOKIE_BYTES_DEFAULT: usize = 2_560;

/// How long the store may take before a request goes on without it. A region replaces a silent leader in half of that.
const PATIENCE_DEFAULT: Duration = Duration::from_secs(3);

/// How old a copy may be. Long enough for an operator to give a lost region's sessions to the others.
const COPY_AGE_MAX_DEFAULT: Duration = Duration::from_secs(15 * 60);

/// Up to this age, copies answer all reads: their home has just been heard.
const FRESH_MS_MAX: u64 = 1_000;

/// How often it is tried whether the store is back.
const TRY_EVERY: Duration = Duration::from_secs(1);

const SECRET_BYTES_MIN: usize = 32;

/// What happens to changes buffered during an outage once the store is reachable again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Recovery {
    /// Merges them into the session. A buffered value replaces the stored one only if it was based on it. Otherwise
    /// maps and lists are merged as a union. On a conflict the stored value wins, and
    /// [`Session::kept`](super::Session::kept) returns the buffered one.
    #[default]
    Merge,
    /// Discards them.
    Drop,
    /// Keeps them until a handler calls [`Session::merge_kept`](super::Session::merge_kept) or
    /// [`Session::drop_kept`](super::Session::drop_kept).
    Ask,
}

/// Options for degraded mode, which keeps a site running while its sessions are unreachable; see
/// [`SojournLayer::degraded`](super::SojournLayer::degraded).
///
/// ```no_run
/// # use sojourn_client::{Client, Error, web::{Degraded, Recovery, SojournLayer}};
/// # fn example(client: Client, secret: &str) -> Result<(), Error> {
/// let layer = SojournLayer::new(client).degraded(Degraded::new(secret)?.on_recovery(Recovery::Drop));
/// # Ok(())
/// # }
/// ```
pub struct Degraded {
    key: LessSafeKey,
    pub(super) recovery: Recovery,
    patience: Duration,
    copy_age_max: Duration,
    cookie_bytes_max: usize,
    /// When each home region was last tried, of those that do not answer; `None` for that of new sessions.
    silent: Mutex<BTreeMap<Option<RegionId>, Instant>>,
}

impl Degraded {
    /// Creates the default options. `secret` encrypts the cookie that buffers changes: at least 32 random bytes,
    /// identical on all application servers.
    ///
    /// # Errors
    /// [`Error::Refused`] if the secret is shorter.
    pub fn new(secret: impl AsRef<[u8]>) -> Result<Self, Error> {
        let text = format!(
            "the secret for degraded sessions must be at least {SECRET_BYTES_MIN} bytes; generate one with `openssl \
             rand -hex 32`"
        );
        let refused = Error::malformed(text);
        if secret.as_ref().len() < SECRET_BYTES_MIN {
            return Err(refused);
        }
        let mut digest = Context::new(&SHA256);
        digest.update(b"sojourn degraded sessions\0");
        digest.update(secret.as_ref());
        let key = UnboundKey::new(&AES_256_GCM, digest.finish().as_ref()).map_err(|_| refused)?;
        let (recovery, patience, silent) = (Recovery::default(), PATIENCE_DEFAULT, Mutex::default());
        let (copy_age_max, cookie_bytes_max) = (COPY_AGE_MAX_DEFAULT, COOKIE_BYTES_DEFAULT);
        Ok(Self { key: LessSafeKey::new(key), recovery, patience, copy_age_max, cookie_bytes_max, silent })
    }

    /// Sets what happens to buffered changes after an outage. By default they are merged.
    #[must_use]
    pub fn on_recovery(mut self, recovery: Recovery) -> Self {
        self.recovery = recovery;
        self
    }

    /// Sets the timeout after which a request continues without the store. After a third of it, the layer also tries
    /// the replicas in all regions. The default is three seconds.
    #[must_use]
    pub fn patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// Sets the maximum staleness of a replica that is read while the home region is unavailable. A user who logged out
    /// in the meantime may appear logged in for that long. The default is 15 minutes.
    #[must_use]
    pub fn copy_age_max(mut self, age: Duration) -> Self {
        self.copy_age_max = age;
        self
    }

    /// Sets the maximum size of the cookie that buffers changes, up to the 3 900 bytes that browsers accept. The default of 2 560
    /// bytes fits behind nginx with its default `proxy_buffer_size`.
    #[must_use]
    pub fn cookie_bytes_max(mut self, bytes: usize) -> Self {
        self.cookie_bytes_max = bytes.min(COOKIE_BYTES_MAX);
        self
    }

    /// Reads a session from its home, or else from any region. With a copy comes why the home has not answered.
    pub(super) async fn read(&self, client: &Client, id: &SessionId) -> Result<(Option<Record>, Option<Error>), Error> {
        let (home, head_start) = (home_of(Some(id)), self.patience / 3);
        let copy = async {
            let copy = client.get_anywhere(id, self.copy_age_max).await?;
            let is_old = copy.as_ref().is_some_and(|copy| copy.age_ms > FRESH_MS_MAX);
            Ok((copy, is_old.then(|| self.silence(1, "the session's home region is not responding"))))
        };
        if !self.begin_try(home) {
            return timeout(head_start, copy)
                .await
                .unwrap_or_else(|_| Err(self.silence(1, "no region returned a replica of the session in time")));
        }
        let fresh = pin!(async { Ok((client.get(id).await?, None)) });
        let copy = pin!(async {
            sleep(head_start).await;
            copy.await
        });
        let found = self.patiently(async {
            match select(fresh, copy).await {
                Either::Left((Err(Error::Unavailable { .. }), copy)) => copy.await,
                Either::Right((Err(_), fresh)) => fresh.await,
                Either::Left((found, _)) | Either::Right((found, _)) => found,
            }
        });
        let found = found.await;
        self.note(home, matches!(found, Ok((_, Some(_))) | Err(Error::Unavailable { .. })));
        found
    }

    /// Makes a call about a session, or for a new one, and waits for as long as requests may. While the session's home
    /// does not answer, only one request a second asks.
    pub(super) async fn in_time<T>(
        &self,
        id: Option<&SessionId>,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let home = home_of(id);
        if !self.begin_try(home) {
            return Err(self.silence(0, "request not sent: the session store was unavailable a moment ago"));
        }
        let answer = self.patiently(call).await;
        self.note(home, matches!(answer, Err(Error::Unavailable { .. })));
        answer
    }

    async fn patiently<T>(&self, call: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        timeout(self.patience, call).await.unwrap_or_else(|_| Err(self.silence(1, "the session store timed out")))
    }

    fn silence(&self, tries: u32, text: &str) -> Error {
        unavailable(self.patience, tries, text)
    }

    fn note(&self, home: Option<RegionId>, is_silent: bool) {
        let mut silent = self.silent.lock();
        if is_silent {
            silent.insert(home, Instant::now())
        } else {
            silent.remove(&home)
        };
    }

    /// Whether this request may ask a home. If that is silent, the next one may not for a second.
    fn begin_try(&self, home: Option<RegionId>) -> bool {
        match self.silent.lock().get_mut(&home) {
            Some(tried_at) if tried_at.elapsed() < TRY_EVERY => false,
            Some(tried_at) => {
                *tried_at = Instant::now();
                true
            }
            None => true,
        }
    }

    /// Seals changes for the cookie. `None` if they are too large for one.
    pub(super) fn seal(&self, kept: &Kept, id: Option<&SessionId>) -> Option<String> {
        let mut sealed = kept::written(kept, now_s())?;
        let nonce: [u8; NONCE_LEN] = rand::random();
        self.key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), bound_to(id), &mut sealed).ok()?;
        let cookie = BASE64_URL_SAFE_NO_PAD.encode([nonce.as_slice(), &sealed].concat());
        (cookie.len() <= self.cookie_bytes_max).then_some(cookie)
    }

    /// Opens what a browser kept. `None` for what is altered, too old, or of another session.
    pub(super) fn open(&self, cookie: &str, id: Option<&SessionId>) -> Option<Kept> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(cookie).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk::<NONCE_LEN>()?;
        let mut sealed = sealed.to_vec();
        let plain = self.key.open_in_place(Nonce::assume_unique_for_key(*nonce), bound_to(id), &mut sealed).ok()?;
        let (kept, at_s) = kept::read(plain)?;
        (now_s().saturating_sub(at_s) <= KEPT_FOR.as_secs()).then_some(kept)
    }
}

fn home_of(id: Option<&SessionId>) -> Option<RegionId> {
    stated(id?.expose()).map(|minted| minted.region)
}

fn bound_to(id: Option<&SessionId>) -> Aad<&[u8]> {
    Aad::from(id.map(SessionId::expose).unwrap_or_default())
}

fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn degraded(letter: u8) -> Degraded {
        Degraded::new([letter; 32]).expect("a long secret")
    }

    #[test]
    fn what_the_browser_keeps_is_opened_by_its_own_session_only() {
        let (ours, id) = (degraded(1), SessionId::from("s"));
        let change = |value| kept::Change { value, over: Some(u64::MAX), has_lost: true };
        let changes =
            Kept::from([("a".to_owned(), change(Some(Bytes::from("\"ä\"")))), ("b".to_owned(), change(None))]);
        let cookie = ours.seal(&changes, Some(&id)).expect("small");
        assert_eq!(ours.open(&cookie, Some(&id)), Some(changes.clone()));
        assert_eq!(ours.open(&cookie, None), None);
        assert_eq!(degraded(2).open(&cookie, Some(&id)), None);
        let altered = cookie.replacen(|letter: char| letter != 'A', "A", 1);
        for bad in [altered.as_str(), "", "AAAA", "ä"] {
            assert_eq!(ours.open(bad, Some(&id)), None);
        }
        let of = |bytes| Kept::from([("a".to_owned(), change(Some(Bytes::from(vec![b'1'; bytes]))))]);
        let fits = |degraded: &Degraded| [1_500, 2_500, 3_000].map(|bytes| degraded.seal(&of(bytes), None).is_some());
        assert_eq!(fits(&ours), [true, false, false], "behind nginx");
        assert_eq!(fits(&degraded(1).cookie_bytes_max(usize::MAX)), [true, true, false], "in a browser");
        assert!(Degraded::new("short").is_err());
    }

    #[tokio::test]
    async fn a_silent_store_is_asked_by_one_request_a_second() {
        let degraded = degraded(1).patience(Duration::from_millis(10));
        let silent = degraded.in_time(None, std::future::pending::<Result<(), Error>>()).await;
        assert!(matches!(silent, Err(Error::Unavailable { tries: 1, .. })), "{silent:?}");
        // However long this machine stands still, the second is not over.
        let tried = |at: Instant| degraded.silent.lock().insert(None, at);
        assert!(tried(Instant::now() + KEPT_FOR).is_some(), "it is known when that was tried");
        let next = degraded.in_time(None, async { Ok(()) }).await;
        assert!(matches!(next, Err(Error::Unavailable { tries: 0, .. })), "{next:?}");
        tried(Instant::now().checked_sub(TRY_EVERY).expect("the machine runs for longer"));
        assert_eq!(degraded.in_time(None, async { Ok(()) }).await, Ok(()));
        assert_eq!(degraded.in_time(None, async { Ok(()) }).await, Ok(()));
    }
}
