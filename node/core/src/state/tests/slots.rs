//! A slot that moves between two shards behaves like one that stays on a single shard.

use super::*;
use crate::{
    ShardId, Slot,
    command::MoveStep,
    query::SlotsFrom,
    slot_move::{MoveGoal, Next, SlotMove, SlotState, SlotStep, plan},
    state::{Edition, SlotPage, index::Index},
};
use std::collections::BTreeSet;

fn slot() -> Slot {
    key("{a}1").slot()
}

/// Ids in the slot that moves, and one in a slot that stays.
const IDS: [&str; 5] = ["{a}1", "{a}2", "{a}3", "{a}4", "stays"];

/// Two shards, a third one that gets all operations of both, and the driver that moves the slot back and forth.
struct Shards {
    both: [State; 2],
    alone: State,
    moved: SlotMove,
    /// Steps that were sent to a shard, and may arrive again.
    sent: Vec<(usize, Op)>,
    asked: Vec<Command>,
    stamp: u64,
    whole: bool,
    wish: MoveGoal,
}

impl Shards {
    fn new() -> Self {
        let [one, other, alone] = [(); 3].map(|()| State::new(RegionId(0), 1));
        let moved = SlotMove { number: 1, from: ShardId(0), to: ShardId(1) };
        let wish = MoveGoal::Move { lag_max: 0 };
        Self { both: [one, other], alone, moved, sent: vec![], asked: vec![], stamp: T, whole: false, wish }
    }

    fn hold(&self, at: usize) -> SlotState {
        let first = if at == 0 { SlotState::Serving { settled: 0 } } else { SlotState::Away { settled: 0 } };
        self.both[at].holds().get(&slot()).copied().unwrap_or(first)
    }

    /// The shard that serves a key; the slot that stays is on the first shard.
    fn serving(&self, key: &Key) -> Option<usize> {
        if key.slot() != slot() {
            return Some(0);
        }
        let served: Vec<usize> = [0, 1].into_iter().filter(|at| self.hold(*at).serves()).collect();
        assert!(served.len() < 2, "two owners: {:?} {:?}", self.hold(0), self.hold(1));
        served.first().copied()
    }

    fn ask(&mut self, command: Command) {
        self.stamp += 1;
        let mut keys = Vec::new();
        command.push_keys(&mut keys);
        let serving: BTreeSet<Option<usize>> = keys.into_iter().map(|key| self.serving(key)).collect();
        let Some(at) = serving.first().copied().flatten().filter(|_| serving.len() == 1) else {
            // The second shard is never asked for a slot that was not moved.
            let asked = if command.key.slot() == slot() { 2 } else { 1 };
            for state in self.both.iter_mut().filter(|state| !state.holds().is_empty()).take(asked) {
                let outcome = state.apply(self.stamp, command.clone(), &mut Vec::new());
                if !matches!(outcome, Outcome::Refused(Refusal::SlotMoved { .. })) {
                    // The request had been answered before.
                    assert_eq!(outcome, self.alone.apply(self.stamp, command.clone(), &mut Vec::new()));
                }
            }
            return;
        };
        let outcome = self.both[at].apply(self.stamp, command.clone(), &mut Vec::new());
        assert_eq!(outcome, self.alone.apply(self.stamp, command.clone(), &mut Vec::new()), "{command:?}");
        self.asked.push(command);
    }

    fn write(&mut self, id: usize, op: Op, sequence: u64) {
        let open = self.asked.len().saturating_sub(8);
        let settled = self.asked[open..].iter().map(|command| command.request.sequence).min().unwrap_or(0);
        let request = Request { origin: 7, sequence, settled };
        self.ask(Command {
            request,
            key: key(IDS[id % IDS.len()]),
            rules: rules(),
            touched: None,
            based_on: Vec::new(),
            op,
        });
    }

    fn page(&self, at: usize, copy: Option<SlotsFrom>) -> SlotPage {
        let query = Query::Slots { slots: BTreeSet::from([slot()]), copy };
        let Answer::Slots(page) = ask(&self.both[at], self.stamp, &query) else { panic!("slots") };
        *page
    }

    fn tell(&mut self, at: usize, op: Op) -> Outcome {
        self.stamp += 1;
        let outcome = run(&mut self.both[at], self.stamp, "anywhere", op.clone());
        self.sent.push((at, op));
        outcome
    }

    /// Does the next step; returns whether the move is finished.
    fn drive(&mut self) -> bool {
        let [from, to] = [self.moved.from, self.moved.to].map(|shard| shard.0 as usize);
        let lag = self.whole.then_some(0);
        match plan(self.moved, self.hold(from), self.hold(to), lag, self.wish) {
            Next::AtSource(step) => {
                // Changes made before the slot was frozen still have to be copied.
                self.whole &= !matches!(step, SlotStep::Freeze { .. });
                self.tell(from, Op::Slot { slot: slot(), step });
            }
            Next::AtTarget(step) => {
                let outcome = self.tell(to, Op::Slot { slot: slot(), step });
                self.whole &= outcome == Outcome::Done;
            }
            Next::Copy => {
                let page = self.page(from, Some(SlotsFrom { since: 0, after: None }));
                let op = Op::TakeSlots { number: self.moved.number, page: Box::new(page) };
                self.whole = self.tell(to, op) == Outcome::Done;
            }
            Next::Over(owner) => {
                let (number, to) = (self.moved.number + 1, ShardId(1 - owner.0));
                self.moved = SlotMove { number, from: owner, to };
                self.whole = false;
                self.wish = MoveGoal::Move { lag_max: 0 };
                return true;
            }
        }
        false
    }

    fn check(&self) {
        for id in IDS {
            if let Some(at) = self.serving(&key(id)) {
                assert_eq!(get(&self.both[at], self.stamp, id), get(&self.alone, self.stamp, id), "{id}");
            }
        }
        for state in &self.both {
            assert_eq!(state.index, Index::of(&state.records));
            assert!(state.records.iter().all(|(key, _)| state.serves(key.slot())));
        }
    }
}

fn ops() -> impl Strategy<Value = Op> {
    prop_oneof![
        Just(set("v", Expiry::After { ms: 30 })),
        Just(set("w", Expiry::Default)),
        Just(create_for("ann", 0, Expiry::After { ms: 50 })),
        Just(patch("b", "2")),
        Just(Op::Touch),
        Just(Op::Destroy),
        Just(Op::Increment { by: 1 }),
        Just(Op::Read { projection: Projection::Whole }),
        Just(Op::Rename { to: key("{a}4"), replace: true }),
    ]
}

#[derive(Clone, Debug)]
enum Action {
    Write(usize, Op),
    Again(usize),
    Drive,
    Late(usize),
    Restart(usize),
    GiveUp,
}

fn actions() -> impl Strategy<Value = Vec<Action>> {
    let action = prop_oneof![
        8 => (0..IDS.len(), ops()).prop_map(|(id, op)| Action::Write(id, op)),
        2 => (0..4_usize).prop_map(Action::Again),
        8 => Just(Action::Drive),
        2 => any::<usize>().prop_map(Action::Late),
        1 => (0..2_usize).prop_map(Action::Restart),
        1 => Just(Action::GiveUp),
    ];
    proptest::collection::vec(action, 1..120)
}

proptest! {
    #[test]
    fn nobody_can_tell_a_slot_that_moves_from_one_that_stays(actions in actions()) {
        let mut shards = Shards::new();
        for (sequence, action) in (1..).zip(actions) {
            match action {
                Action::Write(id, op) => shards.write(id, op, sequence),
                Action::Again(back) => {
                    let at = shards.asked.len().checked_sub(back + 1);
                    if let Some(command) = at.and_then(|at| shards.asked.get(at).cloned()) {
                        shards.ask(command);
                    }
                }
                Action::Drive => drop(shards.drive()),
                Action::Late(which) if !shards.sent.is_empty() => {
                    let (at, op) = shards.sent[which % shards.sent.len()].clone();
                    shards.stamp += 1;
                    run(&mut shards.both[at], shards.stamp, "anywhere", op);
                    shards.whole = false;
                }
                Action::Late(_) => {}
                Action::Restart(at) => shards.both[at] = restored(&shards.both[at]),
                Action::GiveUp => shards.wish = MoveGoal::GiveUp,
            }
            shards.check();
        }
        prop_assert!((0..32).any(|_| shards.drive()), "a move that somebody goes on with ends");
        shards.check();
        let total = |state: &State| state.usage(NAMESPACE);
        let (one, other, alone) = (total(&shards.both[0]), total(&shards.both[1]), total(&shards.alone));
        prop_assert_eq!((one.sessions + other.sessions, one.bytes + other.bytes), (alone.sessions, alone.bytes));
    }
}

/// Moves the slot from the first shard to the second.
fn carried(shards: &mut Shards) {
    while !shards.drive() {}
}

#[test]
fn a_slot_takes_along_all_that_belongs_to_it() {
    let mut shards = Shards::new();
    shards.write(0, set("v", Expiry::Default), 10);
    shards.write(4, set("v", Expiry::Default), 11);
    shards.write(1, set("x", Expiry::Default), 12);
    shards.write(1, Op::Destroy, 13);
    carried(&mut shards);
    let [source, target] = &shards.both;
    assert_eq!((source.record_count(), target.record_count()), (1, 2), "a tombstone, too");
    assert!(!source.meta().sequences.contains_key(&slot()));
    assert_eq!(target.meta().sequences.get(&slot()), shards.alone.meta().sequences.get(&slot()));
    assert_eq!(target.askers(&key(IDS[1])).len(), 1, "what may be asked again");
    assert!(source.askers(&key(IDS[1])).is_empty());
    assert_eq!((source.slots.aside.len(), target.slots.aside.len()), (0, 0));
    shards.check();
}

#[test]
fn a_delayed_copy_of_a_finished_request_is_not_applied_where_its_slot_goes() {
    for (edition, is_applied) in [(Edition::Format12, false), (Edition::Format11, true)] {
        let mut shards = Shards::new();
        shards.both.iter_mut().for_each(|state| state.edition = edition);
        let command = |id, sequence| {
            let request = Request { origin: 7, sequence, settled: sequence };
            Command {
                request,
                key: key(id),
                rules: rules(),
                touched: None,
                based_on: Vec::new(),
                op: set("v", Expiry::Default),
            }
        };
        shards.ask(command("{a}1", 1));
        // With this one the source forgets the sender's only answer in the slot.
        shards.ask(command("stays", 2));
        carried(&mut shards);
        let outcome = shards.both[1].apply(shards.stamp + 1, command("{a}1", 1), &mut Vec::new());
        assert_eq!(!matches!(outcome, Outcome::Refused(_)), is_applied, "{edition:?}: {outcome:?}");
    }
}

#[test]
fn a_slot_moves_to_a_shard_that_missed_who_the_former_primary_was() {
    for (edition, moves) in [(Edition::Format12, true), (Edition::Format11, false)] {
        let mut shards = Shards::new();
        let (home, epoch) = (RegionId(2), 10);
        for (at, holders) in [(0, BTreeSet::from([RegionId(3)])), (1, BTreeSet::new())] {
            shards.both[at].edition = edition;
            shards.tell(at, Op::Promise { home, epoch, holders });
            shards.tell(at, Op::CaughtUp { home, epoch });
        }
        assert_eq!((0..32).any(|_| shards.drive()), moves, "{edition:?}");
    }
}

#[test]
fn the_note_of_an_earlier_rename_does_not_replace_that_of_a_later_one_where_its_slot_goes() {
    for (edition, returns) in [(Edition::Format10, false), (Edition::Format9, true)] {
        let mut elsewhere = State::new(RegionId(0), 1);
        let [first, second] = [T, T + 1].map(|stamp| {
            run(&mut elsewhere, stamp, "from", set("v", Expiry::Default));
            get(&elsewhere, stamp, "from").expect("it lives")
        });
        let arrive = |view: &crate::View| {
            let view = Box::new(view.clone());
            Op::Move { step: MoveStep::Arrive { from: key("from"), replace: true, view } }
        };
        let mut shards = Shards::new();
        let [source, target] = &mut shards.both;
        target.edition = edition;
        run(source, T, IDS[0], arrive(&first));
        run(source, T, IDS[0], Op::Move { step: MoveStep::Forget { from: key("from"), version: first.version } });
        run(target, T, "later", arrive(&second));
        run(target, T, "later", Op::Destroy);
        carried(&mut shards);
        let target = &mut shards.both[1];
        run(target, T + 99, "later", arrive(&second));
        assert_eq!(get(target, T + 99, "later").is_some(), returns, "{edition:?}");
    }
}

#[test]
fn what_was_seen_to_be_revoked_stays_so_where_the_revocation_has_not_come_yet() {
    let mut shards = Shards::new();
    shards.write(0, create_for("ann", 0, Expiry::Default), 10);
    // No session is destroyed yet: only the epoch ends it.
    let revoke = Op::Revoke { user: bytes("ann"), epoch: 1, count_max: 0 };
    run(&mut shards.both[0], T + 5, "anywhere", revoke.clone());
    run(&mut shards.alone, T + 5, "anywhere", revoke);
    carried(&mut shards);
    shards.check();
    assert_eq!(shards.both[1].leftovers().count(), 1, "its new leader destroys it");
}

#[test]
fn a_revocation_under_a_pseudonym_moves_with_the_slot_and_is_carried_out_there() {
    let mut shards = Shards::new();
    for state in shards.both.iter_mut().chain([&mut shards.alone]) {
        let residency = Box::new(crate::residency::Residency {
            version: 1,
            pseudonymous: [NAMESPACE].into(),
            ..Default::default()
        });
        assert_eq!(run(state, T, "anywhere", Op::Confine { as_of: 1, residency }), Outcome::Done);
    }
    shards.write(0, create_for("ann", 0, Expiry::Default), 10);
    run(&mut shards.both[0], T + 5, "anywhere", Op::Revoke { user: bytes("ann"), epoch: 1, count_max: 0 });
    carried(&mut shards);
    let target = &mut shards.both[1];
    let (_, user, epoch) = target.leftovers().next().expect("a session that is revoked and not destroyed");
    let revoke = Op::Revoke { user: user.into(), epoch, count_max: 10 };
    assert_eq!(run(target, T + 99, "anywhere", revoke), Outcome::Count(1));
    assert_eq!(target.leftovers().count(), 0, "a leader proposes without pause for as long as there are any");
}

#[test]
fn a_shard_says_what_it_does_not_serve() {
    let mut shards = Shards::new();
    shards.write(0, set("v", Expiry::Default), 10);
    let scan = |until| {
        let from = Some(crate::query::Cursor::default());
        Query::Scan { namespace: NAMESPACE, filter: Default::default(), from, count: 9, until }
    };
    let ask = |shards: &Shards, query: &Query| ask(&shards.both[0], T, query);
    let all = Slot::new(crate::ids::SLOTS - 1);
    assert!(matches!(ask(&shards, &scan(all)), Answer::Page { .. }));
    while !matches!(shards.hold(0), SlotState::Frozen { .. }) {
        shards.drive();
    }
    let get = Query::Get { key: key("{a}1"), projection: Projection::Whole };
    assert_eq!(ask(&shards, &get), Answer::SlotMoved { to: Some(ShardId(1)) });
    assert_eq!(ask(&shards, &scan(all)), Answer::SlotMoved { to: None });
    assert_eq!(ask(&shards, &scan(None)), Answer::Page { lines: vec![], next: None }, "what it has it does not serve");
    let clear = Op::Clear { namespace: NAMESPACE, before: NEVER, count_max: 9, homes: Vec::new() };
    assert_eq!(run(&mut shards.both[0], T, "anywhere", clear), Outcome::Refused(Refusal::SlotMoved { to: None }));
    assert!(shards.both[0].due(NEVER, 9).is_empty(), "nothing of it expires meanwhile");
}

#[test]
fn a_page_ends_where_it_is_full_and_what_is_gone_goes_with_it() {
    let mut state = State::new(RegionId(0), 1);
    for number in 0..9 {
        run(&mut state, T + number, &format!("{{a}}{number}"), set("v", Expiry::Default));
    }
    let slots = BTreeSet::from([slot()]);
    let bounds = crate::change_feed::FeedBounds { entries_max: 4, bytes_max: u64::MAX };
    let (mut after, mut found) = (None, Vec::new());
    loop {
        let page = state.slot_page(&slots, T + 3, after.as_ref(), bounds);
        found.extend(page.records.into_iter().map(|(key, _)| key));
        match page.until {
            Some(until) => after = Some(until),
            None => break,
        }
    }
    assert_eq!(found.len(), 6, "what was written since");
    assert!(found.is_sorted());
}

#[test]
fn a_session_that_was_given_away_is_known_as_such_where_its_slot_goes() {
    let mut shards = Shards::new();
    run(&mut shards.both[0], T, "{a}1", set("v", Expiry::Default));
    let given = run(&mut shards.both[0], T, "{a}1", Op::Release { to: RegionId(1), leaves_area: false });
    assert!(matches!(given, Outcome::Written { .. }), "{given:?}");
    commit_moves(&mut shards.both[0], T);
    while !shards.drive() {}
    let notes = shards.both.each_ref().map(|state| state.meta().given);
    assert_eq!(notes, [BTreeMap::new(), BTreeMap::from([(key("{a}1"), RegionId(0))])]);
    assert_eq!(restored(&shards.both[1]).meta(), shards.both[1].meta());
}
