//! Decides when the control group's leader declares a region lost, and which steps follow automatically.
//!
//! This only plans: the agreed state and the leader's observations by its own boot clock determine the next command,
//! if any. A new leader has not observed anything yet, so its waiting times start when it becomes leader. A region is
//! declared lost only when its lease must have ended. By then it has stopped acknowledging writes, so fencing it
//! takes nothing away from anybody, and the wait for the old lease is over as soon as the fence is applied.
//!
//! [`plan`] is for a leader that grants the leases itself. With grantors, [`crate::liveness`] decides who is lost, and
//! [`plan_handover`] does the rest.

use crate::{
    control::{Cause, ControlCommand, ControlState, Handover, Phase, Region, Step, Successors},
    ids::{RegionId, Stamp},
    lease::{Grants, assumed_ms},
};
use std::collections::BTreeMap;

/// A region without leases that answers, but has not reported after so many times the tolerated silence, cannot commit.
const REPORT_WITHIN_SILENCES: u64 = 3;

/// Since when regions have been able to get leases from this leader without interruption.
///
/// A region that did not renew its lease is considered lost only if it could have renewed it. Times in which the
/// leader stood still or had no quorum, as after a pause of all machines or a partition between all regions, prove
/// nothing about any region.
#[derive(Clone, Copy, Debug)]
pub struct Availability {
    since_ms: u64,
    seen_ms: u64,
}

impl Availability {
    /// The availability of a leader that starts at `now_ms` by its boot clock.
    pub fn new(now_ms: u64) -> Self {
        Self { since_ms: now_ms, seen_ms: now_ms }
    }

    /// Records at `now_ms` that the leader last had contact with a quorum `silent_ms` ago. Gaps up to `break_ms_max`
    /// do not count as interruptions.
    pub fn note(&mut self, now_ms: u64, silent_ms: u64, break_ms_max: u64) {
        if now_ms.saturating_sub(self.seen_ms).max(silent_ms) > break_ms_max {
            self.since_ms = now_ms;
        }
        self.seen_ms = now_ms;
    }

    /// When the current uninterrupted period began.
    pub fn since_ms(&self) -> u64 {
        self.since_ms
    }
}

/// The observations of the control group's leader. Times are in ms of its boot clock.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The current time.
    pub now_ms: u64,
    /// The current time by the wall clock.
    pub wall: Stamp,
    /// The leases that it granted, and when it became leader.
    pub grants: Grants,
    /// Since when leases have been available without interruption.
    pub available_since_ms: u64,
    /// When each region last answered.
    pub heard_ms: BTreeMap<RegionId, u64>,
    /// When it last saw each region join, adopt leases, change its phase or stop being
    /// [awaited](ControlState::is_awaited), whether it was leader then or not. Regions without an entry have not changed
    /// since it started observing.
    pub changed_ms: BTreeMap<RegionId, u64>,
}

/// Timeouts of the control group's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailoverTimeouts {
    /// A region that answered within this time counts as available.
    pub silence_ms_max: u64,
    /// Every running region requests a lease within this time, once leases are available.
    pub asking_ms: u64,
}

impl Default for FailoverTimeouts {
    fn default() -> Self {
        Self { silence_ms_max: 2_000, asking_ms: 5_000 }
    }
}

impl Observed {
    fn since_change_ms(&self, region: RegionId) -> u64 {
        let looks_since_ms = self.grants.since_ms();
        self.now_ms.saturating_sub(self.changed_ms.get(&region).copied().unwrap_or(looks_since_ms))
    }

    fn is_there(&self, region: RegionId, patience: &FailoverTimeouts) -> bool {
        let heard_ms = self.heard_ms.get(&region);
        heard_ms.is_some_and(|heard_ms| self.now_ms.saturating_sub(*heard_ms) <= patience.silence_ms_max)
    }

    /// Whether a region may still write for any home region. If a region without leases is available but has not
    /// answered, a session that was on its way to it may have arrived there, so no other region may act for the
    /// session yet.
    pub fn may_write(&self, state: &ControlState, region: &Region, patience: &FailoverTimeouts) -> bool {
        if !state.is_leased(region.id) {
            return self.is_there(region.id, patience);
        }
        // An unhealthy region is fenced while its leases are still valid.
        let is_fenced = |home: &Region| {
            let Phase::Fenced(handover) = &home.phase else { return false };
            handover.unreleased().any(|holder| holder == region.id) && !handover.given_up.contains(&region.id)
        };
        let mut acts_for = state.regions.values().filter(|home| home.holders().contains(&region.id) || is_fenced(home));
        acts_for.any(|home| self.grants.quiet_ms(home.id, region.id, self.now_ms) < assumed_ms(home.lease_ms_max))
    }

    /// For how long no region that may still act for the home region has been granted a lease.
    fn quiet_ms(&self, home: RegionId, handover: &Handover) -> u64 {
        let holders = handover.unreleased().filter(|holder| !handover.given_up.contains(holder));
        holders.map(|holder| self.grants.quiet_ms(home, holder, self.now_ms)).min().unwrap_or(u64::MAX)
    }
}

/// The next automatic command, if any. Handovers in progress come before new ones.
pub fn plan(state: &ControlState, observed: &Observed, patience: &FailoverTimeouts) -> Option<ControlCommand> {
    plan_handover(state, observed, patience).or_else(|| {
        let lost = state.regions.values().find(|region| is_lost(state, region, observed, patience))?;
        Some(ControlCommand::Fence { region: lost.id, cause: Cause::Lost, at: observed.wall })
    })
}

/// The next step of a handover in progress, or the failback of a region whose sessions nobody else may serve.
pub fn plan_handover(state: &ControlState, observed: &Observed, patience: &FailoverTimeouts) -> Option<ControlCommand> {
    let mut steps = state.regions.values().filter_map(|home| Some((home, plan_step(state, home, observed, patience)?)));
    if let Some((home, step)) = steps.next() {
        return Some(ControlCommand::Handover { home: home.id, epoch: home.epoch, step });
    }
    let waits =
        |home: &&Region| matches!(home.phase, Phase::Returning(_)) && home.may_act_again() && state.is_closed(home);
    let home = state.regions.values().filter(waits).find(|home| observed.is_there(home.id, patience))?;
    Some(ControlCommand::Failback { region: home.id, at: observed.wall })
}

fn is_lost(state: &ControlState, region: &Region, observed: &Observed, patience: &FailoverTimeouts) -> bool {
    let acts = state.regions.values().any(|home| home.holders().contains(&region.id));
    let there = state.sites().filter(|other| *other != region.id && observed.is_there(*other, patience));
    acts && state.may_fence(region.id)
        // Its shards renew a lease for each home region that it acts for, so a single renewed lease proves that it is running.
        && !observed.may_write(state, region, patience)
        // It cannot get a lease now. Fencing it would restart the handover, and two regions could do that to each other forever.
        && !(state.is_awaited(region.id) && observed.is_there(region.id, patience))
        && 2 * there.count() > state.sites().count()
        && observed.now_ms.saturating_sub(observed.available_since_ms) >= patience.asking_ms
        // A region that has just joined, adopted leases or taken over again has not requested a lease yet.
        && observed.since_change_ms(region.id) >= assumed_ms(region.lease_ms_max)
}

fn plan_step(state: &ControlState, home: &Region, observed: &Observed, patience: &FailoverTimeouts) -> Option<Step> {
    match &home.phase {
        Phase::Serving | Phase::Open(_) | Phase::Returning(_) | Phase::CatchingUp { .. } => None,
        Phase::Fenced(handover) => {
            let gone = |holder| handover.given_up.contains(&holder) || state.is_leased(holder);
            let quiet_ms = observed.quiet_ms(home.id, handover);
            let over = quiet_ms >= assumed_ms(home.lease_ms_max);
            (over && handover.unreleased().all(gone)).then_some(Step::Waited { quiet_ms })
        }
        Phase::Gathering(handover) => {
            let answered = |region: &RegionId| handover.reports.contains_key(region);
            let is_fit = |region| answered(&region) && state.will_have_logouts(region, handover);
            let waited_ms = observed.since_change_ms(home.id);
            // The last node of a region without a quorum answers probes for ever. No lease ends that wait, so the operator's
            // command treats such a region like one that does not answer.
            let is_overdue =
                handover.cause != Cause::Lost && waited_ms >= REPORT_WITHIN_SILENCES * patience.silence_ms_max;
            let is_awaited = |region: RegionId| !answered(&region) && (state.is_leased(region) || !is_overdue);
            let silent = state.members().filter(|region| is_awaited(region.id));
            let silent_writers = Vec::from_iter(silent.filter(|region| observed.may_write(state, region, patience)));
            let silent_may_write = !silent_writers.is_empty();
            if handover.cause == Cause::Failback && !home.diverged {
                if answered(&home.id) {
                    // A primary that has not reported may have moved sessions to a region that is still silent.
                    let is_complete = handover.holders.iter().all(answered) || !silent_may_write;
                    // The witnesses of a pinned session's move are no majority, and this region was not among them. It has to
                    // fetch those moves now: a later failover could name it without any region that knows of them.
                    let may_miss_moves = !state.residency.staying.is_empty()
                        && silent_writers.iter().any(|region| state.is_leased(region.id));
                    return (is_complete && !may_miss_moves && is_fit(home.id))
                        .then(|| Step::Name { successors: Successors::one(home.id) });
                }
                // The home region was about to take over. If it cannot, the regions that acted continue without it,
                // but not immediately.
                if waited_ms < patience.silence_ms_max && !home.away {
                    return None;
                }
            }
            if !state.has_enough_reports(handover) || silent_may_write {
                return None;
            }
            // If all regions that acted are declared lost at once, one of them has to start. The home region has
            // answered, so it is back.
            let itself = ((home.may_act_again() || state.is_last_resort(home)) && is_fit(home.id)).then_some(home.id);
            let heir = heir_among(state, home, is_fit).or(itself)?;
            Some(Step::Name { successors: Successors::one(heir) })
        }
    }
}

/// The region that should act for `home`, out of the other regions for which `answers` holds: one of its area first, a
/// preferred one, else the nearest. Regions that are being drained or have writes to settle come last.
pub fn heir_among(state: &ControlState, home: &Region, answers: impl Fn(RegionId) -> bool) -> Option<RegionId> {
    let able = state
        .regions
        .values()
        .filter(|other| other.id != home.id && other.phase == Phase::Serving && answers(other.id))
        .filter(|other| state.may_succeed(home.id, other.id));
    let rank = |other: &Region| {
        let preferred = home.heirs.iter().position(|heir| *heir == other.id).unwrap_or(usize::MAX);
        let is_abroad = !state.residency.is_same_area(home.id, other.id);
        // If a region acted that has unsettled writes for this home region, there would be no other region to settle
        // them with.
        (home.is_unsettled(other.id), other.draining, is_abroad, preferred, home.distance_km(other), other.id)
    };
    able.min_by_key(|other| rank(other)).map(|other| other.id)
}

#[cfg(test)]
mod tests;
