//! Nodes leave a region, which takes seconds however many there are.

use super::*;
use crate::{admin::rebalance::WhatIf, membership::leader_balance::Balance};
use sojourn_core::placement::plan_place;

impl World {
    /// Whether the region has so many nodes, all replicas are where they should be, and none is to go elsewhere.
    fn rests_with(&self, nodes: usize) -> bool {
        let region = self.any().store.region();
        let all = region.placement.keys().copied().collect();
        region.members.len() == nodes && plan_place(&region, &all).is_none() && self.settled()
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_of_nine_nodes_leaves_within_seconds() {
    let mut world = World::founded(41, 3).await;
    for number in 4..=9 {
        world.join(number, 1).await;
    }
    world.until("spread over nine", |world| world.rests_with(9)).await;
    assert!(!world.node(9).host.shards.all().is_empty(), "it has nothing to give away");
    let began = Instant::now();
    world.node(1).operator.drain(NodeId(9), true).await.expect("draining");
    world.until("given away", |world| world.rests_with(9) && world.node(9).host.shards.all().is_empty()).await;
    assert!(began.elapsed() < Duration::from_secs(15), "it took {:?}", began.elapsed());
    world.node(1).operator.remove_node(NodeId(9), false).await.expect("removed");
    world.crash(9).await;
    world.until("at rest without it", |world| world.rests_with(8)).await;
}

#[tokio::test(start_paused = true)]
async fn a_shard_keeps_its_leader_while_another_node_copies_it() {
    let mut world = World::founded(42, 3).await;
    world.join(4, 1).await;
    world.until("spread over four", |world| world.rests_with(4) && world.leads() == [1, 1, 1, 1]).await;
    // Until no lead moves any more.
    tokio::time::sleep(Duration::from_secs(15)).await;
    let what_if = WhatIf { drained: Some(NodeId(4)), ..WhatIf::default() };
    let plan = world.node(1).operator.rebalance(what_if).await.expect("foreseen");
    let voters = |shard| {
        let moved = plan.forecast.moves.iter().find(|moved| moved.group == GroupName::Shard(shard));
        moved.map(|moved| &moved.from)
    };
    // Both nodes have the shard already and stay, so the lead could move at once.
    let moves = plan.leads.iter().find_map(|(shard, (from, to))| {
        let from = from.filter(|from| *from != NodeId(4))?;
        let had_by = voters(*shard)?;
        let taker = (1..=3).map(NodeId).find(|node| !had_by.contains(node))?;
        had_by.contains(to).then_some((*shard, from, taker))
    });
    let (shard, leader, taker) = moves.expect("a lead that moves between two nodes that stay");
    // Nothing reaches the node that copies the shard, so the copy takes as long as this lasts.
    world.network.cut(leader, taker, true);

    world.node(1).operator.drain(NodeId(4), true).await.expect("draining");
    tokio::time::sleep(Duration::from_secs(15)).await;
    let copied = &world.node(leader.0).reporter.status().await.groups[&GroupName::Shard(shard)];
    assert!(!copied.learners.is_empty(), "nothing held the copy up: {copied:?}");
    let node = world.node(leader.0);
    let movable = Balance::new(node.host.clone(), node.reporter.clone()).note_copies();
    assert!(!movable.contains(&shard), "another leader would copy it from the beginning");
    world.network.heal();
    world.until("given away", |world| world.rests_with(4) && world.node(4).host.shards.all().is_empty()).await;
}
