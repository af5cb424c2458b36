//! The deadline of the request that a task works on. Calls carry it to other nodes.
//!
//! Once it has passed, no layer retries or waits any more. Work that makes progress is not cancelled, so a queue causes no errors.

use bytes::{Buf, Bytes};
use sojourn_core::timing::ATTEMPT;
use std::time::Duration;
use tokio::{task::futures::TaskLocalFuture, time::Instant};

/// The format since which calls carry it.
pub(super) const SENT_SINCE: u8 = 14;

tokio::task_local! {
    static CURRENT: Deadline;
}

/// It keeps its start apart from its length, which grows if links slow down meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Deadline {
    began: Instant,
    limit: Duration,
}

impl Deadline {
    pub fn after(limit: Duration) -> Self {
        Self { began: Instant::now(), limit }
    }

    pub fn current() -> Option<Self> {
        CURRENT.try_with(|deadline| *deadline).ok()
    }

    /// That of the attempt in progress, or else of one that begins now.
    pub fn of_attempt() -> Self {
        let own = Self::after(ATTEMPT);
        Self::current().filter(|outer| outer.began + outer.limit < own.began + own.limit).unwrap_or(own)
    }

    /// The last moment to begin a step that takes `time`.
    pub fn before(self, time: Duration) -> Self {
        Self { limit: self.limit.saturating_sub(time), ..self }
    }

    pub fn left(self, scale: impl FnOnce(Duration) -> Duration) -> Duration {
        self.left_at(Instant::now(), scale)
    }

    pub fn left_at(self, time: Instant, scale: impl FnOnce(Duration) -> Duration) -> Duration {
        scale(self.limit).saturating_sub(time - self.began)
    }

    pub fn scope<F: Future>(self, work: F) -> TaskLocalFuture<Self, F> {
        CURRENT.scope(self, work)
    }

    /// Clocks differ between nodes, so it is sent as its age and its length, in ms.
    pub(super) fn encode(self) -> [[u8; 2]; 2] {
        [self.began.elapsed(), self.limit].map(|time| u16::try_from(time.as_millis()).unwrap_or(u16::MAX).to_le_bytes())
    }

    pub(super) fn take(body: &mut Bytes) -> Option<Self> {
        let mut next = || Some(Duration::from_millis(body.try_get_u16_le().ok()?.into()));
        let (age, limit, now) = (next()?, next()?, Instant::now());
        Some(Self { began: now.checked_sub(age).unwrap_or(now), limit })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn inner_layers_and_peers_get_only_what_is_left() {
        let left_after = async |seconds| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            let mut sent = Bytes::copy_from_slice(Deadline::of_attempt().encode().as_flattened());
            Deadline::take(&mut sent).expect("complete").left(|limit| limit).as_secs()
        };
        let attempts = async { [left_after(1).await, left_after(6).await, left_after(6).await] };
        assert_eq!(Deadline::after(Duration::from_secs(9)).scope(attempts).await, [4, 2, 0]);
        assert_eq!(left_after(1).await, 4);
    }
}
