//! Reports this node's status, and collects that of the others.

use super::{
    CollectionCounts, GroupStatus, Load, MemberStatus, RegionStatus, ReplicaStatus, stop_intent::OwnStopIntent,
};
use crate::{
    host::Host,
    rpc::{
        Call, Handlers, STARTING,
        encoding::{Empty, Versioned},
        local,
        messages::{
            activity::{ActivityCounter, NodeActivity, RegionActivity},
            status::{LogFigures, NodeStatus, SealingStatus, StopIntent},
        },
        remote,
    },
};
use futures::future::{join, join_all};
use parking_lot::Mutex;
use sojourn_consensus::raft::{GroupFigures, Role};
use sojourn_core::{NodeId, RegionId, Slot, placement::GroupName, region::RegionState};
use sojourn_proto::wire::Wire;
use sojourn_storage::{env::millis, log::Log};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::timeout;

/// How long another node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// How long another region may take: as long as its slowest node, and the way there and back.
const REGION_TIMEOUT: Duration = Duration::from_secs(2);

/// Reports on a node. Its controllers leave their measurements here.
pub struct Reporter {
    host: Arc<Host>,
    log: Log,
    /// When this node started, on the boot clock.
    started: Duration,
    sealing: Box<dyn Fn(&RegionState) -> SealingStatus + Send + Sync>,
    activity_counter: OnceLock<Weak<dyn ActivityCounter>>,
    stop_intent: OwnStopIntent,
    repaired: Arc<AtomicU64>,
    collections: Arc<CollectionCounts>,
    pub(crate) load: Mutex<Load>,
    pub(super) region_clocks_ahead_ms: Mutex<BTreeMap<String, i64>>,
    /// Whether the configuration has `world.secret_before`.
    pub(crate) has_secret_before: AtomicBool,
}

impl Reporter {
    pub(crate) fn new(
        host: Arc<Host>,
        log: Log,
        sealing: impl Fn(&RegionState) -> SealingStatus + Send + Sync + 'static,
    ) -> Self {
        let (started, sealing) = (host.env.clock.boot(), Box::new(sealing));
        let (activity_counter, stop_intent, repaired, collections, load, has_secret_before) = Default::default();
        Self {
            host,
            log,
            started,
            sealing,
            activity_counter,
            stop_intent,
            repaired,
            collections,
            load,
            region_clocks_ahead_ms: Mutex::default(),
            has_secret_before,
        }
    }

    pub(crate) fn serve(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.on(local::STATUS, self, |reporter, (), reply| reply.send(&reporter.node_status()));
        handlers.on(local::ACTIVITY, self, |reporter, (), reply| match reporter.own_activity() {
            Some(activity) => reply.send(&activity),
            None => reply.refuse(STARTING),
        });
    }

    pub(crate) fn serve_remote(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.spawn(remote::ACTIVITY, self, |reporter, ()| async move { Ok(reporter.region_activity().await) });
        handlers.spawn(remote::TIME, self, |reporter, ()| async move { Ok(reporter.host.now_ms()) });
    }

    /// Shows `intent` in this node's status for `ttl`.
    pub fn set_stop_intent(&self, intent: StopIntent, ttl: Duration) {
        self.stop_intent.set(&self.host.env, intent, ttl);
    }

    /// Counts the remote replicas that anti-entropy has repaired on this node.
    pub fn repaired_copies(&self) -> Arc<AtomicU64> {
        self.repaired.clone()
    }

    /// Counts how often this node checked which tombstones every region has.
    pub fn tombstone_check_counts(&self) -> &Arc<CollectionCounts> {
        &self.collections
    }

    /// Whether all sessions of this region are stored as their namespaces want.
    pub async fn is_resealed(&self) -> bool {
        let members = self.status().await.members;
        members.values().all(|member| member.node.as_ref().is_some_and(|node| node.sealing.is_done))
    }

    /// The region, its members and its groups. Members that do not answer within a second are shown without a status.
    pub async fn status(&self) -> RegionStatus {
        let region = self.host.region();
        let nodes = self.ask_members(&region, local::STATUS, |this| Some(this.node_status())).await;
        let groups = groups(&nodes);
        let members = region.members.iter().map(|(id, member)| {
            let groups_where = |test: &dyn Fn(&GroupStatus) -> bool| -> BTreeSet<GroupName> {
                groups.iter().filter(|(_, group)| test(group)).map(|(name, _)| *name).collect()
            };
            let status = MemberStatus {
                member: member.clone(),
                node: nodes.get(id).cloned().flatten(),
                leads: groups_where(&|group| group.leader == Some(*id)),
                votes_in: groups_where(&|group| group.voters.contains(id)),
                learns: groups_where(&|group| group.learners.contains(id)),
            };
            (*id, status)
        });
        let leader = groups.get(&GroupName::System).and_then(|group| group.leader);
        let advice = leader.and_then(|leader| nodes.get(&leader)?.as_ref()?.advice);
        let (this_node, members) = (self.host.options.node, members.collect());
        let slots_wait = !self.host.is_world_settled();
        let region_clocks_ahead_ms = self.region_clocks_ahead_ms.lock().clone();
        RegionStatus { this_node, members, groups, advice, slots_wait, region_clocks_ahead_ms, region: region.clone() }
    }

    /// Names who counts what this node does. Called once.
    pub fn set_activity_counter(&self, counter: Weak<dyn ActivityCounter>) {
        let _first = self.activity_counter.set(counter);
    }

    /// What each member does; `None` for one that does not tell.
    pub async fn activity(&self) -> BTreeMap<NodeId, Option<NodeActivity>> {
        self.ask_members(&self.host.region(), local::ACTIVITY, Self::own_activity).await
    }

    /// What the other regions of the world do; `None` for one that does not tell.
    pub async fn activity_elsewhere(&self) -> BTreeMap<RegionId, Option<RegionActivity>> {
        let Ok(others) = self.host.region_client() else { return BTreeMap::new() };
        // Each has its own time, so that one that is cut off does not hide what the others tell.
        let asked = self.host.other_regions().into_iter().map(|region| async move {
            let told =
                timeout(REGION_TIMEOUT, others.call_guarded(remote::ACTIVITY, (region, Slot::default()), ())).await;
            (region, told.ok().and_then(Result::ok))
        });
        join_all(asked).await.into_iter().collect()
    }

    /// What this region does.
    pub(crate) async fn region_activity(&self) -> RegionActivity {
        let region = self.host.region();
        let names = region.members.values().map(|member| (member.id, member.name.clone())).collect();
        let statuses = self.ask_members(&region, local::STATUS, |this| Some(this.node_status()));
        let (statuses, activity) = join(statuses, self.activity()).await;
        let versions = statuses.into_iter().filter_map(|(node, status)| Some((node, status?.version))).collect();
        let mut all = RegionActivity { names, versions, ..RegionActivity::default() };
        for (node, told) in activity {
            match told {
                Some(told) => told.operations.values().for_each(|one| all.operations.add(one)),
                None => all.silent.extend(region.members.get(&node).map(|member| member.name.clone())),
            }
        }
        all
    }

    /// What this node does; `None` while nobody counts it.
    pub(crate) fn own_activity(&self) -> Option<NodeActivity> {
        Some(self.activity_counter.get()?.upgrade()?.activity())
    }

    /// Whether this node refuses writes for lack of space, or soon will. A log that may not grow goes on with what it has, and recycles it.
    pub(crate) fn is_log_full(&self) -> bool {
        self.log.is_out_of_space() && self.log.room_bytes() < 2 * self.host.options.proposer.log_room_bytes_min
    }

    #[cfg(test)]
    pub(crate) fn log(&self) -> &Log {
        &self.log
    }

    /// This node's own status.
    pub fn node_status(&self) -> NodeStatus {
        let (log, room_bytes) = (self.log.statistics(), self.log.room_bytes());
        let shards = self.host.shards.all();
        // A shard without slots takes no part in failovers, so its epochs may be outdated.
        let has_slots = |shard| self.host.region().slots.count(shard) > 0;
        // In isolation no node has a lease, and only those that serve without one may lead.
        let lacks_lease = !self.host.leases.has_waiver()
            && shards.iter().any(|(id, held)| !held.group.machine().vouches(&self.host.leases) && has_slots(*id));
        let shards = shards.iter().map(|(shard, held)| (GroupName::Shard(*shard), held.group.figures()));
        let system = (GroupName::System, self.host.system.figures());
        let Load { busy_permille, advice } = *self.load.lock();
        NodeStatus {
            version: super::VERSION.get().copied().unwrap_or(env!("CARGO_PKG_VERSION")).to_owned(),
            up_ms: millis(self.host.env.clock.boot() - self.started),
            ready: self.host.is_ready(),
            busy_permille,
            advice,
            clock_ahead_ms: self.host.clocks.ahead_ms(),
            log: LogFigures {
                room_bytes,
                space_refused: self.is_log_full(),
                segments: log.segments as u64,
                queue_bytes: log.queue_bytes,
                syncs_total: log.syncs_total,
                written_bytes_total: log.bytes_total,
            },
            replicas: shards.chain([system]).collect(),
            sealing: (self.sealing)(&self.host.region()),
            says_secret_before: self.has_secret_before.load(Ordering::Relaxed),
            is_corrupt: self.host.env.corruption.reason().is_some(),
            stop_intent: self.stop_intent.get(&self.host.env),
            lacks_lease,
        }
    }

    /// What each member answers to a call; `own` is the answer of this one.
    async fn ask_members<T: Wire + Send + 'static>(
        &self,
        region: &RegionState,
        call: Call<Empty, Versioned<T>>,
        own: fn(&Self) -> Option<T>,
    ) -> BTreeMap<NodeId, Option<T>> {
        let asked = region.members.keys().map(|&id| async move {
            (
                id,
                if id == self.host.options.node {
                    own(self)
                } else {
                    self.host.peers.call(call, id, &(), ANSWER_TIMEOUT).await.ok()
                },
            )
        });
        join_all(asked).await.into_iter().collect()
    }
}

/// Combines the nodes' reports by group. If several nodes believe that they lead a group, the one with the highest
/// term counts.
fn groups(nodes: &BTreeMap<NodeId, Option<NodeStatus>>) -> BTreeMap<GroupName, GroupStatus> {
    let answers = || nodes.values().flatten().flat_map(|node| &node.replicas);
    let names: BTreeSet<GroupName> = answers().map(|(name, _)| *name).collect();
    let status = |name: GroupName| {
        let replicas: Vec<&GroupFigures> = answers().filter(|(other, _)| **other == name).map(|(_, of)| of).collect();
        let best = replicas.iter().max_by_key(|of| (of.role == Role::Leader, of.term, of.committed))?;
        let leads = best.role == Role::Leader;
        let replica = |node: NodeId| {
            let own = replicas.iter().find(|of| of.node == node);
            let follower = best.followers.get(&node);
            let is_leader = leads && node == best.node;
            let status = ReplicaStatus {
                applied: own.and_then(|of| of.applied),
                behind_entries: if is_leader { Some(0) } else { follower.map(|of| of.behind_entries) },
                silent_ms: if is_leader { Some(0) } else { follower.and_then(|of| of.silent_ms) },
            };
            (node, status)
        };
        let status = GroupStatus {
            leader: (leads && best.is_led()).then_some(best.node),
            term: best.term,
            voters: best.voters.clone(),
            learners: best.learners.clone(),
            changing: best.changing(),
            last: best.last,
            replicas: best.voters.union(&best.learners).map(|node| replica(*node)).collect(),
        };
        Some((name, status))
    };
    names.into_iter().filter_map(status).collect()
}
