//! When a node whose cluster keeps serving in isolation stops waiting for its lease.

use super::{RECONNECT_WAIT_MS, renewal_ms};

/// The shortest wait outlasts the longest round trip. The longest leaves a waiting logout time to succeed.
const WAIT_MS: (u64, u64) = (2_000, 5_000);

/// For how long a node has asked for its lease in vain. Times are those of its boot clock, in ms.
#[derive(Clone, Copy, Debug, Default)]
pub struct IsolationTimer {
    asked_ms: Option<u64>,
    /// When the wait ends.
    isolated_from_ms: u64,
}

impl IsolationTimer {
    /// Records that a majority has accepted a heartbeat. The wait ends just before the lease, so that no page notices either.
    pub fn note_granted(&mut self, lease_ms: u64, now_ms: u64) {
        self.isolated_from_ms = now_ms + (lease_ms * 2 / 3).clamp(WAIT_MS.0, WAIT_MS.1);
    }

    /// Records that a heartbeat is sent, and returns whether the wait is over.
    pub fn note_asked(&mut self, lease_ms: u64, now_ms: u64) -> bool {
        // A node that was down or paused has most likely been failed over, and is about to hear of it.
        let before = self.asked_ms.replace(now_ms);
        let was_paused =
            |before| before < self.isolated_from_ms && now_ms > before + renewal_ms(lease_ms) + WAIT_MS.0 / 2;
        if before.is_none_or(was_paused) {
            self.isolated_from_ms = now_ms + RECONNECT_WAIT_MS;
        }
        now_ms >= self.isolated_from_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unanswered_heartbeats_count_as_isolation() {
        let isolated_at = |mut timer: IsolationTimer, from_ms: u64| {
            (from_ms..).step_by(250).find(|now_ms| timer.note_asked(3_000, *now_ms))
        };
        let mut timer = IsolationTimer::default();
        assert_eq!(isolated_at(timer, 0), Some(9_000), "it has just started");
        timer.note_asked(3_000, 0);
        timer.note_granted(3_000, 250);
        assert_eq!(isolated_at(timer, 250), Some(2_250));
        assert_eq!(isolated_at(timer, 60_000), Some(69_000), "it was paused");
    }
}
