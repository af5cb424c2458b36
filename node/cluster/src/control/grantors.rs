//! Keeps the grantors of leases equal to the control group's voters: see [`sojourn_core::control::Grantors`].

use super::{
    leases::GRANTORS_SINCE,
    member::{ControlMember, Group},
};
use crate::{
    controller::{Controller, Next, Schedule, StepError, StepResult},
    rpc::{
        messages::control::{Answer, Question},
        remote,
    },
};
use futures::future::join_all;
use sojourn_core::{
    control::{ControlCommand, ControlState},
    lease::Poll,
};
use std::{sync::Arc, time::Duration};

const LOOK_EVERY: Duration = Duration::from_millis(200);

/// How long the search for the leader may take.
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);

/// Enables this node to grant leases after its start. Every node does that, since any may become a voter.
pub(super) struct GrantorSync(pub Arc<ControlMember>);

impl Controller for GrantorSync {
    const NAME: &'static str = "grantor_sync";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY)
    }

    async fn step(&mut self) -> StepResult {
        let member = &self.0;
        if member.known.latest().is_some()
            && member.format() >= GRANTORS_SINCE
            && let Answer::Version { version } = member.ask_leader(Question::Version, SYNC_TIMEOUT).await?
        {
            member.grantor.lock().sync(version);
            return Ok(Next::Done);
        }
        Ok(Next::Scheduled)
    }
}

/// Proposes the steps of a change, while this node leads the control group.
pub(super) struct GrantorChange(pub Arc<ControlMember>);

impl Controller for GrantorChange {
    const NAME: &'static str = "grantor_change";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY)
    }

    async fn step(&mut self) -> StepResult {
        if let Some(group) = self.0.group().filter(|group| group.leading_term().is_some())
            && let Some(command) = self.plan(&group).await?
            && self.0.propose_change(&group, command).await
        {
            return Ok(Next::Now);
        }
        Ok(Next::Scheduled)
    }
}

impl GrantorChange {
    async fn plan(&self, group: &Group) -> Result<Option<ControlCommand>, StepError> {
        let (member, state) = (&self.0, group.machine().now());
        if !state.has_grantors() && !self.is_upgraded(&state).await {
            return Ok(None);
        }
        let (figures, since) = (group.figures(), state.grantors.since);
        if figures.voters != state.grantors.nodes && !figures.changing() {
            return Ok(Some(ControlCommand::SetGrantors { nodes: figures.voters }));
        }
        let Some(sealed_ms) = member.sealed_ms(&state) else {
            member.poll(Poll::to_seal(&state.grantors), state.version).await.ok_or(
                "automatic failover is suspended until a majority of the control group's former voters responds. If they \
                 are permanently lost, run `sojourn region policy --failover operator`, then `--failover automatic`",
            )?;
            return Ok(Some(ControlCommand::SealGrantors { since }));
        };
        let waited_ms = member.now_ms().saturating_sub(sealed_ms);
        let is_due = state.grantors.has_older_leases && waited_ms >= state.longest_lease_ms();
        Ok(is_due.then_some(ControlCommand::ExpireLeases { since, waited_ms }))
    }

    /// Whether all regions that are up write a format with grantors. The others could not fetch the cluster metadata any more.
    async fn is_upgraded(&self, state: &ControlState) -> bool {
        let member = &self.0;
        let Ok(client) = member.host.region_client() else { return member.host.options.is_witness };
        if state.world == 0 || member.format() < GRANTORS_SINCE {
            return false;
        }
        let mut others = member.directory.others();
        others.retain(|id| state.regions.get(id).is_none_or(|region| !region.away));
        let formats = join_all(others.into_iter().map(|region| client.call(remote::FORMATS, region, ()))).await;
        formats.into_iter().all(|answer| answer.and_then(|it| it.0).is_ok_and(|it| it.written >= GRANTORS_SINCE.into()))
    }
}
