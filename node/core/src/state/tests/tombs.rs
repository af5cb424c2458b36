//! Tombstones are kept as long as a live copy may still arrive, and no longer.

use super::*;
use crate::{
    ShardId,
    reconciliation::Orphaned,
    state::Edition,
    tombstones::{CLOCK_SLACK_MS, Collectable, Return},
};

const HERE: RegionId = RegionId(0);
const THERE: RegionId = RegionId(1);
const DAY_MS: u64 = 24 * 60 * 60_000;

/// A shard in a world of two regions, with a foreign id that was destroyed at `T + 10`.
fn ended() -> State {
    let mut state = State::new(HERE, 3);
    run(&mut state, T, "any", Op::Assume { home: HERE, epoch: 4 });
    run(&mut state, T, "any", Op::Promise { home: THERE, epoch: 5, holders: [THERE].into() });
    run(&mut state, T, "s", set("v", Expiry::After { ms: 5_000 }));
    run(&mut state, T + 10, "s", Op::Destroy);
    state
}

fn swept(epoch: u32, through: u64) -> Op {
    Op::Swept { known: Collectable { epoch, through } }
}

fn stands(state: &mut State, stamp: u64) -> bool {
    run(state, stamp, "other", Op::Destroy);
    state.record(&key("s")).is_some()
}

#[test]
fn one_that_nobody_has_swept_stands_however_long_it_takes() {
    let mut state = ended();
    assert!(stands(&mut state, T + 9_000 * DAY_MS), "a region that has not heard of it may go on using the session");
}

#[test]
fn entries_of_format_7_drop_it_after_its_deadline() {
    let mut state = State { edition: Edition::Format7, ..ended() };
    let deadline = state.record(&key("s")).expect("a tombstone").absolute_deadline;
    assert_eq!(deadline, T + 10 + rules().absolute_ms, "counted from the destroy");
    assert!(deadline > T + 300 * DAY_MS);
    assert!(stands(&mut state, deadline + CLOCK_SLACK_MS - 1));
    assert!(!stands(&mut state, deadline + CLOCK_SLACK_MS));
}

#[test]
fn one_that_is_known_everywhere_goes_when_nobody_asks_again() {
    for (epoch, through, known) in [(4, T + 10, true), (4, T + 9, false), (3, T + 10, false), (5, T + 10, true)] {
        let mut state = ended();
        run(&mut state, T + 20, "any", swept(epoch, through));
        assert!(stands(&mut state, T + 9 + rules().tombstone_ms));
        assert_eq!(stands(&mut state, T + 10 + rules().tombstone_ms), !known, "{epoch} {through}");
    }
    let mut state = ended();
    for (epoch, through) in [(4, T + 10), (4, T + 5), (3, T + 50)] {
        run(&mut state, T + 20, "any", swept(epoch, through));
    }
    assert!(!stands(&mut state, T + 10 + rules().tombstone_ms), "a sweep is not undone by an older one");
}

#[test]
fn a_region_that_others_act_for_keeps_what_is_not_swept() {
    let mut state = State { edition: Edition::Format7, ..ended() };
    let deadline = state.record(&key("s")).expect("a tombstone").absolute_deadline;
    run(&mut state, T + 20, "any", Op::Promise { home: HERE, epoch: 9, holders: [HERE].into() });
    let later = deadline + 10 * CLOCK_SLACK_MS;
    assert!(stands(&mut state, later));
    run(&mut state, later, "any", Op::Assume { home: HERE, epoch: 10 });
    assert!(!stands(&mut state, later));
}

#[test]
fn those_that_must_stay_keep_none_from_going() {
    let mut state = State { edition: Edition::Format7, ..ended() };
    let count = 10 * crate::state::COLLECTED_PER_APPLY_MAX;
    for number in 0..count {
        run(&mut state, T + 20, &format!("id{number}"), set("v", Expiry::Default));
        run(&mut state, T + 20, &format!("id{number}"), Op::Destroy);
    }
    run(&mut state, T + 21, "last", create(Expiry::After { ms: 5_000 }));
    let minted = crate::Rules { absolute_ms: 30_000, absolute_moves: false, tombstone_ms: 30_000, ..rules() };
    apply(&mut state, T + 22, Command { rules: minted, ..command("short", create(Expiry::Default)) });
    apply(&mut state, T + 23, Command { rules: minted, ..command("short", Op::Destroy) });
    let later = T + 23 + rules().tombstone_ms + CLOCK_SLACK_MS;
    run(&mut state, later, "other", Op::Destroy);
    assert!(state.record(&key("short")).is_none(), "its deadline has passed");
    assert!(state.record(&key("id0")).is_some());
    assert_eq!(restored(&state).index, state.index);
}

#[test]
fn a_shard_says_what_is_to_be_done_about_its_tombstones() {
    let mut state = ended();
    let due = T + 10 + rules().tombstone_ms;
    let tombs = |waiting, collectable, swept| crate::state::Tombs {
        count: 1,
        swept,
        waiting,
        collectable,
        due: u64::from(waiting.is_some() || collectable > 0),
    };
    assert_eq!(state.tombs(due - 1), tombs(None, 0, Collectable::default()), "nobody has to find out before it is due");
    assert_eq!(state.tombs(due), tombs(Some(T + 10), 0, Collectable::default()));
    run(&mut state, T + 20, "any", swept(4, T + 10));
    assert_eq!(state.tombs(due), tombs(None, 1, Collectable { epoch: 4, through: T + 10 }));
    run(&mut state, due, "any", swept(4, T + 10));
    assert_eq!(state.tombs(due).count, 0, "any entry collects");
}

const SOURCE: Source = Source { region: THERE, shard: ShardId(0) };

/// Applies a piece from the other region.
fn take_in(state: &mut State, stamp: u64, piece: Piece) -> Outcome {
    run(state, stamp, "any", absorbing(SOURCE, stamp, [(THERE, 5)].into(), piece))
}

/// The only page of an empty copy that was started at `begin`.
fn page(asked: u64, begin: usize) -> Piece {
    bare_page(asked, begin, [(THERE, 5)].into(), Vec::new())
}

#[test]
fn what_was_asked_for_before_a_sweep_ended_is_not_taken_in_after_it() {
    let mut state = ended();
    let held = |asked| Piece::Held { asked, home: THERE, epoch: 5, records: Vec::new(), edits: Default::default() };
    assert_eq!(take_in(&mut state, T + 20, page(T + 15, 7)), Outcome::Count(0));
    run(&mut state, T + 30, "any", swept(4, T + 10));
    for late in [page(T + 29, 7), held(T + 29), page(T + 30, 7), held(T + 30)] {
        assert_eq!(take_in(&mut state, T + 40, late), Outcome::Nothing);
    }
    for asked in [page(T + 31, 7), held(T + 31)] {
        assert_eq!(take_in(&mut state, T + 40, asked), Outcome::Count(0));
    }
    // Entries of the first release mean what they meant then.
    state.edition = Edition::Format3;
    assert_eq!(take_in(&mut state, T + 40, page(T + 30, 7)), Outcome::Count(0));
    state.edition = Edition::Format10;
    run(&mut state, T + 50, "any", swept(4, T + 9));
    assert_eq!(take_in(&mut state, T + 60, page(T + 40, 7)), Outcome::Count(0), "nothing more was forgotten");
    let again = State::restore(state.meta(), Vec::new());
    assert_eq!((again.swept, again.swept_at), (Collectable { epoch: 4, through: T + 10 }, T + 30));
}

#[test]
fn a_copy_that_is_late_does_not_turn_the_cursor_back() {
    let mut state = ended();
    assert_eq!(take_in(&mut state, T + 20, page(T + 15, 7)), Outcome::Count(0));
    assert_eq!(take_in(&mut state, T + 21, page(T + 20, 6)), Outcome::Nothing);
    assert_eq!(state.progress(SOURCE).cursor.map(|cursor| cursor.index), Some(7));
}

#[test]
fn a_region_that_returns_by_copy_keeps_nothing() {
    let mut state = ended();
    run(&mut state, T + 20, "lives", set("v", Expiry::Default));
    assert_eq!(take_in(&mut state, T + 21, page(T + 20, 7)), Outcome::Count(0));
    let acts = Outcome::Refused(crate::Refusal::Fenced { home: HERE, epoch: 4 });
    assert_eq!(run(&mut state, T + 30, "any", Op::StartOver), acts, "others follow what it has");
    run(&mut state, T + 31, "any", Op::Promise { home: HERE, epoch: 9, holders: [HERE].into() });
    let dropped = [T + 32, T + 33].map(|stamp| run(&mut state, stamp, "any", Op::StartOver));
    assert_eq!(dropped, [Outcome::Count(2), Outcome::Count(0)]);
    assert!(state.followed().is_empty() && state.usage(key("lives").namespace()) == crate::state::Usage::default());
    assert_eq!(take_in(&mut state, T + 40, page(T + 33, 7)), Outcome::Nothing, "it was asked for before");
    assert_eq!(take_in(&mut state, T + 40, page(T + 34, 7)), Outcome::Count(0));
}

/// Otherwise the shard could drop the tombstone at once, and a successor that has not heard of it would have the session.
#[test]
fn what_a_region_ended_alone_was_swept_by_nobody() {
    let mut theirs = State::new(THERE, 3);
    run(&mut theirs, T, "alone", set("v", Expiry::Default));
    run(&mut theirs, T + 20, "alone", Op::Destroy);
    let mine = (*theirs.record(&key("alone")).expect("a tombstone")).clone();
    for (how, is_covered) in [(Return::Merge, true), (Return::Copy, false)] {
        let mut state = ended();
        run(&mut state, T + 30, "any", Op::Assume { home: THERE, epoch: 6 });
        run(&mut state, T + 60, "any", swept(9, T + 50));
        let orphans = vec![Orphaned { key: key("alone"), mine: mine.clone(), base: None }];
        let settled = run(
            &mut state,
            T + 70,
            "any",
            Op::Settle {
                by: THERE,
                home: THERE,
                epoch: 6,
                is_contested: false,
                is_unacknowledged: false,
                how,
                orphans,
                transactions: Vec::new(),
                receipts: Vec::new(),
            },
        );
        assert!(matches!(settled, Outcome::Settled(tally) if tally.merged == 1), "{settled:?}");
        let record = state.record(&key("alone")).expect("a tombstone");
        assert_eq!(Collectable { epoch: 9, through: T + 50 }.covers(&record), is_covered);
    }
}
