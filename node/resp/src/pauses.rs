//! Detects when the process has been paused: suspended with its machine, or without CPU time.
//!
//! Clients that sent a request before or during such a pause have given up by then and asked another node. If the
//! node now ran an old `SET`, it could bring back a session that was destroyed since. The Redis protocol has no
//! deadlines for requests, so the node checks whether the client has hung up instead. A client with a shared connection
//! does not, so its saves count as delayed since the pause began.

use sojourn_storage::env::millis;
use std::{
    sync::atomic::{
        AtomicU64,
        Ordering::{Acquire, Relaxed, Release},
    },
    time::{Duration, Instant},
};

/// How often [`Pauses::look`] is called.
pub const LOOK_EVERY: Duration = Duration::from_millis(240);

/// Shorter pauses are ignored, since clients rarely give up that soon.
const PAUSE_MS_MIN: u64 = 1_000;

/// How long after a pause the node may still read requests that were sent during it.
const SETTLE_MS: u64 = 2_000;

/// Records pauses. Reports none until [`Pauses::look`] has been called for the first time.
#[derive(Debug)]
pub struct Pauses {
    origin: Instant,
    looked_ms: AtomicU64,
    /// The last look before the latest pause.
    paused_ms: AtomicU64,
    settled_ms: AtomicU64,
}

impl Default for Pauses {
    fn default() -> Self {
        Self { origin: Instant::now(), looked_ms: u64::MAX.into(), paused_ms: 0.into(), settled_ms: 0.into() }
    }
}

impl Pauses {
    /// Must be called every [`LOOK_EVERY`]. A longer gap between calls is a pause.
    pub fn look(&self) {
        self.look_at(self.now_ms());
    }

    /// When the pause began, if a request that is read now may have been sent during one.
    pub fn recent(&self) -> Option<Instant> {
        self.recent_at(self.now_ms()).map(|began_ms| self.origin + Duration::from_millis(began_ms))
    }

    fn look_at(&self, now_ms: u64) {
        let looked_ms = self.looked_ms.load(Relaxed);
        if now_ms.saturating_sub(looked_ms) >= PAUSE_MS_MIN {
            self.paused_ms.store(looked_ms, Relaxed);
            self.settled_ms.store(now_ms + SETTLE_MS, Relaxed);
        }
        // Last, so that whoever sees no gap any more finds the pause recorded.
        self.looked_ms.store(now_ms, Release);
    }

    fn recent_at(&self, now_ms: u64) -> Option<u64> {
        // After a pause, this may run before the next call of `look`, so it checks the gap itself too.
        let looked_ms = self.looked_ms.load(Acquire);
        if now_ms.saturating_sub(looked_ms) >= PAUSE_MS_MIN {
            return Some(looked_ms);
        }
        (now_ms < self.settled_ms.load(Relaxed)).then(|| self.paused_ms.load(Relaxed))
    }

    fn now_ms(&self) -> u64 {
        millis(self.origin.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_noticed_by_whoever_runs_first_and_for_a_while() {
        let pauses = Pauses::default();
        assert_eq!(pauses.recent_at(50_000), None, "nobody looks");
        (50_000..52_000).step_by(250).for_each(|now_ms| pauses.look_at(now_ms));
        assert_eq!(pauses.recent_at(52_000), None);
        assert_eq!(pauses.recent_at(55_000), Some(51_750), "before anybody has looked");
        pauses.look_at(55_001);
        pauses.look_at(55_251);
        (55_500..57_000).step_by(250).for_each(|now_ms| pauses.look_at(now_ms));
        assert_eq!(pauses.recent_at(57_000), Some(51_750));
        assert_eq!(pauses.recent_at(57_001), None);
    }
}
