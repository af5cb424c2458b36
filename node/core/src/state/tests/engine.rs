//! A state whose fields are evicted and loaded again behaves like one that keeps them all in memory.

use super::{T, any_history, bytes, command, key, patch, replay, run, set};
use crate::{Body, Command, Expiry, Fields, Key, Kind, Op, Record, RegionId, State, state::Changes};
use proptest::prelude::*;
use std::{collections::BTreeMap, sync::Arc};

/// An in-memory engine with what the state has saved: records and fields.
#[derive(Default)]
struct Shelf {
    heads: BTreeMap<Key, Record>,
    bodies: BTreeMap<Key, Fields>,
}

impl Shelf {
    fn save(&mut self, state: &mut State) {
        self.write(&state.take_unsaved());
        state.saved();
    }

    fn write(&mut self, changes: &Changes) {
        for (key, change) in changes.iter() {
            let Some(record) = &change.record else {
                self.heads.remove(&key);
                self.bodies.remove(&key);
                continue;
            };
            let body = Body::Cold { bytes: record.body_bytes(), field_count: record.field_count() };
            self.heads.insert(key.clone(), Record { body, ..(**record).clone() });
        }
        for (key, change) in changes.of_fields() {
            self.bodies.extend(change.record.as_deref().and_then(Record::fields).map(|fields| (key, fields.clone())));
        }
    }

    fn warm(&self, state: &mut State, command: &Command) {
        for session in state.cold_for_commands([command]) {
            state.restore_fields(&session, self.bodies[&session.key].clone());
        }
        assert_eq!(state.cold_for_commands([command]), []);
    }

    fn record(&self, key: &Key) -> Record {
        Record { body: Body::Hot(self.bodies[key].clone()), ..self.heads[key].clone() }
    }
}

fn save(state: &mut State) {
    Shelf::default().save(state);
}

fn chill(state: &mut State) {
    // Two rounds, because the first one skips records that were used.
    state.evict_fields(u64::MAX, 2 * state.record_count() + 2);
}

proptest! {
    #[test]
    fn going_cold_changes_no_outcome_and_loses_nothing(history in any_history(), save_every in 1_usize..4) {
        let (kept, outcomes, _) = replay(&history);
        let (mut state, mut shelf) = (State::new(RegionId(0), 1), Shelf::default());
        for (step, (stamp, command)) in history.into_iter().enumerate() {
            shelf.warm(&mut state, &command);
            prop_assert_eq!(&state.apply(stamp, command, &mut Vec::new()), &outcomes[step]);
            if step % save_every == 0 {
                shelf.save(&mut state);
            }
            chill(&mut state);
        }
        shelf.save(&mut state);
        chill(&mut state);
        prop_assert_eq!(state.hot_bytes(), 0);
        prop_assert_eq!(state.meta(), kept.meta());
        prop_assert_eq!(state.record_count(), shelf.heads.len());
        for (key, record) in kept.records(None) {
            prop_assert_eq!(&*record, &shelf.record(&key));
        }
        let again = State::restore(state.meta(), shelf.heads.clone());
        prop_assert_eq!(&again.index, &kept.index);
    }
}

#[test]
fn what_could_not_be_saved_is_unsaved_again_and_later_changes_win() {
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "a", set("1", Expiry::Default));
    run(&mut state, T, "b", set("1", Expiry::Default));
    let taken = state.take_unsaved();
    assert_eq!((taken.iter().count(), state.unsaved_bytes()), (2, 0));
    chill(&mut state);
    assert_eq!(state.warmth.cold, 0, "nothing that is not durable goes cold");
    run(&mut state, T, "b", set("2", Expiry::Default));
    state.not_saved();
    let taken = BTreeMap::from_iter(state.take_unsaved().iter());
    let value = |id: &str| match &taken[&key(id)].record.as_ref().expect("a record").body {
        Body::Hot(fields) => fields.get(b"").map(<[u8]>::to_vec),
        Body::Cold { .. } => None,
    };
    assert_eq!((value("a").as_deref(), value("b").as_deref()), (Some(&b"1"[..]), Some(&b"2"[..])));
    assert!(taken.values().all(|change| change.body));
}

#[test]
fn the_hand_passes_what_was_used_lately() {
    let mut state = State::new(RegionId(0), 1);
    for number in 0..100 {
        run(&mut state, T, &format!("id{number}"), set(&"x".repeat(100), Expiry::Default));
    }
    save(&mut state);
    assert_eq!(state.evict_fields(u64::MAX, 100), 0, "all were just written");
    run(&mut state, T, "id7", crate::Op::Touch);
    save(&mut state);
    let all = state.hot_bytes();
    assert!(state.evict_fields(all / 2, 1000) >= all / 2);
    assert!(!state.record(&key("id7")).expect("a record").is_cold());
}

fn with_unsaved_sessions(count: usize) -> State {
    let mut state = State::new(RegionId(0), 1);
    for number in 0..count {
        run(&mut state, T, &format!("id{number}"), set(&"x".repeat(100), Expiry::Default));
    }
    state
}

#[test]
fn an_eviction_that_finds_only_unsaved_sessions_gives_up_early() {
    for (grown_bytes, looks) in [(0, 16), (1_024, 80)] {
        let mut state = with_unsaved_sessions(3_000);
        state.evict_after_growth(u64::MAX, grown_bytes);
        let passed = state.records.last_uses(0).filter(|(_, last_use)| !last_use.take()).count();
        assert_eq!(passed, looks);
    }
}

#[test]
fn an_eviction_goes_on_while_it_frees_memory() {
    let mut state = with_unsaved_sessions(1_000);
    save(&mut state);
    assert_eq!(state.evict_fields(u64::MAX, 1_000), 0, "all were just written");
    state.evict_after_growth(u64::MAX, 0);
    assert_eq!(state.hot_bytes(), 0);
}

#[test]
fn eviction_keeps_up_with_large_sessions_among_many_cold_ones() {
    const SESSIONS: u64 = 10_000;
    let mut state = with_unsaved_sessions(SESSIONS as usize);
    save(&mut state);
    chill(&mut state);
    for number in 0..500 {
        let before = state.hot_bytes();
        run(&mut state, T, &format!("id{number}"), set(&"x".repeat(8_000), Expiry::Default));
        save(&mut state);
        state.evict_after_growth(u64::MAX, state.hot_bytes() - before);
        assert!(state.hot_bytes() <= 32 * SESSIONS, "{} bytes after {number} saves", state.hot_bytes());
    }
}

#[test]
fn fields_that_were_fetched_for_an_earlier_body_are_not_believed() {
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "s", set("old", Expiry::Default));
    save(&mut state);
    chill(&mut state);
    let needs = state.cold_for_commands([&command("s", patch("a", "1"))]);
    assert_eq!(needs.len(), 1);
    let overwrite = set("new", Expiry::Default);
    assert_eq!(state.cold_for_commands([&command("s", overwrite.clone())]), [], "an overwrite needs no fields");
    run(&mut state, T, "s", overwrite);
    save(&mut state);
    chill(&mut state);
    state.restore_fields(&needs[0], Fields::value(bytes("old")));
    assert!(state.record(&key("s")).expect("a record").is_cold());
    let record: &Arc<Record> = &state.record(&key("s")).expect("a record");
    assert_eq!(record.body_bytes(), 5);
}

#[test]
fn what_is_held_stays_however_little_memory_there_is() {
    let mut state = State::new(RegionId(0), 1);
    for id in ["a", "b"] {
        run(&mut state, T, id, set("1", Expiry::Default));
    }
    save(&mut state);
    state.pin_fields([key("a")]);
    chill(&mut state);
    assert_eq!([key("a"), key("b")].map(|key| state.record(&key).expect("a record").is_cold()), [false, true]);
    state.unpin_fields();
    chill(&mut state);
    assert_eq!(state.warmth.cold, 2);
}

#[test]
fn fields_are_loaded_for_a_slot_that_the_same_entry_begins_to_serve() {
    let (mut state, mut shelf, key) = (State::new(RegionId(0), 1), Shelf::default(), key("a"));
    let count = command("a", crate::Op::Increment { by: 1 });
    state.apply(T, count.clone(), &mut Vec::new());
    shelf.save(&mut state);
    chill(&mut state);
    let record = state.records.remove(&key).filter(|record| record.is_cold()).expect("it is on disk only");
    state.slots.aside.insert(&key.clone(), record);
    shelf.warm(&mut state, &count);
    assert!(!state.slots.aside.get(&key).expect("a record").is_cold());
}

#[derive(Clone, Debug)]
enum Step {
    /// A key, and a string of so many bytes; or else a large hash.
    Save(&'static str, Option<usize>),
    Extend(&'static str),
    Forget(&'static str),
    /// Whether the checkpoint that is in progress has succeeded. The next one begins.
    Checkpoint(bool),
}

fn steps() -> impl Strategy<Value = Step> {
    let id = || prop::sample::select(vec!["a", "b"]);
    prop_oneof![
        (id(), prop::option::weighted(0.8, prop::sample::select(vec![1, 2, 900])))
            .prop_map(|(id, bytes)| Step::Save(id, bytes)),
        id().prop_map(Step::Extend),
        id().prop_map(Step::Forget),
        any::<bool>().prop_map(Step::Checkpoint),
    ]
}

proptest! {
    #[test]
    fn checkpoints_get_the_last_change_however_records_grow_shrink_and_vanish(steps in prop::collection::vec(steps(), 0..30)) {
        let (mut state, mut shelf) = (State::new(RegionId(0), 1), Shelf::default());
        let (mut taken, mut expected) = (state.take_unsaved(), BTreeMap::new());
        for (number, step) in (0_u8..).zip(steps.into_iter().chain([false, true].map(Step::Checkpoint))) {
            let (stamp, expiry) = (T + u64::from(number), Expiry::After { ms: 60_000 });
            match step {
                Step::Save(id, size) => {
                    let (kind, fields) = match size {
                        Some(size) => (Kind::String, Fields::value(vec![number; size].into())),
                        None => (Kind::Hash, Fields::from_slices(vec![(b"x", &[number; 9_000]), (b"y", b"")])),
                    };
                    run(&mut state, stamp, id, Op::Restore { kind, fields, expiry, replace: true });
                }
                Step::Extend(id) => _ = run(&mut state, stamp, id, Op::SetExpiry { expiry, condition: Default::default() }),
                Step::Forget(id) => state.forget(&key(id)),
                Step::Checkpoint(has_succeeded) => {
                    if has_succeeded {
                        for (key, change) in taken.iter().filter(|(_, change)| change.body) {
                            let had_blocks = shelf.heads.get(&key).is_some_and(Record::is_large);
                            let base = taken.of_large_sessions().find(|(of, _)| **of == key).and_then(|(_, it)| it.base.clone());
                            prop_assert_eq!((base.is_some(), change.base.is_some()), (had_blocks, had_blocks));
                        }
                        shelf.write(&taken);
                        state.saved();
                        prop_assert_eq!(&BTreeMap::from_iter(shelf.heads.keys().map(|key| (key.clone(), Arc::new(shelf.record(key))))), &expected);
                    } else {
                        state.not_saved();
                    }
                    (taken, expected) = (state.take_unsaved(), state.records(None).collect());
                }
            }
            for (key, record) in Vec::from_iter(state.records(None)) {
                prop_assert!(!state.unsaved.has_saved(&key) || *record == shelf.record(&key));
            }
        }
    }
}

#[test]
fn saving_the_same_sessions_again_brings_on_no_checkpoint() {
    let mut state = with_unsaved_sessions(5_000);
    let once = state.unsaved_bytes();
    for (number, bytes) in (0..5_000).flat_map(|number| [(number, 50), (number, 99)]) {
        run(&mut state, T, &format!("id{number}"), set(&"y".repeat(bytes), Expiry::Default));
    }
    assert_eq!(state.unsaved_bytes(), once);
}

#[test]
fn keys_that_share_a_position_one_after_the_other_are_both_saved() {
    // Namespaces that differ by 4096 give an id the same position.
    let [first, second] = [0, 4_096].map(|namespace| Key::new(crate::NamespaceId(namespace), b"a").expect("a key"));
    let (mut state, mut shelf) = (State::new(RegionId(0), 1), Shelf::default());
    let write = |key: &Key, op| Command { key: key.clone(), ..command("a", op) };
    state.apply(T, write(&first, set(&"x".repeat(900), Expiry::Default)), &mut Vec::new());
    shelf.save(&mut state);
    chill(&mut state);
    // It is packed while its value is on disk, and frees the position when that is loaded.
    state.apply(T + 1, write(&first, Op::Touch), &mut Vec::new());
    shelf.warm(&mut state, &write(&first, Op::Increment { by: 1 }));
    state.apply(T + 1, write(&second, set("2", Expiry::Default)), &mut Vec::new());
    shelf.save(&mut state);
    assert_eq!([&first, &second].map(|key| shelf.heads[key].written), [T + 1; 2]);
}
