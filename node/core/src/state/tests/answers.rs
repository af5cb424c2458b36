//! Which answers are remembered for retries, and for how long.

use super::*;
use crate::{
    Version,
    state::{ANSWER_LEAP_MS_MAX, ANSWER_MS_MAX, Edition, deduplication::ANSWERS_BYTES_MAX},
};

fn named(origin: u64, sequence: u64, id: &str, op: Op) -> Command {
    Command { request: Request { origin, sequence, settled: 0 }, ..command(id, op) }
}

#[test]
fn a_copy_of_a_refused_request_is_refused_again_although_it_could_succeed_by_now() {
    let mut state = State::new(RegionId(0), 1);
    let write = named(7, 1, "s", patch("a", "1"));
    assert_eq!(apply(&mut state, T, write.clone()), Outcome::Refused(Refusal::Gone));
    run(&mut state, T + 1, "s", create(Expiry::Default));
    assert_eq!(apply(&mut state, T + 2, write), Outcome::Refused(Refusal::Gone));
    assert_eq!(get(&state, T + 2, "s").expect("as created").fields.get(b"a"), Some(&b"1"[..]));
}

#[test]
fn senders_that_are_not_heard_of_any_more_are_forgotten() {
    let mut state = State::new(RegionId(0), 1);
    for origin in 1..=20 {
        let request = Request { origin, sequence: 2, settled: 2 };
        apply(&mut state, T, Command { request, ..named(origin, 2, "n", Op::Increment { by: 1 }) });
    }
    assert_eq!(state.meta().answers.origins.len(), 20);
    for entry in 1..=20 + ANSWER_MS_MAX / ANSWER_LEAP_MS_MAX {
        run(&mut state, T + entry * ANSWER_LEAP_MS_MAX, "other", Op::Destroy);
    }
    assert_eq!(state.meta().answers.origins.len(), 0);
}

#[test]
fn a_leader_whose_clock_is_an_hour_ahead_forgets_nothing() {
    let mut state = State::new(RegionId(0), 1);
    assert_eq!(apply(&mut state, T, named(1, 1, "n", Op::Increment { by: 1 })), Outcome::Count(1));
    for _ in 0..20 {
        run(&mut state, T + 3_600_000, "other", Op::Destroy);
    }
    let again = apply(&mut state, T + 3_600_000, named(1, 1, "n", Op::Increment { by: 1 }));
    assert_eq!(again, Outcome::Count(1), "added twice");
}

/// A write whose answer has nearly a megabyte, the most that a namespace allows, unless it is the first.
fn large(sequence: u64) -> Command {
    replacing(sequence, (1 << 20) - 2)
}

/// A write that answers the value before.
fn replacing(sequence: u64, value_bytes: usize) -> Command {
    let value: Box<[u8]> = vec![b'x'; value_bytes].into();
    let op = Op::Set { value, expiry: Expiry::Default, condition: Condition::Always, get: true, owner: None };
    named(9, sequence, "s", op)
}

fn remembered_bytes(state: &State) -> u64 {
    let answers = state.meta().answers;
    let outcomes = answers.origins.values().flat_map(|origin| origin.answers.values()).map(|answer| &answer.outcome);
    outcomes.map(|outcome| if let Outcome::Bytes(bytes) = outcome { bytes.len() as u64 } else { 0 }).sum()
}

#[test]
fn large_answers_push_out_no_small_one_and_are_not_applied_twice() {
    let mut state = State::new(RegionId(0), 1);
    let increment = |origin| named(origin, 1, "n", Op::Increment { by: 1 });
    // Their answers are lost on the way. Meanwhile a client of the second sender's node gets large ones.
    assert_eq!(apply(&mut state, T, increment(8)), Outcome::Count(1));
    assert_eq!(apply(&mut state, T, increment(9)), Outcome::Count(2));
    for sequence in 2..=200 {
        apply(&mut state, T, large(sequence));
    }
    let bytes = remembered_bytes(&state);
    assert!(bytes <= ANSWERS_BYTES_MAX + (1 << 20), "{bytes} bytes");
    assert!(bytes > ANSWERS_BYTES_MAX / 2, "no fewer than there is room for: {bytes} bytes");
    assert_eq!(apply(&mut state, T + 1, increment(8)), Outcome::Count(1), "added twice");
    assert_eq!(apply(&mut state, T + 1, increment(9)), Outcome::Count(2), "added twice");
    run(&mut state, T + 1, "s", Op::Destroy);
    assert_eq!(apply(&mut state, T + 2, large(3)), Outcome::Refused(Refusal::AnswerForgotten));
    assert!(matches!(apply(&mut state, T + 2, large(200)), Outcome::Bytes(_)));
    assert_eq!(get(&state, T + 2, "s"), None, "written twice");
}

#[test]
fn a_conflict_whose_record_was_not_kept_reads_it_again() {
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "c", create(Expiry::Default));
    run(&mut state, T, "c", patch("large", &"x".repeat(1 << 19)));
    let outdated = |sequence| {
        let Op::Patch { set, remove, expiry, owner, .. } = patch("a", "9") else { unreachable!("a patch") };
        named(7, sequence, "c", Op::Patch { set, remove, expiry, owner, if_version: Some(Version::default()) })
    };
    for sequence in 1..=200 {
        apply(&mut state, T, outdated(sequence));
    }
    run(&mut state, T + 1, "c", patch("a", "2"));
    let current = get(&state, T + 1, "c").expect("it lives");
    let outcome = apply(&mut state, T + 2, outdated(1));
    let Outcome::Refused(Refusal::Conflict { current: now }) = outcome else { panic!("{outcome:?}") };
    assert_eq!(now.fields, current.fields);
    run(&mut state, T + 3, "c", Op::Destroy);
    assert_eq!(apply(&mut state, T + 4, outdated(1)), Outcome::Refused(Refusal::Gone));
}

#[test]
fn small_answers_are_bounded_too_and_only_who_has_the_most_loses_some() {
    let mut state = State::new(RegionId(0), 1);
    let increment = named(8, 1, "n", Op::Increment { by: 1 });
    apply(&mut state, T, increment.clone());
    for sequence in 0..2 * ANSWERS_BYTES_MAX / 1_000 {
        apply(&mut state, T, replacing(sequence, 1_000));
    }
    assert!(remembered_bytes(&state) <= ANSWERS_BYTES_MAX);
    let answers = state.meta().answers;
    assert!(answers.origins[&9].answers.contains_key(&0), "the lowest open request is surely waited for");
    assert_eq!(apply(&mut state, T, increment), Outcome::Count(1));
}

#[test]
fn entries_of_the_first_release_forget_answers_as_they_did() {
    let mut state = State::new(RegionId(0), 1);
    state.edition = Edition::Format3;
    for sequence in 1..=100 {
        apply(&mut state, T, large(sequence));
    }
    let answers = state.meta().answers;
    assert!(!answers.origins[&9].answers.contains_key(&1));
    let forgotten = Outcome::Refused(Refusal::AnswerForgotten);
    assert!(answers.origins[&9].answers.values().all(|answer| answer.outcome != forgotten));
}
