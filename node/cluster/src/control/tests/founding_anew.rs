//! Worlds that have lost the quorum of the control group, and persons who have the rest go on.

use super::*;
use sojourn_core::control::Founding;

const EU: RegionId = RegionId(1);

async fn two_regions(seed: u64) -> World {
    let mut world = World::new(seed, FailoverMode::Operator);
    world.regions = vec![0, 1];
    world.start_all().await;
    world
}

fn drain(draining: bool) -> ControlCommand {
    ControlCommand::Drain { region: EU, draining }
}

/// Whether the control group has one leader, the nodes of so many regions vote, and all nodes know the same founding.
fn is_one_group(world: &World, regions: usize) -> bool {
    let foundings: std::collections::BTreeSet<_> =
        world.running.keys().map(|number| world.state(*number).map(|state| state.founding())).collect();
    let leaders = world.running.values().filter(|running| running.control.leads()).count();
    leaders == 1 && foundings.len() == 1 && world.voters().len() == 3 * regions
}

#[tokio::test(start_paused = true)]
async fn the_survivor_of_two_regions_goes_on_and_the_lost_one_joins_when_it_returns() {
    let mut world = two_regions(21).await;
    let before = world.state(11).expect("known");
    world.crash_each(numbers(0)).await;
    assert_eq!(world.control(12).fail_over(NA, false, 9).await, Err(NotAgreed::NoLeader), "nobody has said it aloud");
    let began = Instant::now();
    assert_eq!(world.control(12).fail_over(NA, true, 9).await, Ok(ControlOutcome::Done));
    assert!(began.elapsed() < Duration::from_secs(12), "{:?}", began.elapsed());
    let is_given_up = |state: &ControlState| state.regions[&NA].away && state.regions[&NA].epoch > before.last_epoch;
    world.until("all of eu know", |world| world.all(is_given_up) && is_one_group(world, 1)).await;
    assert_eq!(world.control(13).propose(drain(true)).await, Ok(ControlOutcome::Done));

    // The new leader loses its power.
    let voter = world.leader().expect("a leader");
    world.crash(voter).await;
    world.start(voter).await;
    world.until("it goes on", |world| world.all(|state| state.regions[&EU].draining) && is_one_group(world, 1)).await;

    // The others still know the old group, in which they had a vote.
    world.start_each(numbers(0)).await;
    world.until("both vote again", |world| world.all(is_given_up) && is_one_group(world, 2)).await;
    assert_eq!(world.control(1).propose(drain(false)).await, Ok(ControlOutcome::Done));
    let founding = world.state(1).expect("known").founding();
    let is_alone = |running: &Running| running.node.storage.control_foundings().iter().all(|known| *known == founding);
    world.until("nothing is left of the old group", |world| world.running.values().all(is_alone)).await;
}

#[tokio::test(start_paused = true)]
async fn a_crash_while_the_group_is_founded_anew_does_no_harm() {
    // The first two seconds pass while a leader is searched for.
    for (seed, crash_after_ms) in [(22, 2_010), (23, 2_060), (24, 2_150), (25, 2_400), (26, 3_000)] {
        let mut world = two_regions(seed).await;
        let voter = world.state(11).and_then(|state| state.regions[&EU].voter).expect("named").0;
        world.crash_each(numbers(0)).await;
        let other = numbers(1).find(|number| *number != voter).expect("another node");
        let control = world.control(other).clone();
        let deciding = spawn(async move { control.fail_over(NA, true, 9).await });
        tokio::time::sleep(Duration::from_millis(crash_after_ms)).await;
        world.crash(voter).await;
        world.start(voter).await;
        let _may_have_failed = deciding.await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        if !world.all(|state| state.regions[&NA].away) {
            assert_eq!(world.control(other).fail_over(NA, true, 9).await, Ok(ControlOutcome::Done), "seed {seed}");
        }
        world.until("there is one group", |world| is_one_group(world, 1)).await;
        world.start_each(numbers(0)).await;
        world.until("both vote again", |world| is_one_group(world, 2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_sides_that_go_on_alone_one_joins_the_other() {
    let world = two_regions(27).await;
    world.running.keys().for_each(|number| world.part(*number, true));
    tokio::time::sleep(Duration::from_secs(10)).await;
    for (number, lost) in [(12, NA), (2, EU)] {
        assert_eq!(world.control(number).fail_over(lost, true, 9).await, Ok(ControlOutcome::Done));
    }
    assert_eq!(world.running.values().filter(|running| running.control.leads()).count(), 2);
    world.running.keys().for_each(|number| world.part(*number, false));
    world.until("there is one group", |world| is_one_group(world, 2)).await;
    let state = world.state(1).expect("known");
    assert_eq!(state.founding().by(), EU, "the later one of two at the same time");
    assert!(state.regions[&NA].away && !state.regions[&EU].away, "what na agreed on alone does not count");
    assert_eq!(world.control(2).propose(drain(true)).await, Ok(ControlOutcome::Done));
}

#[tokio::test(start_paused = true)]
async fn nobody_founds_the_group_anew_while_most_voters_answer() {
    let world = World::founded(28, FailoverMode::Operator).await;
    let follows = |control: &&Control| control.member.group().is_some() && !control.leads();
    let voter = world.running.values().map(|running| &running.control).find(follows).expect("nine vote, one leads");
    assert_eq!(voter.member.found_anew().await, Answer::HasQuorum);
    assert!(world.all(|state| state.founding() == Founding::FIRST));
}
