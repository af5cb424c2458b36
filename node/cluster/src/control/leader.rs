//! What the leader of the control group does: it founds the world, keeps the group's members as the regions nominate them,
//! and plans the changes that follow without an operator.

use super::{
    leases::GRANTORS_SINCE,
    member::{ControlMember, Group},
};
use crate::{
    backend::Backend,
    controller::{Controller, Next, Schedule, StepResult},
    host::options::founding_of,
    rpc::messages::control::Figures,
};
use sojourn_consensus::{
    peers::RemoteRoster,
    raft::{Applied, GroupFigures, encode_change},
};
use sojourn_core::{
    Bug, NodeId, RegionId,
    control::{Candidates, ControlCommand, ControlOutcome, ControlState, Founding, Region, plan_membership},
    failover::{Availability, FailoverTimeouts, Observed, plan},
    lease::{Grants, shortest_ms},
};
use sojourn_storage::env::{millis, spawn};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// The format since which namespaces have a consistency setting.
const CONSISTENCY_SINCE: u8 = 12;

/// How often a leader checks whether there is something to do.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// How long a change that the leader proposes may take.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a change of the group's members may take before it is planned again.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// A region that is refused asks to join twice a second.
const JOIN_REPEATED_WITHIN_MS: u64 = 5_000;

/// A region nearby counts as reachable if it has answered within this time: regions are asked every two seconds.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// How many round trips it takes to ask a region, including the connection.
const ROUND_TRIPS_TO_ASK: u32 = 4;

/// Once leases are available, a living region asks for one within the lease time divided by this.
const ASKING_PER_LEASE: u64 = 2;

/// If the leader stood still, or had no quorum, for no longer than the lease time divided by this, every region could
/// still renew its lease in time. Leases then count as available without a break...
const BREAKS_PER_LEASE: u64 = 4;

/// ... but the limit stays within these bounds, in ms: the leader checks only every now and then, and quorums answer
/// from far away.
const BREAK_MS: (u64, u64) = (1_000, 2_500);

/// What a leader remembers during one term.
pub(crate) struct LeaderTerm {
    term: u64,
    pub grants: Grants,
    available: Availability,
    /// Whether this leader has found out until when earlier ones may have granted leases.
    is_counted: bool,
}

/// The memory of `term`; a new one if the term began at `now_ms`. Earlier leaders granted their leases before this
/// one was elected, so nothing else has to be remembered of them.
pub(crate) fn memory_of_term(led: &mut Option<LeaderTerm>, term: u64, now_ms: u64) -> &mut LeaderTerm {
    let kept = led.take().filter(|led| led.term == term);
    led.insert(kept.unwrap_or_else(|| LeaderTerm {
        term,
        grants: Grants::new(now_ms),
        available: Availability::new(now_ms),
        is_counted: false,
    }))
}

/// Acts as leader whenever this node leads the control group. New metadata wakes it: the next step of a handover follows from
/// the last one, and users wait for it.
pub(crate) struct ControlLeader {
    member: Arc<ControlMember>,
    /// The version of the cluster metadata when the last step began.
    seen: u64,
}

impl ControlLeader {
    pub fn new(member: Arc<ControlMember>) -> Self {
        Self { member, seen: 0 }
    }
}

impl Controller for ControlLeader {
    const NAME: &'static str = "control_leader";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY)
    }

    async fn wake(&mut self) {
        self.member.known.heard().later_than(self.seen).await;
    }

    async fn step(&mut self) -> StepResult {
        self.seen = self.member.known.version();
        Ok(self.member.lead().await.unwrap_or(Next::Scheduled))
    }
}

impl ControlMember {
    /// Returns when to look again, unless that is as scheduled.
    async fn lead(self: &Arc<Self>) -> Option<Next> {
        let group = self.group()?;
        let term = group.leading_term()?;
        let now_ms = self.now_ms();
        // Read the state before the grants: see `ControlMember::grant`.
        let state = group.machine().now();
        let lease_ms = state.failover.lease_ms;
        let break_ms_max = (lease_ms / BREAKS_PER_LEASE).clamp(BREAK_MS.0, BREAK_MS.1);
        let silent_ms = group.figures().quorum_silent_ms();
        let since_ms = self.leads_since_ms(now_ms);
        memory_of_term(&mut self.led.lock(), term, since_ms).available.note(now_ms, silent_ms, break_ms_max);
        if state.world == 0 {
            match founding_of(group.id()) {
                Some(Founding::FIRST) | None => self.found_world(&group).await,
                Some(founding) => self.go_on(&group, founding).await,
            }
            return None;
        }
        self.see_to_voters(&group, &state);
        if !state.has_grantors() {
            self.count_back(&group, &state, term).await;
        }
        self.name_first_areas(&group, &state).await;
        let observed = self.observed(&group, &state, term, now_ms);
        let silence_ms_max = millis(self.patience(SILENCE_MAX, ROUND_TRIPS_TO_ASK));
        let patience = FailoverTimeouts { silence_ms_max, asking_ms: lease_ms / ASKING_PER_LEASE };
        if state.has_grantors() {
            return Some(self.advance_failovers(&group, &state, observed, &patience).await);
        }
        let command = plan(&state, &observed, &patience)?;
        // Without a quorum the fence would wait in this node's log, and could hit a region that has recovered by
        // then.
        if matches!(command, ControlCommand::Fence { .. }) && !self.is_confirmed(&group).await {
            return None;
        }
        self.propose_change(&group, command).await;
        None
    }

    /// Proposes the first entries of a world. The founding comes last, so that after a crash in between the next
    /// leader starts again.
    async fn found_world(&self, group: &Group) {
        let lease_ms_min = self.distances.lock().longest_ms().map_or(0, shortest_ms);
        let (mode, lease_ms) = (self.options.failover, self.options.lease_ms.max(lease_ms_min));
        if lease_ms > self.options.lease_ms {
            tracing::warn!(
                lease_ms,
                "`world.lease` is too short for the round-trip time between regions; using a longer lease"
            );
        }
        let world = self.host.region().world;
        // A region that is in the middle of an upgrade has nodes that know no other setting.
        let is_known = self.host.written().now() >= CONSISTENCY_SINCE;
        let consistency = if is_known { self.options.consistency } else { Default::default() };
        let is_automatic = self.options.automatic_failback && self.format() >= GRANTORS_SINCE;
        let failback = is_automatic.then_some(ControlCommand::SetFailback { is_automatic });
        let rehoming = self.options.rehoming && self.format() >= GRANTORS_SINCE;
        let rest =
            [ControlCommand::SetFailover { mode, lease_ms }, ControlCommand::Found { world, consistency, rehoming }];
        for command in failback.into_iter().chain(rest) {
            // If the first one failed, the world would be founded with another failover policy than was configured.
            if !self.propose_change(group, command).await {
                return;
            }
        }
    }

    /// Names the configured areas. That cannot be done with the founding, as regions join after it.
    async fn name_first_areas(&self, group: &Group, state: &ControlState) {
        let areas = self.first_areas.lock().clone();
        let have_joined = !areas.is_empty() && state.members().map(|region| &region.id).eq(areas.keys());
        if have_joined && state.residency.key == 0 {
            let key = (u128::from(self.store.random_u64()) << 64 | u128::from(self.store.random_u64())).max(1);
            self.propose_change(group, ControlCommand::SetAreas { areas, key, leaves_area: false }).await;
        }
    }

    /// Proposes the first entry of a group that this node has founded anew: the state from which it goes on.
    async fn go_on(&self, group: &Group, founding: Founding) {
        let Some(state) = self.known.latest().filter(|known| known.founding() == founding) else { return };
        self.propose_change(group, ControlCommand::GoOnFrom { state: Box::new(ControlState::clone(&state)) }).await;
    }

    /// Proposes a change, and returns whether it was made.
    pub(super) async fn propose_change(&self, group: &Group, command: ControlCommand) -> bool {
        let text = match &command {
            // It contains the hashes of passwords.
            ControlCommand::GoOnFrom { state } => format!("GoOnFrom {{ version: {} }}", state.version),
            // Its key is secret.
            ControlCommand::SetAreas { areas, .. } => format!("SetAreas {{ areas: {areas:?} }}"),
            other => format!("{other:?}"),
        };
        let Ok(change) = encode_change(self.format(), &command) else {
            tracing::debug!(
                change = text,
                "cluster metadata change deferred: it needs a newer data format, and the upgrade is not finalized"
            );
            return false;
        };
        let proposed = group.propose(change);
        match tokio::time::timeout(self.patience(CHANGE_TIMEOUT, 2), proposed).await {
            Ok(Ok(Some(Applied::Control(outcome)))) => match *outcome {
                ControlOutcome::Refused(refusal) => {
                    tracing::debug!(change = text, %refusal, "automatic cluster metadata change rejected");
                    false
                }
                ControlOutcome::Done | ControlOutcome::Region(_) | ControlOutcome::Namespace(_) => {
                    tracing::info!(change = text, "changed cluster metadata");
                    true
                }
            },
            // The next round plans it again, here or on another leader.
            Ok(_) | Err(_) => {
                tracing::debug!(change = text, "cluster metadata change was not committed in time");
                false
            }
        }
    }

    /// Changes the members, step by step, to those that the regions have nominated.
    fn see_to_voters(self: &Arc<Self>, group: &Arc<Group>, state: &ControlState) {
        let Some(view) = group.figures().view() else { return };
        let Some(step) = plan_membership(&view, &candidates(state, &view.voters)) else { return };
        if self.changing.swap(true, Ordering::Relaxed) {
            return;
        }
        let (member, group) = (self.clone(), group.clone());
        drop(spawn(async move {
            let text = format!("{step:?}");
            match tokio::time::timeout(STEP_TIMEOUT, group.change(step)).await {
                Ok(Ok(())) => tracing::info!(step = text, "changed control group membership"),
                Ok(Err(error)) => tracing::debug!(step = text, %error, "control group membership change deferred"),
                Err(_) => tracing::warn!(step = text, "control group membership change timed out; will retry"),
            }
            member.changing.store(false, Ordering::Relaxed);
        }));
    }

    /// Finds out, once per term, until when earlier leaders may have granted leases. That was before this node was
    /// elected at the latest, but the nodes that voted for it know more exactly.
    ///
    /// Only the present voters are asked. An earlier leader that was confirmed by others was confirmed before those
    /// were replaced, and this node has seen them being replaced. So it waits until the voters have been
    /// the same for the length of a lease.
    async fn count_back(&self, group: &Group, state: &ControlState, term: u64) {
        let (now_ms, over_ms) = (self.now_ms(), state.longest_lease_ms());
        let leads_long = |led: &LeaderTerm| led.is_counted || now_ms.saturating_sub(led.grants.since_ms()) >= over_ms;
        let is_known = self.led.lock().as_ref().is_none_or(leads_long);
        if is_known || now_ms.saturating_sub(self.seen.lock().voters_ms) < over_ms {
            return;
        }
        let Some(quiet) = group.quorum_since_earlier_leader().await else { return };
        let before_ms = self.now_ms().saturating_sub(millis(quiet));
        if let Some(led) = self.led.lock().as_mut().filter(|led| led.term == term) {
            led.grants.counting_from(before_ms);
            led.is_counted = true;
        }
    }

    fn observed(&self, group: &Group, state: &ControlState, term: u64, now_ms: u64) -> Observed {
        let heard_ms = self.heard_ms(group, state, now_ms);
        let changed_ms = {
            let mut seen = self.seen.lock();
            seen.note(state, &group.figures().voters, now_ms);
            seen.changed_ms.clone()
        };
        let (grants, available_since_ms) = {
            let mut led = self.led.lock();
            let led = memory_of_term(&mut led, term, self.leads_since_ms(now_ms));
            (led.grants.clone(), self.leads_since_ms(led.available.since_ms()))
        };
        let (now_ms, wall) = (self.now_ms(), self.host.now_ms());
        Observed { now_ms, wall, grants, available_since_ms, heard_ms, changed_ms }
    }

    /// From when on a leader that starts at `now_ms` knows of all granted leases. With the planted bug it believes
    /// that it always did.
    pub(crate) fn leads_since_ms(&self, now_ms: u64) -> u64 {
        if self.host.env().planted_bugs.has(Bug::SkipsOldLease) { 0 } else { now_ms }
    }

    /// When each region last gave a sign of life: its voter in the control group, or any of its nodes by a question
    /// or an answer.
    fn heard_ms(&self, group: &Group, state: &ControlState, now_ms: u64) -> BTreeMap<RegionId, u64> {
        let figures = group.figures();
        let asked_ms = self.asked_ms.lock().clone();
        let heard = |region: &RegionId| {
            if *region == self.here {
                return Some(now_ms);
            }
            let voters =
                figures.followers.iter().filter(|(voter, _)| RemoteRoster::region_of(**voter) == Some(*region));
            let voted = voters.filter_map(|(_, voter)| Some(now_ms.saturating_sub(voter.silent_ms?))).max();
            let answered =
                self.directory.health.last_answer(*region).map(|at| now_ms.saturating_sub(millis(at.elapsed())));
            voted.max(answered).max(asked_ms.get(region).copied())
        };
        state.names().filter_map(|(region, _)| Some((region, heard(&region)?))).collect()
    }

    /// The status of the group, as its leader sees it.
    pub(crate) fn figures_of(&self, group: &Group) -> Figures {
        let (figures, now_ms) = (group.figures(), self.now_ms());
        let heard = self.heard_ms(group, &group.machine().now(), now_ms).into_iter();
        let silent_ms = heard.map(|(region, at_ms)| (region, now_ms.saturating_sub(at_ms))).collect();
        let GroupFigures { node, term, voters, learners, followers, .. } = figures;
        let is_silent = |voter: &NodeId| followers.get(voter).is_some_and(|follower| !follower.lives());
        let silent_voters = voters.iter().copied().filter(is_silent).collect();
        let mut refused = self.refused_join_ms.lock();
        refused.retain(|_, at_ms| now_ms.saturating_sub(*at_ms) <= JOIN_REPEATED_WITHIN_MS);
        let without_data = refused.keys().copied().collect();
        Figures { leader: node, term, voters, learners, silent_ms, silent_voters, without_data }
    }
}

/// The nominees and `voters` of each region. A region that has not joined yet keeps its voter. A forgotten one has no
/// nominees, and so loses its votes.
fn candidates(state: &ControlState, voters: &BTreeSet<NodeId>) -> BTreeMap<RegionId, Candidates> {
    let mut regions: BTreeMap<RegionId, Candidates> = BTreeMap::new();
    for region in state.regions.values() {
        let nominees = region.control_nodes().map(|node| RemoteRoster::number(region.id, node));
        regions.entry(region.id).or_default().nominees.extend(nominees);
    }
    for witness in &state.witnesses {
        let nominee = witness.voter.map(|node| RemoteRoster::number(witness.id, node));
        regions.entry(witness.id).or_default().nominees.extend(nominee);
    }
    for (id, voter) in voters.iter().filter_map(|voter| Some((RemoteRoster::region_of(*voter)?, *voter))) {
        let region = regions.entry(id).or_default();
        region.voters.insert(voter);
        if !state.is_witness(id)
            && state.regions.get(&id).is_none_or(|known: &Region| known.voter.is_none() && !known.is_forgotten())
        {
            region.nominees.insert(voter);
        }
    }
    regions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_keeps_its_first_voter_until_it_has_joined() {
        let nominees = |state: &ControlState, voters: &BTreeSet<NodeId>| -> BTreeSet<NodeId> {
            candidates(state, voters).into_values().flat_map(|region| region.nominees).collect()
        };
        let mut state = ControlState::default();
        state.apply(ControlCommand::Found { world: 7, consistency: Default::default(), rehoming: false });
        let number = |region, node| RemoteRoster::number(RegionId(region), NodeId(node));
        let founders: BTreeSet<NodeId> = [number(0, 1), number(1, 1), number(2, 1)].into();
        assert_eq!(nominees(&state, &founders), founders, "nobody has joined yet");
        let join = |region: u16, node| ControlCommand::Join {
            region: RegionId(region),
            mark: u128::from(region),
            name: format!("r{region}"),
            entrances: BTreeSet::new(),
            place: None,
            voter: Some(NodeId(node)),
        };
        state.apply(join(1, 2));
        state.apply(join(3, 5));
        state.apply(ControlCommand::Nominate { region: RegionId(3), nominees: [NodeId(5), NodeId(6)].into() });
        let wanted = [number(0, 1), number(1, 2), number(2, 1), number(3, 5), number(3, 6)].into();
        assert_eq!(nominees(&state, &founders), wanted);
    }

    #[test]
    fn a_leader_begins_each_term_with_nothing_granted() {
        let mut led = None;
        memory_of_term(&mut led, 3, 100).grants.note(RegionId(0), RegionId(0), 150);
        assert_eq!(memory_of_term(&mut led, 3, 200).grants.quiet_ms(RegionId(0), RegionId(0), 200), 50);
        assert_eq!(memory_of_term(&mut led, 4, 300).grants.since_ms(), 300);
        assert_eq!(memory_of_term(&mut led, 4, 300).grants.quiet_ms(RegionId(0), RegionId(0), 310), 10);
    }
}
