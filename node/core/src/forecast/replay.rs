//! Plays the control group's leader and the live regions on a copy of the metadata, as if all leases had ended.
//!
//! [`Liveness`] finds the failed regions, [`plan_handover`] chooses each step, and [`ControlState::apply`] takes or refuses it.

use crate::{
    control::{Cause, ControlCommand, ControlOutcome, ControlState, Diagnosis, Phase, Report, Step},
    failover::{FailoverTimeouts, Observed, plan_handover},
    ids::{NodeId, RegionId},
    lease::{Grants, LEASE_MS_MAX, LeaseRequest},
    liveness::Liveness,
};
use std::collections::{BTreeMap, BTreeSet};

/// A handover takes a few steps for each region. The bound keeps inconsistent input from looping.
const STEPS_MAX: usize = 1_000;

/// The interval of the replayed heartbeats, in ms.
const HEARTBEAT_MS: u64 = 1_000;

/// Takes all automatic steps. The `degraded` ones among the live regions keep their leases, but cannot report.
pub(super) fn run(state: &mut ControlState, live: &BTreeSet<RegionId>, degraded: &BTreeSet<RegionId>) {
    if state.members().all(|region| live.contains(&region.id) && region.handover().is_none()) {
        return;
    }
    let (liveness, heard_until_ms) = heartbeats(state, live);
    let now_ms = 2 * LEASE_MS_MAX;
    let mut grants = Grants::new(0);
    for region in degraded {
        state.leasable_homes(*region).into_iter().for_each(|home| grants.note(home, *region, now_ms));
    }
    let reporters = live - degraded;
    let observed = Observed {
        now_ms,
        wall: 0,
        grants,
        available_since_ms: 0,
        heard_ms: live.iter().map(|site| (*site, now_ms)).collect(),
        changed_ms: BTreeMap::new(),
    };
    for _ in 0..STEPS_MAX {
        let fence = liveness.find_failed(state, heard_until_ms).map(|(region, _)| fail_over(region, Cause::Lost));
        let planned = plan_handover(state, &observed, &FailoverTimeouts::default());
        // A fence can be accepted again without any effect, so it comes last.
        let mut commands = answers(state, &reporters).into_iter().chain(planned).chain(fence);
        if !commands.any(|command| is_applied(state, command)) {
            return;
        }
    }
}

/// Starts a planned failover.
pub(super) fn fence(state: &mut ControlState, region: RegionId) {
    state.apply(fail_over(region, Cause::Operator { force: false }));
}

/// Starts a forced failover, after `founder` has recreated the control group. Returns whether there is a quorum then.
pub(super) fn force(
    state: &mut ControlState,
    region: RegionId,
    founder: Option<RegionId>,
    live: &BTreeSet<RegionId>,
) -> bool {
    if let Some(founder) = founder {
        let Ok(recreated) = state.founded_anew(founder, NodeId::default(), live) else { return false };
        *state = recreated;
        adopt(state, live);
    }
    state.apply(ControlCommand::ForceFailOver { region, at: 0, diagnosis: Diagnosis::default() });
    true
}

/// Has these regions confirm the failover mode.
pub(super) fn adopt(state: &mut ControlState, regions: &BTreeSet<RegionId>) {
    for region in regions {
        state.apply(ControlCommand::Adopt { region: *region, mode_version: state.failover.mode_version });
    }
}

fn fail_over(region: RegionId, cause: Cause) -> ControlCommand {
    ControlCommand::FailOver { region, cause, at: 0, diagnosis: Diagnosis::default() }
}

fn is_applied(state: &mut ControlState, command: ControlCommand) -> bool {
    !matches!(state.apply(command), ControlOutcome::Refused(_))
}

/// What a grantor knows after it has heard only the live sites for longer than it waits for any region, and the time then.
fn heartbeats(state: &ControlState, live: &BTreeSet<RegionId>) -> (Liveness, u64) {
    let (mut liveness, lease_ms) = (Liveness::default(), state.failover.lease_ms);
    let request = LeaseRequest { node: NodeId::default(), seen: 0, homes: BTreeSet::new(), is_healthy: true };
    let beats = 4 * lease_ms.min(LEASE_MS_MAX) / HEARTBEAT_MS + 10;
    for beat in 0..=beats {
        live.iter().for_each(|site| liveness.note(*site, &request, lease_ms, beat * HEARTBEAT_MS));
    }
    (liveness, beats * HEARTBEAT_MS)
}

/// What these regions owe to the handovers in progress.
fn answers(state: &ControlState, reporters: &BTreeSet<RegionId>) -> Vec<ControlCommand> {
    let mut commands = Vec::new();
    for home in state.regions.values() {
        for region in state.members().map(|region| region.id).filter(|region| reporters.contains(region)) {
            let step = match &home.phase {
                Phase::Fenced(handover) | Phase::Gathering(handover) if !handover.reports.contains_key(&region) => {
                    Step::Report { region, report: Report::new() }
                }
                Phase::CatchingUp { ready, .. } if !ready.contains(&region) => {
                    Step::Ready { region, reporters: BTreeSet::new() }
                }
                Phase::Fenced(_) | Phase::Gathering(_) | Phase::CatchingUp { .. } => continue,
                Phase::Serving | Phase::Open(_) | Phase::Returning(_) => continue,
            };
            commands.push(ControlCommand::Handover { home: home.id, epoch: home.epoch, step });
        }
    }
    commands
}
