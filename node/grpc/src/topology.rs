//! The region's topology, for clients that send requests directly to leaders.

use sojourn_cluster::backend::{ShardPlace, Topology};
use sojourn_core::{NodeId, ShardId, Stamp, region::Member};
use sojourn_proto::sessions::v1;
use std::{collections::BTreeSet, sync::Arc};

/// The topology that this node knows, and the node's time.
pub fn response((topology, now): (Arc<Topology>, Stamp)) -> v1::TopologyResponse {
    let Topology { region, this_node, coordinator: _, shards, elsewhere } = &*topology;
    let range = |(first, last, shard): (u16, u16, ShardId)| v1::SlotRange {
        first: first.into(),
        last: last.into(),
        shard: shard.0,
    };
    v1::TopologyResponse {
        region: region.name.clone(),
        node: this_node.0,
        now_ms: now,
        nodes: region.members.values().map(node).collect(),
        slots: region.slots.ranges().into_iter().map(range).collect(),
        shards: shards.iter().map(shard).collect(),
        regions: elsewhere.iter().map(other).collect(),
    }
}

fn node(member: &Member) -> v1::Node {
    let Member { id, name, addresses, draining, disk: _ } = member;
    v1::Node { id: id.0, name: name.clone(), address: addresses.grpc.clone(), draining: *draining }
}

fn other((name, addresses): (&String, &BTreeSet<String>)) -> v1::Region {
    v1::Region { name: name.clone(), addresses: addresses.iter().cloned().collect() }
}

fn shard((shard, place): (&ShardId, &ShardPlace)) -> v1::Shard {
    v1::Shard { id: shard.0, leader: place.leader.map(|NodeId(leader)| leader), term: place.term }
}
