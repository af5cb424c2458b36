//! Tells whether a region has finished balancing its leaders. A new region transfers leaderships during its first seconds, and each
//! transfer leaves a shard without a leader for a moment.

use sojourn_admin::api::{Group, Status};
use sojourn_cluster::backend::Topology;
use sojourn_core::{
    NodeId, ShardId,
    placement::{GroupName, Placement, plan_leaders},
};

/// Whether each shard has its planned leader, in the view of a node in this process.
pub(super) fn is_topology_balanced(topology: &Topology) -> bool {
    let planned = plan_leaders(&topology.region.placement, &topology.region.members.keys().copied().collect());
    topology.shards.iter().all(|(shard, place)| place.leader.as_ref() == planned.get(shard))
}

/// The same according to the admin API. An even spread is not enough: nodes go on until they have reached the plan.
pub(super) fn is_status_balanced(status: &Status) -> bool {
    let id = |name: &str| status.members.iter().find(|member| member.node == name).map(|member| NodeId(member.id));
    let shards = || status.groups.iter().filter_map(|group| Some((ShardId(group.group.parse().ok()?), group)));
    let voters = |group: &Group| {
        group.replicas.iter().filter(|replica| replica.votes).filter_map(|replica| id(&replica.node)).collect()
    };
    let placement: Placement = shards().map(|(shard, group)| (GroupName::Shard(shard), voters(group))).collect();
    let planned = plan_leaders(&placement, &status.members.iter().map(|member| NodeId(member.id)).collect());
    shards().all(|(shard, group)| {
        group.leader.as_deref().and_then(id).is_some_and(|leader| planned.get(&shard) == Some(&leader))
    })
}
