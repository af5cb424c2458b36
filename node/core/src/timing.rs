//! The time limits of requests between regions, derived from the lease and the round trip. Safety never depends on them.
//!
//! A request has one deadline. It is made of attempts, and an attempt calls the nodes of a region one after the other.

use crate::lease::{RECONNECT_WAIT_MS, assumed_ms};
use std::time::Duration;

/// How long one node may take before another is asked.
pub const CALL: Duration = Duration::from_secs(2);

/// For how long an attempt retries its steps. It outlasts the key leases of an unreachable region.
pub const ATTEMPT: Duration = Duration::from_secs(4);

/// How much of an attempt a key's move needs.
pub const MOVE: Duration = Duration::from_millis(1_500);

/// How long a shard's leader may answer nothing. The error of an attempt arrives sooner, and names the cause.
pub const LEADER_SILENCE: Duration = Duration::from_secs(5);

/// When an attempt ends that began before a change of primaries: before its call would be repeated at the successor.
pub const OUTDATED: Duration = Duration::from_millis(1_500);

/// A disturbance that passes by itself: an election, a redial, or a lease that is on its way.
pub const HICCUP: Duration = Duration::from_secs(1);

/// The longest wait for the key leases of a silent region.
pub const KEY_LEASES: Duration = Duration::from_millis(3_200);

/// The deadline while the client's own region is cut off. It never grows, because the client may move to another region.
pub const RECONNECT: Duration = Duration::from_millis(RECONNECT_WAIT_MS);

/// How long one of two regions may be silent before lookups go on without it. Logins wait that out, so it is within their deadline.
pub const PARTNER_SILENCE: Duration = Duration::from_secs(6);

/// How long a failover may take after the lease has ended, also if the region had failed only in part.
const HANDOVER: Duration = Duration::from_secs(6);

/// No client waits longer, whatever the lease.
const REQUEST_MAX: Duration = Duration::from_secs(30);

/// What the limits depend on.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Timing {
    /// The length of a region's lease.
    pub lease_ms: u64,
    /// The usual round trip to the farthest region.
    pub round_trip: Duration,
    /// By how much slow links lengthen the constants of this module: 1 to 3.
    pub stretch: f64,
}

impl Timing {
    /// How long a request may take before an outage is blamed.
    pub fn usual_request(&self) -> Duration {
        Duration::from_millis(250) + 2 * self.round_trip
    }

    /// How long a node may leave probes unanswered while another of its region answers.
    pub fn node_silence(&self) -> Duration {
        Duration::from_millis(600) + self.round_trip
    }

    /// The same for a whole region. It outlasts the start of a relay: the timeout of a probe, and the longer path.
    pub fn region_silence(&self) -> Duration {
        Duration::from_millis(400) + self.round_trip * 13 / 4
    }

    /// How long a node may send heartbeats without answering probes, before they no longer count.
    pub fn one_way(&self) -> Duration {
        HICCUP / 2 + self.region_silence().max(HICCUP.mul_f64(self.stretch))
    }

    /// The deadline of a request.
    pub fn request(&self) -> Duration {
        (Duration::from_millis(self.lease_ms) + HANDOVER.mul_f64(self.stretch)).clamp(RECONNECT, REQUEST_MAX)
    }

    /// After this long, an outage that no failover has ended needs an operator, and nobody waits for it.
    pub fn outage(&self) -> Duration {
        Duration::from_millis(2 * assumed_ms(self.lease_ms)) + (HANDOVER + ATTEMPT).mul_f64(self.stretch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        key_leases,
        lease::{LEASE_MS_DEFAULT, LEASE_MS_MAX, LEASE_MS_MIN},
        state::REPEATED_MS_MAX,
    };

    fn timing(lease_ms: u64, round_trip_ms: u64) -> Timing {
        let stretch = (round_trip_ms as f64 / 320.0).clamp(1.0, 3.0);
        Timing { lease_ms, round_trip: Duration::from_millis(round_trip_ms), stretch }
    }

    #[test]
    fn inner_limits_end_before_outer_ones() {
        let ms = Duration::from_millis;
        assert!([ms(key_leases::LEASE_MS), KEY_LEASES, ATTEMPT].is_sorted() && [HICCUP, OUTDATED, CALL].is_sorted());
        assert!(ATTEMPT < PARTNER_SILENCE && PARTNER_SILENCE + CALL < RECONNECT);
        for lease_ms in [LEASE_MS_MIN, LEASE_MS_DEFAULT, 10_000, 20_000, LEASE_MS_MAX] {
            for timing in (0..=800).map(|round_trip_ms| timing(lease_ms, round_trip_ms)) {
                let [call, attempt, leader] =
                    [CALL, ATTEMPT, LEADER_SILENCE].map(|limit| limit.mul_f64(timing.stretch));
                let of_request = [timing.node_silence(), call, attempt, leader, timing.request(), ms(REPEATED_MS_MAX)];
                let of_outage =
                    [timing.usual_request(), timing.region_silence(), timing.one_way(), attempt, timing.outage()];
                assert!(of_request.is_sorted_by(|a, b| a < b) && of_outage.is_sorted_by(|a, b| a < b), "{timing:?}");
                let failover = ms(assumed_ms(lease_ms)) + 11 * timing.round_trip;
                assert!(failover.min(REQUEST_MAX) <= timing.request() && failover < timing.outage(), "{timing:?}");
            }
        }
    }

    #[test]
    fn the_deadline_follows_the_lease() {
        assert_eq!([1_000, 3_000, 10_000, 60_000].map(|lease| timing(lease, 160).request().as_secs()), [9, 9, 16, 30]);
    }
}
