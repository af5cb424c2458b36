//! A node's settings, and the numbers of its Raft groups.

use sojourn_consensus::{raft::GroupOptions, shard::ProposerOptions};
use sojourn_core::{
    NodeId, RegionId, ShardId,
    control::Founding,
    minted_ids::MintKey,
    placement::GroupName,
    region::{Addresses, Member},
    routing::Coordinates,
};
use sojourn_storage::{engine::StorageOptions, log::GroupId};
use std::path::PathBuf;

/// The number of the system group, the Raft group for the region's own state; shard `n` is group `n + 1`.
pub(crate) const SYSTEM_GROUP: GroupId = 0;

/// The number of the control group, which spans all regions, from its first [`Founding`]. Each later founding has a
/// group of its own, with a lower number. All are higher than the number of any shard's group.
const CONTROL_GROUP: GroupId = GroupId::MAX;

/// The number of the control group's Raft group from this founding.
pub(crate) fn control_group(founding: Founding) -> GroupId {
    CONTROL_GROUP - founding.number()
}

/// The founding to which a Raft group belongs; `None` if it is not the control group.
pub(crate) fn founding_of(group: GroupId) -> Option<Founding> {
    Founding::new(CONTROL_GROUP - group)
}

/// Whether a Raft group is that of a shard.
pub(crate) fn is_shard(group: GroupId) -> bool {
    group != SYSTEM_GROUP && founding_of(group).is_none()
}

/// The shard that a group is for; `None` for the system group.
pub(crate) fn shard_of(group: GroupName) -> Option<ShardId> {
    if let GroupName::Shard(shard) = group { Some(shard) } else { None }
}

/// How a node takes part in its region.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// The id of the world that the region belongs to, or that this node would found.
    pub world: u128,
    /// The region.
    pub region: RegionId,
    /// The region's name.
    pub region_name: String,
    /// Where the region is on the globe, if configured.
    pub coordinates: Option<Coordinates>,
    /// Whether there are other regions. If so, the node answers no client until it has a `SessionRouter` that reaches
    /// them, because a session that is missing here may exist there.
    pub has_neighbours: bool,
    /// Whether this node is a [witness](sojourn_core::control::Witness). It never gets a router, and so accepts no session.
    pub is_witness: bool,
    /// Whether other regions may follow the shards, which keep their latest changes for them.
    pub is_followed: bool,
    /// This node's number.
    pub node: NodeId,
    /// The disk's id, drawn at random when the data directory was created.
    pub disk: u128,
    /// Where this node is reached.
    pub addresses: Addresses,
    /// Its zone, if configured.
    pub zone: Option<String>,
    /// Whether the node takes part in founding the region, if that has not happened yet. Set only if the node's disk
    /// still has every vote that the node ever cast, or if it never voted.
    pub founder: bool,
    /// The members that found the region.
    pub founders: Vec<Member>,
    /// The key that signs the session ids minted by the region. Used only at the founding; drawn at random if `None`.
    pub mint_key: Option<MintKey>,
    /// How many shards there are, when the region is founded.
    pub shard_count: u32,
    /// How many of them share the slots at the founding.
    pub spread: u32,
    /// How many voters each group should have, when the region is founded.
    pub replicas: u32,
    /// Where the engine keeps the groups' state on disk, and how much of it may be in memory.
    pub storage: StorageOptions,
    /// The directory for snapshots that are being sent or received.
    pub snapshots: PathBuf,
    /// Timeouts and sizes of the Raft groups.
    pub group: GroupOptions,
    /// Limits of the shards' proposers.
    pub proposer: ProposerOptions,
}
