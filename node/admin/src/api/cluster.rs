//! The region and its members in JSON.

use super::{
    rebalance::{Advice, percent},
    slots::SlotMove,
};
use serde::{Deserialize, Serialize};
use sojourn_cluster::region::admin::status::{GroupName, GroupStatus, MemberStatus, RegionStatus, ReplicaStatus};
use sojourn_cluster::region::admin::stop_intent;
use sojourn_core::{
    NodeId, SlotTable,
    region::{self, OtherKey},
};
use sojourn_gateway::health::Alert;
use std::collections::{BTreeMap, BTreeSet};

/// `GET /v1/status`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// The region's name.
    pub region: String,
    /// The world's number in hexadecimal.
    pub world: String,
    /// See [`super::ClusterIdentity::fingerprints`].
    #[serde(default)]
    pub fingerprints: Vec<String>,
    /// The node that answers.
    pub answered_by: String,
    /// The region's nodes, by number.
    pub members: Vec<Member>,
    /// The region's Raft groups.
    pub groups: Vec<Group>,
    /// Slots that are being moved between shards, in the order in which they move.
    #[serde(default)]
    pub slot_moves: Vec<SlotMove>,
    /// How many nodes the region should have. `None` until the current leader of the system group has judged the load
    /// once.
    pub advice: Option<Advice>,
    /// The other secret whose session ids the region accepts while `world.secret` changes: `next` or `before`.
    pub other_secret: Option<String>,
    /// Since when the region signs ids with its present secret, in ms since the Unix epoch, as long as it accepts the one before.
    pub secret_since: Option<u64>,
    /// What the answering node finds unwell, the worst first.
    #[serde(default)]
    pub findings: Vec<Alert>,
}

/// A node of the region.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Member {
    /// Its name.
    pub node: String,
    /// Its number in the region.
    pub id: u64,
    /// `ready`, `starting` or `down`.
    pub state: String,
    /// Whether leaders and replicas are being moved away from it.
    pub draining: bool,
    /// Where to reach it.
    pub addresses: Addresses,
    /// The version of its binary, if it answered.
    pub version: Option<String>,
    /// How long it has been running, in ms, if it answered.
    pub up_ms: Option<u64>,
    /// The groups that it leads.
    pub leads: Vec<String>,
    /// The groups in which it is a voter.
    pub votes_in: Vec<String>,
    /// The groups in which it is a learner: it has a replica without a vote.
    pub learns: Vec<String>,
    /// How much of its CPU it used in the last whole minute.
    pub busy_percent: Option<f64>,
    /// How far its clock is ahead of the other nodes' clocks, in ms, or behind if negative, if it answered. More than a
    /// second away from them it leads nothing.
    pub clock_ahead_ms: Option<i64>,
    /// The state of its log, if it answered.
    pub log: Option<Log>,
    /// Whether it is about to stop.
    #[serde(default)]
    pub stop_intent: StopIntent,
}

/// Whether a node is about to stop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopIntent {
    /// It is not, or did not answer.
    #[default]
    None,
    /// It waits until the others can do without it.
    Waiting,
    /// It may stop at any moment, so others must not count on it.
    Reserved,
}

/// `POST /v1/stop-intent`: concerns the node that is asked, and stops nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetStopIntent {
    /// What its status should show.
    pub intent: StopIntent,
    /// For how long, unless the node restarts.
    pub ttl_ms: u64,
}

impl From<stop_intent::StopIntent> for StopIntent {
    fn from(intent: stop_intent::StopIntent) -> Self {
        match intent {
            stop_intent::StopIntent::None => Self::None,
            stop_intent::StopIntent::Waiting => Self::Waiting,
            stop_intent::StopIntent::Reserved => Self::Reserved,
        }
    }
}

impl From<StopIntent> for stop_intent::StopIntent {
    fn from(intent: StopIntent) -> Self {
        match intent {
            StopIntent::None => Self::None,
            StopIntent::Waiting => Self::Waiting,
            StopIntent::Reserved => Self::Reserved,
        }
    }
}

/// A node's addresses, each as `host:port`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addresses {
    /// Other nodes.
    pub peers: String,
    /// Redis clients.
    pub resp: String,
    /// gRPC clients.
    pub grpc: String,
    /// Probes, metrics, administration.
    pub http: String,
}

/// A node's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Log {
    /// How many bytes can still be appended.
    pub room_bytes: u64,
    /// Whether the log is full: it cannot grow because the disk is full or its size limit is reached, and has hardly any room.
    pub space_refused: bool,
    /// Written since the node started.
    pub written_bytes: u64,
    /// Syncs since the node started.
    pub syncs: u64,
}

/// A Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// `system`, or the shard's number.
    pub group: String,
    /// The node that leads it, if any.
    pub leader: Option<String>,
    /// The current Raft term.
    pub term: u64,
    /// The index of the last log entry of its leader.
    pub last: Option<u64>,
    /// Whether a change of its membership is under way.
    pub changing: bool,
    /// How many slots it holds; `None` for the system group.
    pub slots: Option<u32>,
    /// Its replicas.
    pub replicas: Vec<Replica>,
}

/// A replica of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// The node that has it.
    pub node: String,
    /// Whether it is a voter.
    pub votes: bool,
    /// The index of the last entry that it applied, if its node answered.
    pub applied: Option<u64>,
    /// How many log entries it is behind, if the group has a leader.
    pub behind_entries: Option<u64>,
    /// How long ago the leader last heard from it, in ms.
    pub silent_ms: Option<u64>,
}

/// `POST /v1/members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AddMember {
    /// The new node's name.
    pub node: String,
    /// The addresses that it will have.
    pub addresses: Addresses,
}

/// The answer to [`AddMember`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Added {
    /// The node number to start the node with.
    pub id: u64,
}

/// `POST /v1/members/drain`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Drain {
    /// The node's name or number.
    pub node: String,
    /// Whether to start or to stop draining.
    pub draining: bool,
}

/// `POST /v1/members/remove`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Remove {
    /// The node's name or number.
    pub node: String,
    /// Remove it even if it still has votes, because it is gone for good.
    #[serde(default)]
    pub force: bool,
}

/// `POST /v1/groups/transfer`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Transfer {
    /// `system`, or the shard's number.
    pub group: String,
    /// The name or number of the node that becomes the leader.
    pub to: String,
}

impl Status {
    /// The cluster that it describes.
    pub fn cluster(&self) -> super::ClusterIdentity {
        super::ClusterIdentity { world: self.world.clone(), fingerprints: self.fingerprints.clone() }
    }

    /// The nodes without which a group would have no majority, though others of its replicas are down.
    pub fn indispensable(&self) -> BTreeSet<&str> {
        let is_up = |node: &str| self.members.iter().any(|member| member.node == node && member.state != "down");
        let mut nodes = BTreeSet::new();
        for group in &self.groups {
            let voters: Vec<&str> =
                group.replicas.iter().filter(|replica| replica.votes).map(|replica| replica.node.as_str()).collect();
            let up: Vec<&str> = voters.iter().copied().filter(|node| is_up(node)).collect();
            if up.len() < voters.len() && up.len() == voters.len() / 2 + 1 {
                nodes.extend(up);
            }
        }
        nodes
    }
}

impl From<region::Addresses> for Addresses {
    fn from(region::Addresses { peers, resp, grpc, http }: region::Addresses) -> Self {
        Self { peers, resp, grpc, http }
    }
}

impl From<Addresses> for region::Addresses {
    fn from(Addresses { peers, resp, grpc, http }: Addresses) -> Self {
        Self { peers, resp, grpc, http }
    }
}

impl From<RegionStatus> for Status {
    fn from(RegionStatus { region, this_node, members, groups, advice, slots_wait }: RegionStatus) -> Self {
        let name = |node: NodeId| region.node_name(node);
        // Of a group whose nodes are all down, only its place is known.
        let placed = region.placement.iter().map(|(group, voters)| (*group, unheard(voters)));
        let all: BTreeMap<GroupName, GroupStatus> = placed.chain(groups).collect();
        let (other_secret, secret_since) = match region.other_key {
            OtherKey::None => (None, None),
            OtherKey::Next(_) => (Some("next"), None),
            OtherKey::Before { until, .. } => (Some("before"), Some(until).filter(|until| *until > 0)),
        };
        Self {
            region: region.name.clone(),
            world: format!("{:x}", region.world),
            fingerprints: Vec::new(),
            answered_by: name(this_node),
            members: members.into_values().map(Member::from).collect(),
            groups: all.iter().map(|(group, status)| Group::of(*group, status, &region.slots, &name)).collect(),
            slot_moves: SlotMove::all(&region.slot_moves, slots_wait),
            advice: advice.map(Advice::from),
            other_secret: other_secret.map(str::to_owned),
            secret_since,
            findings: Vec::new(),
        }
    }
}

/// A group of which no replica answers.
fn unheard(voters: &BTreeSet<NodeId>) -> GroupStatus {
    let replicas = voters.iter().map(|node| (*node, ReplicaStatus::default())).collect();
    GroupStatus { voters: voters.clone(), replicas, ..GroupStatus::default() }
}

impl From<MemberStatus> for Member {
    fn from(MemberStatus { member, node, leads, votes_in, learns }: MemberStatus) -> Self {
        let names = |groups: BTreeSet<GroupName>| groups.iter().map(ToString::to_string).collect();
        let state = match &node {
            Some(node) if node.ready => "ready",
            Some(_) => "starting",
            None => "down",
        };
        Self {
            node: member.name,
            id: member.id.0,
            state: state.to_owned(),
            draining: member.draining,
            addresses: member.addresses.into(),
            up_ms: node.as_ref().map(|node| node.up_ms),
            busy_percent: node.as_ref().and_then(|node| node.busy_permille).map(percent),
            clock_ahead_ms: node.as_ref().and_then(|node| node.clock_ahead_ms),
            log: node.as_ref().map(|node| Log {
                room_bytes: node.log.room_bytes,
                space_refused: node.log.space_refused,
                written_bytes: node.log.written_bytes_total,
                syncs: node.log.syncs_total,
            }),
            stop_intent: node.as_ref().map(|node| node.stop_intent.into()).unwrap_or_default(),
            version: node.map(|node| node.version),
            leads: names(leads),
            votes_in: names(votes_in),
            learns: names(learns),
        }
    }
}

impl Group {
    fn of(group: GroupName, status: &GroupStatus, slots: &SlotTable, name: &dyn Fn(NodeId) -> String) -> Self {
        let slots = match group {
            GroupName::System => None,
            GroupName::Shard(shard) => Some(slots.count(shard)),
        };
        let GroupStatus { leader, term, voters, learners: _, changing, last, replicas } = status;
        let replicas = replicas.iter().map(|(node, replica)| Replica {
            node: name(*node),
            votes: voters.contains(node),
            applied: replica.applied,
            behind_entries: replica.behind_entries,
            silent_ms: replica.silent_ms,
        });
        Self {
            group: group.to_string(),
            leader: leader.map(name),
            term: *term,
            last: *last,
            changing: *changing,
            slots,
            replicas: replicas.collect(),
        }
    }
}
