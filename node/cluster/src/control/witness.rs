//! What a [witness](sojourn_core::control::Witness) does in the control group, and how the leader finds its regions in sync.

use super::{Control, WorldWatch, member::ControlMember};
use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    pipeline::shard_report::follows_within,
};
use sojourn_core::{
    control::{ControlCommand, ControlRefusal, ControlState},
    lease::renewal_ms,
    region::{Delegate, RegionState},
};
use sojourn_storage::env::spawn;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

const LOOK_EVERY: Duration = Duration::from_millis(250);

impl ControlMember {
    /// Joins this witness to the cluster, or updates its address. Returns whether it may have a replica.
    pub(super) async fn introduce_witness(self: &Arc<Self>, region: &RegionState, delegate: Delegate) -> bool {
        let Some(world) = self.known.latest() else { return false };
        let known = world.witnesses.iter().find(|known| known.mark == delegate.mark);
        if known.is_some_and(|known| known.voter.is_none()) {
            self.complain(&ControlRefusal::Forgotten(self.here));
            return false;
        }
        let entrances = region.members.values().map(|member| member.addresses.peers.clone()).collect();
        if known.is_none_or(|known| known.entrances != entrances) {
            let (name, Delegate { mark, voter, .. }) = (region.name.clone(), delegate);
            self.register(ControlCommand::JoinWitness { region: self.here, mark, name, entrances, voter }).await;
        }
        known.is_some()
    }

    /// Whether each region has all that the other had committed by `since_ms` of this node's boot clock.
    async fn are_in_sync(&self, state: &ControlState, since_ms: u64) -> bool {
        for region in state.members() {
            let Some(lag_ms) = self.now_ms().checked_sub(since_ms) else { return false };
            let Ok(shards) = self.shard_reports(region.id).await else { return false };
            let mut others = state.members().filter(|other| other.id != region.id);
            if !others.all(|other| shards.values().all(|shard| follows_within(shard, other.id, lag_ms))) {
                return false;
            }
        }
        true
    }
}

impl Control {
    /// Why this witness could not help with a failover now.
    pub async fn witness_problem(&self) -> Option<String> {
        let view = self.view().await;
        let problem = match (view.state, view.figures) {
            _ if view.complaint.is_some() => return view.complaint,
            (None, _) => "this witness has not joined the cluster: admit it with `sojourn region add --witness`",
            (_, None) => "no leader of the control group is reachable",
            (_, Some(figures)) if self.member.group().is_none() || !figures.voters.contains(&self.member.this) => {
                "this witness has no vote yet"
            }
            (Some(_), Some(_)) => return None,
        };
        Some(problem.to_owned())
    }
}

/// A region is fenced only while most other sites are heard, so a witness sends heartbeats although it needs no lease.
pub(crate) struct WitnessHeartbeat {
    control: Control,
    world: WorldWatch,
    seen: u64,
}

impl WitnessHeartbeat {
    pub fn new(control: Control) -> Self {
        Self { world: WorldWatch::new(&control), control, seen: 0 }
    }
}

impl Controller for WitnessHeartbeat {
    const NAME: &'static str = "witness_heartbeat";

    fn schedule(&self) -> Schedule {
        Schedule::every(Duration::from_secs(1))
    }

    async fn step(&mut self) -> StepResult {
        let Some(world) = self.world.latest() else { return Ok(Next::Scheduled) };
        if std::mem::replace(&mut self.seen, world.version) != world.version {
            self.control.member.directory.update_control_state(world.clone());
        }
        let (control, every_ms) = (self.control.clone(), renewal_ms(world.failover.lease_ms));
        drop(spawn(async move { control.request_leases(&world, BTreeSet::new(), true).await }));
        Ok(Next::Within(Duration::from_millis(every_ms)))
    }
}

/// Records that no region is behind any more, while this node leads the control group.
pub(super) struct SyncCheck {
    pub member: Arc<ControlMember>,
    /// [`ControlState::awaited_sync`], and from when on no node acknowledges a logout by earlier metadata.
    pub awaited: Option<(u64, u64)>,
}

impl Controller for SyncCheck {
    const NAME: &'static str = "witness_sync_check";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY)
    }

    async fn step(&mut self) -> StepResult {
        let member = &self.member;
        if let Some(group) = member.group().filter(|group| group.leading_term().is_some())
            && let state = group.machine().now()
            && let Some(since) = state.awaited_sync()
        {
            if self.awaited.is_none_or(|(known, _)| known != since) {
                self.awaited = member.end_of_older_leases_ms(&state).await.map(|end_ms| (since, end_ms));
            }
            if let Some((_, end_ms)) = self.awaited
                && member.are_in_sync(&state, end_ms).await
            {
                member.propose_change(&group, ControlCommand::ConfirmSync { since }).await;
            }
        }
        Ok(Next::Scheduled)
    }
}
