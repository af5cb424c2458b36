//! The status and the activity of a region, for its operators. Every node reports what it sees, and the node that was
//! asked combines the reports.

use super::{
    activity::{ActivityCounter, NodeActivity, RegionActivity},
    stop_intent::StopIntent,
};
use crate::{
    pipeline::encode::resealing::SealingStatus,
    region::{RegionNode, node::Load, rpc_messages},
};
use futures::future::join_all;
use sojourn_consensus::raft::{GroupFigures, Role};
use sojourn_core::{
    NodeId, RegionId,
    node_count::Advice,
    region::{Member, RegionState},
};
use sojourn_proto::{wire::Wire, wire_struct};
use sojourn_storage::env::millis;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::timeout;

pub use sojourn_core::placement::GroupName;

/// How long another region may take: as long as its slowest node, and the way there and back.
const REGION_TIMEOUT: Duration = Duration::from_secs(2);

/// The region as a whole.
#[derive(Clone, Debug)]
pub struct RegionStatus {
    /// The agreed state, as the answering node has applied it.
    pub region: Arc<RegionState>,
    /// The node that answers.
    pub this_node: NodeId,
    /// Its members.
    pub members: BTreeMap<NodeId, MemberStatus>,
    /// Its groups.
    pub groups: BTreeMap<GroupName, GroupStatus>,
    /// How many nodes it should have, as the leader of the system group last judged.
    pub advice: Option<Advice>,
    /// Whether slots do not move for now, because not every region of the world acts for itself.
    pub slots_wait: bool,
}

/// One member.
#[derive(Clone, Debug)]
pub struct MemberStatus {
    /// The member's entry in the agreed state.
    pub member: Member,
    /// The status that it reports; `None` if it did not answer in time.
    pub node: Option<NodeStatus>,
    /// The groups that it leads.
    pub leads: BTreeSet<GroupName>,
    /// The groups that it has a vote in.
    pub votes_in: BTreeSet<GroupName>,
    /// The groups of which it has a replica without a vote.
    pub learns: BTreeSet<GroupName>,
}

impl MemberStatus {
    /// Whether it answered.
    pub fn is_alive(&self) -> bool {
        self.node.is_some()
    }
}

/// One node, as it sees itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// The version of its program.
    pub version: String,
    /// How long it has been running.
    pub up_ms: u64,
    /// Whether it can answer clients.
    pub ready: bool,
    /// The share of its processors that it used in the last whole minute, in thousandths.
    pub busy_permille: Option<u16>,
    /// What it last advised as leader of the system group.
    pub advice: Option<Advice>,
    /// How far its machine's clock is ahead of the region's, in ms, or behind if negative; `None` until it has compared
    /// them. If it is far off ([`sojourn_core::clock::is_off`]), the node leads nothing.
    pub clock_ahead_ms: Option<i64>,
    /// Its log.
    pub log: LogFigures,
    /// Its replicas.
    pub replicas: BTreeMap<GroupName, GroupFigures>,
    /// Its keys, and what they encrypt.
    pub sealing: SealingStatus,
    /// Whether its configuration has `world.secret_before`.
    pub says_secret_before: bool,
    /// Whether it has found corruption in its files. It then leads only groups that no other node can.
    pub is_corrupt: bool,
    /// Whether it is about to stop.
    pub stop_intent: StopIntent,
}

/// The figures of a node's log that matter to operators.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogFigures {
    /// Bytes that can still be appended.
    pub room_bytes: u64,
    /// Whether the log is full: the disk or the cap refused more space, and so little is left that writes are refused, or soon
    /// will be.
    pub space_refused: bool,
    /// Segments that hold records.
    pub segments: u64,
    /// Bytes accepted and not yet durable.
    pub queue_bytes: u64,
    /// Syncs so far.
    pub syncs_total: u64,
    /// Bytes written so far.
    pub written_bytes_total: u64,
}

/// One group, as its leader sees it, or, without a leader, as the most advanced replica does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// Who leads, and is followed by most voters.
    pub leader: Option<NodeId>,
    /// The term.
    pub term: u64,
    /// Who votes.
    pub voters: BTreeSet<NodeId>,
    /// Nodes that have a replica without a vote.
    pub learners: BTreeSet<NodeId>,
    /// Whether a change of membership is under way.
    pub changing: bool,
    /// Index of the leader's last log entry.
    pub last: Option<u64>,
    /// Each replica.
    pub replicas: BTreeMap<NodeId, ReplicaStatus>,
}

/// One replica of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// Index of the last entry that it applied, if its node answered.
    pub applied: Option<u64>,
    /// Entries that it lacks, if the leader is known.
    pub behind_entries: Option<u64>,
    /// How long ago it last answered the leader; 0 for the leader itself.
    pub silent_ms: Option<u64>,
}

wire_struct!(LogFigures { room_bytes, space_refused, segments, queue_bytes, syncs_total, written_bytes_total });
wire_struct!(NodeStatus {
    version,
    up_ms,
    ready,
    busy_permille,
    advice,
    @4 clock_ahead_ms,
    log,
    replicas,
    @7 sealing,
    @7 says_secret_before,
    @12 is_corrupt,
    @12 stop_intent,
});

impl RegionNode {
    /// The region, its members and its groups. Members that do not answer within a second are shown without a status.
    pub async fn status(&self) -> RegionStatus {
        let region = self.host.region();
        let nodes = self.ask_members(&region, rpc_messages::STATUS, |this| Some(this.node_status())).await;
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
        let slots_wait = !self.is_world_settled();
        RegionStatus { this_node, members, groups, advice, slots_wait, region: region.clone() }
    }

    /// Names who counts what this node does. Called once.
    pub fn set_activity_counter(&self, counter: Weak<dyn ActivityCounter>) {
        let _first = self.stats.activity_counter.set(counter);
    }

    /// What each member does; `None` for one that does not tell.
    pub async fn activity(&self) -> BTreeMap<NodeId, Option<NodeActivity>> {
        self.ask_members(&self.host.region(), rpc_messages::ACTIVITY, RegionNode::own_activity).await
    }

    /// What the other regions of the world do; `None` for one that does not tell.
    pub async fn activity_elsewhere(&self) -> BTreeMap<RegionId, Option<RegionActivity>> {
        let Ok(others) = self.host.remote() else { return BTreeMap::new() };
        // Each has its own time, so that one that is cut off does not hide what the others tell.
        let asked = others.regions().into_iter().map(|region| async move {
            let told = timeout(REGION_TIMEOUT, others.activity(region)).await;
            (region, told.ok().and_then(Result::ok))
        });
        join_all(asked).await.into_iter().collect()
    }

    /// What this region does.
    pub(crate) async fn region_activity(&self) -> RegionActivity {
        let region = self.host.region();
        let names = region.members.values().map(|member| (member.id, member.name.clone())).collect();
        let mut all = RegionActivity { names, ..RegionActivity::default() };
        for (node, told) in self.activity().await {
            match told {
                Some(told) => told.operations.values().for_each(|one| all.operations.add(one)),
                None => all.silent.extend(region.members.get(&node).map(|member| member.name.clone())),
            }
        }
        all
    }

    /// What this node does; `None` while nobody counts it.
    pub(crate) fn own_activity(&self) -> Option<NodeActivity> {
        Some(self.stats.activity_counter.get()?.upgrade()?.activity())
    }

    /// This node's own status.
    pub fn node_status(&self) -> NodeStatus {
        let (log, room_bytes) = (self.log.statistics(), self.log.room_bytes());
        let shards = self.host.shards.all();
        let shards = shards.iter().map(|(shard, held)| (GroupName::Shard(*shard), held.group.figures()));
        let system = (GroupName::System, self.host.system.figures());
        let Load { busy_permille, advice } = *self.membership.load.lock();
        NodeStatus {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            up_ms: millis(self.host.env.clock.boot() - self.stats.started),
            ready: self.is_ready(),
            busy_permille,
            advice,
            clock_ahead_ms: self.membership.clocks.ahead_ms(),
            log: LogFigures {
                room_bytes,
                // A log that may not grow goes on with what it has, and recycles it.
                space_refused: log.space_refused && room_bytes < 2 * self.host.options.proposer.log_room_bytes_min,
                segments: log.segments as u64,
                queue_bytes: log.queue_bytes,
                syncs_total: log.syncs_total,
                written_bytes_total: log.bytes_total,
            },
            replicas: shards.chain([system]).collect(),
            sealing: self.encode.resealing.status(&self.key_ring().keys(), &self.host.region()),
            says_secret_before: self.membership.said_keys.lock().as_ref().is_some_and(|said| said.before.is_some()),
            is_corrupt: self.host.env.corruption.reason().is_some(),
            stop_intent: self.membership.stop_intent.get(&self.host.env),
        }
    }

    /// What each member answers to a call; `own` is the answer of this one.
    async fn ask_members<T: Wire>(
        &self,
        region: &RegionState,
        call: u8,
        own: fn(&Self) -> Option<T>,
    ) -> BTreeMap<NodeId, Option<T>> {
        let asked = region.members.keys().map(|&id| async move {
            (id, if id == self.host.options.node { own(self) } else { self.ask_node(id, call, &[]).await })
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
