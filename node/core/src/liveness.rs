//! Decides from the regions' heartbeats which one should be failed over. Safety never depends on this, only on leases.
//!
//! Every grantor keeps this record, so a new leader of the control group can act at once. A region is judged only against
//! others that did well at the same time: a pause of the observer, or an overload of the whole cluster, condemns nobody.
//! Times are ms of the observer's boot clock. Limits grow with the lease, which says what outage an operator tolerates.

use crate::{
    control::{ControlState, Phase, Region},
    ids::{NodeId, RegionId},
    lease::{LeaseRequest, assumed_ms},
};
use std::collections::{BTreeMap, VecDeque};

/// How much longer than a lease a region may be unhealthy while it is still heard.
const UNHEALTHY_EXTRA_MS: u64 = 2_000;

/// A region flaps if its outages add up to the first number of leases within the second. Each counts for a lease at most.
const FLAPPING_LEASES: (u64, u64) = (6, 15);

/// After so many leases without an outage a region has stopped flapping. A cluster that starts waits as long for a late region.
const RECOVERY_LEASES: u64 = 3;

/// Why a region should be failed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// No heartbeat has arrived for a lease.
    Silent,
    /// Most of its nodes cannot commit, or get no timely answers from the other regions.
    Unhealthy,
    /// It has many short outages.
    Flapping,
}

/// The heartbeats that one node has received.
#[derive(Clone, Debug, Default)]
pub struct Liveness {
    lease_ms: u64,
    /// The last heartbeat of each node, and whether it was healthy.
    nodes: BTreeMap<RegionId, BTreeMap<NodeId, (u64, bool)>>,
    heard: BTreeMap<RegionId, Signal>,
    healthy: BTreeMap<RegionId, Signal>,
}

/// Something that should recur without gaps.
#[derive(Clone, Debug)]
struct Signal {
    last_ms: u64,
    steady_since_ms: u64,
    /// The end and the length of each recent gap.
    gaps: VecDeque<(u64, u64)>,
}

/// A longer time without a heartbeat is an outage.
fn gap_ms(lease_ms: u64) -> u64 {
    (lease_ms / 2).clamp(1_000, 5_000)
}

impl Signal {
    fn new(now_ms: u64) -> Self {
        Self { last_ms: now_ms, steady_since_ms: now_ms, gaps: VecDeque::new() }
    }

    fn note(&mut self, lease_ms: u64, now_ms: u64) {
        let missed_ms = now_ms.saturating_sub(std::mem::replace(&mut self.last_ms, now_ms));
        if missed_ms > gap_ms(lease_ms) {
            self.steady_since_ms = now_ms;
            self.gaps.push_back((now_ms, missed_ms.min(lease_ms)));
        }
        self.gaps.retain(|(end_ms, _)| now_ms.saturating_sub(*end_ms) <= FLAPPING_LEASES.1 * lease_ms);
    }
}

impl Liveness {
    /// Records a heartbeat from a node of `region`.
    pub fn note(&mut self, region: RegionId, request: &LeaseRequest, lease_ms: u64, now_ms: u64) {
        self.lease_ms = lease_ms;
        let nodes = self.nodes.entry(region).or_default();
        nodes.insert(request.node, (now_ms, request.is_healthy));
        nodes.retain(|_, (at_ms, _)| now_ms.saturating_sub(*at_ms) <= gap_ms(lease_ms));
        self.heard.entry(region).or_insert_with(|| Signal::new(now_ms)).note(lease_ms, now_ms);
        if 2 * nodes.values().filter(|(_, is_healthy)| *is_healthy).count() >= nodes.len() {
            self.healthy.entry(region).or_insert_with(|| Signal::new(now_ms)).note(lease_ms, now_ms);
        }
    }

    /// For how long a region has been healthy without a gap; `None` if it is not, or flaps.
    pub fn healthy_for_ms(&self, region: RegionId, now_ms: u64) -> Option<u64> {
        self.steady_ms(self.healthy.get(&region), now_ms).filter(|_| !self.flaps(region, now_ms))
    }

    /// Whether a region has an outage while most others do well. It should not lead the control group then.
    pub fn is_suspect(&self, state: &ControlState, region: RegionId, now_ms: u64) -> bool {
        let is_well = |other| self.healthy_for_ms(other, now_ms) >= Some(gap_ms(self.lease_ms));
        self.healthy.contains_key(&region)
            && self.healthy_for_ms(region, now_ms).is_none()
            && are_most_others(state, region, is_well)
    }

    /// A region that should be fenced now, and why.
    pub fn find_failed(&self, state: &ControlState, now_ms: u64) -> Option<(RegionId, Failure)> {
        state.members().filter(|region| state.may_fence(region.id)).find_map(|region| {
            let failure = self.failure(state, region.id, now_ms)?;
            is_relied_on(state, region, failure).then_some((region.id, failure))
        })
    }

    /// The regions that have been healthy for long enough to be failed back, once they have caught up.
    pub fn due_failbacks(&self, state: &ControlState, now_ms: u64) -> Vec<RegionId> {
        let is_calm = |region: &Region| region.handover().is_none() && !self.is_suspect(state, region.id, now_ms);
        if !state.members().filter(|region| !region.is_replaced()).all(is_calm) {
            return Vec::new();
        }
        let ready =
            state.members().filter(|region| matches!(region.phase, Phase::Returning(_)) && region.may_act_again());
        let is_due = |region: &&Region| {
            state.failback_hold_off_ms(region).is_some_and(|ms| self.healthy_for_ms(region.id, now_ms) >= Some(ms))
        };
        ready.filter(is_due).map(|region| region.id).collect()
    }

    fn failure(&self, state: &ControlState, region: RegionId, now_ms: u64) -> Option<Failure> {
        // After an outage of all regions, this one gets as long to recover as it would get alone.
        let patience = if self.healthy.contains_key(&region) { 1 } else { RECOVERY_LEASES };
        let is_alone_without = |signals: &BTreeMap<RegionId, Signal>, limit_ms: u64| {
            let is_steady = |other| self.steady_ms(signals.get(&other), now_ms) >= Some(patience * limit_ms);
            signals.get(&region).is_none_or(|signal| now_ms.saturating_sub(signal.last_ms) >= limit_ms)
                && are_most_others(state, region, is_steady)
        };
        let lease_ms = state.failover.lease_ms;
        let is_stable = |other| self.healthy_for_ms(other, now_ms).is_some() && self.outages_ms(other) <= lease_ms;
        if is_alone_without(&self.heard, assumed_ms(lease_ms)) {
            Some(Failure::Silent)
        } else if is_alone_without(&self.healthy, lease_ms + UNHEALTHY_EXTRA_MS) {
            Some(Failure::Unhealthy)
        } else {
            (self.flaps(region, now_ms) && are_most_others(state, region, is_stable)).then_some(Failure::Flapping)
        }
    }

    fn steady_ms(&self, signal: Option<&Signal>, now_ms: u64) -> Option<u64> {
        let current = signal.filter(|signal| now_ms.saturating_sub(signal.last_ms) <= gap_ms(self.lease_ms))?;
        Some(current.last_ms.saturating_sub(current.steady_since_ms))
    }

    fn outages_ms(&self, region: RegionId) -> u64 {
        self.healthy.get(&region).map_or(0, |signal| signal.gaps.iter().map(|(_, length_ms)| length_ms).sum())
    }

    fn flaps(&self, region: RegionId, now_ms: u64) -> bool {
        self.outages_ms(region) >= FLAPPING_LEASES.0 * self.lease_ms
            && self.steady_ms(self.healthy.get(&region), now_ms) < Some(RECOVERY_LEASES * self.lease_ms)
    }
}

/// Whether `test` holds for a majority of all sites, not counting `region`.
fn are_most_others(state: &ControlState, region: RegionId, test: impl Fn(RegionId) -> bool) -> bool {
    2 * state.sites().filter(|other| *other != region && test(*other)).count() > state.sites().count()
}

/// Whether fencing the region would change anything. One that is fenced and still heard would only report again.
fn is_relied_on(state: &ControlState, region: &Region, failure: Failure) -> bool {
    let has_reported = |home: &Region| home.handover().is_some_and(|it| it.reports.contains_key(&region.id));
    let is_needed =
        |home: &Region| home.holders().contains(&region.id) || failure == Failure::Silent && has_reported(home);
    !region.away || state.regions.values().any(is_needed)
}

#[cfg(test)]
mod tests;
