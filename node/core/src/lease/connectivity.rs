//! Whether a node reaches a majority of the grantors, judged by the answers to its heartbeats. Safety never depends on this.
//!
//! A region that is cut off has saves that no other region has. Its users lose them if they are served elsewhere, and one error
//! can log them out. So requests wait, and users are sent elsewhere only when waiting no longer helps.

use super::renewal_ms;

/// How long a request waits for its region to reconnect: a little less than the advised client timeout.
pub const RECONNECT_WAIT_MS: u64 = 9_000;

/// How late an answer may be.
const LATE_MS_MAX: u64 = 400;

/// An answer that is this late ends an outage. A jump in delay or new cluster metadata cause shorter gaps.
const OUTAGE_MS_MIN: u64 = 1_100;

/// How long after an outage a region may need to get its lease back, or to finish its failover.
const RECOVERY_MS: u64 = 5_000;

/// See the module's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Connectivity {
    /// A majority answers, or the region needs no lease.
    Connected,
    /// A majority has only just begun to answer again.
    Recovering,
    /// No majority answers, but the outage may be a short one.
    Interrupted,
    /// No majority has answered for as long as a request waits, and the lease has ended. Or none has since the node started.
    Isolated,
}

impl Connectivity {
    /// Whether no majority answers now.
    pub fn is_cut_off(self) -> bool {
        matches!(self, Self::Interrupted | Self::Isolated)
    }

    /// Whether requests may fail here, but are better retried here than in another region.
    pub fn is_reconnecting(self) -> bool {
        matches!(self, Self::Interrupted | Self::Recovering)
    }
}

/// When a majority has answered this node, in ms of its boot clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct MajorityContact {
    last_ms: Option<u64>,
    recovered_at_ms: u64,
}

impl MajorityContact {
    /// Records that a majority has accepted a heartbeat.
    pub fn note(&mut self, lease_ms: u64, now_ms: u64) {
        let last_ms = self.last_ms.replace(now_ms);
        if last_ms.is_none_or(|last_ms| now_ms >= last_ms + renewal_ms(lease_ms) + OUTAGE_MS_MIN) {
            self.note_recovering(now_ms);
        }
    }

    /// Has requests wait for a few seconds, as after an outage.
    pub fn note_recovering(&mut self, now_ms: u64) {
        self.recovered_at_ms = now_ms + RECOVERY_MS;
    }

    /// The connectivity at `now_ms`.
    pub fn connectivity(&self, lease_ms: u64, now_ms: u64) -> Connectivity {
        let silence_ms = self.last_ms.map_or(u64::MAX, |last_ms| now_ms.saturating_sub(last_ms));
        if silence_ms >= RECONNECT_WAIT_MS.max(lease_ms) {
            Connectivity::Isolated
        } else if silence_ms > renewal_ms(lease_ms) + LATE_MS_MAX {
            Connectivity::Interrupted
        } else if now_ms < self.recovered_at_ms {
            Connectivity::Recovering
        } else {
            Connectivity::Connected
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Connectivity::*, *};

    /// After a minute of regular answers.
    fn steady(lease_ms: u64) -> MajorityContact {
        let mut contact = MajorityContact::default();
        (0..=240).for_each(|beat| contact.note(lease_ms, beat * 250));
        contact
    }

    #[test]
    fn a_node_is_isolated_only_after_the_wait_and_the_lease() {
        let after = |lease_ms, silence_ms: u64| steady(lease_ms).connectivity(lease_ms, 60_000 + silence_ms);
        assert_eq!(
            [500, 1_000, 8_999, 9_000].map(|ms| after(3_000, ms)),
            [Connected, Interrupted, Interrupted, Isolated]
        );
        assert_eq!([500, 29_999, 30_000].map(|ms| after(30_000, ms)), [Connected, Interrupted, Isolated]);
        assert_eq!(MajorityContact::default().connectivity(3_000, 0), Isolated, "it has started during an outage");
    }

    #[test]
    fn a_late_answer_is_no_outage() {
        let after_gap = |gap_ms: u64| {
            let mut contact = steady(3_000);
            contact.note(3_000, 60_000 + gap_ms);
            contact.connectivity(3_000, 60_000 + gap_ms)
        };
        assert_eq!([1_100, 2_000, 60_000].map(after_gap), [Connected, Recovering, Recovering]);
    }
}
