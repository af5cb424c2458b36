//! When the leader acts automatically and when it must not; `world` simulates whole regions against the rules.

mod histories;
mod world;

use super::*;
use crate::{
    control::{
        ControlOutcome, FailoverMode, Report,
        samples::{APAC, EU, NA, gather, hand_to, leased, take, world_at},
    },
    routing::Coordinates,
};
use std::collections::BTreeSet;

const LEASE_MS: u64 = 10_000;

fn automatic(regions: u16, lease_ms: u64) -> ControlState {
    let places = [(40_713, -74_006), (51_507, -128), (1_352, 103_820), (50_110, 8_682), (-33_869, 151_209)];
    let places = places.map(|(latitude, longitude)| Coordinates::new(latitude, longitude));
    leased(world_at(places.into_iter().take(regions.into())), lease_ms)
}

/// The observations of a leader since time 0 that has just heard from all regions except those in `silent`, to which
/// it last granted a lease at 50 000.
fn observed(state: &ControlState, silent: &[RegionId], now_ms: u64) -> Observed {
    let mut grants = Grants::new(0);
    let mut heard_ms = BTreeMap::new();
    for region in state.regions.keys() {
        let at_ms = if silent.contains(region) { 50_000 } else { now_ms };
        grants.note(*region, *region, at_ms);
        heard_ms.insert(*region, at_ms);
    }
    Observed { now_ms, wall: 1_000_000, grants, available_since_ms: 0, heard_ms, changed_ms: BTreeMap::new() }
}

fn next(state: &ControlState, observed: &Observed) -> Option<ControlCommand> {
    plan(state, observed, &FailoverTimeouts::default())
}

fn over_ms() -> u64 {
    50_000 + assumed_ms(LEASE_MS)
}

#[test]
fn a_region_is_lost_when_its_lease_must_be_over_and_not_before() {
    let state = automatic(3, LEASE_MS);
    assert_eq!(next(&state, &observed(&state, &[], 60_000)), None);
    assert_eq!(next(&state, &observed(&state, &[NA], over_ms() - 1)), None);
    let fence = ControlCommand::Fence { region: NA, cause: Cause::Lost, at: 1_000_000 };
    assert_eq!(next(&state, &observed(&state, &[NA], over_ms())), Some(fence));
}

#[test]
fn nothing_is_done_by_a_leader_that_hears_too_few_or_has_led_too_short() {
    let state = automatic(3, LEASE_MS);
    assert_eq!(next(&state, &observed(&state, &[NA, APAC], over_ms())), None, "it may be the one that is cut off");
    let mut young = observed(&state, &[NA], over_ms());
    young.grants = Grants::new(55_000);
    assert_eq!(next(&state, &young), None);
    let two = automatic(2, LEASE_MS);
    assert_eq!(next(&two, &observed(&two, &[NA], over_ms())), None);
    let mut operator = automatic(3, LEASE_MS);
    operator.apply(ControlCommand::SetFailover { mode: FailoverMode::Operator, lease_ms: LEASE_MS });
    assert_eq!(next(&operator, &observed(&operator, &[NA], over_ms())), None);
}

#[test]
fn nobody_is_lost_for_want_of_a_lease_that_was_not_to_be_had() {
    let state = automatic(3, LEASE_MS);
    let mut seen = observed(&state, &[NA], over_ms());
    let mut available = Availability::new(0);
    let looks = |available: &mut Availability, times_ms: std::ops::RangeInclusive<u64>, silent_ms| {
        times_ms.step_by(200).for_each(|now_ms| available.note(now_ms, silent_ms, 2_500));
        available.since_ms()
    };
    assert_eq!(looks(&mut available, 0..=40_000, 400), 0);
    assert_eq!(looks(&mut available, 42_000..=50_000, 2_500), 0, "a short break is none");
    assert_eq!(looks(&mut available, 56_000..=56_000, 0), 56_000, "it stood still");
    assert_eq!(looks(&mut available, 56_200..=57_000, 3_000), 57_000, "it heard no quorum");
    seen.available_since_ms = over_ms() - 4_999;
    assert_eq!(next(&state, &seen), None);
    seen.available_since_ms = over_ms() - 5_000;
    assert!(next(&state, &seen).is_some());
}

#[test]
fn a_region_that_has_just_joined_or_taken_over_again_has_a_lease_long_to_ask_for_one() {
    let state = automatic(3, LEASE_MS);
    let mut joined = observed(&state, &[NA], over_ms());
    joined.changed_ms.insert(NA, 50_001);
    assert_eq!(next(&state, &joined), None);
    joined.changed_ms.insert(NA, 50_000);
    assert!(next(&state, &joined).is_some());
}

#[test]
fn one_that_is_back_begins_where_nobody_is_left_to_act_for_it() {
    // EU acts for the others, is declared lost as well, and then all of them answer.
    let mut state = automatic(3, LEASE_MS);
    for lost in [NA, APAC] {
        state.regions.get_mut(&NA).expect("a region").away = false;
        state.apply(ControlCommand::Fence { region: lost, cause: Cause::Lost, at: 0 });
        gather(&mut state, lost, [NA, EU, APAC]);
        hand_to(&mut state, lost, EU);
    }
    state.regions.values_mut().for_each(|region| region.away = false);
    state.apply(ControlCommand::Fence { region: EU, cause: Cause::Lost, at: 0 });
    [NA, EU, APAC].into_iter().for_each(|home| gather(&mut state, home, [NA, EU, APAC]));
    let named = next(&state, &observed(&state, &[], over_ms()));
    let Some(ControlCommand::Handover { home, epoch, step: Step::Name { successors } }) = named else {
        panic!("{named:?}");
    };
    assert_eq!((home, epoch, successors), (EU, state.regions[&EU].epoch, Successors::one(EU)));
}

#[test]
fn never_half_of_the_regions_are_given_up() {
    let mut state = automatic(5, LEASE_MS);
    for lost in [NA, EU] {
        assert!(matches!(next(&state, &observed(&state, &[lost], over_ms())), Some(ControlCommand::Fence { .. })));
        state.apply(ControlCommand::Fence { region: lost, cause: Cause::Lost, at: 0 });
        for home in [NA, EU] {
            let epoch = state.regions[&home].epoch;
            let step = Step::Waited { quiet_ms: u64::MAX };
            state.apply(ControlCommand::Handover { home, epoch, step });
        }
    }
    assert_eq!(next(&state, &observed(&state, &[NA, EU, APAC], over_ms())), None);
}

/// `na` was lost, its lease has ended, and these regions have answered.
fn gathering(state: &mut ControlState, answered: &[RegionId]) {
    state.apply(ControlCommand::Fence { region: NA, cause: Cause::Lost, at: 0 });
    let epoch = state.regions[&NA].epoch;
    let handover = |step| ControlCommand::Handover { home: NA, epoch, step };
    let waited = next(state, &observed(state, &[NA], over_ms()));
    let step = Step::Waited { quiet_ms: assumed_ms(LEASE_MS) };
    assert_eq!(waited, Some(handover(step)), "at once: its lease was over before");
    waited.map(|waited| state.apply(waited));
    for region in answered {
        state.apply(handover(Step::Report { region: *region, report: Report::new() }));
    }
}

#[test]
fn a_region_that_answers_is_not_declared_lost_while_a_handover_denies_it_a_lease() {
    let mut state = automatic(5, LEASE_MS);
    gathering(&mut state, &[EU, RegionId(3), RegionId(4)]);
    let step = Step::Name { successors: Successors::one(EU) };
    state.apply(ControlCommand::Handover { home: NA, epoch: state.regions[&NA].epoch, step });
    assert!(state.grant(APAC, state.regions[&APAC].epoch, APAC, state.version).is_err());

    let mut seen = observed(&state, &[NA, APAC], over_ms());
    assert!(matches!(next(&state, &seen), Some(ControlCommand::Fence { region: APAC, .. })));
    seen.heard_ms.insert(APAC, over_ms());
    assert_eq!(next(&state, &seen), None);
}

fn named(state: &ControlState, observed: &Observed) -> Option<RegionId> {
    match next(state, observed)? {
        ControlCommand::Handover { step: Step::Name { successors }, .. } => successors.regions().first().copied(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_heir_is_whom_the_region_prefers_or_the_nearest_that_has_answered() {
    let others = [EU, APAC, RegionId(3), RegionId(4)];
    let mut state = automatic(5, LEASE_MS);
    gathering(&mut state, &others);
    assert_eq!(named(&state, &observed(&state, &[NA], over_ms())), Some(EU), "london is nearer than frankfurt");
    let amend =
        |heirs| ControlCommand::Amend { region: NA, entrances: BTreeSet::new(), place: None, heirs, voter: None };
    state.apply(amend(vec![RegionId(4), APAC]));
    assert_eq!(named(&state, &observed(&state, &[NA], over_ms())), Some(RegionId(4)));
    state.apply(ControlCommand::Drain { region: RegionId(4), draining: true });
    assert_eq!(named(&state, &observed(&state, &[NA], over_ms())), Some(APAC));
}

#[test]
fn whoever_may_still_write_is_waited_for() {
    let mut state = automatic(5, LEASE_MS);
    gathering(&mut state, &[EU, APAC]);
    let last = RegionId(4);
    let mut seen = observed(&state, &[NA], over_ms());
    assert_eq!(named(&state, &seen), None, "two of five");
    take(&mut state, NA, Step::Report { region: RegionId(3), report: Report::new() });
    assert_eq!(named(&state, &seen), None, "a session may have travelled to the fifth, or it may hold more");
    seen.grants = observed(&state, &[NA, last], over_ms()).grants;
    assert_eq!(named(&state, &seen), Some(EU));
}

#[test]
fn a_home_that_was_about_to_take_over_and_cannot_is_not_waited_for_for_ever() {
    let mut state = automatic(3, LEASE_MS);
    gathering(&mut state, &[EU, APAC]);
    hand_to(&mut state, NA, EU);
    take(&mut state, NA, Step::Return);
    take(&mut state, NA, Step::Settled { by: NA, orphans: Default::default() });
    take(&mut state, NA, Step::Reconciled);
    assert_eq!(state.apply(ControlCommand::Failback { region: NA, at: 0 }), ControlOutcome::Done);
    for region in [EU, APAC] {
        take(&mut state, NA, Step::Report { region, report: Report::new() });
    }
    let mut seen = observed(&state, &[NA], over_ms());
    seen.changed_ms.insert(NA, over_ms() - 1_999);
    assert_eq!(named(&state, &seen), None);
    seen.changed_ms.insert(NA, over_ms() - 2_000);
    assert_eq!(named(&state, &seen), Some(EU));
    take(&mut state, NA, Step::Report { region: NA, report: Report::new() });
    assert_eq!(named(&state, &seen), Some(NA));
}

#[test]
fn with_pinned_sessions_a_failback_waits_for_every_region_that_may_have_moved_one() {
    let mut state = automatic(3, LEASE_MS);
    gathering(&mut state, &[EU, APAC]);
    hand_to(&mut state, NA, EU);
    take(&mut state, NA, Step::Return);
    take(&mut state, NA, Step::Settled { by: NA, orphans: Default::default() });
    take(&mut state, NA, Step::Reconciled);
    assert_eq!(state.apply(ControlCommand::Failback { region: NA, at: 0 }), ControlOutcome::Done);
    for region in [EU, NA] {
        take(&mut state, NA, Step::Report { region, report: Report::new() });
    }
    let seen = observed(&state, &[], over_ms());
    assert_eq!(named(&state, &seen), Some(NA));
    state.residency.staying.insert(crate::NamespaceId(0));
    assert_eq!(named(&state, &seen), None);
    assert_eq!(named(&state, &observed(&state, &[APAC], over_ms())), Some(NA), "apac has no lease");
    take(&mut state, NA, Step::Report { region: APAC, report: Report::new() });
    assert_eq!(named(&state, &seen), Some(NA));
}
