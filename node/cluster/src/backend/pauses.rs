//! Detects when the process has been paused: suspended with its machine, or without CPU time.
//!
//! Clients that sent a request before or during such a pause may have given up by then and asked another node. If the node now ran an
//! old `SET`, it could bring back a session that was destroyed since. The Redis protocol has no deadlines for requests, so the node
//! checks whether the client has hung up instead. Not all do, so after a long pause saves also count as delayed since it began.

use sojourn_storage::env::millis;
use std::{
    ops::Range,
    sync::atomic::{
        AtomicU64,
        Ordering::{Acquire, Relaxed, Release},
    },
    time::Duration,
};
use tokio::time::Instant;

/// How often [`Pauses::look`] is called.
pub const LOOK_EVERY: Duration = Duration::from_millis(240);

/// How long after a pause the node may still receive requests that were sent during it.
pub(crate) const SETTLE: Duration = Duration::from_secs(2);

/// Shorter pauses are ignored, since clients rarely give up that soon.
const PAUSE_MS_MIN: u64 = 1_000;

/// Shorter pauses are common on a busy machine. A save that one has delayed is applied, as any slow request's is.
const LONG_PAUSE_MS_MIN: u64 = 3_000;

/// How long after a pause the node may still work on requests that have queued during it.
const DRAINED_WITHIN_MS: u64 = 60_000;

/// Records pauses. Reports none until [`Pauses::look`] has been called for the first time.
#[derive(Debug)]
pub struct Pauses {
    origin: Instant,
    looked_ms: AtomicU64,
    settled_ms: AtomicU64,
    /// The looks before and after the last long pause. Equal if there was none.
    long_ms: Range<AtomicU64>,
    /// By when the node had read the requests that were in its sockets after that pause; `u64::MAX` until then.
    drained_ms: AtomicU64,
}

impl Default for Pauses {
    fn default() -> Self {
        Self {
            origin: Instant::now(),
            looked_ms: u64::MAX.into(),
            settled_ms: 0.into(),
            long_ms: 0.into()..0.into(),
            drained_ms: 0.into(),
        }
    }
}

impl Pauses {
    /// Must be called every [`LOOK_EVERY`]. A longer gap between calls is a pause.
    pub fn look(&self) {
        self.look_at(self.now_ms());
    }

    /// Must follow the last call of [`Self::look`], or the time since then counts as a pause.
    pub fn stop_looking(&self) {
        self.looked_ms.store(u64::MAX, Release);
    }

    /// Whether a request that is read now may have been sent before or during a pause.
    pub fn was_paused_recently(&self) -> bool {
        self.is_just_over_at(self.now_ms())
    }

    /// The last long pause, if requests that it has delayed may be left.
    pub(crate) fn last_long(&self) -> Option<Range<Instant>> {
        let at = |ms| self.origin + Duration::from_millis(ms);
        self.last_long_at(self.now_ms()).map(|pause| at(pause.start)..at(pause.end))
    }

    /// Whether requests that have queued during the last long pause may still be unread.
    pub fn is_draining(&self) -> bool {
        self.drained_ms.load(Relaxed) == u64::MAX
    }

    /// Notes that the node has logged a write since that pause. Its sockets have had their turn by then.
    pub(crate) fn note_drained(&self) {
        self.drained_ms.fetch_min(self.now_ms(), Relaxed);
    }

    /// Whether a request that was read at this time cannot have queued during `pause`, the last long one.
    pub(crate) fn was_drained_at(&self, pause: &Range<Instant>, read: Instant) -> bool {
        read >= pause.end && millis(read - self.origin) >= self.drained_ms.load(Relaxed)
    }

    fn look_at(&self, now_ms: u64) {
        let looked_ms = self.looked_ms.load(Relaxed);
        let gap_ms = now_ms.saturating_sub(looked_ms);
        if gap_ms >= PAUSE_MS_MIN {
            self.settled_ms.store(now_ms + millis(SETTLE), Relaxed);
        } else {
            self.drained_ms.fetch_min(now_ms, Relaxed);
        }
        if gap_ms >= LONG_PAUSE_MS_MIN {
            self.drained_ms.store(u64::MAX, Relaxed);
            self.long_ms.start.store(looked_ms, Relaxed);
            self.long_ms.end.store(now_ms, Relaxed);
        }
        // Last, so that whoever sees no gap any more finds the pause recorded.
        self.looked_ms.store(now_ms, Release);
    }

    // After a pause, these two may run before the next call of `look`, so they check the gap themselves too.
    fn is_just_over_at(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.looked_ms.load(Acquire)) >= PAUSE_MS_MIN || now_ms < self.settled_ms.load(Relaxed)
    }

    fn last_long_at(&self, now_ms: u64) -> Option<Range<u64>> {
        let looked_ms = self.looked_ms.load(Acquire);
        if now_ms.saturating_sub(looked_ms) >= LONG_PAUSE_MS_MIN {
            return Some(looked_ms..now_ms);
        }
        let pause = self.long_ms.start.load(Relaxed)..self.long_ms.end.load(Relaxed);
        (!pause.is_empty() && now_ms < pause.end + DRAINED_WITHIN_MS).then_some(pause)
    }

    fn now_ms(&self) -> u64 {
        millis(self.origin.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look_during(pauses: &Pauses, ms: Range<u64>) {
        ms.step_by(250).for_each(|now_ms| pauses.look_at(now_ms));
    }

    #[test]
    fn a_pause_is_noticed_by_whoever_runs_first_and_for_a_while() {
        let pauses = Pauses::default();
        assert!(!pauses.is_just_over_at(50_000), "nobody looks");
        look_during(&pauses, 50_000..52_000);
        assert!(!pauses.is_just_over_at(52_000));
        assert!(pauses.is_just_over_at(55_000), "before anybody has looked");
        look_during(&pauses, 55_001..57_000);
        assert_eq!([57_000, 57_001].map(|now_ms| pauses.is_just_over_at(now_ms)), [true, false]);
    }

    #[test]
    fn the_time_after_the_last_look_is_no_pause() {
        let pauses = Pauses::default();
        look_during(&pauses, 0..1_001);
        pauses.stop_looking();
        assert_eq!((pauses.is_just_over_at(9_000), pauses.last_long_at(9_000)), (false, None));
    }

    #[test]
    fn a_long_pause_is_remembered_through_short_ones() {
        let pauses = Pauses::default();
        look_during(&pauses, 0..1_001);
        assert_eq!([3_999, 4_000].map(|now_ms| pauses.last_long_at(now_ms)), [None, Some(1_000..4_000)]);
        pauses.look_at(5_000);
        look_during(&pauses, 7_000..65_000);
        assert_eq!([64_999, 65_000].map(|now_ms| pauses.last_long_at(now_ms)), [Some(1_000..5_000), None]);
    }
}
