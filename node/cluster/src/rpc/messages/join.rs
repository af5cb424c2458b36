//! The messages between a region and nodes that are not its members.

use sojourn_consensus::raft::RebuildMark;
use sojourn_core::{
    NamespaceId, NodeId, RegionId, ShardId, Slot,
    region::{Addresses, Member},
    routing::Coordinates,
};
use sojourn_proto::{wire_enum, wire_struct};
use std::collections::BTreeMap;

/// What a node asks before it is a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinQuestion {
    /// Whether the region exists.
    Who {
        /// The region's name.
        region: String,
    },
    /// A founder with an empty disk asks to be admitted to a region that exists already.
    Admit {
        /// The region's name.
        region: String,
        /// Its number.
        node: NodeId,
        /// Its disk.
        disk: u128,
    },
    /// A new node asks to become a member.
    Join {
        /// The region's name, if the node expects a certain one.
        region: Option<String>,
        /// Its name.
        name: String,
        /// Where to reach it.
        addresses: Addresses,
        /// Its disk.
        disk: u128,
    },
    /// A node asks whether it was removed, as nobody may have told it.
    Standing {
        /// Its world.
        world: u128,
        /// Its number.
        node: NodeId,
    },
    /// A node of another region asks for this region's [`RegionLocation`].
    Whereabouts,
    /// A member whose files are corrupt has stopped its replicas, and asks what it has to start new ones with.
    Rebuild {
        /// Its number.
        node: NodeId,
        /// Its disk.
        disk: u128,
    },
}

/// What other regions know about a region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionLocation {
    /// The world.
    pub world: u128,
    /// The region's number and name.
    pub region: (RegionId, String),
    /// Where it is on the globe, if configured.
    pub coordinates: Option<Coordinates>,
    /// The names of its namespaces.
    pub namespaces: BTreeMap<NamespaceId, String>,
    /// The addresses at which its nodes listen for other nodes.
    pub nodes: BTreeMap<NodeId, String>,
    /// Which shard holds which slots, from first to last. A witness has none.
    pub slots: Vec<((Slot, Slot), ShardId)>,
    /// The leader of each shard, as far as the answering node knows.
    pub leaders: BTreeMap<ShardId, NodeId>,
    /// The node that votes for the region in the control group, once one is chosen.
    pub voter: Option<NodeId>,
    /// The version of the control group's state that the answering node knows; 0 if it knows none.
    pub control: u64,
}

/// The answer to a [`JoinQuestion`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinAnswer {
    /// The answering node does not know of any founding.
    Unfounded,
    /// The region exists.
    Founded,
    /// The node is admitted.
    Welcome {
        /// Its number.
        node: NodeId,
        /// The world.
        world: u128,
        /// The region's number and name.
        region: (RegionId, String),
        /// The region's members.
        members: Vec<Member>,
    },
    /// The region refuses.
    Refused {
        /// The reason, for the operator.
        reason: String,
    },
    /// The region cannot agree on anything at the moment; ask again later.
    Later {
        /// Why.
        reason: String,
    },
    /// The node was removed from the region.
    Removed,
    /// The answer to [`JoinQuestion::Whereabouts`].
    Whereabouts(RegionLocation),
    /// The answer to [`JoinQuestion::Rebuild`].
    Marks {
        /// One for each group.
        marks: Vec<RebuildMark>,
        /// The region's members.
        members: Vec<Member>,
    },
}

wire_struct!(RegionLocation { world, region, coordinates, namespaces, nodes, slots, leaders, voter, control });
wire_enum!(JoinQuestion {
    0 => Who { region },
    1 => Admit { region, node, disk },
    2 => Join { region, name, addresses, disk },
    3 => Standing { world, node },
    4 => Whereabouts,
    5 => Rebuild { node, disk },
});
wire_enum!(JoinAnswer {
    0 => Unfounded,
    1 => Founded,
    2 => Welcome { node, world, region, members },
    3 => Refused { reason },
    4 => Later { reason },
    5 => Removed,
    6 => Whereabouts[whereabouts],
    7 => Marks { marks, members },
});
