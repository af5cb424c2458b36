//! Turns of clients at several nodes who change the same session in two steps.

use super::*;
use tokio::time::timeout;

const SOON: Duration = Duration::from_millis(300);

#[tokio::test(start_paused = true)]
async fn nodes_take_turns_at_the_leader_once_they_have_met() {
    let world = World::balanced(91).await;
    let slot = key(1).slot();
    let shard = world.any().store.region().slots.shard(slot);
    let leader = world.leader(shard.0).expect("a leader");
    let is_known = |number| world.node(number).store.route.leader(shard) == Some(NodeId(leader));
    world.until("known to all", |_| (1..=3).all(is_known)).await;
    let other = (1..=3).find(|number| *number != leader).expect("another");
    let turn = |number, is_contended| world.node(number).store.turn(slot, is_contended);
    assert!(turn(other, false).await.is_none(), "it asks nobody");
    let own = turn(leader, false).await.expect("a turn");
    let mut waiting = turn(other, true);
    assert!(timeout(SOON, &mut waiting).await.is_err());
    drop(own);
    let borrowed = timeout(SOON, waiting).await.expect("told at once").expect("a turn");
    let mut waiting = turn(leader, false);
    assert!(timeout(SOON, &mut waiting).await.is_err());
    drop(borrowed);
    assert!(timeout(SOON, waiting).await.expect("told at once").is_some());
}
