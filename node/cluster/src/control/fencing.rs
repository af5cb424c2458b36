//! How the control group fences a failed region and advances handovers, once its voters grant the leases.
//!
//! Users wait for every round trip here. So the leader goes by what it has seen itself until something seems due, and only
//! then polls the grantors.

use super::member::{ControlMember, Group};
use crate::controller::{Controller, Next, Schedule, StepResult};
use sojourn_consensus::peers::RemoteRoster;
use sojourn_core::{
    Bug, RegionId,
    control::{Cause, ControlCommand, ControlState, Diagnosis, Step},
    failover::{FailoverTimeouts, Observed, plan_handover},
    lease::{Grants, Poll},
    liveness::Failure,
};
use sojourn_storage::env::millis;
use std::{sync::Arc, time::Duration};

/// The format since which failovers are recorded.
const INCIDENTS_SINCE: u8 = 14;

/// The format since which a forced failover also applies to the handovers in progress.
const FORCE_FINISHES_SINCE: u8 = 15;

/// How often the leader plans while a failover is near or in progress.
const URGENT_EVERY: Duration = Duration::from_millis(20);

/// For how long after its last step a handover is urgent, in ms. One that waits for a lost area may last for days.
const URGENT_MS: u64 = 5_000;

impl ControlMember {
    /// Proposes the next automatic change, if one is due.
    pub(super) async fn advance_failovers(
        self: &Arc<Self>,
        group: &Group,
        state: &ControlState,
        observed: Observed,
        timeouts: &FailoverTimeouts,
    ) -> Next {
        let now_ms = observed.now_ms;
        let is_urgent = observed.changed_ms.values().any(|at_ms| now_ms < at_ms + URGENT_MS)
            && state.regions.values().any(|home| home.handover().is_some())
            || self.find_failed(state, now_ms + 500).is_some();
        let command = match plan_without_poll(group, state, &observed, timeouts).await {
            Some(command) => Some(command),
            None => self.plan_with_poll(state, observed, timeouts).await,
        };
        if let Some(command) = command {
            self.propose_change(group, command).await;
        }
        if is_urgent { Next::Within(URGENT_EVERY) } else { Next::Scheduled }
    }

    async fn plan_with_poll(
        self: &Arc<Self>,
        state: &ControlState,
        mut observed: Observed,
        timeouts: &FailoverTimeouts,
    ) -> Option<ControlCommand> {
        let sealed_ms = self.sealed_ms(state)?;
        let skips_leases = self.host.env().planted_bugs.has(Bug::SkipsOldLease);
        // Timed so that the poll reaches the other grantors as the lease ends there.
        observed.now_ms += (self.distances.lock().longest_here_ms() / 2).min(state.failover.lease_ms / 10);
        observed.grants = self.grantor.lock().grants().clone();
        if skips_leases {
            return self.plan_ignoring_leases(state, observed, timeouts);
        }
        if plan_handover(state, &observed, timeouts).is_none() && self.find_failed(state, observed.now_ms).is_none() {
            return None;
        }
        observed.grants = self.poll(Poll::of_current(&state.grantors, sealed_ms)?, state.version).await?;
        observed.now_ms = self.now_ms();
        plan_handover(state, &observed, timeouts).or_else(|| {
            let (id, failure) = self.find_failed(state, observed.now_ms)?;
            let region = state.regions.get(&id)?;
            // Other grantors still hear it.
            if failure == Failure::Silent && observed.may_write(state, region, timeouts) {
                return None;
            }
            tracing::warn!(region = region.name, ?failure, "fencing a failed region");
            Some(self.with_diagnosis(
                ControlCommand::Fence { region: id, cause: Cause::Lost, at: self.host.now_ms() },
                Some(failure),
            ))
        })
    }

    /// Adds to a fence what the incident history records of it.
    pub(super) fn with_diagnosis(&self, command: ControlCommand, failure: Option<Failure>) -> ControlCommand {
        match command {
            ControlCommand::Fence { region, cause, at } if self.format() >= INCIDENTS_SINCE => {
                // An operator's command may have waited for a new control group.
                let silent_ms = millis(self.directory.health.unanswered_for(region))
                    .saturating_sub(self.host.now_ms().saturating_sub(at));
                let diagnosis = Diagnosis { failure, silent_ms };
                if cause == (Cause::Operator { force: true }) && self.format() >= FORCE_FINISHES_SINCE {
                    return ControlCommand::ForceFailOver { region, at, diagnosis };
                }
                ControlCommand::FailOver { region, cause, at, diagnosis }
            }
            command => command,
        }
    }

    /// A planted bug: a region that has missed a few heartbeats is taken to have no lease.
    fn plan_ignoring_leases(
        &self,
        state: &ControlState,
        observed: Observed,
        timeouts: &FailoverTimeouts,
    ) -> Option<ControlCommand> {
        let observed = Observed { grants: Grants::new(0), ..observed };
        plan_handover(state, &observed, timeouts).or_else(|| {
            let is_late = |id| observed.heard_ms.get(&id).is_some_and(|at_ms| observed.now_ms > at_ms + 2_000);
            let region = state.members().find(|region| !region.away && is_late(region.id))?.id;
            Some(ControlCommand::Fence { region, cause: Cause::Lost, at: observed.wall })
        })
    }

    fn find_failed(&self, state: &ControlState, at_ms: u64) -> Option<(RegionId, Failure)> {
        self.liveness.lock().find_failed(state, at_ms)
    }
}

/// A change that is right even if every lease has just been renewed.
async fn plan_without_poll(
    group: &Group,
    state: &ControlState,
    observed: &Observed,
    timeouts: &FailoverTimeouts,
) -> Option<ControlCommand> {
    let observed = Observed { grants: Grants::new(observed.now_ms), ..observed.clone() };
    let planned = plan_handover(state, &observed, timeouts);
    if planned.is_some() || state.regions.values().all(|home| home.handover().is_none()) {
        return planned;
    }
    // The successor's name can follow the last report into the log: it is committed only if that is.
    let term = group.leading_term()?;
    let (_, logged) = group.logged_state().await.ok()??;
    let is_name =
        |command: &ControlCommand| matches!(command, ControlCommand::Handover { step: Step::Name { .. }, .. });
    plan_handover(&logged, &observed, timeouts).filter(|command| is_name(command) && group.leading_term() == Some(term))
}

/// Elects another leader of the control group as soon as the leader's region is in trouble. Raft's own timeouts would end after
/// that region's lease, and never if only its disks stall.
pub(super) struct LeaderEviction(pub Arc<ControlMember>);

impl Controller for LeaderEviction {
    const NAME: &'static str = "control_leader_eviction";

    fn schedule(&self) -> Schedule {
        Schedule::every(Duration::from_millis(100))
    }

    async fn step(&mut self) -> StepResult {
        let member = &self.0;
        if let Some((group, state)) = member.group().zip(member.known.latest())
            && let Some(leader) = group.leader()
            && let Some(region) = RemoteRoster::region_of(leader).filter(|region| *region != member.here)
            && member.liveness.lock().is_suspect(&state, region, member.now_ms())
        {
            group.replace_leader(leader).await;
            return Ok(Next::Within(member.patience(Duration::from_millis(200), 3)));
        }
        Ok(Next::Scheduled)
    }
}
