//! Which faults lead to a failover, how soon, and that other regions keep their leases.

use super::{complete::seconds, *};
use crate::{backend::Backend, tests::set};

#[expect(clippy::print_stdout, reason = "`--nocapture` shows the times")]
async fn lose_regions(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let mut world = World::complete(seed, 3).await;
        tokio::time::sleep(Duration::from_millis(seed * 53)).await;
        // Every other one has the control group's leader.
        let victim = (world.leading_region() + [0, 1, 0, 2][seed as usize % 4]) % 3;
        world.silence(victim, true);
        let took = world.watch_failover(victim, seconds(10)).await.expect("a failover");
        println!("seed {seed}: {took:?}");
        assert!(took < seconds(5), "seed {seed}: {took:?}");
        world.crash_each((0..3).flat_map(numbers)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_region_is_failed_over_within_five_seconds() {
    lose_regions(0..2).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "twenty clusters: run by .ci/full"]
async fn so_are_twenty_more() {
    lose_regions(2..22).await;
}

#[tokio::test(start_paused = true)]
async fn a_delay_jump_and_the_loss_of_the_control_leader_stop_nobody() {
    let mut world = World::complete(31, 3).await;
    world.set_delay_ms(400);
    world.crash(world.leader().expect("a leader")).await;
    let watched = futures::future::join_all((0..3).map(|region| world.watch_failover(region, seconds(12))));
    assert_eq!(watched.await, [None; 3]);
}

#[tokio::test(start_paused = true)]
async fn short_partitions_cause_a_failover_only_if_they_keep_coming() {
    let world = World::complete(32, 1).await;
    let victim = world.leading_region();
    let flap = async |times: usize, up_for: Duration| {
        for (is_silent, lasts) in [(true, seconds(2)), (false, up_for)].repeat(times) {
            world.silence(victim, is_silent);
            tokio::join!(world.watch_failover(victim, lasts), tokio::time::sleep(lasts));
        }
        world.region(victim)
    };
    let before = world.region(victim).epoch;
    assert_eq!(flap(3, seconds(10)).await.epoch, before);
    let failed_over = flap(12, seconds(2)).await;
    assert!(failed_over.epoch > before && failed_over.handover().is_none(), "{failed_over:?}");
    assert_eq!(flap(10, seconds(2)).await.epoch, failed_over.epoch, "only once");
}

#[tokio::test(start_paused = true)]
async fn stalled_disks_cause_a_failover_unless_all_regions_have_them() {
    let world = World::complete(33, 1).await;
    let stall = |region: u16, lasts| {
        let (number, until) = (u64::from(region) * 10 + 1, Instant::now() + lasts);
        world.disks[&number].set_sync_delay(Some(Arc::new(move |_| Box::pin(tokio::time::sleep_until(until)))));
        let store = world.running[&number].node.store.clone();
        drop(spawn(async move { store.write(vec![set(number, 1)]).await }));
    };
    (0..3).for_each(|region| stall(region, seconds(15)));
    assert_eq!(world.watch_failover(0, seconds(25)).await, None);
    let victim = world.leading_region();
    stall(victim, seconds(60));
    assert!(world.watch_failover(victim, seconds(15)).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_region_without_a_quorum_is_failed_over() {
    let mut world = World::complete(34, 3).await;
    let leader = world.leader().expect("a leader");
    world.crash_each(numbers(region_of(leader)).filter(|number| *number != leader)).await;
    assert!(world.watch_failover(region_of(leader), seconds(15)).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn the_last_node_of_a_region_does_not_hold_up_a_manual_failover() {
    // Region 0 has no quorum. It is failed over itself, or is a bystander.
    for (victim, force) in [(0, true), (1, false)] {
        let mut world = World::complete_with(38, 3, FailoverMode::Operator).await;
        world.crash_each(numbers(0).skip(1)).await;
        tokio::time::sleep(seconds(10)).await;
        world.control(21).fail_over(RegionId(victim), force, 0).await.expect("agreed");
        tokio::time::sleep(seconds(15)).await;
        assert_eq!(world.region(victim).holders().len(), 1, "{:?}", world.region(victim).phase);
        world.crash_each(Vec::from_iter(world.running.keys().copied())).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_shorter_lease_takes_effect_once_the_longer_ones_have_ended() {
    for (wait, expected) in [(0, seconds(8)..seconds(20)), (13, seconds(3)..seconds(5))] {
        let world = World::complete(35, 1).await;
        for (lease_ms, wait) in [(12_000, 2), (3_000, wait)] {
            world
                .control(1)
                .propose(ControlCommand::SetFailover { mode: world.failover, lease_ms })
                .await
                .expect("agreed");
            tokio::time::sleep(seconds(wait)).await;
        }
        world.silence(2, true);
        let took = world.watch_failover(2, seconds(20)).await.expect("a failover");
        assert!(expected.contains(&took), "{took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_control_leader_waits_for_older_leases_only_as_long_as_they_last() {
    for (older_ms, expected) in [(3_001, seconds(3)..seconds(5)), (12_000, seconds(10)..seconds(14))] {
        let world = World::complete(37, 1).await;
        for (lease_ms, wait_ms) in [(older_ms, 15_000), (3_000, 1_500)] {
            let change = ControlCommand::SetFailover { mode: world.failover, lease_ms };
            world.control(1).propose(change).await.expect("agreed");
            tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        }
        let victim = world.leading_region();
        world.silence(victim, true);
        let took = world.watch_failover(victim, seconds(20)).await.expect("a failover");
        assert!(expected.contains(&took), "{took:?} after a lease of {older_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_frozen_node_of_another_region_is_waited_for_briefly_and_once() {
    let world = World::complete(36, 3).await;
    let (client, eu) = (world.running[&1].node.host.region_client().expect("connected"), RegionId(1));
    let frozen = client.directory.nodes_for(eu, Default::default())[0];
    numbers(0).chain(numbers(2)).for_each(|other| world.wan.hush(frozen, abroad(other), true));
    for limit_ms in [1_500, 200] {
        let began = Instant::now();
        client.call(remote::MINT_KEYS, eu, ()).await.expect("another node answers");
        assert!(began.elapsed() < Duration::from_millis(limit_ms), "{:?}", began.elapsed());
    }
}
