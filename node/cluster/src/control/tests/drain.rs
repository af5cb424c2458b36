//! Draining a region.

use super::{complete::seconds, *};
use crate::{
    backend::Backend,
    tests::{key, set},
};

#[tokio::test(start_paused = true)]
async fn a_drain_does_not_wait_for_the_retries_of_a_process_that_has_ended() {
    let mut world = World::complete(51, 1).await;
    world.running[&1].node.store.write(vec![set(1, 1)]).await.remove(0).expect("written");
    world.crash(1).await;
    world.start_region(0, 1).await;
    tokio::time::sleep(seconds(6)).await;
    world.control(11).propose(DRAIN_NA).await.expect("agreed");
    let shard = world.running[&11].node.host.sessions(sojourn_core::ShardId(0)).expect("a shard");
    world.until("the session has moved", |_| shard.record(&key(1)).is_some_and(|record| record.home != NA)).await;
}
