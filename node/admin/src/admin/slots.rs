//! Requests to move slots between shards.

use super::{Answer, Body, DONE, Node};
use crate::api::{AddShards, Done, MoveSlots, ShardSlots, SlotsPlan, SlotsWanted, SpreadSlots, StopSlots};
use axum::Json;
use sojourn_cluster::admin::{AdminError, rebalance::foresee_slots};
use sojourn_core::{
    ShardId, Slot,
    region::{RegionCommand, RegionRefusal},
};

pub async fn move_slots(node: Node, Body(wanted): Body<MoveSlots>) -> Answer<SlotsWanted> {
    let MoveSlots { from, to, first, last } = wanted;
    tracing::info!(target: "audit", from, to, first, last, "moving slots");
    let number = node.admin.operator.move_slots(ShardId(from), ShardId(to), slots(wanted)?).await?;
    Ok(Json(SlotsWanted { number }))
}

pub async fn plan(node: Node, Body(wanted): Body<MoveSlots>) -> Answer<SlotsPlan> {
    let (first, last) = slots(wanted)?;
    preview(&node, vec![RegionCommand::MoveSlots { from: ShardId(wanted.from), to: ShardId(wanted.to), first, last }])
}

pub async fn spread(node: Node, Body(SpreadSlots { over }): Body<SpreadSlots>) -> Answer<Done> {
    tracing::info!(target: "audit", over, "spreading slots across shards");
    node.admin.operator.spread_slots(over).await?;
    Ok(DONE)
}

pub async fn plan_spread(node: Node, Body(SpreadSlots { over }): Body<SpreadSlots>) -> Answer<SlotsPlan> {
    preview(&node, vec![RegionCommand::SpreadSlots { over }])
}

pub async fn add_shards(node: Node, Body(AddShards { total }): Body<AddShards>) -> Answer<Done> {
    tracing::info!(target: "audit", total, "adding shards");
    node.admin.operator.grow(total).await?;
    Ok(DONE)
}

pub async fn plan_shards(node: Node, Body(AddShards { total }): Body<AddShards>) -> Answer<SlotsPlan> {
    preview(&node, node.admin.operator.plan_growth(total).await?)
}

fn preview(node: &Node, wanted: Vec<RegionCommand>) -> Answer<SlotsPlan> {
    let shards = foresee_slots(&node.backend.region(), wanted)?;
    let shards = shards.into_iter().map(|(shard, (now, then))| ShardSlots { shard: shard.0, now, then });
    Ok(Json(SlotsPlan { shards: shards.collect() }))
}

pub async fn stop(node: Node, Body(StopSlots { number }): Body<StopSlots>) -> Answer<Done> {
    tracing::info!(target: "audit", number, "cancelling slot move");
    node.admin.operator.give_slots_up(number).await?;
    Ok(DONE)
}

fn slots(MoveSlots { first, last, .. }: MoveSlots) -> Result<(Slot, Slot), AdminError> {
    Slot::new(first).zip(Slot::new(last)).ok_or(AdminError::Refused(RegionRefusal::NoSlots))
}
