//! This node's replica of the control group, if it is its region's delegate or one of its nominees, and how a region joins the world.

use super::{
    member::{ControlMember, Group},
    not_agreed::NotAgreed,
};
use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    host::{Ended, options::control_group},
    metadata::control_plane::ControlPlane,
    rpc::messages::control::{Answer, Question},
};
use futures::future::join_all;
use sojourn_consensus::raft::{Agreed, RaftServer, RunningGroup, Watcher};
use sojourn_core::{
    NodeId, RegionId,
    control::{ControlCommand, ControlRefusal, ControlState, Founding, GroupTiming, Phase},
    region::{Delegate, RegionState},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    mem::Discriminant,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::Instant;

/// How often a node checks whether it has to start or remove its replica, when no new state wakes it.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// How long another region's voter may take to answer [`Question::Census`].
const CENSUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The format since which there is [`ControlCommand::TellClients`].
const TELL_CLIENTS_SINCE: u8 = 7;

/// When a replica saw the regions and the group's voters change.
#[derive(Default)]
pub(crate) struct Seen {
    states: BTreeMap<RegionId, (u32, Option<u64>, Discriminant<Phase>)>,
    awaited: BTreeSet<RegionId>,
    /// When the state of each region last changed, or was first seen.
    pub changed_ms: BTreeMap<RegionId, u64>,
    voters: BTreeSet<NodeId>,
    /// When the voters last changed, or were first seen.
    pub voters_ms: u64,
}

impl Seen {
    /// Records at `now_ms` what has changed.
    pub fn note(&mut self, state: &ControlState, voters: &BTreeSet<NodeId>, now_ms: u64) {
        if self.voters != *voters {
            (self.voters, self.voters_ms) = (voters.clone(), now_ms);
        }
        for region in state.regions.values() {
            let now = (region.epoch, region.adopted, std::mem::discriminant(&region.phase));
            // A region that was refused leases needs time to ask again.
            let may_ask_again = if state.is_awaited(region.id) {
                self.awaited.insert(region.id);
                false
            } else {
                self.awaited.remove(&region.id)
            };
            if self.states.insert(region.id, now) != Some(now) || may_ask_again {
                self.changed_ms.insert(region.id, now_ms);
            }
        }
    }
}

/// Starts, uses or removes this node's replica as its region wants it.
pub(crate) struct ControlReplica {
    member: Arc<ControlMember>,
    /// The version of the cluster metadata when the last step began.
    seen: u64,
}

impl ControlReplica {
    pub fn new(member: Arc<ControlMember>) -> Self {
        Self { member, seen: 0 }
    }
}

impl Controller for ControlReplica {
    const NAME: &'static str = "control_replica";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY)
    }

    async fn wake(&mut self) {
        self.member.known.heard().later_than(self.seen).await;
    }

    async fn step(&mut self) -> StepResult {
        self.seen = self.member.known.version();
        if let Err(error) = self.member.update_role().await
            && !self.member.is_stopping()
        {
            self.member.host.end(Ended::Disk(error.to_string()));
        }
        Ok(Next::Scheduled)
    }
}

/// Where the nodes of a region take gRPC clients.
fn client_addresses(region: &RegionState) -> BTreeSet<String> {
    let addresses = region.members.values().map(|member| &member.addresses.grpc);
    addresses.filter(|address| !address.is_empty()).cloned().collect()
}

/// Passes on every state that the replica applies, until the replica is gone.
struct MetadataPublisher {
    member: Arc<ControlMember>,
    group: Weak<Group>,
    applied: Watcher<ControlState>,
}

impl Controller for MetadataPublisher {
    const NAME: &'static str = "metadata_publisher";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY)
    }

    async fn wake(&mut self) {
        self.applied.changed().await;
    }

    async fn step(&mut self) -> StepResult {
        let Some(group) = self.group.upgrade() else { return Ok(Next::Done) };
        let (member, state) = (&self.member, self.applied.latest());
        member.seen.lock().note(&state, &group.figures().voters, member.now_ms());
        member.sealed_ms(&state);
        member.known.learn(state, member.mark());
        Ok(Next::Scheduled)
    }
}

impl ControlMember {
    async fn update_role(self: &Arc<Self>) -> io::Result<()> {
        let region = self.host.region();
        let Some(delegate) = region.delegate else { return Ok(()) };
        self.known.publish(Some(delegate.mark));
        let known = self.known.latest();
        let forgotten = known
            .as_ref()
            .and_then(|world| world.regions.values().find(|known| known.mark == delegate.mark && known.is_forgotten()));
        if let Some(region) = forgotten {
            self.complain(&ControlRefusal::Forgotten(region.id));
        }
        let is_witness = self.host.options.is_witness;
        let speaks = delegate.voter == self.host.identity().2 && forgotten.is_none() && !is_witness;
        let is_nominated = self.nominees().is_some_and(|nominees| nominees.contains(&self.host.identity().2))
            || is_witness && self.introduce_witness(&region, delegate).await;
        let (founding, timing) = (self.founding(), self.wanted_timing());
        if let Some(group) = self.group()
            && let Some(why) = self.check_replica(&group, founding, timing)
        {
            tracing::info!(why, "restarting the local control group replica");
            *self.group.lock() = None;
            self.end_group(&group).await;
        }
        if self.group().is_none() && (speaks || is_nominated || self.storage.control_foundings().contains(&founding)) {
            self.start_group(founding, timing).await?;
        }
        self.erase_earlier_groups(founding).await?;
        let Some(group) = self.group() else { return Ok(()) };
        if !speaks {
            return if is_nominated { Ok(()) } else { self.remove_replica(&group).await };
        }
        match self.known.latest() {
            Some(known) => {
                self.found_again(&group, &known).await?;
                self.introduce(&region, delegate, &known).await;
            }
            None => self.found(&group).await?,
        }
        Ok(())
    }

    /// The latest founding of the control group that this node knows of.
    fn founding(&self) -> Founding {
        let known = self.known.latest().map(|state| state.founding());
        self.storage.control_foundings().into_iter().chain(known).max().unwrap_or_default()
    }

    /// Why the running replica has to make room for another one, if it has to.
    fn check_replica(&self, group: &Group, founding: Founding, timing: GroupTiming) -> Option<&'static str> {
        if group.id() != control_group(founding) {
            Some("the control group was recreated by a forced quorum recovery")
        } else if self.track_wrong_timing(group, timing) {
            Some("its timeouts do not match the round-trip time between regions")
        } else if self.track_leading_alone(group) {
            Some("it is the leader but has not heard from a quorum for too long")
        } else {
            None
        }
    }

    /// Notes whether the replica has other timeouts than it should, and returns whether it has to restart now. Nodes notice
    /// a new distance at about the same time, so the leader waits: a successor that restarts during the handover loses it.
    fn track_wrong_timing(&self, group: &Group, timing: GroupTiming) -> bool {
        let is_wrong = *self.timing.lock() != timing;
        let mut since = self.wrong_timing_since.lock();
        *since = is_wrong.then(|| since.unwrap_or_else(Instant::now));
        since.is_some_and(|since| group.leading_term().is_none() || since.elapsed() >= 2 * LOOK_EVERY)
    }

    /// Notes whether this node leads without a quorum, and returns whether it has for so long that the others expect another
    /// leader. By itself, it would stay the leader, and others that hear its heartbeats would elect nobody.
    fn track_leading_alone(&self, group: &Group) -> bool {
        let patience = Duration::from_millis(self.timing.lock().election_ms_max());
        let silent_ms = || u128::from(group.figures().quorum_silent_ms());
        let is_alone = group.leading_term().is_some() && silent_ms() > patience.as_millis();
        let mut since = self.alone_since.lock();
        *since = is_alone.then(|| since.unwrap_or_else(Instant::now));
        since.is_some_and(|since| since.elapsed() > 2 * patience)
    }

    async fn start_group(self: &Arc<Self>, founding: Founding, timing: GroupTiming) -> io::Result<()> {
        let parts = self.storage.control_parts(&self.peers.rpc, founding, timing);
        let group = RunningGroup::start(parts, Arc::new(Agreed::<ControlState>::default()), &self.inbox).await?;
        if self.is_stopping() {
            return group.shut_down().await;
        }
        self.storage.inbox.add(group.id(), &group);
        *self.timing.lock() = timing;
        *self.alone_since.lock() = None;
        // Terms start over in a new group.
        *self.led.lock() = None;
        let applied = group.machine().watch();
        self.controllers.spawn(MetadataPublisher { member: self.clone(), group: Arc::downgrade(&group), applied });
        *self.group.lock() = Some(group);
        Ok(())
    }

    /// Removes what this node has of the control group from before `founding`, once the group has gone on from it.
    async fn erase_earlier_groups(&self, founding: Founding) -> io::Result<()> {
        if self.known.version() <= founding.first_version() {
            return Ok(());
        }
        for earlier in self.storage.control_foundings().into_iter().filter(|earlier| *earlier < founding) {
            let parts = self.storage.control_parts(&self.peers.rpc, earlier, GroupTiming::default());
            // Nobody can reach this replica.
            let inbox = RaftServer::default();
            let group = RunningGroup::start(parts, Arc::new(Agreed::<ControlState>::default()), &inbox).await?;
            group.erase().await?;
            tracing::info!(founding = earlier.number(), "removed the leftover data of an earlier control group");
        }
        Ok(())
    }

    /// Founds the group that this node has drawn the number of, with itself as the only voter. The others join it later.
    /// The state must be on the disk first: without it, nobody could go on after a crash.
    async fn found_again(&self, group: &Group, known: &ControlState) -> io::Result<()> {
        let founding = known.founding();
        let voter = known.regions.get(&self.here).and_then(|region| region.voter);
        let is_due = founding != Founding::FIRST
            && known.version == founding.first_version()
            && (founding.by(), voter) == (self.here, Some(self.host.identity().2))
            && group.id() == control_group(founding)
            && self.known.is_saved(known.version);
        if is_due { group.initialize([self.this]).await } else { Ok(()) }
    }

    /// As voter of the region with the lowest number: founds the group with the voters of all other regions, once
    /// each of them has said that it knows of no world.
    async fn found(self: &Arc<Self>, group: &Group) -> io::Result<()> {
        let directory = &self.directory;
        let others = directory.others();
        if others.iter().any(|other| *other < self.here) || group.is_initialized().await? {
            return Ok(());
        }
        // The group's timeouts have to suit the distances from the start.
        if !self.distances.lock().are_known(&others) {
            return Ok(());
        }
        let Some(voters) = others.iter().map(|other| directory.voter(*other)).collect::<Option<Vec<NodeId>>>() else {
            return Ok(());
        };
        let asked = voters.iter().map(|voter| self.ask(*voter, &Question::Census, CENSUS_TIMEOUT));
        let unknown = Some(Answer::Census { speaks: true, knows: false });
        if join_all(asked).await.iter().all(|answer| *answer == unknown) {
            tracing::info!(regions = others.len() + 1, "all regions are connected; bootstrapping the control group");
            group.initialize(voters.into_iter().chain([self.this])).await?;
        }
        Ok(())
    }

    /// Joins this region to the world, or updates what the world knows of it.
    async fn introduce(self: &Arc<Self>, region: &RegionState, delegate: Delegate, world: &ControlState) {
        let entrances: BTreeSet<String> =
            region.members.values().map(|member| member.addresses.peers.clone()).collect();
        let (place, voter) = (self.host.options.coordinates, Some(delegate.voter));
        let known = world.regions.values().find(|known| known.mark == delegate.mark);
        let command = match known {
            Some(known) if (&known.entrances, known.place, known.voter) == (&entrances, place, voter) => {
                let clients = client_addresses(region);
                if known.clients == clients || self.host.written().now() < TELL_CLIENTS_SINCE {
                    return;
                }
                ControlCommand::TellClients { region: known.id, clients }
            }
            Some(known) => {
                ControlCommand::Amend { region: known.id, entrances, place, heirs: known.heirs.clone(), voter }
            }
            None => {
                let name = region.name.clone();
                ControlCommand::Join { region: self.here, mark: delegate.mark, name, entrances, place, voter }
            }
        };
        self.register(command).await;
    }

    /// Proposes what this site says of itself.
    pub(super) async fn register(self: &Arc<Self>, command: ControlCommand) {
        match self.propose(command).await {
            Ok(_) => *self.complaint.lock() = None,
            Err(NotAgreed::Refused(refusal)) => self.complain(&refusal),
            // The next round tries again.
            Err(error) => tracing::debug!(%error, "cannot register this region with the cluster yet"),
        }
    }

    /// Shows operators why the world does not take this region in.
    pub(super) fn complain(&self, refusal: &ControlRefusal) {
        let refusal = Some(refusal.explain(&self.known.latest().unwrap_or_default()));
        let mut complaint = self.complaint.lock();
        if *complaint != refusal {
            tracing::error!(reason = refusal, "the cluster rejected this region");
            *complaint = refusal;
        }
    }

    /// Erases this replica after its region has chosen other nodes, once the leader says that this node is not a
    /// member of the group. Messages for the replica are refused before the leader is asked for the last time, so the
    /// leader cannot have added this node again before its data is erased.
    async fn remove_replica(self: &Arc<Self>, group: &Arc<Group>) -> io::Result<()> {
        if !self.is_not_member().await {
            return Ok(());
        }
        self.inboxes().for_each(|inbox| inbox.remove(group.id()));
        if !self.is_not_member().await {
            self.inboxes().for_each(|inbox| inbox.add(group.id(), group));
            return Ok(());
        }
        tracing::info!("other nodes represent this region in the control group; removing the local replica");
        *self.group.lock() = None;
        group.erase().await
    }

    /// Where Raft's calls arrive: from other regions, and from this one.
    fn inboxes(&self) -> impl Iterator<Item = &RaftServer> {
        [&self.inbox, &*self.storage.inbox].into_iter()
    }

    /// Whether the leader says that this node is not a member of the control group.
    async fn is_not_member(self: &Arc<Self>) -> bool {
        let figures = self.ask_figures(CENSUS_TIMEOUT).await;
        figures.is_some_and(|figures| !figures.voters.contains(&self.this) && !figures.learners.contains(&self.this))
    }

    /// Stops a replica. If it leads, it hands the leadership over first, if it can.
    pub(crate) async fn end_group(&self, group: &Arc<Group>) {
        for heir in group.figures().transfer_candidates().into_iter().take_while(|_| group.leading_term().is_some()) {
            match group.transfer_to(heir).await {
                Ok(()) => {
                    tracing::info!(to = heir.0, "transferred control group leadership");
                    break;
                }
                Err(error) => tracing::warn!(to = heir.0, %error, "control group leadership transfer failed"),
            }
        }
        if let Err(error) = group.shut_down().await {
            tracing::warn!(%error, "the control group did not stop cleanly");
        }
        self.inboxes().for_each(|inbox| inbox.remove(group.id()));
    }
}
