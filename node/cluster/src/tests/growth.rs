//! Shards that are added while clients write, users are revoked and nodes fail.

use super::{revocations::login, *};
use crate::{
    api::revocations::revoke,
    backend::{Unavailable, asking},
};
use sojourn_core::{placement::plan_new_shards, region::RegionCommand};

const ADDED: ShardId = ShardId(SHARDS);

async fn revoke_at(node: &RegionNode, user: &[u8]) -> Result<(), Unavailable> {
    let policy = Policy::default();
    revoke(&node.store, (NamespaceId(0), policy.rules(false)), user, Duration::from_secs(1)).await.map(drop)
}

/// Adds one shard, and starts to move the slot of `key(0)` there.
async fn add_shard(node: &RegionNode) {
    let (region, slot) = (node.host.region(), key(0).slot());
    node.metadata
        .change(RegionCommand::AddShards { shards: plan_new_shards(&region, SHARDS + 1) })
        .await
        .expect("added");
    node.operator.move_slots(region.slots.shard(slot), ADDED, (slot, slot)).await.expect("requested");
}

#[tokio::test(start_paused = true)]
async fn four_shards_become_eight_under_writes_although_coordinators_crash() {
    let mut world = World::balanced(120).await;
    let load = Load::start(&world);
    world.any().operator.grow(8).await.expect("requested");
    // Before the shards have formed, and while slots move.
    for changes in [0, 3] {
        while world.any().host.region().slot_moves.changes < changes || world.coordinator().is_none() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let lost = world.coordinator().expect("a leader");
        world.crash(lost).await;
        world.restart(lost).await;
    }
    world.until("spread", |world| world.all_ready() && world.rests() && world.leads() == [2, 3, 3]).await;
    assert!(world.any().host.region().is_spread(8));
    load.check(&world).await;
}

#[tokio::test(start_paused = true)]
async fn an_added_shard_knows_the_revocations_from_before_and_during_its_first_move() {
    let world = World::balanced(121).await;
    let (node, mut users) = (world.any(), Vec::new());
    let slot = key(0).slot();
    while node.host.region().slots.shard(slot) != ADDED {
        let user = format!("user-{}", users.len()).into_bytes();
        login(&world, users.len() as u64, &user).await;
        revoke_at(node, &user).await.expect("revoked");
        users.push((ADDED, user.into()));
        if users.len() == 3 {
            add_shard(node).await;
        }
        assert!(users.len() < 2_000, "the slot does not move");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    assert_eq!(asking::epochs(&node.store, NamespaceId(0), users.clone()).await, Ok(vec![1; users.len()]));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_does_not_know_an_added_shard_acknowledges_no_revocation() {
    let world = World::balanced(122).await;
    login(&world, 0, b"ann").await;
    login(&world, 1, b"ann").await;
    let leader = world.coordinator().expect("a leader");
    let (informed, outdated) = (world.node(leader), world.node(leader % 3 + 1));
    outdated.storage.inbox.remove(crate::host::options::SYSTEM_GROUP);
    outdated.host.system.shut_down().await.expect("stopped");
    add_shard(informed).await;
    world.until("moved", World::rests).await;

    assert!(revoke_at(outdated, b"ann").await.is_err());
    assert_eq!(read_again(informed, key(1)).await, Answer::Record(None), "it has reached the other shards");
    assert_ne!(read_again(informed, key(0)).await, Answer::Record(None), "it could not reach this session");
    revoke_at(informed, b"ann").await.expect("revoked");
    assert_eq!(read_again(informed, key(0)).await, Answer::Record(None));
}
