//! Requests that were waiting while their key was deleted.

use super::*;
use crate::state::Edition;

const REFUSED: Outcome = Outcome::Refused(Refusal::Destroyed);

/// A shard in which `s` was deleted at `T + 2`.
fn after_logout() -> State {
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "s", save());
    run(&mut state, T, "credit", set("100", Expiry::Default));
    run(&mut state, T + 2, "s", Op::Destroy);
    state
}

fn delayed(state: &mut State, unsent: Option<(u64, u64)>, id: &str, op: Op) -> Outcome {
    apply(state, T + 5, Command::new(key(id), Rules { delayed_since: Some(T + 1), unsent, ..rules() }, op))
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
        assert_eq!(delayed(&mut state, None, "credit", op), REFUSED);
        assert_eq!(records(&state), before);
    }
    assert_eq!(delayed(&mut after_logout(), None, "s", save()), REFUSED);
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
            delayed(&mut state, None, "s", op.clone());
            assert!(get(&state, T + 5, "s").is_some(), "{op:?}");
        }
    }
}

#[test]
fn format_14_is_replayed_with_its_torn_transactions() {
    let mut state = after_logout();
    state.follow(Edition::Format14);
    let transfer = Op::Exec { watched: Vec::new(), steps: debit_and(Op::Increment { by: 30 }) };
    assert_eq!(delayed(&mut state, None, "credit", transfer), Outcome::Many(vec![Outcome::Count(70), REFUSED]));
}

#[test]
fn a_transaction_that_watched_the_session_is_aborted_as_usual() {
    let watched = vec![(key("s"), Some(crate::Version { epoch: 1, home_epoch: 0, sequence: 1 }))];
    let outcome = delayed(&mut after_logout(), None, "credit", Op::Exec { watched, steps: debit_and(save()) });
    assert_eq!(outcome, Outcome::Nothing);
}

#[test]
fn a_save_that_was_sent_after_the_delete_is_applied() {
    for (unsent, outcome) in [((T + 2, T + 2), Outcome::Done), ((T + 3, T + 4), REFUSED), ((T + 1, T + 1), REFUSED)] {
        assert_eq!(delayed(&mut after_logout(), Some(unsent), "s", save()), outcome, "{unsent:?}");
    }
}
