//! How long a connection waits for its client to go on.
//!
//! Pools keep connections for later, so a client that is logged in may be silent for ever, as with Redis's `timeout 0`. One that
//! is not, or has sent half a request, goes on soon or never.

use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// How long a client may take to log in.
const LOGIN_WITHIN: Duration = Duration::from_secs(60);

/// How long the rest of a request may take, and how many bytes of it have to come in that time if there are more.
const REST_WITHIN: Duration = Duration::from_secs(60);
const REST_BYTES_MIN: usize = 64 << 10;

/// Since when something is missing.
#[derive(Debug, Default)]
pub struct Patience {
    login: Option<Instant>,
    /// Also how many bytes of the request were there.
    rest: Option<(Instant, usize)>,
}

impl Patience {
    /// Notes that the client has finished a request.
    pub fn renew(&mut self) {
        self.rest = None;
    }

    /// Completes when the client has had its time. `is_known` says whether it is logged in, `bytes` how many there are of its next
    /// request.
    pub async fn end(&mut self, is_known: bool, bytes: usize) {
        match self.until(is_known, bytes) {
            Some(until) => sleep_until(until).await,
            None => std::future::pending().await,
        }
    }

    fn until(&mut self, is_known: bool, bytes: usize) -> Option<Instant> {
        if is_known && bytes == 0 {
            *self = Self::default();
            return None;
        }
        let now = Instant::now();
        self.login = if is_known { None } else { self.login.or(Some(now)) };
        self.rest = match self.rest {
            _ if bytes == 0 => None,
            Some((since, before)) if bytes < before + REST_BYTES_MIN => Some((since, before)),
            Some(_) | None => Some((now, bytes)),
        };
        let login = self.login.map(|since| since + LOGIN_WITHIN);
        let rest = self.rest.map(|(since, _)| since + REST_WITHIN);
        login.into_iter().chain(rest).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{advance, timeout};

    /// How many seconds a client has left.
    fn left_s(patience: &mut Patience, is_known: bool, bytes: usize) -> Option<u64> {
        patience.until(is_known, bytes).map(|until| (until - Instant::now()).as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn who_is_logged_in_may_be_silent_and_a_stranger_may_not() {
        let mut patience = Patience::default();
        assert_eq!(left_s(&mut patience, false, 0), Some(60));
        advance(Duration::from_secs(40)).await;
        patience.renew();
        assert_eq!(left_s(&mut patience, false, 0), Some(20), "requests that are no login give no more time");
        assert_eq!(left_s(&mut patience, true, 0), None);
        assert_eq!(left_s(&mut patience, false, 0), Some(60), "it may log in anew");
        assert!(timeout(Duration::from_secs(61), patience.end(false, 0)).await.is_ok());
        assert!(timeout(Duration::from_secs(1 << 20), patience.end(true, 0)).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_goes_on_or_is_given_up() {
        let mut patience = Patience::default();
        for (bytes, left) in [(1, 60), (2, 50), (100, 40), (100 + REST_BYTES_MIN, 60), (101 + REST_BYTES_MIN, 50)] {
            assert_eq!(left_s(&mut patience, true, bytes), Some(left), "{bytes}");
            advance(Duration::from_secs(10)).await;
        }
        patience.renew();
        assert_eq!(left_s(&mut patience, true, 5), Some(60), "this is another one");
    }
}
