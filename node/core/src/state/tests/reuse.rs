//! Ids that must not be used again are refused by whatever would create a session under them.

use super::*;
use crate::{
    Bug, PlantedBugs, Slot, View,
    command::MoveStep,
    minted_ids::{MintKey, Minted},
    state::Edition,
};

const MINUTE_MS: u64 = 60_000;

/// How long sessions with minted ids live at most by the default policy.
const MINTED_MS: u64 = 30 * 24 * 60 * MINUTE_MS;

/// An id that is minted at `now`, in the slot of `{x}`.
fn mint(now: u64) -> String {
    let minted = Minted { region: RegionId(0), absolute_deadline: now + MINTED_MS };
    let id = MintKey::new([7; 32]).mint(NAMESPACE, minted, u128::from(now), Slot::of(b"x"));
    String::from_utf8(id.into_vec()).expect("base64")
}

/// Every command that creates a session under `id`, with the key that it addresses. `{x}other` has a session.
fn ways(state: &State, now: u64, id: &str) -> Vec<(String, Op)> {
    let plain = || set("again", Expiry::Default);
    let in_exec =
        |steps: Vec<Op>| Op::Exec { watched: Vec::new(), steps: steps.into_iter().map(|op| (key(id), op)).collect() };
    let later = Op::SetExpiry { expiry: Expiry::After { ms: 60_000 }, condition: ExpireCondition::Always };
    let view = || Box::new(get(state, now, "{x}other").expect("it lives"));
    let fields = || Fields::value(bytes("again"));
    let arrive = |view: Box<View>| Op::Move { step: MoveStep::Arrive { from: key("far"), replace: true, view } };
    let here = |op| (id.to_owned(), op);
    let other = |op| ("{x}other".to_owned(), op);
    vec![
        here(plain()),
        here(create(Expiry::Default)),
        here(Op::HashSet { fields: fields(), only_new: false }),
        here(Op::Increment { by: 1 }),
        here(Op::Restore { kind: Kind::String, fields: fields(), expiry: Expiry::Default, replace: true }),
        here(Op::CopyIn { view: view(), replace: true }),
        here(arrive(view())),
        here(in_exec(vec![plain()])),
        other(in_exec(vec![plain(), later])),
        other(Op::Copy { to: key(id), replace: true }),
        other(Op::Rename { to: key(id), replace: true }),
    ]
}

fn is_refused(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Refused(Refusal::Destroyed) => true,
        Outcome::Many(outcomes) => outcomes.first().is_some_and(is_refused),
        _ => false,
    }
}

fn none_revives(state: &mut State, now: u64, id: &str) {
    run(state, now, "{x}other", set("other", Expiry::Default));
    for (addressed, op) in ways(state, now, id) {
        let outcome = run(state, now, &addressed, op.clone());
        assert!(is_refused(&outcome), "{op:?}: {outcome:?}");
        assert_eq!(get(state, now, id), None, "{op:?}");
    }
    assert_eq!(value(state, now, "{x}other").as_deref(), Some("other"), "a refused rename changes nothing");
}

/// A shard, and a minted id whose session it has destroyed.
fn destroyed() -> (State, String) {
    let (mut state, id) = (State::new(RegionId(0), 1), mint(T));
    assert_eq!(run(&mut state, T, &id, set("v", Expiry::Default)), Outcome::Done);
    assert_eq!(run(&mut state, T, &id, Op::Destroy), Outcome::Count(1));
    (state, id)
}

#[test]
fn nothing_creates_a_session_under_a_minted_id_that_was_destroyed() {
    let (mut state, id) = destroyed();
    for later in [T, T + MINUTE_MS, T + MINTED_MS - 1, T + 2 * MINTED_MS] {
        none_revives(&mut state, later, &id);
    }
}

#[test]
fn nor_under_one_whose_session_expired_and_left_no_tombstone() {
    let (mut state, id) = (State::new(RegionId(0), 1), mint(T));
    run(&mut state, T, &id, set("v", Expiry::After { ms: 1_000 }));
    let version = record(&state, &id).expect("it lives").version;
    run(&mut state, T + 1_000, &id, Op::Expire { version, deadline: T + 1_000 });
    none_revives(&mut state, T + 1_001, &id);
    let later = T + 10 * MINUTE_MS;
    run(&mut state, later, "any", Op::Destroy);
    assert_eq!(record(&state, &id), None, "there is no tombstone any more");
    none_revives(&mut state, later, &id);
    none_revives(&mut state, T + MINTED_MS + MINUTE_MS, &id);
}

#[test]
fn a_namespace_may_say_the_same_of_other_ids() {
    let refuse = Policy { after_destroy: crate::policy::AfterDestroy::Refuse, ..Policy::default() };
    let mut state = State::new(RegionId(0), 1);
    let mut ask = |id: &str, op| apply(&mut state, T, Command { rules: refuse.rules(false), ..command(id, op) });
    ask("s", set("v", Expiry::Default));
    ask("s", Op::Destroy);
    let again = vec![(key("s"), set("again", Expiry::Default))];
    assert!(is_refused(&ask("s", Op::Exec { watched: Vec::new(), steps: again })));
    ask("live", set("v", Expiry::Default));
    let fields = Fields::value(bytes("restored"));
    let restore = Op::Restore { kind: Kind::String, fields, expiry: Expiry::Default, replace: true };
    assert_eq!(ask("live", restore), Outcome::Done, "an id in use is not used again");
    assert_eq!(value(&state, T, "live").as_deref(), Some("restored"));
}

#[test]
fn a_session_ends_when_its_minted_id_states_whatever_writes_it() {
    let (mut state, id) = (State::new(RegionId(0), 1), mint(T));
    run(&mut state, T, &id, set("v", Expiry::Default));
    run(&mut state, T, "{x}other", set("other", Expiry::Default));
    let deadline = |state: &State, id: &str| record(state, id).expect("it lives").absolute_deadline;
    for (addressed, op) in ways(&state, T + 1, &id).into_iter().filter(|(_, op)| !matches!(op, Op::Create { .. })) {
        run(&mut state, T + 1, &addressed, op.clone());
        assert_eq!(deadline(&state, &id), T + MINTED_MS, "{op:?}");
    }
    run(&mut state, T + 2, &id, Op::Rename { to: key("{x}mine"), replace: true });
    run(&mut state, T + 2, "{x}mine", set("v", Expiry::Default));
    assert!(deadline(&state, "{x}mine") > T + MINTED_MS, "an id of the application's own goes by its own rules");
    run(&mut state, T + 2, "{x}mine", Op::Destroy);
    assert_eq!(run(&mut state, T + 3, "{x}mine", set("new", Expiry::Default)), Outcome::Done);
}

#[test]
fn commands_of_the_first_release_keep_their_meaning() {
    let (mut state, id) = destroyed();
    state.edition = Edition::Format3;
    let rules = Rules { minted_ids: Default::default(), ..rules() };
    let op = Op::Exec { watched: Vec::new(), steps: vec![(key(&id), set("again", Expiry::Default))] };
    assert_eq!(apply(&mut state, T, Command { rules, ..command(&id, op) }), Outcome::Many(vec![Outcome::Done]));
}

#[test]
fn the_planted_bug_revives() {
    let (mut state, id) = destroyed();
    state.plants = PlantedBugs::of([Bug::OtherWaysRevive]);
    assert!(is_refused(&run(&mut state, T, &id, set("again", Expiry::Default))));
    run(&mut state, T, &id, Op::Exec { watched: Vec::new(), steps: vec![(key(&id), set("again", Expiry::Default))] });
    assert!(get(&state, T, &id).is_some());
}

#[test]
fn a_minted_id_is_created_only_by_the_primary_of_the_region_that_it_states() {
    let (home, id) = (RegionId(0), mint(T));
    let (kind, fields, absolute_deadline) = (Kind::String, Fields::value(bytes("v")), Some(T + MINTED_MS));
    let op = Op::Create { kind, fields, expiry: Expiry::Default, absolute_deadline, owner: None };
    let successor = |edition, has_handed_over| {
        let mut state = State::new(RegionId(1), 1);
        state.edition = edition;
        run(&mut state, T, "any", super::rights::promise(home, 1));
        assert_eq!(run(&mut state, T, "any", Op::Assume { home, epoch: 1 }), Outcome::Done);
        if has_handed_over {
            run(&mut state, T, "any", Op::Promise { home, epoch: 2, holders: [RegionId(1)].into() });
        }
        run(&mut state, T, &id, op.clone())
    };
    assert!(matches!(successor(Edition::Format12, false), Outcome::Written { .. }));
    assert_eq!(successor(Edition::Format12, true), Outcome::Refused(Refusal::Fenced { home, epoch: 2 }));
    assert!(matches!(successor(Edition::Format11, true), Outcome::Written { .. }));
}
