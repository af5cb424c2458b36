//! A control group that is founded anew, by one side of a cut or by both.

use super::*;
use crate::ids::NodeId;

/// What a group agrees on first that `by` has founded anew from `state`, while it reaches only `answering`.
fn anew(state: &ControlState, by: RegionId, answering: &[RegionId]) -> ControlState {
    let answering = answering.iter().copied().collect();
    let seed = state.founded_anew(by, NodeId(3), &answering).expect("a number is left");
    let mut state = ControlState::default();
    assert_eq!(state.apply(ControlCommand::GoOnFrom { state: Box::new(seed.clone()) }), ControlOutcome::Done);
    assert_eq!(state, ControlState { version: seed.version + 1, ..seed });
    state
}

/// `by` acts for `home` after a person has given it up.
fn taken_over(mut state: ControlState, home: RegionId, by: RegionId) -> ControlState {
    done(&mut state, give_up(home));
    gather(&mut state, home, [by]);
    hand_to(&mut state, home, by);
    assert_eq!(state.regions[&home].holders(), [by].into());
    state
}

fn epochs(state: &ControlState) -> Vec<u32> {
    state.regions.values().map(|region| region.epoch).collect()
}

#[test]
fn the_survivor_of_two_regions_goes_on_and_acts_for_the_lost_one() {
    let before = world(2);
    let after = anew(&before, EU, &[EU]);
    assert!(after.version > before.version && after.founding() > before.founding());
    assert_eq!((after.regions[&EU].voter, epochs(&after)), (Some(NodeId(3)), epochs(&before)));
    let after = taken_over(after, NA, EU);
    assert!(after.regions[&NA].epoch > before.last_epoch + 1_000, "na cannot have drawn it alone meanwhile");
    // A state is gone on from once, and never over another one.
    let again = ControlCommand::GoOnFrom { state: Box::new(before.clone()) };
    assert_eq!(after.clone().apply(again), ControlOutcome::Refused(ControlRefusal::World(7)));
}

#[test]
fn of_two_sides_that_go_on_alone_one_wins_in_everything_that_is_drawn() {
    let before = automatic(3);
    let (one, other) = (anew(&before, NA, &[NA]), anew(&before, EU, &[EU, APAC]));
    let (one, other) = (taken_over(one, EU, NA), taken_over(other, NA, EU));
    assert!(other.version > one.version && other.failover.mode_version > one.failover.mode_version);
    assert!(other.regions[&NA].epoch > one.last_epoch);
    assert!(other.founding().is_beside(one.founding()) && !other.founding().is_beside(before.founding()));
    assert_eq!(Founding::of_epoch(other.regions[&NA].epoch), other.founding());
    let shop = |mut state: ControlState| create_namespace(&mut state, "shop", Policy::default());
    assert_ne!(shop(one.clone()), shop(other.clone()), "no number means two namespaces");
    // Nobody counts as leased who may hold leases of the old group.
    assert_eq!(FailoverMode::of_version(other.failover.mode_version), FailoverMode::Automatic);
    assert!(other.regions.keys().all(|region| !other.is_leased(*region)));
    // The next founding is higher than both, whoever does it.
    let last = anew(&other, NA, &[NA]);
    assert!(last.version > other.version && last.last_epoch > other.last_epoch);
    assert!(!last.founding().is_beside(other.founding()));
}

#[test]
fn a_handover_begins_again_because_the_other_side_may_complete_it() {
    let mut before = automatic(3);
    before.apply(ControlCommand::Fence { region: NA, cause: Cause::Lost, at: 9 });
    gather(&mut before, NA, [EU]);
    let after = anew(&before, EU, &[EU]);
    let handover = after.regions[&NA].handover().expect("it is not over");
    assert!(after.regions[&NA].epoch > before.regions[&NA].epoch && handover.reports.is_empty());
    assert_eq!((&handover.given_up, handover.cause), (&[NA].into(), Cause::Operator { force: true }));
}

#[test]
fn what_a_region_did_by_another_founding_is_settled_and_outdone() {
    let before = world(3);
    let one = taken_over(anew(&before, NA, &[NA, APAC]), EU, NA);
    let mut state = taken_over(anew(&before, EU, &[EU]), NA, EU);
    let (under, was) = (one.regions[&EU].epoch, state.regions[&EU].epoch);
    assert!(under > was, "eu has not changed hands on its side");
    let stray = |by, acted| Step::Stray { by, under, acted };
    take(&mut state, EU, stray(NA, true));
    let eu = &state.regions[&EU];
    assert!(eu.epoch > under && eu.phase == Phase::Serving, "eu goes on, and the others accept what it writes");
    assert!(eu.is_unsettled(NA));
    for (by, acted) in [(NA, true), (APAC, false), (EU, true)] {
        assert_eq!(refuse(&mut state, EU, stray(by, acted)), ControlRefusal::Phase(EU), "{by:?} changes nothing");
    }
}

#[test]
fn the_group_is_founded_anew_only_as_often_as_numbers_last() {
    let mut state = world(1);
    let mut times = 0;
    while let Ok(next) = state.founded_anew(NA, NodeId(1), &[NA].into()) {
        assert!(next.version > state.version && next.last_epoch > state.last_epoch);
        (state, times) = (next, times + 1);
    }
    assert_eq!(times, 127);
    assert_eq!(Founding::new(state.founding().number()), Some(state.founding()));
}
