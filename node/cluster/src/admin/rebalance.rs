//! Shows operators which replicas and leaderships are being moved, and which will be.

use super::AdminError;
use crate::status::RegionStatus;
use sojourn_core::{
    NodeId, ShardId,
    placement::GroupName,
    rebalancing::{Forecast, foresee},
    region::{Addresses, Member, RegionCommand, RegionOutcome, RegionState},
};
use std::{collections::BTreeMap, sync::Arc};

/// A hypothetical change of the membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WhatIf {
    /// This node is drained.
    pub drained: Option<NodeId>,
    /// A node of this name joins.
    pub joining: Option<String>,
    /// This node is removed.
    pub removed: Option<NodeId>,
}

/// The moves that are under way, and those that are planned.
#[derive(Clone, Debug)]
pub struct Rebalance {
    /// The region's status, including the hypothetical change.
    pub status: RegionStatus,
    /// Replicas that are catching up, and how many entries they lack, if that is known.
    pub coming: Vec<(GroupName, NodeId, Option<u64>)>,
    /// The planned moves of replicas.
    pub forecast: Forecast,
    /// Shards whose leadership will move, from which node and to which.
    pub leads: BTreeMap<ShardId, (Option<NodeId>, NodeId)>,
    /// How many bytes the sessions of each shard have, as far as its leader tells.
    pub bytes: BTreeMap<ShardId, u64>,
}

/// The moves that are under way and those that would follow from a hypothetical change.
///
/// # Errors
/// The region would refuse that change.
pub(crate) fn foresee_with(mut status: RegionStatus, what_if: WhatIf) -> Result<Rebalance, AdminError> {
    let WhatIf { drained, joining, removed } = what_if;
    // Members that are registered but have not joined yet will come some day: the plan is made as if they were there.
    let silent = status.members.values().filter(|of| of.member.disk.is_some() && !of.is_alive());
    let silent = silent.map(|of| of.member.id).collect();
    let region = Arc::make_mut(&mut status.region);
    let mut think = |command| match region.apply(command) {
        RegionOutcome::Refused(refusal) => Err(AdminError::from(refusal)),
        outcome => Ok(outcome),
    };
    if let Some(id) = drained {
        think(RegionCommand::DrainMember { id, draining: true })?;
    }
    if let Some(name) = joining {
        // Any disk id that no other node has.
        let disk = Some(u128::MAX);
        think(RegionCommand::AddMember { name, addresses: Addresses::default(), disk })?;
    }
    if let Some(id) = removed {
        think(RegionCommand::RemoveMember { id })?;
    }
    let seen = |member: &mut Member| member.disk = member.disk.or(Some(u128::from(member.id.0)));
    region.members.values_mut().for_each(seen);
    let forecast = foresee(region, &silent);
    let coming = status.groups.iter().filter(|(group, _)| **group != GroupName::System).flat_map(|(group, of)| {
        let lacks = |node: &NodeId| of.replicas.get(node).and_then(|replica| replica.behind_entries);
        of.learners.iter().map(move |node| (*group, *node, lacks(node)))
    });
    let coming = coming.collect();
    let now = |shard| status.groups.get(&GroupName::Shard(shard)).and_then(|group| group.leader);
    let leads = forecast.leaders.iter().filter(|(shard, to)| now(**shard) != Some(**to));
    let leads = leads.map(|(shard, to)| (*shard, (now(*shard), *to))).collect();
    Ok(Rebalance { status, coming, forecast, leads, bytes: BTreeMap::new() })
}

/// For each shard, how many slots it has now, and how many it would have after all pending moves and the `wanted`
/// commands.
///
/// # Errors
/// The region would refuse the move.
pub fn foresee_slots(
    region: &RegionState,
    wanted: Vec<RegionCommand>,
) -> Result<BTreeMap<ShardId, (u32, u32)>, AdminError> {
    let mut then = region.clone();
    for command in wanted {
        if let RegionOutcome::Refused(refusal) = then.apply(command) {
            return Err(refusal.into());
        }
    }
    let moves: Vec<_> = then.slot_moves.wanted.iter().map(|(number, wanted)| (*number, wanted.left.clone())).collect();
    for (number, slots) in moves {
        then.apply(RegionCommand::ServeSlots { number, slots });
    }
    Ok(then.shards().map(|shard| (shard, (region.slots.count(shard), then.slots.count(shard)))).collect())
}
