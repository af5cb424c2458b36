//! Requests that were waiting while their key was deleted.

use super::*;
use crate::{late_saves::Basis, state::Edition};

const REFUSED: Outcome = Outcome::Refused(Refusal::Destroyed);

/// A shard in which `s` was deleted at `T + 2`.
fn after_logout() -> State {
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "s", save());
    run(&mut state, T, "credit", set("100", Expiry::Default));
    run(&mut state, T + 2, "s", Op::Destroy);
    state
}

/// Applies a request that has waited since `s` was live.
fn delayed(state: &mut State, id: &str, op: Op) -> Outcome {
    let based_on = vec![Basis { deadline: T + 300_000, ..Basis::since(&key("s"), T) }];
    apply(state, T + 5, Command { based_on, ..Command::new(key(id), rules(), op) })
}

fn delayed_by_clock(state: &mut State, id: &str, op: Op) -> Outcome {
    apply(state, T + 5, Command::new(key(id), Rules { delayed_since: Some(T + 1), ..rules() }, op))
}

fn save() -> Op {
    set("5", Expiry::After { ms: 300_000 })
}

fn debit_and(op: Op) -> Vec<(Key, Op)> {
    vec![(key("credit"), Op::Increment { by: -30 }), (key("s"), op)]
}

#[test]
fn a_late_save_is_refused_with_its_whole_transaction() {
    let exec = Op::Exec { watched: Vec::new(), steps: debit_and(save()) };
    for op in [exec, Op::Prepared { seen: Vec::new(), steps: debit_and(save()) }] {
        let mut state = after_logout();
        let before = records(&state);
        assert_eq!(delayed(&mut state, "credit", op), REFUSED);
        assert_eq!(records(&state), before);
    }
    assert_eq!(delayed(&mut after_logout(), "s", save()), REFUSED);
}

#[test]
fn counters_locks_and_collections_are_never_refused() {
    let lock = Op::Set {
        value: bytes("me"),
        expiry: Expiry::Default,
        condition: Condition::IfAbsent,
        get: false,
        owner: None,
    };
    for op in [Op::Increment { by: 30 }, lock, Op::SetAdd { members: vec![bytes("a")] }] {
        for op in [Op::Exec { watched: Vec::new(), steps: debit_and(op.clone()) }, op] {
            let mut state = after_logout();
            delayed(&mut state, "s", op.clone());
            assert!(get(&state, T + 5, "s").is_some(), "{op:?}");
        }
    }
}

#[test]
fn format_14_is_replayed_with_its_torn_transactions() {
    let mut state = after_logout();
    state.follow(Edition::Format14);
    let transfer = Op::Exec { watched: Vec::new(), steps: debit_and(Op::Increment { by: 30 }) };
    assert_eq!(delayed_by_clock(&mut state, "credit", transfer), Outcome::Many(vec![Outcome::Count(70), REFUSED]));
}

#[test]
fn a_transaction_that_watched_the_session_is_aborted_as_usual() {
    let watched = vec![(key("s"), Some(crate::Version { epoch: 1, home_epoch: 0, sequence: 1 }))];
    let outcome = delayed(&mut after_logout(), "credit", Op::Exec { watched, steps: debit_and(save()) });
    assert_eq!(outcome, Outcome::Nothing);
}

#[test]
fn a_request_of_format_14_that_is_logged_in_format_15_is_refused_whole() {
    let (mut state, exec) = (after_logout(), Op::Exec { watched: Vec::new(), steps: debit_and(save()) });
    let before = records(&state);
    assert_eq!(delayed_by_clock(&mut state, "credit", exec), REFUSED);
    assert_eq!(records(&state), before);
}

#[test]
fn a_session_that_has_replaced_a_deleted_one_is_not_overwritten() {
    let mut state = after_logout();
    run(&mut state, T + 3, "s", save());
    assert_eq!(delayed(&mut state, "s", save()), REFUSED);
}

#[test]
fn nor_by_a_rewrite_if_those_keep_their_identity() {
    for has_other_regions in [false, true] {
        let mut state = after_logout();
        state.rights.extend(has_other_regions.then_some((RegionId(1), crate::state::Right::acting(1))));
        let rewrite = || Op::Exec { watched: Vec::new(), steps: vec![(key("s"), Op::Destroy), (key("s"), save())] };
        assert_eq!(delayed(&mut state, "s", rewrite()), REFUSED);
        run(&mut state, T + 6, "s", save());
        assert_eq!(delayed(&mut state, "s", rewrite()) == REFUSED, has_other_regions);
    }
}

#[test]
fn a_session_that_has_expired_may_start_again() {
    for is_replaced in [false, true] {
        let mut state = State::new(RegionId(0), 1);
        run(&mut state, T, "s", save());
        let based_on = Vec::from_iter(Basis::of(&key("s"), &state.record(&key("s")).expect("saved")));
        run(&mut state, T + 300_000, "s", if is_replaced { save() } else { Op::Touch });
        let outcome = apply(&mut state, T + 300_001, Command { based_on, ..Command::new(key("s"), rules(), save()) });
        assert_eq!(outcome, Outcome::Done);
    }
}
