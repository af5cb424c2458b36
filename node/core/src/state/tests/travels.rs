//! Sessions move between home regions, and have exactly one at any time.

use super::*;
use crate::{
    ShardId,
    state::{Edition, PendingMove},
};

/// Three regions that replicate all changes to each other with any delay.
struct World {
    states: Vec<State>,
    /// The changes of each region, with their times.
    told: Vec<Vec<(u64, Effect)>>,
    /// How many changes each region has received from each other one.
    taken: BTreeMap<(usize, usize), usize>,
    stamp: u64,
}

impl World {
    /// Each region starts with an empty copy of the others.
    fn new(epochs: [u32; 3]) -> Self {
        let states = (0..).zip(epochs).map(|(region, epoch)| State::new(RegionId(region), epoch)).collect();
        let mut world = Self { states, told: vec![Vec::new(); 3], taken: BTreeMap::new(), stamp: T };
        world.pairs().into_iter().for_each(|(by, from)| world.copy(by, from));
        world
    }

    /// A copy of everything that a region has now, and the time.
    fn read_copy(&self, from: usize) -> (u64, Piece) {
        (self.states[from].last_stamp(), whole_copy(&self.states[from], cursor(self.told[from].len()), false))
    }

    fn pairs(&self) -> Vec<(usize, usize)> {
        (0..9).map(|pair| (pair / 3, pair % 3)).filter(|(by, from)| by != from).collect()
    }

    fn take(&mut self, by: usize, from: usize, (as_of, piece): (u64, Piece)) {
        let source = Source { region: RegionId(from as u16), shard: ShardId(0) };
        let outcome = self.does(by, "absorb", absorbing(source, as_of, self.states[from].acts(), piece));
        assert!(matches!(outcome, Outcome::Count(_) | Outcome::Nothing), "{outcome:?}");
    }

    /// Continues from a copy, unless that would move the cursor backwards.
    fn take_copy(&mut self, by: usize, from: usize, copy: (u64, Piece)) {
        let (_, Piece::Page { begin, .. }) = &copy else { panic!("no copy") };
        let (begin, begun) = (begin.index as usize, self.taken.get(&(by, from)).copied().unwrap_or(0));
        self.take(by, from, copy);
        self.taken.insert((by, from), begin.max(begun));
    }

    /// Continues from a copy that is read now.
    fn copy(&mut self, by: usize, from: usize) {
        self.take_copy(by, from, self.read_copy(from));
    }

    fn pull_all(&mut self) {
        self.pairs().into_iter().for_each(|(by, from)| self.pull(by, from, usize::MAX));
    }

    fn pull(&mut self, by: usize, from: usize, count: usize) {
        let begun = self.taken.get(&(by, from)).copied().unwrap_or(0);
        let some: Vec<(u64, Effect)> = self.told[from].iter().skip(begun).take(count).cloned().collect();
        let end = begun + some.len();
        let as_of = some.last().map_or(0, |(stamp, _)| *stamp);
        let effects: Vec<Effect> = some.into_iter().map(|(_, effect)| effect).collect();
        self.take(by, from, (as_of, changes(begun, end, &effects)));
        self.taken.insert((by, from), end);
    }

    fn does(&mut self, region: usize, id: &str, op: Op) -> Outcome {
        self.stamp += 1;
        let (outcome, mut effects) = run_with_effects(&mut self.states[region], self.stamp, id, op);
        // The witnesses are left to the model check.
        effects.retain(|effect| effect.told && !effect.record.is_frozen());
        effects.extend(commit_moves(&mut self.states[region], self.stamp));
        self.told[region].extend(effects.into_iter().map(|effect| (self.stamp, effect)));
        outcome
    }

    fn orderers(&self) -> Vec<usize> {
        let orders = |state: &State| state.record(&key("s")).is_some_and(|record| state.orders(&key("s"), &record));
        (0..3).filter(|region| orders(&self.states[*region])).collect()
    }
}

proptest! {
    #[test]
    fn a_session_that_travels_has_one_home_and_keeps_what_was_written(
        epochs in proptest::sample::subsequence(vec![1_u32, 2, 3, 4, 5], 3).prop_shuffle(),
        acts in proptest::collection::vec((0_usize..3, 0_usize..3, 0_u8..4, 1_usize..4), 0..60),
    ) {
        let mut world = World::new([epochs[0], epochs[1], epochs[2]]);
        let mut copies: Vec<(u64, Piece)> = (0..3).map(|region| world.read_copy(region)).collect();
        world.does(0, "s", set("0", Expiry::Default));
        let mut last = 0;
        for (number, (one, other, what, count)) in (1..).zip(acts) {
            match what {
                0 if one != other => world.pull(one, other, count),
                1 => {
                    let to = RegionId(other as u16);
                    let outcome = world.does(one, "s", Op::Release { to, leaves_area: false });
                    let refused = matches!(outcome, Outcome::Refused(_) | Outcome::Nothing);
                    prop_assert!(refused || world.states[one].home_elsewhere(&key("s")) == Some(to));
                }
                // Apply a copy that was read earlier, and read the next one.
                2 if one != other => {
                    let copy = std::mem::replace(&mut copies[other], world.read_copy(other));
                    world.take_copy(one, other, copy);
                }
                _write => {
                    // A region that does not know the session would create another one.
                    if world.states[one].record(&key("s")).is_some()
                        && world.does(one, "s", set(&number.to_string(), Expiry::Default)) == Outcome::Done
                    {
                        last = number;
                    }
                }
            }
            prop_assert!(world.orderers().len() <= 1);
        }
        for _round in 0..4 {
            world.pull_all();
        }
        // This also holds if a region takes a copy of everything afterwards.
        world.pairs().into_iter().for_each(|(by, from)| world.copy(by, from));
        prop_assert_eq!(world.orderers().len(), 1);
        for state in &world.states {
            prop_assert_eq!(value(state, T, "s"), Some(last.to_string()));
        }
    }
}

#[test]
fn a_session_that_went_before_anybody_followed_comes_with_the_copy() {
    let (mut from, mut to) = (State::new(RegionId(0), 1), State::new(RegionId(1), 2));
    run(&mut from, T, "s", set("v", Expiry::Default));
    run(&mut from, T + 1, "s", Op::Release { to: RegionId(1), leaves_area: false });
    commit_moves(&mut from, T + 1);
    let piece = whole_copy(&from, cursor(1), false);
    let source = Source { region: RegionId(0), shard: ShardId(0) };
    assert_eq!(run(&mut to, T, "any", absorbing(source, T, from.acts(), piece)), Outcome::Count(1));
    assert_eq!(run(&mut to, T + 2, "s", set("w", Expiry::Default)), Outcome::Done);
    assert_eq!(value(&to, T + 2, "s").as_deref(), Some("w"));
}

#[test]
fn a_copy_from_before_a_session_came_to_its_new_home_does_not_end_it() {
    let mut world = World::new([1, 2, 3]);
    let before = world.read_copy(1);
    world.does(0, "s", set("v", Expiry::Default));
    world.does(0, "s", Op::Release { to: RegionId(1), leaves_area: false });
    world.take_copy(0, 1, before);
    assert_eq!(world.states[0].home_elsewhere(&key("s")), Some(RegionId(1)));
    world.copy(0, 1);
    assert_eq!(world.states[0].home_elsewhere(&key("s")), Some(RegionId(1)), "nor one from after that");
    // A region that has all changes since then knows whether the session is live.
    world.does(2, "other", set("v", Expiry::Default));
    world.pull_all();
    world.states[1].forget(&key("s"));
    world.copy(0, 1);
    assert!(
        world.states[0].record(&key("s")).is_some(),
        "it may have left in the last entry of several with one stamp"
    );
    world.does(0, "another", set("v", Expiry::Default));
    world.pull(1, 0, usize::MAX);
    world.copy(0, 1);
    assert_eq!(world.states[0].record(&key("s")), None);
}

/// Region 0 has destroyed a session that no other region has heard of, and given its tombstone to region 1.
fn with_moved_tombstone(edition: Edition) -> World {
    let mut world = World::new([1, 2, 3]);
    world.states.iter_mut().for_each(|state| state.edition = edition);
    world.does(0, "s", set("v", Expiry::Default));
    world.does(0, "s", Op::Destroy);
    assert_eq!(world.does(0, "s", Op::MoveTombstone { to: RegionId(1) }), Outcome::Done);
    world
}

#[test]
fn since_format_14_a_moved_tombstone_is_kept_until_its_new_home_has_it() {
    for (edition, orderers) in [(Edition::Format13, vec![]), (Edition::Format14, vec![1])] {
        let mut world = with_moved_tombstone(edition);
        // Region 1 has logged entries since the move, so its copy is not older than the tombstone.
        world.does(1, "other", set("v", Expiry::Default));
        world.copy(0, 1);
        world.copy(1, 0);
        assert_eq!(world.orderers(), orderers, "{edition:?}");
    }
}

#[test]
fn a_copy_drops_a_moved_tombstone_that_its_new_home_has_collected() {
    let mut world = with_moved_tombstone(Edition::Format14);
    world.does(0, "other", set("v", Expiry::Default));
    world.does(2, "another", set("v", Expiry::Default));
    world.pull_all();
    world.states[1].forget(&key("s"));
    world.copy(0, 1);
    assert_eq!(world.states[0].record(&key("s")), None);
}

fn asks(state: &mut State, sequence: u64, settled: u64, op: Op) -> Outcome {
    apply(state, T, Command { request: Request { origin: 9, sequence, settled }, ..command("s", op) })
}

#[test]
fn a_request_that_came_before_its_session_is_done_when_it_is_asked_again() {
    let mut world = World::new([1, 2, 3]);
    world.does(0, "s", set("0", Expiry::Default));
    world.pull(1, 0, 1);
    let ask = |state: &mut State| asks(state, 1, 1, Op::Increment { by: 1 });
    assert_eq!(ask(&mut world.states[1]), Outcome::Refused(Refusal::Elsewhere { home: RegionId(0) }));
    world.does(0, "s", Op::Release { to: RegionId(1), leaves_area: false });
    world.pull(1, 0, 1);
    assert_eq!([ask(&mut world.states[1]), ask(&mut world.states[1])], [Outcome::Count(1), Outcome::Count(1)]);
    assert_eq!(value(&world.states[1], T, "s").as_deref(), Some("1"), "and once");
}

#[test]
fn a_session_whose_time_is_up_on_the_way_ends_at_its_new_home() {
    for heard_of_it in [0, 1] {
        let mut world = World::new([1, 2, 3]);
        world.does(0, "s", create(Expiry::Default));
        world.pull(1, 0, heard_of_it);
        world.does(0, "s", Op::Release { to: RegionId(1), leaves_area: false });
        world.stamp = world.states[0].record(&key("s")).expect("it lives").absolute_deadline;
        world.pull_all();
        let due: Vec<_> = (0..3).flat_map(|region| world.states[region].due(world.stamp, 9)).collect();
        let [(_, record)] = &due[..] else { panic!("one region ends it: {due:?}") };
        let expire = Op::Expire { version: record.version, deadline: record.deadline() };
        assert_eq!(world.does(1, "s", expire), Outcome::Count(1));
        world.pull_all();
        let lives = |state: &State| state.record(&key("s")).is_some_and(|record| record.life == Life::Live);
        assert_eq!(world.states.iter().map(lives).collect::<Vec<_>>(), [false; 3]);
    }
}

#[test]
fn only_a_transaction_with_several_keys_holds_its_whole_slot() {
    for (written, askers) in [("s", 0), ("{s}second", 1)] {
        let mut state = State::new(RegionId(0), 1);
        asks(&mut state, 1, 1, Op::Exec { watched: Vec::new(), steps: vec![(key(written), Op::Increment { by: 1 })] });
        assert_eq!([written, "{s}idle"].map(|id| state.askers(&key(id)).len()), [1, askers]);
    }
}

#[test]
fn a_session_moves_once_its_own_requests_have_ended() {
    let mut state = State::new(RegionId(0), 1);
    assert_eq!(asks(&mut state, 3, 1, Op::Increment { by: 1 }), Outcome::Count(1));
    let mut move_after = |open: &[u64], to: u16| {
        run(&mut state, T, "s", Op::EndRequests { origin: 9, open: open.to_vec() });
        run(&mut state, T, "s", Op::Release { to: RegionId(to), leaves_area: false })
    };
    for open in [&[][..], &[1, 2], &[1, 3], &[1, 3, 4]] {
        assert_eq!(move_after(open, 1), Outcome::Refused(Refusal::Busy), "{open:?}");
    }
    assert_eq!(move_after(&[1], 0), Outcome::Nothing, "it is there already");
    assert!(matches!(move_after(&[1, 4], 1), Outcome::Written { .. }));
    assert_eq!(asks(&mut state, 3, 1, Op::Increment { by: 1 }), Outcome::Count(1), "a delayed copy");
}

#[test]
fn a_session_does_not_go_while_an_answer_may_be_asked_for_again() {
    let mut state = State::new(RegionId(0), 1);
    assert_eq!(asks(&mut state, 1, 1, Op::Increment { by: 1 }), Outcome::Count(1));
    let release = || Op::Release { to: RegionId(1), leaves_area: false };
    assert_eq!(run(&mut state, T, "s", release()), Outcome::Refused(Refusal::Busy));
    let mut again = restored(&state);
    assert_eq!(run(&mut again, T, "s", release()), Outcome::Refused(Refusal::Busy));
    assert_eq!((state.askers(&key("s")), state.askers(&key("{s}other"))), (vec![9], vec![]));
    // The sender's next request says what it has received; so does a delayed copy of an old request, which has no
    // other effect.
    assert_eq!(asks(&mut state, 0, 2, Op::Destroy), Outcome::Refused(Refusal::Gone));
    assert_eq!(value(&state, T, "s").as_deref(), Some("1"));
    assert!(state.askers(&key("s")).is_empty());
    assert_eq!(
        run(&mut state, T, "s", Op::Release { to: RegionId(0), leaves_area: false }),
        Outcome::Nothing,
        "it is there"
    );
    let Outcome::Written { version, .. } = run(&mut state, T, "s", release()) else { panic!("it goes") };
    assert_eq!((version.epoch, version.home_epoch), (1, 0));
    assert_eq!(run(&mut state, T, "s", release()), Outcome::Refused(Refusal::Elsewhere { home: RegionId(1) }));
    assert_eq!(run(&mut state, T, "none", release()), Outcome::Refused(Refusal::Gone));
}

/// A region that has frozen the session for a move to region 1.
fn frozen() -> (State, PendingMove) {
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "s", set("v", Expiry::After { ms: 10 }));
    run(&mut state, T + 1, "s", Op::Release { to: RegionId(1), leaves_area: false });
    let (_, pending) = state.pending_moves().next().expect("a move");
    (state, pending)
}

#[test]
fn a_frozen_session_is_neither_served_nor_expired() {
    let (state, pending) = frozen();
    let mut state = restored(&state);
    assert_eq!(Vec::from_iter(state.pending_moves()), [(&key("s"), pending)]);
    for op in [set("w", Expiry::Default), Op::Touch, Op::Destroy] {
        assert_eq!(run(&mut state, T + 2, "s", op), Outcome::Refused(Refusal::Elsewhere { home: RegionId(1) }));
    }
    let at_home = Query::GetAtHome { key: key("s"), projection: Projection::Whole };
    assert_eq!(ask(&state, T + 2, &at_home), Answer::Elsewhere(RegionId(1)));
    assert_eq!(state.due(T + 99, 9), []);
}

#[test]
fn confirmations_of_a_move_count_for_one_epoch() {
    let (mut state, pending) = frozen();
    run(&mut state, T + 2, "any", Op::Promise { home: RegionId(0), epoch: 5, holders: [RegionId(0)].into() });
    assert_eq!(state.pending_moves().count(), 0);
    run(&mut state, T + 3, "any", Op::Assume { home: RegionId(0), epoch: 5 });
    assert_eq!(run(&mut state, T + 4, "s", Op::CommitMove { pending }), Outcome::Nothing);

    // A successor arrives at the same record as the primary that froze the session.
    let [first, successor] = [frozen().0, state].map(|mut state| commit_moves(&mut state, T + 5).remove(0).record);
    assert_eq!((first.home, first.version.home_epoch, first.is_frozen()), (RegionId(1), 1, false));
    assert_eq!(*first, *successor);
}

#[test]
fn a_clear_destroys_a_frozen_session_and_so_ends_its_move() {
    let (mut state, pending) = frozen();
    let clear = Op::Clear { namespace: NAMESPACE, before: T + 2, count_max: 9, homes: Vec::new() };
    assert_eq!(run(&mut state, T + 2, "any", clear), Outcome::Count(1));
    assert_eq!(run(&mut state, T + 3, "s", Op::CommitMove { pending }), Outcome::Nothing);
    assert_eq!(value(&state, T + 3, "s"), None);
}

#[test]
fn the_check_after_a_clear_finds_a_session_that_both_primaries_missed() {
    let mut world = World::new([1, 2, 3]);
    world.does(0, "s", set("v", Expiry::Default));
    world.does(0, "s", Op::Release { to: RegionId(1), leaves_area: false });
    let clear = |world: &mut World, count_max| {
        let op = Op::Clear { namespace: NAMESPACE, before: T + 99, count_max, homes: Vec::new() };
        [0, 1].map(|region| world.does(region, "any", op.clone()))
    };
    assert_eq!(clear(&mut world, 9), [Outcome::Count(0), Outcome::Count(0)]);
    assert_eq!(clear(&mut world, 0), [Outcome::Nothing, Outcome::Count(0)]);
    world.pull_all();
    assert_eq!(clear(&mut world, 9), [Outcome::Count(0), Outcome::Count(1)]);
    world.pull_all();
    assert_eq!(clear(&mut world, 0), [Outcome::Count(0), Outcome::Count(0)]);
}
