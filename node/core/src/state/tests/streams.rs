//! A region that follows another has all sessions whose writes that one orders, and does not change them itself.

use super::*;
use crate::{Record, ShardId, change_feed::FeedBounds, samples::conflicts, state::Edition};

pub(super) const SOURCE: Source = Source { region: RegionId(0), shard: ShardId(3) };

pub(super) fn absorb(state: &mut State, stamp: u64, piece: Piece) -> Outcome {
    run(state, stamp, "absorb", absorbing(SOURCE, stamp, [(SOURCE.region, 1)].into(), piece))
}

/// Takes a full copy in pages of `count` records, like a follower.
pub(super) fn copy(from: &State, to: &mut State, stamp: u64, begin: usize, count: usize) {
    let mut after = None;
    loop {
        let until = to.copy_reach(&Span::all_after(after.clone()), count);
        let span = Span { until, ..Span::all_after(after.clone()) };
        let page = from.copy_page(RegionId(9), &span, FeedBounds { entries_max: count, bytes_max: u64::MAX });
        after = page.until.clone();
        assert!(matches!(absorb(to, stamp, received(page, cursor(begin), span, false)), Outcome::Count(_)));
        if after.is_none() {
            return;
        }
    }
}

pub(super) fn records_of(state: &State, home: RegionId) -> BTreeMap<Key, Record> {
    records(state).into_iter().filter(|(_, record)| record.home == home).collect()
}

proptest! {
    #[test]
    fn a_follower_has_what_its_source_has(
        history in any_history(),
        begun in 0_usize..40,
        batch in 1_usize..9,
        count in 1_usize..5,
    ) {
        let (mut source, mut follower) = (State::new(RegionId(0), 1), State::new(RegionId(1), 1));
        let mut effects: Vec<Effect> = Vec::new();
        let begun = begun.min(history.len());
        let apply = |source: &mut State, effects: &mut Vec<Effect>, (stamp, command): &(u64, Command)| {
            source.apply(*stamp, command.clone(), effects);
        };
        history[..begun].iter().for_each(|step| apply(&mut source, &mut effects, step));
        let begin = effects.len();
        copy(&source, &mut follower, T, begin, count);
        history[begun..].iter().for_each(|step| apply(&mut source, &mut effects, step));
        let mut told = begin;
        for some in effects[begin..].chunks(batch) {
            let piece = changes(told, told + some.len(), some);
            prop_assert!(matches!(absorb(&mut follower, T, piece.clone()), Outcome::Count(_)));
            // Repeated changes have no effect.
            prop_assert_eq!(absorb(&mut follower, T, piece), Outcome::Nothing);
            told += some.len();
        }
        prop_assert_eq!(records_of(&follower, RegionId(0)), records_of(&source, RegionId(0)));
        prop_assert_eq!(follower.progress(SOURCE).cursor, Some(cursor(told)));
        // Another copy of the same sessions, when all are here already.
        copy(&source, &mut follower, T, told, count);
        prop_assert_eq!(records_of(&follower, RegionId(0)), records_of(&source, RegionId(0)));
        let again = State::restore(follower.meta(), records_of(&follower, RegionId(0)));
        prop_assert_eq!(&follower.index, &again.index);
    }
}

#[test]
fn what_another_region_orders_is_written_there_and_ends_there() {
    let mut source = State::new(RegionId(0), 1);
    run(&mut source, T, "s", create(Expiry::After { ms: 100 }));
    let mut follower = State::new(RegionId(1), 1);
    copy(&source, &mut follower, T, 1, 10);
    let elsewhere = Outcome::Refused(Refusal::Elsewhere { home: RegionId(0) });
    for op in [patch("b", "2"), Op::Touch, Op::Destroy, set("v", Expiry::Default), create(Expiry::Default)] {
        assert_eq!(run(&mut follower, T + 1, "s", op), elsewhere);
    }
    assert_eq!(run(&mut follower, T + 1, "other", set("v", Expiry::Default)), Outcome::Done);
    assert!(get(&follower, T + 99, "s").is_some() && get(&follower, T + 100, "s").is_none());
    assert!(follower.due(T + 500, 10).is_empty(), "its home ends it");
    assert_eq!(source.due(T + 500, 10).len(), 1);
    // As long as the tombstone exists, the home region decides.
    run(&mut source, T + 500, "s", Op::Destroy);
    copy(&source, &mut follower, T + 500, 2, 10);
    assert_eq!(run(&mut follower, T + 501, "s", set("v", Expiry::Default)), elsewhere);
    // After the home region has dropped the tombstone, the next copy drops it here.
    run(&mut source, T + 501 + rules().tombstone_ms, "other", Op::Destroy);
    copy(&source, &mut follower, T + 600, 3, 10);
    assert_eq!(run(&mut follower, T + 601, "s", set("v", Expiry::Default)), Outcome::Done);
}

#[test]
fn of_two_regions_that_create_one_id_both_keep_the_same_one() {
    let (mut na, mut eu) = (State::new(RegionId(0), 1), State::new(RegionId(1), 1));
    run(&mut na, T, "s", set("na", Expiry::Default));
    run(&mut eu, T + 5, "s", set("eu", Expiry::Default));
    let page = |of: &State| bare_page(u64::MAX, 1, of.acts(), records_of(of, of.region()).into_iter().collect());
    let lost_again = page(&na);
    absorb(&mut eu, T + 9, page(&na));
    assert_eq!(value(&eu, T + 9, "s").as_deref(), Some("eu"), "the later one");
    let source = Source { region: RegionId(1), ..SOURCE };
    run(&mut na, T + 9, "absorb", absorbing(source, T, eu.acts(), page(&eu)));
    assert_eq!(value(&na, T + 9, "s").as_deref(), Some("eu"));
    assert_eq!(run(&mut na, T + 10, "s", Op::Destroy), Outcome::Refused(Refusal::Elsewhere { home: RegionId(1) }));
    // The region that orders the remaining session records the other one in the journal, once, and replicates the
    // entry.
    assert_eq!((eu.conflicts(None, 9).len(), na.conflicts(None, 9)), (1, eu.conflicts(None, 9)));
    let conflict = conflicts(&eu).remove(0);
    assert_eq!((conflict.key, conflict.home, conflict.epoch), (key("s"), RegionId(0), 0));
    let lost = conflict.mine.fields.expect("they are nowhere else");
    assert_eq!((lost.get(b""), conflict.theirs.and_then(|theirs| theirs.fields)), (Some(&b"na"[..]), None));
    absorb(&mut eu, T + 11, lost_again);
    assert_eq!(eu.conflicts(None, 9).len(), 1);
}

#[test]
fn the_loser_of_a_race_is_logged_even_if_the_winner_never_receives_it() {
    let (mut na, mut eu) = (State::new(RegionId(0), 1), State::new(RegionId(1), 1));
    run(&mut na, T, "s", set("na", Expiry::Default));
    run(&mut eu, T + 5, "s", set("eu", Expiry::Default));
    let page = |of: &State| bare_page(u64::MAX, 1, of.acts(), records_of(of, of.region()).into_iter().collect());
    let (before, source) = (page(&na), Source { region: RegionId(1), ..SOURCE });
    run(&mut na, T + 9, "absorb", absorbing(source, T, eu.acts(), page(&eu)));
    let lost = conflicts(&na).remove(0).mine.fields.expect("they are nowhere else");
    assert_eq!(lost.get(b""), Some(&b"na"[..]));

    // If it does, both have made the same entry.
    absorb(&mut eu, T + 10, before);
    absorb(&mut eu, T + 11, page(&na));
    run(&mut na, T + 12, "absorb", absorbing(source, T, eu.acts(), page(&eu)));
    assert_eq!((eu.conflicts(None, 9).len(), na.conflicts(None, 9)), (1, eu.conflicts(None, 9)));
}

#[test]
fn a_follower_whose_clock_is_ahead_stores_a_session_that_it_takes_for_overdue() {
    let mut source = State::new(RegionId(0), 1);
    run(&mut source, T, "s", create(Expiry::Default));
    let absolute_deadline = source.record(&key("s")).expect("created").absolute_deadline;
    for (edition, records) in [(Edition::Format11, 0), (Edition::Format12, 1)] {
        let mut follower = State { edition, ..State::new(RegionId(1), 1) };
        copy(&source, &mut follower, absolute_deadline, 1, 10);
        assert_eq!(follower.record_count(), records);
    }
}
