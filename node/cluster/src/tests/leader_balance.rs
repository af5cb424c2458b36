//! Leaderships are spread evenly, and handed over before any client has to wait.

use super::*;
use sojourn_consensus::raft::NotTransferred;
use sojourn_core::{placement::plan_leaders, region::RegionCommand};
use sojourn_storage::log::LogEntry;

#[tokio::test(start_paused = true)]
async fn three_fresh_nodes_come_to_lead_two_one_and_one_and_a_restarted_one_gets_its_share_back() {
    let mut world = World::balanced(1).await;
    let load = Load::start(&world);
    tokio::time::sleep(Duration::from_secs(2)).await;
    world.crash(2).await;
    world.until("led by the two that are left", |world| world.leads() == [2, 2]).await;
    world.restart(2).await;
    world.until("led evenly again", |world| world.leads() == [1, 1, 2]).await;
    load.check(&world).await;
    // No flapping: nothing moves any more.
    let terms =
        |world: &World| -> Vec<u64> { world.any().store.topology().shards.values().map(|place| place.term).collect() };
    let before = terms(&world);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(terms(&world), before);
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_full_log_leads_nothing_until_it_has_space_again() {
    let world = World::balanced(3).await;
    let full = world.leader(0).expect("a leader");
    // Entries of a group that never purges them.
    let (other, mut index) = (world.node(full).reporter.log().group(999), 0);
    world.disks[&full].set_capacity_bytes(world.disks[&full].used_bytes());
    while !world.node(full).reporter.is_log_full() {
        index += 1;
        let entries = vec![LogEntry { index, bytes: vec![0; 8 << 10].into() }];
        other.append(entries, Box::new(drop)).expect("room");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    for seconds in [3, 12] {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        assert!(world.node(full).host.shards.led().is_empty(), "after {seconds} s");
    }
    for number in 0..20 {
        world.node(full).store.write_one(set(number, 1)).await.expect("written by the other nodes");
    }
    world.disks[&full].set_capacity_bytes(u64::MAX);
    world.until("led evenly again", |world| world.leads() == [1, 1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_lead_goes_only_to_a_voter_that_lives() {
    let mut world = World::balanced(2).await;
    let leader = world.leader(0).expect("a leader");
    let heir = (1..=3).find(|number| *number != leader).expect("another");
    let other = (1..=3).find(|number| *number != leader && *number != heir).expect("a third");
    let shard = GroupName::Shard(ShardId(0));
    // Asked at a node that does not lead.
    world.node(other).operator.transfer_leader(shard, NodeId(heir)).await.expect("transferred");
    world.until("led by the heir", |world| world.leader(0) == Some(heir)).await;
    world.crash(other).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let heir = world.leader(0).expect("a leader");
    let refused = world.node(heir).operator.transfer_leader(shard, NodeId(other)).await;
    let silent = matches!(refused, Err(AdminError::NotTransferred { why: NotTransferred::Silent { .. }, .. }));
    assert!(silent, "{refused:?}");
    let unknown = world.node(heir).operator.transfer_leader(shard, NodeId(9)).await;
    assert!(matches!(unknown, Err(AdminError::Refused(_))), "{unknown:?}");
}

#[tokio::test(start_paused = true)]
async fn a_shard_keeps_no_leader_for_a_node_that_never_comes_to_copy_it() {
    let mut world = World::balanced(5).await;
    world.node(1).operator.set_rebalancing(Some(true), None).await.expect("held up");
    world.join(4, 1).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    world.crash(4).await;
    world.node(1).operator.set_rebalancing(Some(false), None).await.expect("going on");
    let is_to_copy = |world: &World, shard: &ShardId| {
        world.any().store.region().placement[&GroupName::Shard(*shard)].contains(&NodeId(4))
    };
    world.until("given to the dead node", |world| (0..SHARDS).any(|shard| is_to_copy(world, &ShardId(shard)))).await;
    let leaders = plan_leaders(&world.any().store.region().placement, &(1..=3).map(NodeId).collect());
    let (shard, leader) = leaders.iter().find(|(shard, _)| is_to_copy(&world, shard)).expect("one of them");
    // All three still vote.
    let other = NodeId(leader.0 % 3 + 1);
    world.node(1).operator.transfer_leader(GroupName::Shard(*shard), other).await.expect("transferred");
    world.until("led by the other one", |world| world.leader(shard.0) == Some(other.0)).await;
    world.until("led as planned", |world| world.leader(shard.0) == Some(leader.0)).await;
}

#[tokio::test(start_paused = true)]
async fn with_three_nodes_a_draining_one_gives_its_leads_away_and_keeps_its_copies() {
    let world = World::balanced(3).await;
    let load = Load::start(&world);
    world.node(1).operator.drain(NodeId(2), true).await.expect("draining");
    world.until("led by others", |world| world.leads() == [0, 2, 2]).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(world.leads(), [0, 2, 2]);
    let status = world.node(3).reporter.status().await;
    assert_eq!(status.members[&NodeId(2)].leads.len(), 0);
    assert_eq!(status.members[&NodeId(2)].votes_in.len(), SHARDS as usize + 1, "three copies are needed");
    let refused = world.node(1).operator.remove_node(NodeId(2), false).await;
    let drain_first = |error: &AdminError| error.to_string().contains("run `sojourn cluster drain n2` first");
    assert!(refused.as_ref().is_err_and(drain_first), "{refused:?}");
    world.node(1).operator.drain(NodeId(2), false).await.expect("not draining");
    world.until("led evenly again", |world| world.leads() == [1, 1, 2]).await;
    load.check(&world).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stops_hands_over_first_and_hardly_anybody_waits() {
    let mut world = World::balanced(4).await;
    let load = Load::start(&world);
    tokio::time::sleep(Duration::from_secs(1)).await;
    for number in 1..=3 {
        load.gap_ms();
        world.node(number).hand_over().await;
        tokio::time::sleep(Duration::from_millis(500)).await;
        let gap_ms = load.gap_ms();
        assert!(gap_ms < 300, "handing over took {gap_ms} ms from a client, as long as an election");
        let stopped = world.running.remove(&number).expect("running");
        world.tell_clients();
        stopped.node.shut_down().await;
        world.network.attach(stopped.id, None);
        drop(stopped);
        let disk = world.disks[&number].kill();
        world.disks.insert(number, disk);
        tokio::time::sleep(Duration::from_millis(500)).await;
        world.restart(number).await;
        world.until("ready", World::all_ready).await;
    }
    load.check(&world).await;
}

#[tokio::test(start_paused = true)]
async fn the_last_node_stops_although_it_cannot_log_its_touches() {
    let mut world = World::founded(5, 3).await;
    let policy = Policy { touch_interval_ms: Some(3_600_000), ..Policy::default() };
    let change = RegionCommand::SetNamespace { name: "default".to_owned(), policy: policy.clone() };
    world.node(1).store.change_region(change).await.expect("changed");
    for op in [set_op(b"user", Expiry::After { ms: 86_400_000 }), Op::Touch] {
        tokio::time::sleep(Duration::from_secs(5)).await;
        world.node(1).pipeline().write_one(Command::new(key(7), policy.rules(false), op)).await.expect("written");
    }
    let shard = world.node(1).host.region().slots.shard(key(7).slot());
    let leader = world.node(1).store.route.leader(shard).expect("elected").0;
    let sessions = world.node(leader).host.sessions(shard).expect("a replica");
    assert!(sessions.audit(|state| state.times_of(&key(7))).is_some_and(|(_, unlogged)| unlogged.is_some()));
    for other in (1..=3).filter(|other| *other != leader) {
        world.crash(other).await;
    }
    assert!(tokio::time::timeout(Duration::from_secs(10), world.node(leader).shut_down()).await.is_ok());
}
