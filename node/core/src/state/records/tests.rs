use super::*;
use crate::{
    Body, Command, Condition, Expiry, Fields, Incarnation, Kind, Life, NamespaceId, Op, Owner, RecordLife, RegionId,
    Rules, State, Version,
    change_feed::{Feed, FeedId},
    command::ExpireCondition,
    logins::LoginRules,
    policy::Policy,
    state::{Edition, index::Index},
};
use proptest::{collection, option, prelude::*, sample::select};
use std::cell::Cell;

thread_local! {
    /// How many records this thread has unpacked.
    pub static UNPACKED: Cell<usize> = const { Cell::new(0) };
    /// Makes extensions unpack their records, for comparison.
    pub static HIDES_HEADERS: Cell<bool> = const { Cell::new(false) };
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
fn a_save_unpacks_its_record_once_an_extension_never_and_both_reuse_its_memory() {
    const STAMP: Stamp = 1_800_000_000_000;
    let expiry = Expiry::After { ms: 86_400_000 };
    let [key, other] = [b"a", b"b"].map(|id| Key::new(NamespaceId(0), id).expect("a key"));
    let logins = LoginRules { lifetime_ms: 1 << 30, records_logins: true, ..LoginRules::default() };
    let command = |key: &Key, op| Command::new(key.clone(), Rules { logins, ..Policy::default().rules(false) }, op);
    // A region of a cluster does more for each write than one that is alone.
    for (epoch, user) in [(crate::control::EPOCH_ALONE, ""), (5, ""), (5, "ann")] {
        let set = || save(150, user, expiry);
        let extend =
            Op::Extend { version: Version { epoch, home_epoch: 0, sequence: 1 }, deadline: STAMP + 86_400_001 };
        let expire = Op::SetExpiry { expiry, condition: ExpireCondition::Always };
        for (op, unpacked) in [(set(), 1), (Op::Touch, 0), (extend, 0), (expire, 0)] {
            let mut state = State::new(RegionId(0), epoch);
            for key in [&key, &other] {
                state.apply(STAMP, command(key, set()), &mut Vec::new());
            }
            state.records.with_sums(key.slot(), &state.residency, |_| ());
            let memory = |state: &State| state.records.find_packed(&key).expect("packed").0.name().as_ptr();
            let (before, mut effects) = (memory(&state), Vec::new());
            UNPACKED.set(0);
            state.times_of(&key).expect("a record");
            state.apply(STAMP + 1, command(&key, op), &mut effects);
            let counts = (effects.len(), memory(&state));
            Feed::new(FeedId(1), 1 << 20).push(1, STAMP + 1, effects);
            assert_eq!((counts, UNPACKED.get()), ((1, before), unpacked));
        }
    }
}

fn save(bytes: usize, user: &str, expiry: Expiry) -> Op {
    let labels = [(b"device"[..].into(), b"phone"[..].into())].into();
    let owner =
        (!user.is_empty()).then(|| Box::new(Owner { user: user.as_bytes().into(), labels, ..Owner::default() }));
    Op::Set { value: vec![b'v'; bytes].into(), expiry, condition: Condition::Always, get: false, owner }
}

/// Writes to a few sessions under rules that keep changing, each with the time since the one before.
fn histories() -> impl Strategy<Value = Vec<(u64, Command)>> {
    let keys = || select(vec!["{t}a", "{t}b"]).prop_map(crate::samples::key);
    let expiries = || {
        let after = select(vec![100, 70_000, 4_000_000]).prop_map(|ms| Expiry::After { ms });
        prop_oneof![6 => after, 1 => select(vec![Expiry::Never, Expiry::Keep, Expiry::Default, Expiry::At { ms: 5 }])]
    };
    let conditions = select(vec![ExpireCondition::Always, ExpireCondition::IfLater, ExpireCondition::IfEarlier]);
    let fields = Fields::from_slices(vec![(b"name", b"value"), (b"other", b"")]);
    let ops = prop_oneof![
        4 => (0..99_usize, select(vec!["", "ann", "bob"]), expiries()).prop_map(|(bytes, user, at)| save(bytes, user, at)),
        1 => Just(Op::HashSet { fields, only_new: false }),
        8 => (expiries(), conditions).prop_map(|(expiry, condition)| Op::SetExpiry { expiry, condition }),
        2 => Just(Op::Touch),
        1 => (0..500_u64).prop_map(|age_ms| Op::LateTouch { timeout_ms: 70_000, age_ms }),
        1 => Just(Op::Destroy),
        1 => keys().prop_map(|to| Op::Rename { to, replace: true }),
        1 => Just(Op::NameUser { user: b"bob"[..].into(), labels: Fields::new() }),
        1 => Just(Op::Revoke { user: b"ann"[..].into(), epoch: 1, count_max: 0 }),
    ];
    let rules = (select(vec![0, 60_000, 9_000_000]), any::<[bool; 4]>()).prop_map(|(lifetime_ms, flags)| {
        let [protects_logouts, reads_users, records_logins, absolute_moves] = flags;
        let logins = LoginRules { lifetime_ms, protects_logouts, reads_users, records_logins, end_cause: None };
        Rules { logins, absolute_moves, ..Policy::default().rules(false) }
    });
    let commands = (keys(), rules, ops, option::weighted(0.2, 1_000_000..1_300_000_u64))
        .prop_map(|(key, rules, op, touched)| Command { touched, ..Command::new(key, rules, op) });
    collection::vec((select(vec![0, 1, 150, 20_000]), commands), 1..40)
}

/// All that can be seen of a history, step by step.
fn observe(history: &[(u64, Command)], edition: Edition, hides_headers: bool) -> Vec<String> {
    HIDES_HEADERS.set(hides_headers);
    let (mut state, mut stamp) = (State::new(RegionId(0), 1), 1_000_000);
    state.edition = edition;
    let steps = history.iter().map(|(after_ms, command)| {
        let (key, mut effects) = (&command.key, Vec::new());
        stamp += after_ms;
        let outcome = state.apply(stamp, command.clone(), &mut effects);
        assert_eq!(state.index, Index::of(&state.records));
        let sums = state.records.with_sums(key.slot(), &state.residency, <[Sum]>::to_vec);
        let unsaved = Vec::from_iter(state.take_unsaved().iter().map(|(_, change)| (change.record, change.body)));
        state.saved();
        let seen = format!("{outcome:?} {effects:?} {:?} {sums:?} {unsaved:?}", state.records.get_with_use(key));
        state.record(key).inspect(|record| _ = state.note_touch(key, record, stamp + 80_000));
        if *after_ms == 1 {
            state.evict_fields(u64::MAX, 9);
        }
        seen
    });
    let steps = steps.collect();
    HIDES_HEADERS.set(false);
    steps
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn an_extension_in_place_equals_one_of_the_whole_record(
        history in histories(),
        edition in select(vec![Edition::Format11, Edition::Format14, Edition::Format15, Edition::Format15]),
    ) {
        for (in_place, whole) in observe(&history, edition, false).into_iter().zip(observe(&history, edition, true)) {
            prop_assert_eq!(in_place, whole);
        }
    }
}
