//! Detects when the process has been paused: suspended with its machine, or without CPU time.
//!
//! Clients that sent a request before or during such a pause have given up by then and asked another node. If the
//! node now ran an old `SET`, it could bring back a session that was destroyed since. The Redis protocol has no
//! deadlines for requests, so the node checks whether the client has hung up instead.

use sojourn_storage::env::millis;
use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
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
    began: Instant,
    looked_ms: AtomicU64,
    settled_ms: AtomicU64,
}

impl Default for Pauses {
    fn default() -> Self {
        Self { began: Instant::now(), looked_ms: AtomicU64::new(u64::MAX), settled_ms: AtomicU64::new(0) }
    }
}

impl Pauses {
    /// Must be called every [`LOOK_EVERY`]. A longer gap between calls is a pause.
    pub fn look(&self) {
        self.look_at(self.now_ms());
    }

    /// Whether a request that is read now may have been sent before or during a pause.
    pub fn was_paused_recently(&self) -> bool {
        self.is_just_over_at(self.now_ms())
    }

    fn look_at(&self, now_ms: u64) {
        if now_ms.saturating_sub(self.looked_ms.swap(now_ms, Relaxed)) >= PAUSE_MS_MIN {
            self.settled_ms.store(now_ms + SETTLE_MS, Relaxed);
        }
    }

    fn is_just_over_at(&self, now_ms: u64) -> bool {
        // After a pause, this may run before the next call of `look`, so it checks the gap itself too.
        now_ms.saturating_sub(self.looked_ms.load(Relaxed)) >= PAUSE_MS_MIN || now_ms < self.settled_ms.load(Relaxed)
    }

    fn now_ms(&self) -> u64 {
        millis(self.began.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_noticed_by_whoever_runs_first_and_for_a_while() {
        let pauses = Pauses::default();
        assert!(!pauses.is_just_over_at(50_000), "nobody looks");
        (50_000..52_000).step_by(250).for_each(|now_ms| pauses.look_at(now_ms));
        assert!(!pauses.is_just_over_at(52_000));
        assert!(pauses.is_just_over_at(55_000), "before anybody has looked");
        pauses.look_at(55_001);
        pauses.look_at(55_251);
        assert!(pauses.is_just_over_at(57_000));
        (55_500..57_500).step_by(250).for_each(|now_ms| pauses.look_at(now_ms));
        assert!(!pauses.is_just_over_at(57_501));
    }
}
