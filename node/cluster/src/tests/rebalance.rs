//! Operators see moves before they happen, pause them and limit their bandwidth; and the region advises how many
//! nodes it should have.

use super::*;
use crate::{
    admin::rebalance::WhatIf,
    membership::load::{Judging, LoadMonitor},
};
use sojourn_core::node_count::{Advice, Reason, Situation};

#[tokio::test(start_paused = true)]
async fn what_is_shown_before_a_node_joins_is_what_happens_once_nobody_holds_it_up() {
    let mut world = World::balanced(50).await;
    let load = Load::start(&world);
    let what_if = WhatIf { joining: Some("na-4".to_owned()), ..WhatIf::default() };
    let foreseen = world.node(1).operator.rebalance(what_if).await.expect("foreseen").forecast;
    assert_eq!(foreseen.moves.len(), 3, "{foreseen:?}");
    assert!(!world.node(1).store.topology().region.members.contains_key(&NodeId(4)), "it was only thought of");
    world.node(1).operator.set_rebalancing(Some(true), Some(64 << 10)).await.expect("held up");

    world.join(4, 2).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert!(world.node(4).host.shards.all().is_empty(), "it was given something");
    // The log is small here, and the system group has hardly any entries. They must not keep old segments from being
    // reused, even for a follower that comes late.
    let is_reused = |number| world.node(number).storage.log().statistics().segments_recycled_total > 0;
    assert!((1..=3).all(is_reused), "old segments are held up");
    let shown = world.node(4).operator.rebalance(WhatIf::default()).await.expect("shown");
    assert!(shown.status.region.rebalancing.paused);
    assert_eq!(shown.forecast, foreseen);

    world.node(4).operator.set_rebalancing(Some(false), None).await.expect("going on");
    world.until("spread over four", |world| world.settled() && world.leads() == [1, 1, 1, 1]).await;
    let status = world.node(1).reporter.status().await;
    for (shard, leader) in foreseen.leaders {
        assert_eq!(status.groups[&GroupName::Shard(shard)].leader, Some(leader));
    }
    assert_eq!(world.node(1).host.peers.rpc.bulk().bytes_per_s_max(), 64 << 10, "the bound stays");
    let rest = world.node(1).operator.rebalance(WhatIf::default()).await.expect("shown");
    assert!(rest.forecast.moves.is_empty() && rest.coming.is_empty() && rest.leads.is_empty(), "{rest:?}");
    load.check(&world).await;
}

#[tokio::test(start_paused = true)]
async fn the_leader_of_the_system_group_says_how_many_nodes_there_should_be() {
    let world = World::balanced(51).await;
    assert_eq!(world.node(1).reporter.status().await.advice, None, "nothing was judged yet");
    judge_everywhere(&world).await;
    // Processor time is not measured in virtual time.
    let situation = Situation { nodes: 3, replicas: 3, busy_permille: None, settled: true };
    let unknown = Advice { wanted: 3, situation, reason: Reason::Settling };
    assert_eq!(world.node(2).reporter.status().await.advice, Some(unknown));
    for number in 1..=3 {
        world.node(number).reporter.load.lock().busy_permille = Some(900);
    }
    judge_everywhere(&world).await;
    let advice = world.node(3).reporter.status().await.advice.expect("judged");
    assert_eq!((advice.wanted, advice.reason), (4, Reason::Busy));
}

/// Judges at once, as if five minutes had passed.
async fn judge_everywhere(world: &World) {
    for number in 1..=3 {
        let node = world.node(number);
        let mut monitor = LoadMonitor::new(node.host.clone(), node.reporter.clone());
        monitor.judging = Some(Judging::default());
        monitor.judge().await;
    }
}
