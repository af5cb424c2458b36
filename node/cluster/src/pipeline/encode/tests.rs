//! Whatever clients do, they get the same answers from sessions that are hidden as from plain ones.

use super::{
    contents::{has_contents, is_computed},
    envelope::EnvelopeError,
    forms::Forms,
    key_ring::Keys,
    prepared::{Plan, answering},
};
use crate::backend::asking::as_session;
use base64::{Engine, engine::general_purpose::STANDARD};
use proptest::prelude::*;
use sojourn_core::{
    Answer, Body, Command, Condition, Expiry, Fields, Key, Kind, NamespaceId, Op, Outcome, Projection, Query, Refusal,
    RegionId, Rules, Stamp, State, Version, View,
    command::{ListEnd, ScoreRules},
    policy::{Envelope, Namespace, Policy},
    region::RegionState,
    stored_form::is_stored,
};
use sojourn_storage::env::Random;
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

const HERE: RegionId = RegionId(0);
const NAMESPACE: NamespaceId = NamespaceId(3);
const BEGIN: Stamp = 1_800_000_000_000;
const IDS: [&str; 3] = ["{t}a", "{t}b", "{t}c"];

/// What is never to be seen in a hidden session.
const SECRET: &str = "SECRET";

struct Counter(AtomicU64);

impl Random for Counter {
    fn next_u64(&self) -> u64 {
        self.0.fetch_add(1, Relaxed)
    }
}

fn key(id: &str) -> Key {
    Key::new(NAMESPACE, id.as_bytes()).expect("an id")
}

fn policy(compress: bool, seal: bool) -> Policy {
    let envelope = Envelope { compress, seal, key: "k".to_owned(), is_used: true };
    Policy { envelope, size_bytes_max: 4_000, ..Policy::default() }
}

/// A session as a shard has it.
fn stored(state: &State, now: Stamp, key: &Key) -> Option<Box<View>> {
    let query = Query::Get { key: key.clone(), projection: Projection::Whole };
    as_session(Ok(state.query(now, &|_, _| None, &query).0)).expect("a record")
}

/// A shard whose clients speak through the encode stage.
struct Hidden {
    state: State,
    region: RegionState,
    keys: Keys,
    random: Counter,
}

impl Hidden {
    fn new(policy: Policy) -> Self {
        let mut region = RegionState::default();
        region.namespaces.insert(NAMESPACE, Namespace { id: NAMESPACE, name: "shop".to_owned(), policy });
        let keys = Keys::parse(&format!("k {}", STANDARD.encode([5; 32]))).expect("a ring");
        Self { state: State::new(HERE, 1), region, keys, random: Counter(AtomicU64::new(1)) }
    }

    fn forms(&self) -> Forms<'_> {
        Forms::of(&self.region, NAMESPACE, &self.keys, &self.random).expect("its forms")
    }

    fn read(&self, now: Stamp, key: &Key) -> Option<Box<View>> {
        let answer = Answer::Record(stored(&self.state, now, key));
        as_session(Ok(self.forms().open_answer(key, answer).expect("opened"))).expect("a record")
    }

    /// As the pipeline does it, without a region.
    fn write(&mut self, now: Stamp, mut command: Command) -> Outcome {
        let forms = Forms::of(&self.region, NAMESPACE, &self.keys, &self.random).expect("its forms");
        if !is_computed(&mut command.op) {
            forms.cover(&command.key, &mut command.op).expect("covered");
            let shown: Vec<Key> = match &command.op {
                Op::Exec { steps, .. } => steps.iter().map(|(key, _)| key.clone()).collect(),
                _one => vec![command.key.clone()],
            };
            let outcome = self.state.apply(now, command, &mut Vec::new());
            return forms.open_outcome(&shown, outcome).expect("opened");
        }
        let (mut keys, mut used) = (Vec::new(), BTreeSet::new());
        command.push_keys(&mut keys);
        let keys: BTreeSet<Key> = keys.into_iter().cloned().collect();
        loop {
            let sessions = keys.iter().map(|key| (key.clone(), self.read(now, key))).collect();
            let mut plan = Plan::new(&forms, &command, sessions, &used, (HERE, now)).expect("a plan");
            if !plan.must_be_written() {
                return plan.outcome(&[]);
            }
            let (seen, steps) = (std::mem::take(&mut plan.seen), std::mem::take(&mut plan.steps));
            let shown = answering(&steps);
            let written = Command { op: Op::Prepared { seen, steps }, ..command.clone() };
            let logged = match self.state.apply(now, written, &mut Vec::new()) {
                Outcome::Refused(Refusal::UsedBefore { keys }) => {
                    used.extend(keys);
                    continue;
                }
                logged => forms.open_outcome(&shown, logged).expect("opened"),
            };
            let Outcome::Many(logged) = logged else { panic!("not written") };
            return plan.outcome(&logged);
        }
    }
}

fn command(id: &str, op: Op) -> Command {
    let rules = policy(false, false).rules(false);
    Command::new(key(id), rules, op)
}

/// A view without what depends on how a session is stored: the numbers of versions, and sizes.
fn bare(view: &mut View) {
    (view.version, view.bytes) = (Version::default(), 0);
}

fn comparable(outcome: Outcome) -> Outcome {
    match outcome {
        Outcome::Record(Some(mut view)) => {
            bare(&mut view);
            Outcome::Record(Some(view))
        }
        Outcome::Refused(Refusal::Conflict { mut current }) => {
            bare(&mut current);
            Outcome::Refused(Refusal::Conflict { current })
        }
        Outcome::Written { incarnation, deadline, .. } => {
            Outcome::Written { incarnation, version: Version::default(), deadline }
        }
        Outcome::Many(outcomes) => Outcome::Many(outcomes.into_iter().map(comparable).collect()),
        other => other,
    }
}

fn any_value() -> impl Strategy<Value = Box<[u8]>> {
    let long = format!("{SECRET} that repeats itself, ").repeat(60);
    let value = |text: &str| Just(Box::<[u8]>::from(text.as_bytes()));
    prop_oneof![value("5"), value("-2.5"), value(""), value(SECRET), value(&long)]
}

fn any_name() -> impl Strategy<Value = Box<[u8]>> {
    let name = |name: &str| Just(Box::<[u8]>::from(name.as_bytes()));
    prop_oneof![name("f"), name("g"), name("")]
}

fn any_fields() -> impl Strategy<Value = Fields> {
    proptest::collection::vec((any_name(), any_value()), 0..3).prop_map(Fields::from_pairs)
}

fn any_expiry() -> impl Strategy<Value = Expiry> {
    prop_oneof![
        Just(Expiry::Keep),
        Just(Expiry::Default),
        Just(Expiry::Never),
        Just(Expiry::After { ms: 3 }),
        Just(Expiry::After { ms: 100_000 }),
        Just(Expiry::At { ms: 1 }),
    ]
}

fn any_id() -> impl Strategy<Value = Key> {
    prop_oneof![Just(IDS[0]), Just(IDS[1]), Just(IDS[2])].prop_map(key)
}

fn any_string_op() -> BoxedStrategy<Op> {
    let condition = prop_oneof![Just(Condition::Always), Just(Condition::IfAbsent), Just(Condition::IfPresent)];
    prop_oneof![
        (any_value(), any_expiry(), condition, any::<bool>()).prop_map(|(value, expiry, condition, get)| Op::Set {
            value,
            expiry,
            condition,
            get,
            owner: None
        }),
        any_value().prop_map(|value| Op::Append { value }),
        (0_u64..30, any_value()).prop_map(|(offset, value)| Op::SetRange { offset, value }),
        any::<i8>().prop_map(|by| Op::Increment { by: by.into() }),
        Just(Op::IncrementFloat { by: 0.5 }),
        Just(Op::GetDelete),
        any_expiry().prop_map(|expiry| Op::GetExpire { expiry }),
        any_value().prop_map(|value| Op::CompareDelete { value }),
        (any_value(), any_expiry()).prop_map(|(value, expiry)| Op::CompareExpire { value, expiry }),
    ]
    .boxed()
}

fn any_hash_op() -> BoxedStrategy<Op> {
    let create =
        |(fields, expiry)| Op::Create { kind: Kind::Hash, fields, expiry, absolute_deadline: None, owner: None };
    let patch = |(set, name, expiry)| Op::Patch { set, remove: vec![name], if_version: None, expiry, owner: None };
    let login = |(to, set, name, expiry)| {
        let remove = vec![name];
        Op::Login { to, set, remove, if_version: None, expiry, owner: None }
    };
    prop_oneof![
        (any_fields(), any::<bool>()).prop_map(|(fields, only_new)| Op::HashSet { fields, only_new }),
        any_name().prop_map(|name| Op::HashRemove { names: vec![name] }),
        any_name().prop_map(|name| Op::HashIncrement { name, by: 3 }),
        any_name().prop_map(|name| Op::HashIncrementFloat { name, by: 0.25 }),
        (any_fields(), any_expiry()).prop_map(|(fields, expiry)| Op::Put {
            fields,
            if_version: None,
            expiry,
            owner: None
        }),
        (any_fields(), any_name(), any_expiry()).prop_map(patch),
        (any_id(), any_fields(), any_name(), Just(Expiry::Keep)).prop_map(login),
        (any_fields(), any_expiry()).prop_map(create),
    ]
    .boxed()
}

fn any_list_op() -> BoxedStrategy<Op> {
    let end = || prop_oneof![Just(ListEnd::Head), Just(ListEnd::Tail)];
    let elements = proptest::collection::vec(any_value(), 1..3);
    prop_oneof![
        (elements, end()).prop_map(|(elements, end)| Op::ListPush { elements, end, only_existing: false }),
        (0_u64..3, end()).prop_map(|(count, end)| Op::ListPop { count, end }),
        any_value().prop_map(|element| Op::ListSet { index: -1, element }),
        any_value().prop_map(|element| Op::ListRemove { element, count: 1 }),
        (any_value(), any_value()).prop_map(|(pivot, element)| Op::ListInsert { pivot, element, before: true }),
        (any_id(), end(), end()).prop_map(|(to, end, to_end)| Op::ListMove { to, end, to_end }),
        Just(Op::ListTrim { start: 0, stop: 2 }),
    ]
    .boxed()
}

fn any_other_op() -> BoxedStrategy<Op> {
    let member = || Box::<[u8]>::from(b"m".as_slice());
    let restore =
        |(value, expiry, replace)| Op::Restore { kind: Kind::String, fields: Fields::value(value), expiry, replace };
    prop_oneof![
        (any_id(), any::<bool>()).prop_map(|(to, replace)| Op::Rename { to, replace }),
        (any_id(), any::<bool>()).prop_map(|(to, replace)| Op::Copy { to, replace }),
        (any_value(), any_expiry(), any::<bool>()).prop_map(restore),
        Just(Op::Destroy),
        Just(Op::Touch),
        Just(Op::Read { projection: Projection::Whole }),
        Just(Op::SetAdd { members: vec![member()] }),
        Just(Op::SortedAdd { members: vec![(member(), 1.5)], rules: ScoreRules::default() }),
    ]
    .boxed()
}

fn any_single() -> BoxedStrategy<Op> {
    prop_oneof![3 => any_string_op(), 2 => any_hash_op(), 2 => any_list_op(), 2 => any_other_op()].boxed()
}

fn any_op() -> BoxedStrategy<Op> {
    let steps = proptest::collection::vec((any_id(), any_single()), 0..4);
    prop_oneof![4 => any_single(), 1 => steps.prop_map(|steps| Op::Exec { watched: Vec::new(), steps })].boxed()
}

proptest! {
    #[test]
    fn hidden_sessions_answer_as_plain_ones(
        compress in any::<bool>(),
        seal in any::<bool>(),
        ops in proptest::collection::vec((any_id(), any_op(), 0_u64..3), 1..25),
    ) {
        let (mut plain, mut hidden) = (State::new(HERE, 1), Hidden::new(policy(compress, seal)));
        let mut now = BEGIN;
        for (at, op, passed_ms) in ops {
            now += passed_ms;
            let asked = Command { key: at, ..command(IDS[0], op) };
            let expected = plain.apply(now, asked.clone(), &mut Vec::new());
            let shown = format!("{:?}", asked.op);
            prop_assert_eq!(comparable(hidden.write(now, asked)), comparable(expected), "{}", shown);
            for key in IDS.map(key) {
                let expected = stored(&plain, now, &key);
                let found = Outcome::Record(hidden.read(now, &key));
                prop_assert_eq!(comparable(found), comparable(Outcome::Record(expected)), "{}", shown);
            }
        }
        for (_, record) in hidden.state.records(None).filter(|_| seal) {
            let Body::Hot(fields) = &record.body else { panic!("not in memory") };
            prop_assert!(!has_contents(record.kind) || fields.iter().all(|(_, value)| is_stored(value)));
        }
    }
}

#[test]
fn a_node_without_the_key_takes_nothing_out() {
    let hidden = Hidden { keys: Keys::default(), ..Hidden::new(policy(false, true)) };
    let forms = hidden.forms();
    let refused = Err(EnvelopeError::NoKey("k".to_owned()));
    for mut op in [Op::GetDelete, Op::ListPop { count: 1, end: ListEnd::Tail }] {
        assert_eq!(forms.cover(&key(IDS[0]), &mut op), refused);
    }
    assert_eq!(
        forms.cover(&key(IDS[0]), &mut Op::Destroy),
        Ok(()),
        "whoever destroys a session does not want its value"
    );
}

#[test]
fn a_transaction_goes_on_although_a_step_is_refused() {
    let (mut plain, mut hidden) = (State::new(HERE, 1), Hidden::new(policy(false, true)));
    let fields = Fields::from_slices(vec![(b"f".as_slice(), SECRET.as_bytes())]);
    // Without time left, the session is over when the next step comes.
    let put = Op::Put { fields: fields.clone(), if_version: None, expiry: Expiry::At { ms: 1 }, owner: None };
    let steps = [put, Op::Touch, Op::Append { value: SECRET.as_bytes().into() }].map(|op| (key(IDS[0]), op)).into();
    for op in [Op::HashSet { fields, only_new: false }, Op::Exec { watched: Vec::new(), steps }] {
        let asked = command(IDS[0], op);
        let expected = plain.apply(BEGIN, asked.clone(), &mut Vec::new());
        assert_eq!(comparable(hidden.write(BEGIN, asked)), comparable(expected));
    }
    let left = hidden.read(BEGIN, &key(IDS[0])).expect("the last step has created it");
    assert_eq!(left.fields, Fields::value(SECRET.as_bytes().into()));
}

#[test]
fn a_transaction_goes_on_although_an_id_must_not_be_used_again() {
    let (mut plain, mut hidden) = (State::new(HERE, 1), Hidden::new(policy(false, true)));
    let value = || Box::<[u8]>::from(SECRET.as_bytes());
    let condition = Condition::Always;
    let set = || Op::Set { value: value(), expiry: Expiry::Default, condition, get: false, owner: None };
    let [destroyed, other, copy] = IDS.map(key);
    let steps = vec![
        (other.clone(), set()),
        (destroyed.clone(), set()),
        (destroyed.clone(), Op::Append { value: value() }),
        (destroyed.clone(), Op::Copy { to: copy, replace: true }),
        (other.clone(), Op::Append { value: value() }),
        (other.clone(), Op::Rename { to: destroyed, replace: true }),
        (other, Op::Read { projection: Projection::Whole }),
    ];
    for op in [set(), Op::Destroy, Op::Exec { watched: Vec::new(), steps }] {
        let asked = command(IDS[0], op);
        let asked = Command { rules: Rules { refuse_after_destroy: true, ..asked.rules }, ..asked };
        let expected = plain.apply(BEGIN, asked.clone(), &mut Vec::new());
        assert_eq!(comparable(hidden.write(BEGIN, asked)), comparable(expected));
    }
    let left = hidden.read(BEGIN, &key(IDS[1])).expect("the other steps were carried out");
    assert_eq!(left.fields, Fields::value([SECRET, SECRET].concat().into_bytes().into()));
    assert!(IDS.into_iter().filter(|id| hidden.read(BEGIN, &key(id)).is_some()).eq([IDS[1]]));
}

#[test]
fn sessions_that_were_there_are_stored_anew_in_the_form_that_is_wanted() {
    let mut hidden = Hidden::new(policy(false, false));
    let fields = Fields::from_slices(vec![(b"f".as_slice(), SECRET.as_bytes())]);
    hidden.write(BEGIN, command(IDS[0], Op::HashSet { fields: fields.clone(), only_new: false }));
    for (compress, seal) in [(false, true), (true, true), (false, false)] {
        let policy = policy(compress, seal);
        hidden.region.namespaces.insert(NAMESPACE, Namespace { id: NAMESPACE, name: "shop".to_owned(), policy });
        let view = stored(&hidden.state, BEGIN, &key(IDS[0])).expect("a session");
        let recast = hidden.forms().recast(&key(IDS[0]), Kind::Hash, &view.fields).expect("recast");
        hidden.state.apply(BEGIN, command(IDS[0], Op::Recast { fields: recast }), &mut Vec::new());
        let view = stored(&hidden.state, BEGIN, &key(IDS[0])).expect("a session");
        assert_eq!(view.fields.get(b"f").is_some_and(is_stored), seal);
        assert!(hidden.forms().recast(&key(IDS[0]), Kind::Hash, &view.fields).expect("recast").is_empty());
        assert_eq!(hidden.read(BEGIN, &key(IDS[0])).expect("a session").fields, fields);
    }
}

#[test]
fn what_ends_in_a_transaction_is_created_anew_by_the_next_step() {
    let mut hidden = Hidden::new(policy(false, true));
    hidden.write(BEGIN, command(IDS[0], Op::HashIncrement { name: Box::from(*b"f"), by: 1 }));
    let patch = Op::Patch {
        set: Fields::new(),
        remove: Vec::new(),
        if_version: None,
        expiry: Expiry::At { ms: 1 },
        owner: None,
    };
    let count = Op::HashIncrement { name: Box::from(*b"f"), by: 3 };
    let copy = Op::Copy { to: key(IDS[1]), replace: false };
    let steps = [patch, Op::Touch, copy, count].map(|op| (key(IDS[0]), op)).into();
    let outcome = hidden.write(BEGIN, command(IDS[0], Op::Exec { watched: Vec::new(), steps }));
    let Outcome::Many(outcomes) = outcome else { panic!("{outcome:?}") };
    assert!(matches!(outcomes[0], Outcome::Written { .. }), "{outcomes:?}");
    assert_eq!(outcomes[1..], [Outcome::Refused(Refusal::Gone), Outcome::Count(0), Outcome::Count(3)]);
}
