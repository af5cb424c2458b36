//! Regions that are far apart.

use super::*;
use sojourn_consensus::peers::simulated::Weather;

/// From Europe to New Zealand by a bad line: a frame takes 0.4 s, or up to 1.3 s if packets of it were lost and sent again.
const FAR: Weather = Weather { delay_us_min: 400_000, delay_us_max: 1_300_000, lose_one_in: 0, stall_one_in: 0 };

/// Proposes a change until it is agreed on, as a person would. Each answer comes within 12 s.
async fn agree(world: &World, number: u64, command: ControlCommand) -> ControlOutcome {
    for _attempt in 0..4 {
        let began = Instant::now();
        let proposed = world.control(number).propose(command.clone()).await;
        assert!(began.elapsed() < Duration::from_secs(12), "{:?}", began.elapsed());
        match proposed {
            Ok(outcome) => return outcome,
            Err(NotAgreed::Refused(refusal)) => return ControlOutcome::Refused(refusal),
            Err(_nobody_answers) => {}
        }
    }
    panic!("nobody agrees on {command:?}")
}

#[tokio::test(start_paused = true)]
async fn regions_on_opposite_sides_of_the_earth_agree_and_a_lost_one_is_replaced() {
    let mut world = World::new(11, FailoverMode::Automatic);
    world.wan.set_weather(FAR);
    world.start_all().await;
    let lease_ms = world.state(1).expect("known").failover.lease_ms;
    assert!(lease_ms >= 4_000, "leases of {LEASE_MS} ms could not be renewed in time");
    for (number, draining) in [(2, true), (12, false), (23, true), (3, false)] {
        let command = ControlCommand::Drain { region: NA, draining };
        assert_eq!(agree(&world, number, command).await, ControlOutcome::Done, "from node {number}");
    }
    let leases = |lease_ms| ControlCommand::SetFailover { mode: FailoverMode::Automatic, lease_ms };
    let ControlOutcome::Refused(refused) = agree(&world, 13, leases(LEASE_MS)).await else { panic!("too short") };
    let refused = refused.to_string();
    assert!(refused.contains("the lease must be at least") && refused.contains("not 2000 ms"), "{refused}");
    assert_eq!(agree(&world, 13, leases(12_000)).await, ControlOutcome::Done);

    let mode_version = world.state(1).expect("known").failover.mode_version;
    for region in [0, 1, 2] {
        let adopt = ControlCommand::Adopt { region: RegionId(region), mode_version };
        assert_eq!(agree(&world, 11, adopt).await, ControlOutcome::Done);
        keep_renewing(&world, region, Duration::from_secs(8));
    }
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(world.all(|state| state.regions.values().all(|region| region.phase == Phase::Serving)), "all renew");
    // The region of the leader is the worst one to lose.
    world.until("somebody leads", |world| world.leader().is_some()).await;
    let lost = region_of(world.leader().expect("a leader"));
    world.crash_each(numbers(lost)).await;
    let lost_at = Instant::now();
    let gathering = |state: &ControlState| matches!(state.regions[&RegionId(lost)].phase, Phase::Gathering(_));
    world.until("the others are asked", |world| world.all(gathering)).await;
    assert!(lost_at.elapsed() < Duration::from_secs(60), "{:?}", lost_at.elapsed());
}

#[tokio::test(start_paused = true)]
async fn timeouts_follow_a_distance_that_changes() {
    let world = World::founded(12, FailoverMode::Operator).await;
    let timings = |world: &World| {
        let voters = world.running.values().filter(|running| running.control.member.group().is_some());
        voters.map(|running| *running.control.member.timing.lock()).collect::<Vec<_>>()
    };
    assert_eq!(timings(&world), [GroupTiming::default(); 9]);
    // A detour: the cable is cut.
    world.wan.set_weather(Weather { delay_us_min: 150_000, delay_us_max: 150_000, ..Weather::default() });
    let longer = GroupTiming::for_round_trip(300);
    world.until("all voters have longer timeouts", |world| timings(world) == [longer; 9]).await;
    assert_eq!(agree(&world, 2, DRAIN_NA).await, ControlOutcome::Done);
}

#[tokio::test(start_paused = true)]
async fn the_leader_hands_over_after_the_others_have_restarted_for_new_timeouts() {
    for seed in 13..16 {
        let world = World::founded(seed, FailoverMode::Operator).await;
        let leader = world.leader().expect("a leader");
        world.wan.set_weather(Weather { delay_us_min: 70_000, delay_us_max: 70_000, ..Weather::default() });
        let has_restarted = |number: &u64| *world.control(*number).member.timing.lock() != GroupTiming::default();
        let others_have_restarted =
            |world: &World| world.running.keys().filter(|number| **number != leader).all(has_restarted);
        world.until("the other replicas restart", others_have_restarted).await;
        // Otherwise its successor may restart during the handover, and no lease is renewed until an election.
        assert_eq!(world.leader(), Some(leader), "seed {seed}");
        world.until("the leader restarts", |world| has_restarted(&leader) && world.leader().is_some()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_flapping_region_does_not_seem_farther_away() {
    let world = World::founded(16, FailoverMode::Operator).await;
    for (is_silent, time_ms) in [(true, 4_400), (false, 1_100)].repeat(12) {
        for (own, other) in numbers(0).flat_map(|own| [11, 12, 13, 21, 22, 23].map(|other| (own, other))) {
            world.wan.hush(abroad(own), abroad(other), is_silent);
        }
        tokio::time::sleep(Duration::from_millis(time_ms)).await;
        let round_trip = Duration::from_millis(world.control(11).member.distances.lock().longest_here_ms());
        assert!(round_trip < Duration::from_millis(300), "{round_trip:?}");
    }
}
