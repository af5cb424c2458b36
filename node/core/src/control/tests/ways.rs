//! The steps from losing a region until it acts for itself again.

use super::*;

fn fence(region: RegionId, cause: Cause) -> ControlCommand {
    ControlCommand::Fence { region, cause, at: AT }
}

fn acting(state: &ControlState, home: RegionId) -> Option<RegionId> {
    state.acting(home, Slot::of(b"s")).map(|acting| acting.region)
}

/// What a region has of the only shards of other regions: each with the index that it has, and the highest that it knows of.
fn answers(region: RegionId, entries: &[(u16, u64, u64)]) -> Step {
    let report = entries.iter().map(|&(of, index, head)| {
        ((RegionId(of), ShardId(0)), FeedPosition { stamp: 1_000 + index, index, head, age_ms: None, copied: None })
    });
    Step::Report { region, report: report.collect() }
}

/// The leases of `home` are over, and these regions answer that they have all nine entries of region `of`.
fn all_answer(state: &mut ControlState, home: RegionId, of: RegionId, answering: impl IntoIterator<Item = RegionId>) {
    take(state, home, Step::Waited { quiet_ms: assumed_ms(10_000) });
    answering.into_iter().for_each(|region| take(state, home, answers(region, &[(of.0, 9, 9)])));
}

/// `na` is lost and `eu` acts for it.
fn lost() -> ControlState {
    let mut state = automatic(3);
    done(&mut state, fence(NA, Cause::Lost));
    take(&mut state, NA, Step::Waited { quiet_ms: assumed_ms(10_000) });
    take(&mut state, NA, answers(EU, &[(0, 90, 95)]));
    take(&mut state, NA, answers(APAC, &[(0, 93, 93)]));
    hand_to(&mut state, NA, EU);
    state
}

#[test]
fn a_lost_region_is_acted_for_once_its_lease_is_over_and_all_that_is_held_is_found() {
    let mut state = automatic(3);
    let epoch = state.regions[&NA].epoch;
    done(&mut state, fence(NA, Cause::Lost));
    assert_eq!(acting(&state, NA), None);
    assert!(state.regions[&NA].epoch > epoch);
    assert!(state.grant(NA, epoch, NA, state.version).is_err(), "its leases run out");
    let eu = state.regions[&EU].epoch;
    assert_eq!(state.grant(EU, eu, EU, state.version), Ok(Grant::Lease { ms: 10_000 }));
    assert!(state.grant(EU, eu, EU, state.version - 1).is_err(), "it does not know of the fence");
    // A report from before the lease has ended may lack writes that are still to come.
    assert_eq!(refuse(&mut state, NA, answers(EU, &[(0, 80, 80)])), ControlRefusal::Phase(NA));
    let early = Step::Waited { quiet_ms: assumed_ms(10_000) - 1 };
    assert_eq!(refuse(&mut state, NA, early), ControlRefusal::MayStillWrite(NA));
    take(&mut state, NA, Step::Waited { quiet_ms: assumed_ms(10_000) });
    assert!(state.grant(EU, eu, EU, state.version).is_err(), "it has not answered");
    take(&mut state, NA, answers(EU, &[(0, 90, 95)]));
    assert_eq!(state.grant(EU, eu, EU, state.version), Ok(Grant::Lease { ms: 10_000 }));
    let name = Step::Name { successors: Successors::one(EU) };
    assert_eq!(refuse(&mut state, NA, name.clone()), ControlRefusal::NoQuorum { answered: 1, regions: 3 });
    take(&mut state, NA, answers(APAC, &[(0, 93, 93)]));
    assert_eq!(refuse(&mut state, NA, Step::Name { successors: Successors::one(NA) }), ControlRefusal::NotAble(NA));
    take(&mut state, NA, name);
    assert_eq!(acting(&state, NA), None, "it has not yet taken in what apac has");
    assert_eq!(
        refuse(&mut state, NA, Step::Ready { region: APAC, reporters: [].into() }),
        ControlRefusal::NotAble(APAC)
    );
    take(&mut state, NA, Step::Ready { region: EU, reporters: [].into() });
    assert_eq!(acting(&state, NA), Some(EU));
    assert!(state.grant(EU, eu, EU, state.version - 1).is_err(), "it does not know that somebody acts");
    assert!(state.grant(EU, eu, EU, state.version).is_ok());
    let gap = state.regions[&NA].cut[&(NA, ShardId(0))];
    assert_eq!(gap, Gap { at: APAC, index: 93, stamp: 1_093, entries: 2, ms: AT - 1_093, fenced: AT });
    assert_eq!(acting(&state, EU), Some(EU));
}

#[test]
fn a_region_that_returns_takes_over_only_when_its_orphans_are_settled() {
    let mut state = lost();
    let failback = ControlCommand::Failback { region: NA, at: AT };
    assert_eq!(refused(&mut state, failback.clone()), ControlRefusal::Phase(NA));
    take(&mut state, NA, Step::Return);
    assert_eq!(acting(&state, NA), Some(EU));
    assert_eq!(refused(&mut state, failback.clone()), ControlRefusal::NotReconciled(NA));
    let orphans = Tally { merged: 1, journaled: 1, ..Tally::default() };
    assert_eq!(refuse(&mut state, NA, Step::Reconciled), ControlRefusal::Phase(NA));
    take(&mut state, NA, Step::Settled { by: NA, orphans });
    assert_eq!(refused(&mut state, failback.clone()), ControlRefusal::NotReconciled(NA));
    // A region that settles again after it has received what others wrote finds less to settle.
    take(&mut state, NA, Step::Settled { by: NA, orphans: Tally::default() });
    take(&mut state, NA, Step::Reconciled);
    done(&mut state, failback);
    assert_eq!(acting(&state, NA), None);
    // The region that acted reports itself, so no lease has to be waited out and nothing can be missing.
    take(&mut state, NA, answers(EU, &[(1, 70, 70)]));
    take(&mut state, NA, answers(NA, &[(1, 60, 66)]));
    hand_to(&mut state, NA, NA);
    let na = &state.regions[&NA];
    assert_eq!((acting(&state, NA), &na.phase, na.orphans), (Some(NA), &Phase::Serving, Some(orphans)));
    assert!(na.cut.is_empty() && na.unheard.is_empty() && !na.diverged);
}

#[test]
fn who_was_lost_while_it_acted_for_another_home_has_to_settle_what_it_wrote() {
    let mut state = lost();
    take(&mut state, NA, Step::Return);
    take(&mut state, NA, Step::Settled { by: NA, orphans: Tally::default() });
    take(&mut state, NA, Step::Reconciled);
    // The acting region is lost before it can hand over.
    done(&mut state, ControlCommand::Failback { region: NA, at: AT });
    take(&mut state, NA, Step::Waited { quiet_ms: assumed_ms(10_000) });
    take(&mut state, NA, answers(NA, &[(1, 60, 66)]));
    take(&mut state, NA, answers(APAC, &[(1, 61, 61)]));
    let epoch = state.regions[&NA].epoch;
    assert!(
        !state.regions[&NA].may_take_in(EU, NA, epoch),
        "it is not known yet who acts, and so not what there is to settle"
    );
    hand_to(&mut state, NA, NA);
    let na = &state.regions[&NA];
    assert_eq!((&na.phase, na.is_unsettled(EU), na.is_unsettled(APAC)), (&Phase::Serving, true, false));
    assert_eq!([EU, APAC].map(|by| na.may_take_in(by, NA, epoch)), [false, true]);
    assert_eq!(na.cut.keys().collect::<Vec<_>>(), [&(EU, ShardId(0))], "it goes by the cut");
    // APAC is preferred to EU: EU has unsettled writes for this home region, and would have no other region to settle
    // them with.
    let mut again = state.clone();
    done(&mut again, give_up(NA));
    all_answer(&mut again, NA, NA, [EU, APAC]);
    let handover = again.regions[&NA].handover().expect("it is decided");
    let answered = |region| handover.reports.contains_key(&region);
    assert_eq!(crate::failover::heir_among(&again, &again.regions[&NA], answered), Some(APAC));
    let orphans = Tally { merged: 1, ..Tally::default() };
    assert_eq!(refuse(&mut state, NA, Step::Settled { by: APAC, orphans }), ControlRefusal::Phase(NA));
    take(&mut state, NA, Step::Settled { by: EU, orphans });
    let na = &state.regions[&NA];
    assert_eq!(
        (na.lost_successors.get(&EU), na.cut.len(), na.may_take_in(EU, NA, epoch)),
        (Some(&Some(orphans)), 0, true)
    );
}

#[test]
fn a_region_with_orphans_never_gets_its_home_back_by_a_detour() {
    let mut state = lost();
    take(&mut state, NA, Step::Return);
    done(&mut state, give_up(EU));
    for home in [NA, EU] {
        take(&mut state, home, Step::Waited { quiet_ms: 0 });
        take(&mut state, home, answers(NA, &[(1, 9, 9)]));
        take(&mut state, home, answers(APAC, &[(1, 9, 9)]));
    }
    assert_eq!(refuse(&mut state, NA, Step::Name { successors: Successors::one(NA) }), ControlRefusal::NotAble(NA));
    assert_eq!(refuse(&mut state, EU, Step::Name { successors: Successors::one(NA) }), ControlRefusal::NotAble(NA));
    take(&mut state, NA, Step::Name { successors: Successors::one(APAC) });
}

#[test]
fn who_acts_for_others_and_is_lost_leaves_both_homes_to_new_hands() {
    let mut state = automatic(5);
    for lost in [NA, EU] {
        done(&mut state, fence(lost, Cause::Lost));
        for home in changing_hands(&state) {
            all_answer(&mut state, home, lost, (lost.0 + 1..5).map(RegionId));
            hand_to(&mut state, home, RegionId(lost.0 + 1));
        }
    }
    assert_eq!((acting(&state, NA), acting(&state, EU)), (Some(APAC), Some(APAC)));
    assert!(state.regions[&NA].cut.contains_key(&(NA, ShardId(0))), "what na itself lacked counts when it returns");
    assert_eq!(refused(&mut state, fence(APAC, Cause::Lost)), ControlRefusal::NotAutomatic(APAC), "three of five");
}

#[test]
fn an_heir_that_is_lost_before_it_acts_is_replaced_under_the_same_epoch() {
    let mut state = automatic(5);
    done(&mut state, fence(NA, Cause::Lost));
    let epoch = state.regions[&NA].epoch;
    all_answer(&mut state, NA, NA, [EU, APAC, RegionId(3), RegionId(4)]);
    take(&mut state, NA, Step::Name { successors: Successors::one(EU) });
    done(&mut state, fence(EU, Cause::Lost));
    assert_eq!(refuse(&mut state, NA, Step::Name { successors: Successors::one(EU) }), ControlRefusal::NotAble(EU));
    hand_to(&mut state, NA, APAC);
    assert_eq!(state.acting(NA, Slot::of(b"s")), Some(Acting { region: APAC, epoch }));
    assert_eq!(state.regions[&NA].unheard, BTreeSet::from([EU]), "a write may be known there and nowhere else");
}

#[test]
fn a_region_that_missed_a_takeover_drops_nothing_until_the_new_primary_has_fetched_from_it() {
    let mut state = automatic(5);
    let before = state.clone();
    done(&mut state, fence(NA, Cause::Lost));
    let homes = [(NA, state.regions[&NA].epoch)].into();
    let waits = |state: &ControlState, here| crate::stream_admission::must_await_fetch(Some(state), here, &homes);
    assert!(waits(&before, EU) && waits(&state, EU), "it does not know yet whether it was heard");
    all_answer(&mut state, NA, NA, [APAC, RegionId(3), RegionId(4)]);
    done(&mut state, fence(EU, Cause::Lost));
    hand_to(&mut state, NA, APAC);
    assert!(waits(&state, EU) && !waits(&state, RegionId(3)));
    take(&mut state, NA, Step::Absorbed { from: EU });
    assert!(!waits(&state, EU));
}

#[test]
fn two_regions_are_never_failed_over_without_a_person() {
    let mut state = automatic(2);
    assert_eq!(refused(&mut state, fence(NA, Cause::Lost)), ControlRefusal::NotAutomatic(NA));
    done(&mut state, fence(NA, Cause::Operator { force: false }));
    assert_eq!(refuse(&mut state, NA, Step::Waited { quiet_ms: 0 }), ControlRefusal::MayStillWrite(NA));
    done(&mut state, give_up(NA));
    take(&mut state, NA, Step::Waited { quiet_ms: 0 });
    take(&mut state, NA, answers(EU, &[(0, 9, 9)]));
    hand_to(&mut state, NA, EU);
    assert_eq!(acting(&state, NA), Some(EU));
}

#[test]
fn a_wait_proves_nothing_of_a_region_that_writes_without_leases() {
    let mut state = world(3);
    done(&mut state, fence(NA, Cause::Operator { force: false }));
    assert_eq!(refuse(&mut state, NA, Step::Waited { quiet_ms: u64::MAX }), ControlRefusal::MayStillWrite(NA));
    // The region adopted leases under an earlier version of the mode, which has been changed twice since.
    let mut state = automatic(3);
    done(&mut state, ControlCommand::SetFailover { mode: FailoverMode::Operator, lease_ms: 10_000 });
    done(&mut state, ControlCommand::SetFailover { mode: FailoverMode::Automatic, lease_ms: 10_000 });
    assert_eq!(refused(&mut state, fence(NA, Cause::Lost)), ControlRefusal::NotAutomatic(NA));
    let late = ControlCommand::Adopt { region: NA, mode_version: 1 };
    assert_eq!(refused(&mut state, late), ControlRefusal::Changed { now: 3 });
    done(&mut state, ControlCommand::Adopt { region: NA, mode_version: 3 });
    done(&mut state, fence(NA, Cause::Lost));
}

#[test]
fn a_lease_that_was_made_shorter_is_still_waited_for_as_it_was_granted() {
    let mut state = automatic(3);
    done(&mut state, ControlCommand::SetFailover { mode: FailoverMode::Automatic, lease_ms: 2_000 });
    done(&mut state, fence(NA, Cause::Lost));
    let short = Step::Waited { quiet_ms: assumed_ms(2_000) };
    assert_eq!(refuse(&mut state, NA, short), ControlRefusal::MayStillWrite(NA));
    take(&mut state, NA, Step::Waited { quiet_ms: assumed_ms(10_000) });
}

#[test]
fn writes_that_waited_for_another_region_are_opened_only_when_one_that_answered_must_have_them() {
    let mut state = automatic(5);
    done(&mut state, areas(&["a", "a", "a", "b", "b"]));
    for (name, ack_regions, policy) in
        [("one", 1, Policy::default()), ("two", 2, Policy::default()), ("stays", 1, staying())]
    {
        create_namespace(&mut state, name, Policy { ack_regions, ..policy });
    }
    let comply = ControlCommand::Comply { region: RegionId(4), version: state.residency.version, stage: Stage::Done };
    done(&mut state, comply);
    done(&mut state, fence(NA, Cause::Lost));
    all_answer(&mut state, NA, NA, [EU, APAC, RegionId(3)]);
    take(&mut state, NA, Step::Name { successors: Successors::one(EU) });
    assert_eq!(refuse(&mut state, NA, Step::GoOn), ControlRefusal::Phase(NA), "nobody acts yet");
    take(&mut state, NA, Step::Ready { region: EU, reporters: [].into() });
    let opened = |state: &ControlState| [0, 1, 2, 3].map(|id| serving(state, NA, NamespaceId(id)).is_some());
    assert_eq!(state.regions[&NA].unheard, BTreeSet::from([RegionId(4)]));
    assert_eq!(opened(&state), [true, false, true, true], "region 4 alone may have a write, of `one` only");
    let mut by_person = state.clone();
    take(&mut by_person, NA, Step::GoOn);
    assert_eq!(opened(&by_person), [true; 4]);
    take(&mut state, NA, Step::Absorbed { from: RegionId(4) });
    assert_eq!(opened(&state), [true; 4]);
}

#[test]
fn a_catch_up_does_not_count_for_a_report_that_came_after_it_began() {
    let mut state = automatic(5);
    let name = || Step::Name { successors: Successors::one(EU) };
    let ready =
        |reporters: &[u16]| Step::Ready { region: EU, reporters: reporters.iter().copied().map(RegionId).collect() };
    done(&mut state, fence(NA, Cause::Lost));
    all_answer(&mut state, NA, NA, [1, 2, 3, 4].map(RegionId));
    take(&mut state, NA, name());
    // A region that had reported is lost, and na is back with writes that nobody else has.
    done(&mut state, fence(APAC, Cause::Lost));
    take(&mut state, NA, answers(NA, &[(0, 99, 99)]));
    take(&mut state, NA, name());
    assert_eq!(refuse(&mut state, NA, ready(&[1, 2, 3, 4])), ControlRefusal::Phase(NA));
    take(&mut state, NA, ready(&[0, 1, 3, 4]));
    assert_eq!(acting(&state, NA), Some(EU));
}

#[test]
fn slots_wait_until_the_writes_of_a_region_that_missed_a_handover_are_recovered() {
    let mut state = automatic(5);
    done(&mut state, fence(NA, Cause::Lost));
    all_answer(&mut state, NA, NA, [EU, APAC, RegionId(3)]);
    hand_to(&mut state, NA, EU);
    done(&mut state, ControlCommand::Forget { region: NA, at: 0 });
    assert!(state.is_settled() && !state.may_move_slots());
    take(&mut state, NA, Step::Absorbed { from: RegionId(4) });
    assert!(state.may_move_slots());
}

#[test]
fn where_only_a_stamp_says_how_far_somebody_is_no_entry_is_known_to_be_missing() {
    let gap = |index| {
        let gap = gap(&[(APAC, FeedPosition { stamp: 1_093, index, head: 95, age_ms: None, copied: None })]);
        (gap.index, gap.entries, gap.ms)
    };
    assert_eq!(gap(93), (93, 2, AT - 1_093));
    assert_eq!(gap(0), (0, 0, AT - 1_093));
}

#[test]
fn nothing_is_missing_from_before_somebody_had_heard_of_all() {
    let reach = |index, age_ms| FeedPosition { stamp: 1_000 + index, index, head: index, age_ms, copied: None };
    let ms = |reports: &[(RegionId, FeedPosition)]| gap(reports).ms;
    assert_eq!(ms(&[(APAC, reach(9, Some(300)))]), 300, "the shard had logged nothing for long");
    assert_eq!(ms(&[(APAC, reach(9, Some(300))), (EU, reach(7, Some(200)))]), 200, "what came after that is held, too");
    assert_eq!(ms(&[(APAC, reach(9, None)), (EU, reach(9, Some(300)))]), 300);
    assert_eq!(ms(&[(APAC, reach(9, Some(5_000)))]), AT - 1_009, "its last entry is held all the same");
}

/// What may be missing of the only shard of a lost region, given the reports of others.
fn gap(reports: &[(RegionId, FeedPosition)]) -> Gap {
    let reports = reports.iter().map(|(at, reach)| (*at, Report::from([((NA, ShardId(0)), *reach)])));
    let (released, given_up) = Default::default();
    let holders = [NA].into();
    let handover = Handover { cause: Cause::Lost, since: AT, holders, released, given_up, reports: reports.collect() };
    handover.gaps(|_| true)[&(NA, ShardId(0))]
}
