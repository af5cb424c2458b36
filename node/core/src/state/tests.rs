//! Invariants of `apply`, tested with tables and random histories.

mod answers;
mod delayed_writes;
mod digests;
mod edits;
mod emptied_collections;
mod engine;
mod followed;
mod late_saves;
mod leaving;
mod lists;
mod logins;
mod merging;
mod migration;
mod moves;
mod outbox;
mod residency;
mod reuse;
mod revocations;
mod rights;
mod slots;
mod split_transactions;
mod stale_expiries;
mod streams;
mod tombs;
mod travels;
mod unsettled;
mod walks;

use super::{Effect, HomeEpochs, State};
use crate::{
    Answer, Command, Condition, Expiry, Fields, Key, Kind, NamespaceId, Op, Outcome, Owner, Projection, Query, Refusal,
    RegionId, Request, Rules, SlotSet,
    change_feed::{FeedCursor, FeedId},
    change_stream::{Absorbed, Piece, Source, Span},
    command::{ExpireCondition, ListEnd, ScoreRules},
    ids::NEVER,
    merge::merge,
    policy::Policy,
    samples::{ALL, command, key, received, records, set, whole_copy},
    session::{Life, Record},
};
use proptest::prelude::*;
use std::collections::BTreeMap;

const NAMESPACE: NamespaceId = NamespaceId(0);
const T: u64 = 1_000_000;

fn rules() -> Rules {
    Policy::default().rules(false)
}

fn bytes(text: &str) -> Box<[u8]> {
    text.as_bytes().into()
}

fn apply(state: &mut State, stamp: u64, command: Command) -> Outcome {
    state.apply(stamp, command, &mut Vec::new())
}

fn run(state: &mut State, stamp: u64, id: &str, op: Op) -> Outcome {
    apply(state, stamp, command(id, op))
}

/// The same with the changes that it makes.
fn run_with_effects(state: &mut State, stamp: u64, id: &str, op: Op) -> (Outcome, Vec<Effect>) {
    let mut effects = Vec::new();
    (state.apply(stamp, command(id, op), &mut effects), effects)
}

/// Commits all pending moves, as if the witnesses had confirmed them.
fn commit_moves(state: &mut State, stamp: u64) -> Vec<Effect> {
    let (pending, mut effects) =
        (Vec::from_iter(state.pending_moves().map(|(key, pending)| (key.clone(), pending))), Vec::new());
    for (key, pending) in pending {
        assert_eq!(state.apply(stamp, Command::internal(key, Op::CommitMove { pending }), &mut effects), Outcome::Done);
    }
    effects
}

/// The answer to a query if the leader has no deadline in memory.
fn ask(state: &State, now: u64, query: &Query) -> Answer {
    state.query(now, &|_, _| None, query).0
}

/// The state after a restart from a snapshot.
fn restored(state: &State) -> State {
    let all = state.records.iter().chain(state.slots.aside.iter());
    State::restore(state.meta(), all.map(|(key, record)| (key.clone(), (*record).clone())))
}

fn cursor(index: usize) -> FeedCursor {
    FeedCursor { feed: FeedId(1), index: index as u64 }
}

fn changes(after: usize, next: usize, effects: &[Effect]) -> Piece {
    let records = effects.iter().map(|effect| (effect.key.clone(), (*effect.record).clone())).collect();
    Piece::Changes {
        after: cursor(after),
        next: cursor(next),
        records,
        edits: BTreeMap::new(),
        turned: SlotSet::default(),
    }
}

/// The only page of a copy, which has nothing but these records.
fn bare_page(asked: u64, begin: usize, homes: HomeEpochs, records: Vec<(Key, Record)>) -> Piece {
    let (span, elsewhere, held) = (Span::all_after(None), Vec::new(), BTreeMap::new());
    Piece::Page { asked, begin: cursor(begin), span, homes, replaces: false, records, elsewhere, held }
}

/// A copy of some slots in one page.
fn copy_of_slots(source: &State, begin: FeedCursor, slots: SlotSet) -> Piece {
    let span = Span { after: None, until: None, slots };
    received(source.copy_page(RegionId(9), &span, ALL), begin, span, false)
}

fn absorbing(source: Source, as_of: u64, believed: HomeEpochs, piece: Piece) -> Op {
    Op::Absorb {
        absorbed: Box::new(Absorbed { source, as_of, believed, unreconciled: [].into(), piece, receipts: Vec::new() }),
    }
}

/// Creates a session whose login has read this revocation epoch of its user.
fn create_for(user: &str, revocation_epoch: u64, expiry: Expiry) -> Op {
    let owner = Some(Box::new(Owner { user: bytes(user), revocation_epoch, ..Owner::default() }));
    create_owned(expiry, owner)
}

fn create(expiry: Expiry) -> Op {
    create_owned(expiry, None)
}

fn create_owned(expiry: Expiry, owner: Option<Box<Owner>>) -> Op {
    let fields = Fields::from_pairs([(bytes("a"), bytes("1"))]);
    Op::Create { kind: Kind::Hash, fields, expiry, absolute_deadline: None, owner }
}

fn patch(name: &str, value: &str) -> Op {
    let set = Fields::from_pairs([(bytes(name), bytes(value))]);
    Op::Patch { set, remove: Vec::new(), if_version: None, expiry: Expiry::Keep, owner: None }
}

fn record(state: &State, id: &str) -> Option<Record> {
    state.record(&key(id)).map(|record| (*record).clone())
}

fn get(state: &State, now: u64, id: &str) -> Option<crate::View> {
    let query = Query::Get { key: key(id), projection: Projection::Whole };
    let Answer::Record(view) = ask(state, now, &query) else { panic!("a record") };
    view.map(|view| *view)
}

fn value(state: &State, now: u64, id: &str) -> Option<String> {
    get(state, now, id).map(|view| String::from_utf8_lossy(view.fields.get(b"").unwrap_or_default()).into_owned())
}

#[test]
fn an_update_never_creates_and_a_touch_never_revives() {
    let mut state = State::new(RegionId(0), 1);
    assert_eq!(run(&mut state, T, "s", patch("a", "2")), Outcome::Refused(Refusal::Gone));
    assert!(matches!(run(&mut state, T, "s", create(Expiry::After { ms: 1000 })), Outcome::Written { .. }));
    assert_eq!(run(&mut state, T + 1, "s", Op::Destroy), Outcome::Count(1));
    for op in [
        patch("a", "2"),
        Op::Touch,
        Op::Put { fields: Fields::new(), if_version: None, expiry: Expiry::Keep, owner: None },
    ] {
        assert_eq!(run(&mut state, T + 2, "s", op), Outcome::Refused(Refusal::Gone));
    }
    assert!(matches!(run(&mut state, T, "e", create(Expiry::After { ms: 1000 })), Outcome::Written { .. }));
    assert_eq!(run(&mut state, T + 1002, "e", Op::Touch), Outcome::Refused(Refusal::Gone));
    assert!(matches!(state.record(&key("e")).expect("a tombstone").life.get(), Life::Dead { expired: true, .. }));
}

#[test]
fn a_touch_moves_the_idle_deadline_on_and_never_past_the_absolute_one() {
    let mut state = State::new(RegionId(0), 1);
    let rules = Rules { absolute_moves: false, absolute_ms: 1500, ..rules() };
    let mut with = |stamp, op| apply(&mut state, stamp, Command { rules, ..command("s", op) });
    let Outcome::Written { incarnation, version, deadline } = with(T, create(Expiry::After { ms: 1000 })) else {
        panic!("created")
    };
    assert_eq!(deadline, T + 1000);
    let touched = with(T + 400, Op::Touch);
    assert_eq!(touched, Outcome::Written { incarnation, version, deadline: T + 1400 }, "the version is the body's");
    assert_eq!(with(T + 900, Op::Touch), Outcome::Written { incarnation, version, deadline: T + 1500 });
    assert_eq!(with(T + 1500, Op::Touch), Outcome::Refused(Refusal::Gone));
}

#[test]
fn what_the_leader_knows_of_a_touch_counts_before_the_operation() {
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "s", create(Expiry::After { ms: 1000 }));
    let late = |touched| Command { touched, ..command("s", patch("b", "2")) };
    let mut other = State::new(RegionId(0), 1);
    run(&mut other, T, "s", create(Expiry::After { ms: 1000 }));
    assert_eq!(apply(&mut other, T + 1200, late(None)), Outcome::Refused(Refusal::Gone));
    assert!(matches!(apply(&mut state, T + 1200, late(Some(T + 1900))), Outcome::Written { .. }));
}

#[test]
fn to_read_a_value_is_a_use_and_to_look_at_a_session_is_none() {
    let mut state = State::new(RegionId(0), 1);
    let last_use = |state: &State, now| {
        let read = |projection| ask(state, now, &Query::Get { key: key("s"), projection });
        read(Projection::Summary);
        let Answer::Record(Some(view)) = read(Projection::LastUse) else { panic!("it lives") };
        view.written
    };
    run(&mut state, T, "s", set("v", Expiry::Never));
    assert_eq!(last_use(&state, T + 5_000), T);
    assert_eq!(get(&state, T + 7_000, "s").expect("it lives").written, T, "nothing was written");
    assert_eq!(last_use(&state, T + 9_000), T + 7_000);
    run(&mut state, T + 8_000, "s", set("w", Expiry::Never));
    assert_eq!(last_use(&state, T + 9_000), T + 8_000);
}

#[test]
fn only_a_stamp_expires() {
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "s", set("v", Expiry::After { ms: 100 }));
    assert_eq!(value(&state, T + 99, "s").as_deref(), Some("v"));
    assert_eq!(value(&state, T + 100, "s"), None, "hidden");
    assert_eq!(state.record(&key("s")).expect("still there").life, Life::Live);
    let due = state.due(T + 100, 10);
    assert_eq!(due.len(), 1);
    let expire = Op::Expire { version: due[0].1.version, deadline: due[0].1.deadline() };
    assert_eq!(run(&mut state, T + 50, "s", expire.clone()), Outcome::Count(0), "too early by the stamp");
    assert_eq!(run(&mut state, T + 100, "s", expire.clone()), Outcome::Count(1));
    assert_eq!(run(&mut state, T + 101, "s", expire), Outcome::Count(0));
}

#[test]
fn a_conflict_carries_the_current_record() {
    let mut state = State::new(RegionId(0), 1);
    let Outcome::Written { version, .. } = run(&mut state, T, "s", create(Expiry::Default)) else { panic!("created") };
    run(&mut state, T, "s", patch("b", "2"));
    let put = Op::Put { fields: Fields::new(), if_version: Some(version), expiry: Expiry::Keep, owner: None };
    let outcome = run(&mut state, T, "s", put);
    let Outcome::Refused(Refusal::Conflict { current }) = outcome else { panic!("{outcome:?}") };
    assert_eq!(current.fields.get(b"b"), Some(&b"2"[..]));
}

#[test]
fn a_repeated_request_answers_the_same_and_changes_nothing() {
    let mut state = State::new(RegionId(0), 1);
    let increment = |sequence, settled| {
        let request = Request { origin: 9, sequence, settled };
        Command { request, ..command("n", Op::Increment { by: 1 }) }
    };
    assert_eq!(apply(&mut state, T, increment(1, 1)), Outcome::Count(1));
    assert_eq!(apply(&mut state, T, increment(2, 1)), Outcome::Count(2));
    assert_eq!(apply(&mut state, T, increment(1, 1)), Outcome::Count(1));
    let mut state = restored(&state);
    assert_eq!(apply(&mut state, T, increment(2, 1)), Outcome::Count(2), "after a snapshot too");
    assert_eq!(apply(&mut state, T, increment(3, 3)), Outcome::Count(3));
    assert_eq!(apply(&mut state, T, increment(2, 3)), Outcome::Refused(Refusal::Gone), "settled");
    assert_eq!(value(&state, T, "n").as_deref(), Some("3"));
}

#[test]
fn revoking_ends_a_users_sessions_and_refuses_logins_that_read_the_old_epoch() {
    let mut state = State::new(RegionId(0), 1);
    let login = |epoch| create_for("u", epoch, Expiry::Default);
    run(&mut state, T, "one", login(0));
    run(&mut state, T, "two", login(0));
    run(&mut state, T, "other", create(Expiry::Default));
    let revoke = Op::Revoke { user: bytes("u"), epoch: 1, count_max: 100 };
    assert_eq!(run(&mut state, T + 1, "any", revoke.clone()), Outcome::Count(2));
    assert_eq!(run(&mut state, T + 1, "any", revoke), Outcome::Count(0));
    assert_eq!(run(&mut state, T + 2, "three", login(0)), Outcome::Refused(Refusal::Revoked { epoch: 1 }));
    assert!(matches!(run(&mut state, T + 2, "three", login(1)), Outcome::Written { .. }));
    assert!(get(&state, T + 2, "other").is_some());
}

#[test]
fn renaming_keeps_the_session_and_leaves_the_old_id_dead() {
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "{x}a", create(Expiry::After { ms: 5000 }));
    let before = get(&state, T, "{x}a").expect("it lives");
    assert_eq!(run(&mut state, T + 1, "{x}a", Op::Rename { to: key("{x}b"), replace: true }), Outcome::Count(1));
    let after = get(&state, T + 1, "{x}b").expect("it lives on");
    assert_eq!((after.idle_deadline, after.fields), (before.idle_deadline, before.fields));
    assert!(get(&state, T + 1, "{x}a").is_none());
    assert_eq!(run(&mut state, T + 2, "{x}a", patch("a", "9")), Outcome::Refused(Refusal::Gone));
    let rename = Op::Rename { to: key("{x}d"), replace: true };
    assert_eq!(run(&mut state, T + 2, "{x}c", rename), Outcome::Refused(Refusal::Missing));
}

#[test]
fn a_tombstone_that_only_others_still_have_does_not_end_what_was_renamed_since() {
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "{x}a", create(Expiry::After { ms: 5_000_000 }));
    run(&mut state, T, "{x}b", create(Expiry::Default));
    run(&mut state, T + 1, "{x}b", Op::Destroy);
    let tombstone = record(&state, "{x}b").expect("it stands");
    let later = T + 2 + rules().tombstone_ms;
    run(&mut state, later, "other", create(Expiry::Default));
    assert_eq!(record(&state, "{x}b"), None, "forgotten here");
    run(&mut state, later, "{x}a", Op::Copy { to: key("{x}b"), replace: false });
    let copied = record(&state, "{x}b").expect("it lives");
    run(&mut state, later, "{x}b", Op::Destroy);
    run(&mut state, later, "{x}a", Op::Rename { to: key("{x}b"), replace: false });
    let renamed = record(&state, "{x}b").expect("it lives");
    for living in [copied, renamed] {
        assert_eq!(merge(&tombstone, &living), living);
    }
}

#[test]
fn the_refusal_of_a_large_set_quotes_no_member() {
    let member = || bytes(&"another user's session id".repeat(8));
    let sorted = Op::SortedAdd { members: vec![(member(), 1.0)], rules: Default::default() };
    for op in [Op::SetAdd { members: vec![member()] }, sorted] {
        let rules = Rules { size_bytes_max: 100, ..rules() };
        let outcome = apply(&mut State::new(RegionId(0), 1), T, Command { rules, ..command("index", op) });
        let Outcome::Refused(Refusal::TooLarge { largest, .. }) = outcome else { panic!("{outcome:?}") };
        assert_eq!(largest, []);
    }
}

#[test]
fn a_session_that_is_too_large_is_refused_with_its_largest_fields() {
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "s", create(Expiry::Default));
    let rules = Rules { size_bytes_max: 100, ..rules() };
    let outcome = apply(&mut state, T, Command { rules, ..command("s", patch("big", &"x".repeat(200))) });
    let Outcome::Refused(Refusal::TooLarge { bytes_max, largest, .. }) = outcome else { panic!("{outcome:?}") };
    assert_eq!((bytes_max, &*largest[0].0), (100, &b"big"[..]));
    assert_eq!(get(&state, T, "s").expect("as before").field_count, 1);
}

#[test]
fn strings_hashes_and_sets_answer_as_redis_does() {
    let mut state = State::new(RegionId(0), 1);
    let members = |names: &[&str]| names.iter().map(|name| bytes(name)).collect::<Vec<_>>();
    let pairs =
        |pairs: &[(&str, &str)]| Fields::from_pairs(pairs.iter().map(|(name, value)| (bytes(name), bytes(value))));
    let wrong = Outcome::Refused(Refusal::WrongKind);
    let score = |members: &[(&str, f64)]| members.iter().map(|(name, score)| (bytes(name), *score)).collect::<Vec<_>>();
    let plain = ScoreRules::default();
    let greater = ScoreRules { only_greater: true, count_changed: true, ..plain };
    let steps = [
        ("s", set("10", Expiry::Default), Outcome::Done),
        ("s", Op::Increment { by: 5 }, Outcome::Count(15)),
        ("s", Op::IncrementFloat { by: 0.5 }, Outcome::Bytes(bytes("15.5"))),
        ("s", Op::Increment { by: 1 }, Outcome::Refused(Refusal::NotInteger)),
        ("s", Op::Append { value: bytes("!") }, Outcome::Count(5)),
        ("s", Op::SetRange { offset: 6, value: bytes("x") }, Outcome::Count(7)),
        ("s", Op::HashSet { fields: pairs(&[("a", "1")]), only_new: false }, wrong.clone()),
        ("s", Op::GetDelete, Outcome::Bytes(b"15.5!\0x"[..].into())),
        ("s", Op::GetDelete, Outcome::Nothing),
        ("h", Op::HashSet { fields: pairs(&[("a", "1"), ("b", "2")]), only_new: false }, Outcome::Count(2)),
        ("h", Op::HashSet { fields: pairs(&[("a", "9")]), only_new: true }, Outcome::Count(0)),
        ("h", Op::HashIncrement { name: bytes("a"), by: i64::MAX }, Outcome::Refused(Refusal::Overflow)),
        ("h", Op::HashIncrement { name: bytes("a"), by: 4 }, Outcome::Count(5)),
        ("h", Op::Increment { by: 1 }, wrong.clone()),
        ("h", Op::HashRemove { names: members(&["a", "b", "c"]) }, Outcome::Count(2)),
        ("h", Op::Destroy, Outcome::Count(0)),
        ("m", Op::SetAdd { members: members(&["x", "y", "x"]) }, Outcome::Count(2)),
        ("m", Op::SetRemove { members: members(&["x"]) }, Outcome::Count(1)),
        ("m", Op::SetPop { count: 5, seed: 1 }, Outcome::Members(members(&["y"]))),
        ("m", Op::Destroy, Outcome::Count(0)),
        ("z", Op::SortedAdd { members: score(&[("a", 1.0), ("b", 2.0)]), rules: plain }, Outcome::Count(2)),
        ("z", Op::SortedAdd { members: score(&[("a", 0.0), ("b", 3.0)]), rules: greater }, Outcome::Count(1)),
        ("z", Op::SortedIncrement { member: bytes("a"), by: 1.5, rules: plain }, Outcome::Score(2.5)),
        ("z", Op::SortedRemoveByScore { low: (2.5, true), high: (f64::INFINITY, false) }, Outcome::Count(1)),
        ("z", Op::SortedRemoveByRank { start: 0, stop: -1 }, Outcome::Count(1)),
        ("z", Op::Destroy, Outcome::Count(0)),
    ];
    for (id, op, expected) in steps {
        assert_eq!(run(&mut state, T, id, op.clone()), expected, "{id} {op:?}");
    }
}

#[test]
fn many_small_members_cost_one_copy_and_not_one_each() {
    // Each list sorts before the existing members, where single inserts would move everything again and again.
    const COUNT: u32 = 30_000;
    let mut state = State::new(RegionId(0), 1);
    let names = |prefix: &str| (0..COUNT).map(|number| bytes(&format!("{prefix}{number:x}"))).collect::<Vec<_>>();
    let pairs = |prefix: &str| Fields::from_pairs(names(prefix).into_iter().map(|name| (name, bytes("v"))));
    let scored = |prefix: &str| names(prefix).into_iter().map(|name| (name, 1.0)).collect::<Vec<_>>();
    let count = Outcome::Count(i64::from(COUNT));
    for prefix in ["b", "a"] {
        for (id, op) in [
            ("h", Op::HashSet { fields: pairs(prefix), only_new: false }),
            ("s", Op::SetAdd { members: names(prefix) }),
            ("z", Op::SortedAdd { members: scored(prefix), rules: ScoreRules::default() }),
        ] {
            assert_eq!(run(&mut state, T, id, op), count);
        }
    }
    for (id, op) in [
        ("h", Op::HashRemove { names: names("a") }),
        ("s", Op::SetRemove { members: names("a") }),
        ("z", Op::SortedRemove { members: names("a") }),
    ] {
        assert_eq!(run(&mut state, T, id, op), count);
    }
    let popped = run(&mut state, T, "s", Op::SetPop { count: u64::MAX, seed: 5 });
    assert!(matches!(popped, Outcome::Members(members) if members.len() as u32 == COUNT));
}

#[test]
fn expire_and_its_conditions_answer_as_redis_does() {
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "s", set("v", Expiry::Default));
    assert_eq!(get(&state, T, "s").map(|view| view.idle_deadline), Some(NEVER));
    let expire = |ms, condition| Op::SetExpiry { expiry: Expiry::After { ms }, condition };
    for (op, expected) in [
        (expire(100, ExpireCondition::IfSome), 0),
        (expire(100, ExpireCondition::IfLater), 0),
        (expire(100, ExpireCondition::IfSomeEarlier), 0),
        (expire(100, ExpireCondition::IfEarlier), 1),
        (expire(200, ExpireCondition::IfSomeEarlier), 0),
        (expire(90, ExpireCondition::IfSomeEarlier), 1),
        (expire(50, ExpireCondition::IfLater), 0),
        (expire(200, ExpireCondition::IfNone), 0),
        (expire(200, ExpireCondition::IfLater), 1),
        (Op::SetExpiry { expiry: Expiry::Never, condition: ExpireCondition::Always }, 1),
        (Op::SetExpiry { expiry: Expiry::Never, condition: ExpireCondition::Always }, 0),
        (Op::SetExpiry { expiry: Expiry::At { ms: T - 5 }, condition: ExpireCondition::Always }, 1),
        (expire(100, ExpireCondition::Always), 0),
    ] {
        assert_eq!(run(&mut state, T, "s", op.clone()), Outcome::Count(expected), "{op:?}");
    }
}

#[test]
fn a_scan_sees_everything_once_page_by_page() {
    let mut state = State::new(RegionId(0), 1);
    for number in 0..300 {
        run(&mut state, T, &format!("id{number}"), set("v", Expiry::Default));
    }
    let mut seen = walks::list(&state, &Default::default(), 7);
    seen.sort();
    seen.dedup();
    assert_eq!(seen.len(), 300);
}

#[test]
fn tombstones_go_when_their_time_has_come() {
    let mut state = State::new(RegionId(0), 1);
    for number in 0..40 {
        run(&mut state, T, &format!("id{number}"), set("v", Expiry::Default));
        run(&mut state, T, &format!("id{number}"), Op::Destroy);
    }
    assert_eq!(state.record_count(), 40);
    let later = T + rules().tombstone_ms;
    for _ in 0..3 {
        run(&mut state, later, "other", Op::Destroy);
    }
    assert_eq!(state.record_count(), 0);
}

fn any_op() -> impl Strategy<Value = Op> {
    let name = prop_oneof![Just("a"), Just("b")];
    let expiry = prop_oneof![
        Just(Expiry::Keep),
        Just(Expiry::Default),
        (1_u64..500).prop_map(|ms| Expiry::After { ms }),
        (T..T + 1000).prop_map(|ms| Expiry::At { ms }),
    ];
    let owner = prop_oneof![
        Just(None),
        (0_u64..3).prop_map(|epoch| {
            let labels = BTreeMap::from([(bytes("l"), bytes("v"))]);
            Some(Box::new(Owner { user: bytes("u"), revocation_epoch: epoch, labels, ..Owner::default() }))
        })
    ];
    prop_oneof![
        (expiry.clone(), owner).prop_map(|(expiry, owner)| create_owned(expiry, owner)),
        (name.clone(), ".{0,3}").prop_map(|(name, value)| patch(name, &value)),
        expiry.clone().prop_map(|expiry| set("1", expiry)),
        Just(Op::Touch),
        Just(Op::Destroy),
        Just(Op::Increment { by: 1 }),
        name.clone().prop_map(|name| Op::SetAdd { members: vec![bytes(name)] }),
        Just(Op::SetPop { count: 1, seed: 3 }),
        name.prop_map(|name| {
            Op::ListPush { elements: vec![bytes(name)], end: ListEnd::Head, only_existing: false }
        }),
        Just(Op::ListPop { count: 1, end: ListEnd::Tail }),
        Just(Op::ListMove { to: key("{t}2"), end: ListEnd::Tail, to_end: ListEnd::Head }),
        expiry.prop_map(|expiry| Op::SetExpiry { expiry, condition: ExpireCondition::Always }),
        Just(Op::Rename { to: key("{t}2"), replace: true }),
        (1_u64..3).prop_map(|epoch| Op::Revoke { user: bytes("u"), epoch, count_max: 1 }),
    ]
}

fn any_history() -> impl Strategy<Value = Vec<(u64, Command)>> {
    let step = (0_u64..200, 1_u64..4, 0_u64..30, any_op());
    proptest::collection::vec(step, 1..60).prop_map(|steps| {
        let mut stamp = T;
        let command = |(after, id, sequence, op): (u64, u64, u64, Op)| {
            stamp += after;
            let request = Request { origin: 5, sequence, settled: 0 };
            (
                stamp,
                Command {
                    request,
                    key: key(&format!("{{t}}{id}")),
                    rules: rules(),
                    touched: None,
                    based_on: Vec::new(),
                    op,
                },
            )
        };
        steps.into_iter().map(command).collect()
    })
}

fn replay(history: &[(u64, Command)]) -> (State, Vec<Outcome>, Vec<Effect>) {
    let (mut state, mut effects) = (State::new(RegionId(0), 1), Vec::new());
    let outcomes = history.iter().map(|(stamp, command)| state.apply(*stamp, command.clone(), &mut effects)).collect();
    (state, outcomes, effects)
}

proptest! {
    #[test]
    fn the_same_history_gives_the_same_state(history in any_history()) {
        let (one, outcomes_one, _) = replay(&history);
        let (two, outcomes_two, _) = replay(&history);
        prop_assert_eq!(outcomes_one, outcomes_two);
        prop_assert_eq!(one.meta(), two.meta());
        prop_assert!(one.records(None).eq(two.records(None)));
    }

    #[test]
    fn indexes_are_what_the_records_say(history in any_history()) {
        let (state, _, _) = replay(&history);
        prop_assert_eq!(&state.index, &restored(&state).index);
    }

    #[test]
    fn asking_again_at_once_answers_the_same_and_changes_nothing(history in any_history()) {
        let (mut state, mut seen) = (State::new(RegionId(0), 1), std::collections::BTreeSet::new());
        for (stamp, command) in history {
            if !seen.insert(command.request.sequence) {
                continue;
            }
            let first = state.apply(stamp, command.clone(), &mut Vec::new());
            let before: Vec<_> = state.records(None).map(|(key, record)| (key.clone(), record.clone())).collect();
            let mut effects = Vec::new();
            let second = state.apply(stamp, command, &mut effects);
            prop_assert_eq!(first, second);
            prop_assert!(effects.is_empty());
            prop_assert!(state.records(None).eq(before.iter().cloned()));
        }
    }
}
