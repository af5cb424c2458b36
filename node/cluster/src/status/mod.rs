//! The status and the activity of a region, for its operators. Every node reports what it sees, and the node that was
//! asked combines the reports.

mod region_clocks;
mod reporter;
mod stop_intent;

pub(crate) use region_clocks::RegionClockCheck;
pub use reporter::Reporter;

use crate::rpc::messages::status::NodeStatus;
use sojourn_core::{
    NodeId,
    node_count::Advice,
    region::{Member, RegionState},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock, atomic::AtomicU64},
};

pub use sojourn_core::placement::GroupName;

/// The version in a node's status. The binary sets it, so that a commit does not rebuild this crate.
pub static VERSION: OnceLock<&str> = OnceLock::new();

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
    /// By name, at least how far the time of each other region that answers is ahead of this node's.
    pub region_clocks_ahead_ms: BTreeMap<String, i64>,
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

/// What a node last measured and advised.
#[derive(Default)]
pub(crate) struct Load {
    /// The share of its processors that the node used in the last whole minute, in thousandths; `None` in its first.
    pub busy_permille: Option<u16>,
    /// What the node last advised as leader of the system group.
    pub advice: Option<Advice>,
}

/// How often this node has checked which tombstones every region has, since it started.
#[derive(Default)]
pub struct CollectionCounts {
    /// With a result.
    pub ended: AtomicU64,
    /// Without a result: a region did not answer, did not act for itself, or had not caught up.
    pub left: AtomicU64,
}
