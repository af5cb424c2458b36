//! Rebalancing as an operator sees it: whether it is paused, how fast it may be, and a forecast of all moves.

use crate::{
    ids::{NodeId, ShardId},
    placement::{GroupName, plan_leaders, plan_place},
    region::RegionState,
};
use std::collections::{BTreeMap, BTreeSet};

/// How replicas are moved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rebalancing {
    /// Whether moves for balancing and draining are paused. Moves in progress are finished, and replicas on removed
    /// nodes are still replaced.
    pub paused: bool,
    /// The maximum rate at which each node sends snapshots, in bytes per second; 0 for no limit.
    pub bytes_per_s_max: u64,
}

/// A planned change of a group's voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    /// The group.
    pub group: GroupName,
    /// The voters before the change.
    pub from: BTreeSet<NodeId>,
    /// The voters after the change.
    pub to: BTreeSet<NodeId>,
}

/// A forecast of all moves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Forecast {
    /// The moves, in order.
    pub moves: Vec<PlannedMove>,
    /// The leader of each shard after these moves, if the nodes that answer now go on doing so.
    pub leaders: BTreeMap<ShardId, NodeId>,
    /// What nodes that are being drained keep, because no other node can take it.
    pub kept: BTreeMap<NodeId, BTreeSet<GroupName>>,
    /// How many more nodes may fail at the same time after these moves, whichever they are: each group then still has a
    /// majority.
    pub spare_nodes: usize,
}

/// The maximum number of moves in a forecast: enough for every replica of a region with 256 shards and 5 replicas
/// each.
pub const MOVES_FORESEEN_MAX: usize = 256 * 5;

/// The moves that will follow from the current state, if each succeeds and rebalancing is not paused. Nodes in `silent` do
/// not answer: they keep what they have, but lead nothing and are no majority.
pub fn foresee(region: &RegionState, silent: &BTreeSet<NodeId>) -> Forecast {
    let mut region = region.clone();
    region.rebalancing.paused = false;
    region.forming.clear();
    let settled = region.placement.keys().copied().collect();
    let mut moves = Vec::new();
    while moves.len() < MOVES_FORESEEN_MAX
        && let Some((group, to)) = plan_place(&region, &settled)
    {
        let from = region.placement.insert(group, to.clone()).unwrap_or_default();
        moves.push(PlannedMove { group, from, to });
    }
    let leaders = plan_leaders(&region.placement, &(&region.able_nodes() - silent));
    let held_by = |node| {
        let held = region.placement.iter().filter(move |(_, voters)| voters.contains(&node));
        held.map(|(group, _)| *group).collect::<BTreeSet<_>>()
    };
    let drained = region.members.values().filter(|member| member.draining);
    let kept = drained.map(|member| (member.id, held_by(member.id))).filter(|(_, groups)| !groups.is_empty()).collect();
    let spare = |voters: &BTreeSet<NodeId>| voters.difference(silent).count().saturating_sub(voters.len() / 2 + 1);
    let spare_nodes = region.placement.values().map(spare).min().unwrap_or(0);
    Forecast { moves, leaders, kept, spare_nodes }
}

#[cfg(test)]
mod tests;
