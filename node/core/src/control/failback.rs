//! When a region gets its sessions back without an operator.

use super::{Cause, ControlState, Phase, Region};
use crate::ids::Stamp;

/// How long a region has to be healthy after its first failure: so many leases, but at most so many ms.
const HOLD_OFF: (u64, u64) = (10, 30_000);

/// Each further failure doubles that, up to so many times.
const DOUBLINGS_MAX: u32 = 5;

/// Failures are forgotten after so long without one, in ms.
const FORGOTTEN_AFTER_MS: u64 = 3_600_000;

/// Why and how often a region was fenced. Recorded since format 13.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Failures {
    /// Whether its last failover was automatic, and no operator has failed it over since.
    pub is_automatic: bool,
    /// How often it has failed in a row.
    pub count: u32,
    /// When it last did, by the proposer's wall clock.
    pub last: Stamp,
}

impl Region {
    /// Call this before the fence changes the phase.
    pub(super) fn note_fence(&mut self, cause: Cause, at: Stamp) {
        let Failures { is_automatic, count, last } = self.failures;
        self.failures = if cause == Cause::Lost {
            let earlier = if at.saturating_sub(last) < FORGOTTEN_AFTER_MS { count } else { 0 };
            Failures {
                is_automatic: is_automatic || self.phase == Phase::Serving,
                count: earlier.saturating_add(1),
                last: at,
            }
        } else {
            Failures { is_automatic: false, count, last }
        };
    }
}

impl ControlState {
    /// For how long a region has to be healthy before it is failed back; `None` if that is up to an operator, or not needed.
    pub fn failback_hold_off_ms(&self, region: &Region) -> Option<u64> {
        let is_failed_over = region.phase != Phase::Serving && !region.is_forgotten();
        let is_automatic =
            self.failover.automatic_failback && self.is_leased(region.id) && region.failures.is_automatic;
        let first_ms = (HOLD_OFF.0 * self.failover.lease_ms).min(HOLD_OFF.1);
        (is_failed_over && is_automatic).then(|| first_ms << region.failures.count.saturating_sub(1).min(DOUBLINGS_MAX))
    }

    /// Whether an operator's failback has nothing left to do: one is in progress or complete.
    pub fn is_failed_back(&self, region: &Region) -> bool {
        region.phase == Phase::Serving && self.may_have_changed_hands(region)
            || region.handover().is_some_and(|handover| handover.cause == Cause::Failback && !region.away)
    }
}
