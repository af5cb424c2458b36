use super::*;
use crate::{
    Body, Command, Condition, Expiry, Fields, Incarnation, Kind, Life, NamespaceId, Op, Owner, RecordLife, RegionId,
    State, Version, command::ExpireCondition, policy::Policy,
};
use proptest::{collection, option, prelude::*, sample::select};
use std::cell::Cell;

thread_local! {
    /// How many records this thread has unpacked.
    pub static UNPACKED: Cell<usize> = const { Cell::new(0) };
}

/// Namespaces that differ by 4096 give an id the same position.
fn keys() -> impl Strategy<Value = Key> {
    (0..3_u32, 1..5_u8).prop_map(|(namespace, id)| Key::new(NamespaceId(namespace << 12), &[id]).expect("a key"))
}

fn texts() -> impl Strategy<Value = Box<[u8]>> {
    (any::<u8>(), prop_oneof![6 => 0..9_usize, 1 => 600..800_usize])
        .prop_map(|(byte, length)| vec![byte; length].into())
}

fn records() -> impl Strategy<Value = Record> {
    let numbers = collection::vec((any::<u64>(), 0..64).prop_map(|(bits, shift)| bits >> shift), 15);
    let kinds = select(vec![Kind::String, Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List]);
    let pairs = || collection::btree_map(texts(), texts(), 0..3);
    (numbers, kinds, 0..5, option::of((texts(), pairs())), option::of(pairs())).prop_map(
        |(n, kind, life, owner, pairs)| Record {
            incarnation: Incarnation { stamp: n[0], region: RegionId(n[1] as u16) },
            version: Version { epoch: n[2] as u32, home_epoch: n[3] as u32, sequence: n[4] },
            home: RegionId(n[5] as u16),
            kind,
            life: match life {
                0 | 1 => Life::Dead { at: n[6], collect_at: n[7], expired: life == 1 }.into(),
                2 => RecordLife::moving_to(RegionId(3)),
                _ => Life::Live.into(),
            },
            written: n[8],
            idle_timeout_ms: n[9],
            idle_deadline: n[10],
            absolute_deadline: n[11],
            ban: None,
            owner: owner
                .map(|(user, labels)| Box::new(Owner { user, revocation_epoch: n[12], labels, ..Owner::default() })),
            body: pairs
                .map_or(Body::Cold { bytes: n[13], field_count: n[14] }, |pairs| Body::Hot(Fields::from_pairs(pairs))),
        },
    )
}

proptest! {
    #[test]
    fn records_behave_like_an_ordered_map(steps in collection::vec((keys(), option::weighted(0.8, records()), keys(), keys()), 1..40)) {
        let (mut records, mut model) = (Records::default(), BTreeMap::new());
        for (key, record, probe, key_after) in steps {
            if probe.id() < key.id() {
                records.focus(&probe);
            }
            match record.map(Arc::new) {
                Some(record) => prop_assert_eq!(records.insert(&key, record.clone()), model.insert(key, record)),
                None => prop_assert_eq!(records.remove(&key), model.remove(&key)),
            }
            prop_assert_eq!(records.get(&probe), model.get(&probe).cloned());
            let times = model.get(&probe).map(|record| Record { owner: None, ..record.with_body(NO_BODY) });
            prop_assert_eq!(records.times(&probe).map(|(times, _)| times), times);
            records.focus(&key_after);
            prop_assert_eq!(records.get(&probe), model.get(&probe).cloned());
            prop_assert_eq!((records.len(), records.contains_key(&probe)), (model.len(), model.contains_key(&probe)));
            let all = || model.clone().into_iter();
            prop_assert!(records.range(..&probe).eq(all().filter(|(key, _)| *key < probe)));
            prop_assert!(records.range((Bound::Excluded(&probe), Bound::Unbounded)).eq(all().filter(|(key, _)| *key > probe)));
            prop_assert!(records.at(probe.position()).eq(all().filter(|(key, _)| key.position() == probe.position())));
        }
        for (key, record) in &model {
            prop_assert_eq!(records.home_and_version(key), Some((record.home, crate::key_leases::version_of(record))));
        }
        let loaded = Records::from_iter(records.iter().map(|(key, record)| (key, Arc::unwrap_or_clone(record))));
        prop_assert!(loaded.iter().eq(model));
    }
}

#[test]
fn a_typical_session_fits_the_allocators_class_of_224_bytes() {
    let (mut state, key) = (State::new(RegionId(0), 1), Key::new(NamespaceId(0), &[b's'; 37]).expect("a key"));
    for stamp in [1_800_000_000_000, 1_800_003_600_000] {
        let expiry = Expiry::After { ms: 86_400_000 };
        let set = Op::Set { value: [b'v'; 150].into(), expiry, condition: Condition::Always, get: false, owner: None };
        state.apply(stamp, Command::new(key.clone(), Policy::default().rules(false), set), &mut Vec::new());
    }
    assert!(state.records.find_packed(&key).is_some_and(|(packed, _)| packed.len() <= 224));
}

#[test]
fn a_write_unpacks_its_record_once_and_reuses_its_memory() {
    const STAMP: Stamp = 1_800_000_000_000;
    let expiry = Expiry::After { ms: 86_400_000 };
    let set = || Op::Set { value: [b'v'; 150].into(), expiry, condition: Condition::Always, get: false, owner: None };
    let [key, other] = [b"a", b"b"].map(|id| Key::new(NamespaceId(0), id).expect("a key"));
    let command = |key: &Key, op| Command::new(key.clone(), Policy::default().rules(false), op);
    // A region of a cluster does more for each write than one that is alone.
    for epoch in [crate::control::EPOCH_ALONE, 5] {
        for op in [set(), Op::Touch, Op::SetExpiry { expiry, condition: ExpireCondition::Always }] {
            let mut state = State::new(RegionId(0), epoch);
            for key in [&key, &other] {
                state.apply(STAMP, command(key, set()), &mut Vec::new());
            }
            let memory = |state: &State| state.records.find_packed(&key).expect("packed").0.name().as_ptr();
            let (before, mut effects) = (memory(&state), Vec::new());
            UNPACKED.set(0);
            state.times_of(&key).expect("a record");
            state.apply(STAMP + 1, command(&key, op), &mut effects);
            assert_eq!((effects.len(), UNPACKED.get(), memory(&state)), (1, 1, before));
        }
    }
}
