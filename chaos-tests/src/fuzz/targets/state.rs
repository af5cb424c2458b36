//! What replicas apply: entries of their logs, and the queries that they answer from the result.
//!
//! A panic here would be one on every replica, and again after each restart. So no command may cause one, whatever a node of another
//! build, or with a fault, has logged.

use super::{Corpus, Target, grown::grown};
use bytes::Bytes;
use sojourn_consensus::{raft::Proposal, shard::decode_entry};
use sojourn_core::{
    Command, Expiry, Fields, Key, Kind, Op, Query, Record, RegionId, Rules, Stamp, State,
    policy::Policy,
    state::{Meta, encode_score},
};
use sojourn_proto::wire::{FORMAT_VERSION, decode_all, encode, encode_container};

pub const TARGETS: &[Target] = &[
    Target::new("entry", "entries of a shard's log, which are applied", entries, apply),
    Target::new("query", "queries to a shard that has sessions", queries, answer),
];

/// The largest sessions. Gateways say how large a session may be, not clients.
const SIZE_BYTES_MAX: u64 = 16 << 10;

const REGION: RegionId = RegionId(1);
const STAMP: Stamp = 1_000_000;

const KINDS: [Kind; 5] = [Kind::String, Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List];

fn command(key: &Key, op: Op) -> Command {
    let rules = Rules { size_bytes_max: SIZE_BYTES_MAX, ..Policy::default().rules(false) };
    Command::new(key.clone(), rules, op)
}

fn create(kind: Kind) -> Op {
    let (name, value): (&[u8], Box<[u8]>) = match kind {
        Kind::String => (b"", b"7"[..].into()),
        Kind::Hash => (b"a", b"7"[..].into()),
        Kind::Set => (b"a", Box::default()),
        Kind::SortedSet => (b"a", encode_score(1.5)),
        Kind::List => (b"\0\0\0\0", b"7"[..].into()),
    };
    let fields = Fields::from_pairs([(name.into(), value)]);
    Op::Create { kind, fields, expiry: Expiry::Default, absolute_deadline: None, owner: None }
}

/// Each operation alone, and on a session of each kind.
fn entries() -> Corpus {
    let keys = grown::<Key>();
    let entries = grown::<Op>().into_iter().zip(keys.iter().cycle()).flat_map(|(op, key)| {
        let alone = [vec![command(key, op.clone())]];
        let after = KINDS.map(|kind| vec![command(key, create(kind)), command(key, op.clone())]);
        alone.into_iter().chain(after)
    });
    let written = entries.filter_map(|commands| encode_container(FORMAT_VERSION, &(STAMP, commands)).ok());
    Corpus { inputs: written.collect(), words: &["a", "b"] }
}

fn apply(input: &[u8]) -> bool {
    let Ok(entry) = decode_entry(&Proposal(Bytes::copy_from_slice(input))) else { return false };
    let mut state = State::new(REGION, 1);
    state.follow(entry.edition());
    run(&mut state, entry.stamp, entry.commands);
    let (meta, records) = stored(&state);
    let restored = State::restore(meta.clone(), records);
    assert!(encode(&restored.meta()) == encode(&meta), "a shard is not restored as it was stored");
    true
}

/// Applies commands as a replica does: sessions whose fields are only on disk are loaded before, and are left out here.
fn run(state: &mut State, stamp: Stamp, commands: Vec<Command>) {
    let mut effects = Vec::new();
    for mut command in commands {
        command.rules.size_bytes_max = command.rules.size_bytes_max.min(SIZE_BYTES_MAX);
        if state.cold_for_commands([&command]).is_empty() {
            state.apply(stamp, command, &mut effects);
        }
    }
}

thread_local! {
    /// A shard with sessions of all kinds.
    static SHARD: State = {
        let (mut state, keys) = (State::new(REGION, 1), grown::<Key>());
        let kinds = KINDS.into_iter().cycle();
        let commands: Vec<Command> = keys.iter().zip(kinds).map(|(key, kind)| command(key, create(kind))).collect();
        run(&mut state, STAMP, commands);
        state
    };
}

/// The state of a shard with some sessions, as it is stored.
pub fn stored_shard() -> (Meta, Vec<(Key, Record)>) {
    SHARD.with(stored)
}

fn stored(state: &State) -> (Meta, Vec<(Key, Record)>) {
    (state.meta(), state.records(None).map(|(key, record)| (key.clone(), Record::clone(&record))).collect())
}

fn queries() -> Corpus {
    Corpus { inputs: grown::<Query>().iter().map(encode).collect(), words: &["a", "*", "[^a-c]", "?"] }
}

fn answer(input: &[u8]) -> bool {
    let Ok(query) = decode_all::<Query>(input) else { return false };
    SHARD.with(|state| {
        if state.cold_for_queries([&query]).is_empty() {
            let (answer, _) = state.query(state.last_stamp(), &|_, _| None, &query);
            assert!(decode_all(&encode(&answer)) == Ok(answer), "an answer is not read as it was written");
        }
    });
    true
}
