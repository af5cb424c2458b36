//! What the readiness probe is told when regions fail.

use super::{complete::seconds, *};
use sojourn_core::forecast::Outage;
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn the_last_nodes_of_two_regions_keep_the_third_ready_while_they_vote() {
    let mut world = World::complete(81, 3).await;
    world.crash_each([1, 2, 11, 12]).await;
    sleep(seconds(13)).await;
    assert_eq!((world.serves(21, 2), world.control(21).total_outage()), (true, None));
    world.crash(3).await;
    sleep(seconds(12)).await;
    assert_eq!((world.serves(21, 2), world.control(21).total_outage()), (false, Some(Outage::NoLease)));
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_of_a_recreated_control_group_is_ready() {
    let mut world = World::complete(82, 1).await;
    world.crash_each([1, 21]).await;
    sleep(seconds(12)).await;
    assert_eq!(world.control(11).total_outage(), Some(Outage::NoLease));
    world.control(11).fail_over(NA, true, 0).await.expect("forced");
    sleep(seconds(12)).await;
    assert!(world.state(11).is_some_and(|state| !state.has_grantors()), "apac does not say which format it writes");
    assert_eq!((world.serves(11, 1), world.control(11).total_outage()), (true, None));
}
