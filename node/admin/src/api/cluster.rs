//! The region and its members in JSON.

use super::{
    rebalance::{Advice, percent},
    slots::SlotMove,
};
use serde::{Deserialize, Serialize};
use sojourn_cluster::{
    rpc::messages::status as messages,
    status::{GroupName, GroupStatus, MemberStatus, RegionStatus, ReplicaStatus},
};
use sojourn_core::{
    NodeId, RegionId, SlotTable,
    forecast::{Cluster, Event, predict},
    region::{self, OtherKey},
    zones::Zones,
};
use sojourn_gateway::health::Alert;
use std::collections::{BTreeMap, BTreeSet};

/// The nodes and Raft groups of one region.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Status {
    /// Region name.
    pub region: String,
    /// Cluster id, in hexadecimal.
    pub world: String,
    /// Random values of regions and nodes, as `PART=VALUE`. Clusters that were bootstrapped separately share none.
    #[serde(default)]
    pub fingerprints: Vec<String>,
    /// The node that answered.
    pub answered_by: String,
    /// The region's nodes, ordered by id.
    pub members: Vec<Member>,
    /// The region's Raft groups.
    pub groups: Vec<Group>,
    /// Slot moves in progress or queued, in order.
    #[serde(default)]
    pub slot_moves: Vec<SlotMove>,
    /// Null until the leader of the system group has evaluated the load once.
    pub advice: Option<Advice>,
    /// The second secret whose session ids are accepted while `world.secret` is rotated.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::StatusOtherSecret>"))]
    pub other_secret: Option<String>,
    /// When the region began to sign ids with its current secret. Set only while it accepts the previous one.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::UnixMs>"))]
    pub secret_since: Option<u64>,
    /// By region, at least how far its clocks are ahead of the answering node's; negative if behind. Empty before data format 15.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub region_clocks_ahead_ms: BTreeMap<String, i64>,
    /// Failing health checks of the answering node, most severe first.
    #[serde(default)]
    pub findings: Vec<Alert>,
}

/// A node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Member {
    /// Node name.
    pub node: String,
    /// Node id within the region.
    pub id: u64,
    /// `ready`, `starting` or `down`.
    #[cfg_attr(test, schemars(with = "crate::openapi::MemberState"))]
    pub state: String,
    /// Whether leadership and replicas are being moved off the node.
    pub draining: bool,
    /// Its `node.zone`. Null if it has none, and until an upgrade from 0.5.0 is finalized.
    pub zone: Option<String>,
    /// Where to reach it.
    pub addresses: Addresses,
    /// Version of the binary; null if the node did not respond.
    pub version: Option<String>,
    /// Uptime.
    pub up_ms: Option<u64>,
    /// Groups that it leads.
    pub leads: Vec<String>,
    /// Groups in which it is a voter.
    pub votes_in: Vec<String>,
    /// Groups in which it is a learner (a replica without a vote).
    pub learns: Vec<String>,
    /// CPU use in the last full minute.
    pub busy_percent: Option<f64>,
    /// Clock skew against the other nodes; negative if behind. A node that is off by more than 1 s leads no group.
    pub clock_ahead_ms: Option<i64>,
    /// The state of its log, if it answered.
    pub log: Option<Log>,
    /// Whether the node is about to stop.
    #[serde(default)]
    pub stop_intent: StopIntent,
}

/// Whether a node is about to stop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum StopIntent {
    /// It is not, or did not answer.
    #[default]
    None,
    /// It waits until the others can do without it.
    Waiting,
    /// It may stop at any moment, so others must not count on it.
    Reserved,
}

/// Sets what the contacted node's status shows. It stops nothing: `sojourn cluster ok-to-stop` uses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SetStopIntent {
    /// `reserved`: may stop at any moment.
    pub intent: StopIntent,
    /// How long it is shown, unless the node restarts.
    pub ttl_ms: u64,
}

impl From<messages::StopIntent> for StopIntent {
    fn from(intent: messages::StopIntent) -> Self {
        match intent {
            messages::StopIntent::None => Self::None,
            messages::StopIntent::Waiting => Self::Waiting,
            messages::StopIntent::Reserved => Self::Reserved,
        }
    }
}

impl From<StopIntent> for messages::StopIntent {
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Addresses {
    /// For other nodes.
    pub peers: String,
    /// For Redis clients.
    pub resp: String,
    /// For gRPC clients.
    pub grpc: String,
    /// For probes, metrics and this API.
    pub http: String,
}

/// A node's write-ahead log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Log {
    /// Bytes that can still be appended.
    pub room_bytes: u64,
    /// Whether the log is full, because of the disk or its size limit.
    pub space_refused: bool,
    /// Bytes written since the node started.
    pub written_bytes: u64,
    /// Syncs since the node started.
    pub syncs: u64,
}

/// A Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Group {
    /// `system`, or a shard number.
    pub group: String,
    /// The leader's node name.
    pub leader: Option<String>,
    /// Current Raft term.
    pub term: u64,
    /// Index of the leader's last log entry.
    pub last: Option<u64>,
    /// Whether a membership change is in progress.
    pub changing: bool,
    /// Number of slots; null for the system group.
    pub slots: Option<u32>,
    /// Its replicas.
    pub replicas: Vec<Replica>,
}

/// A replica of a Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Replica {
    /// Node name.
    pub node: String,
    /// Whether it is a voter.
    pub votes: bool,
    /// Index of the last applied entry; null if the node did not respond.
    pub applied: Option<u64>,
    /// Replication lag in log entries; null without a leader.
    pub behind_entries: Option<u64>,
    /// Time since the leader last heard from it.
    pub silent_ms: Option<u64>,
}

/// A node to add.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AddMember {
    /// Node name.
    pub node: String,
    /// The addresses that it will have.
    pub addresses: Addresses,
}

/// The reserved node id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Added {
    /// The id to start the node with.
    pub id: u64,
}

/// Starts or cancels a node drain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "DrainNode"))]
pub struct Drain {
    /// Node name or id.
    pub node: String,
    /// True to start, false to cancel.
    pub draining: bool,
}

/// A node to remove.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RemoveNode"))]
pub struct Remove {
    /// Node name or id.
    pub node: String,
    /// Remove the node although it is still a voter, because it is permanently lost.
    #[serde(default)]
    pub force: bool,
}

/// A leadership transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "TransferLeader"))]
pub struct Transfer {
    /// `system`, or a shard number.
    pub group: String,
    /// Name or id of the new leader.
    pub to: String,
}

impl Status {
    /// The cluster that it describes.
    pub fn cluster(&self) -> super::ClusterIdentity {
        super::ClusterIdentity { world: self.world.clone(), fingerprints: self.fingerprints.clone() }
    }

    /// The zones of the nodes.
    pub fn zones(&self) -> BTreeSet<&str> {
        self.members.iter().filter_map(|member| member.zone.as_deref()).collect()
    }

    /// The groups that would have no majority without these nodes.
    pub fn stopped_without(&self, is_lost: impl Fn(&Member) -> bool) -> Vec<&Group> {
        let (mut cluster, region) = (Cluster::default(), RegionId::default());
        self.add_to(&mut cluster, region);
        cluster.down_nodes.clear();
        let lost = self.members.iter().filter(|member| is_lost(member)).map(|member| (region, NodeId(member.id)));
        let stopped = predict(&cluster, &Event::NodesLost(lost.collect())).stopped_groups;
        stopped.into_iter().filter_map(|position| self.groups.get(position)).collect()
    }

    /// The nodes without which a group would have no majority, though others of its replicas are down.
    pub fn indispensable(&self) -> BTreeSet<&str> {
        let (mut cluster, region) = (Cluster::default(), RegionId::default());
        self.add_to(&mut cluster, region);
        let down = cluster.down_nodes.clone();
        cluster.groups.retain(|group| group.voters.iter().any(|voter| down.contains(&(region, *voter))));
        let stopped = predict(&cluster, &Event::Nothing).stopped_groups;
        let is_needed = |member: &&Member| {
            let id = NodeId(member.id);
            cluster.groups.iter().any(|group| group.voters.contains(&id))
                && predict(&cluster, &Event::NodesLost([(region, id)].into())).stopped_groups != stopped
        };
        self.members.iter().filter(is_needed).map(|member| member.node.as_str()).collect()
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
    fn from(
        RegionStatus { region, this_node, members, groups, advice, slots_wait, region_clocks_ahead_ms }: RegionStatus,
    ) -> Self {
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
            members: members.into_values().map(|member| Member::of(member, &region.zones)).collect(),
            groups: all.iter().map(|(group, status)| Group::of(*group, status, &region.slots, &name)).collect(),
            slot_moves: SlotMove::all(&region.slot_moves, slots_wait),
            advice: advice.map(|advice| Advice::of(advice, region.shard_count())),
            other_secret: other_secret.map(str::to_owned),
            secret_since,
            region_clocks_ahead_ms,
            findings: Vec::new(),
        }
    }
}

/// A group of which no replica answers.
fn unheard(voters: &BTreeSet<NodeId>) -> GroupStatus {
    let replicas = voters.iter().map(|node| (*node, ReplicaStatus::default())).collect();
    GroupStatus { voters: voters.clone(), replicas, ..GroupStatus::default() }
}

impl Member {
    fn of(MemberStatus { member, node, leads, votes_in, learns }: MemberStatus, zones: &Zones) -> Self {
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
            zone: zones.of(member.id).map(str::to_owned),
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
