//! Regions that return after a failover.

use super::{complete::seconds, *};
use tokio::time::sleep;

const APAC: RegionId = RegionId(2);

async fn lose_apac(world: &World) {
    world.silence(2, true);
    world.until("apac is failed over", |world| world.region(2).is_replaced()).await;
}

async fn return_apac(world: &World) {
    world.silence(2, false);
    world.until("apac is reconciled", |world| !world.region(2).away && world.region(2).may_act_again()).await;
}

#[tokio::test(start_paused = true)]
async fn a_region_is_failed_back_after_a_hold_off_that_grows() {
    let world = World::complete(41, 1).await;
    for hold_off in [30, 60] {
        lose_apac(&world).await;
        let began = Instant::now();
        return_apac(&world).await;
        world.until("apac serves", |world| world.serves(21, 2)).await;
        assert!((hold_off..hold_off + 10).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn the_decisions_of_an_operator_hold_also_after_another_failure() {
    let fence = ControlCommand::Fence { region: APAC, cause: Cause::Operator { force: false }, at: 0 };
    for decision in [fence, ControlCommand::SetFailback { is_automatic: false }] {
        let mut world = World::complete(42, 1).await;
        world.control(1).propose(decision.clone()).await.expect("agreed");
        sleep(seconds(5)).await;
        lose_apac(&world).await;
        return_apac(&world).await;
        sleep(seconds(40)).await;
        assert!(matches!(world.region(2).phase, Phase::Returning(_)), "{decision:?}");
        world.crash_each([1, 11, 21]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_region_that_fails_again_before_or_during_its_failback_is_down() {
    let world = World::complete(43, 1).await;
    lose_apac(&world).await;
    return_apac(&world).await;
    world.silence(2, true);
    assert_eq!(world.control(1).fail_back(APAC, false).await, Err(NotAgreed::Unreachable));
    assert!(world.region(2).is_replaced());

    return_apac(&world).await;
    world.control(1).fail_back(APAC, false).await.expect("agreed");
    world.until("apac is named", |world| matches!(world.region(2).phase, Phase::CatchingUp { .. })).await;
    world.silence(2, true);
    assert!(world.watch_failover(2, seconds(5)).await.is_some());
}
