//! Builds that share a format apply its entries alike.
//!
//! In an upgrade, replicas of one shard run different builds and apply the same log. `tests/logs` has a log for each format since 7, with
//! every kind of command, and after each entry a digest of what the build of that format had then.

use bytes::Bytes;
use sojourn_consensus::{raft::Proposal, shard::decode_entry};
use sojourn_core::{
    Command, Expiry, Fields, Key, Kind, NamespaceId, Op, Record, RegionId, Request, Rules, State, policy::Policy,
    state::encode_score,
};
use sojourn_proto::wire::{FORMAT_VERSION, Reader, Wire, decode_all, encode, encode_container, encode_in};
use std::{env, fs, path::PathBuf};

/// The entries of a shard that begins empty, each with the digest after it.
type Life = Vec<(Box<[u8]>, u64)>;

fn file(format: u8) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(format!("tests/logs/format-{format}.entries"))
}

#[test]
fn entries_are_applied_as_by_the_build_that_logged_them() {
    if env::var_os("RECORD").is_some() && !file(FORMAT_VERSION).exists() {
        fs::write(file(FORMAT_VERSION), encode(&record())).expect("written");
    }
    for format in 7..=FORMAT_VERSION {
        let log = fs::read(file(format)).expect("a new format needs its log: run this test with RECORD=1");
        for life in decode_all::<Vec<Life>>(&log).expect("a log") {
            let mut state = State::new(RegionId(0), 1);
            for (entry, digest) in life {
                let entry = Proposal(Bytes::from(entry));
                assert!(
                    apply(&mut state, &entry) == digest,
                    "the build of format {format} applies this differently, so replicas would differ in an upgrade. A changed rule \
                     needs a new FORMAT_VERSION and a new Edition, and holds for entries of that only: {:?}",
                    decode_entry(&entry).expect("an entry").commands
                );
            }
        }
    }
}

/// Applies an entry. Returns a digest of its outcomes and of all that the shard has then.
fn apply(state: &mut State, entry: &Proposal) -> u64 {
    let format = entry.0[0];
    let entry = decode_entry(entry).expect("an entry");
    state.follow(entry.edition());
    let outcomes: Vec<_> =
        entry.commands.into_iter().map(|command| state.apply(entry.stamp, command, &mut Vec::new())).collect();
    let records: Vec<(Key, Record)> =
        state.records(None).map(|(key, record)| (key.clone(), (*record).clone())).collect();
    crc32c::crc32c(&encode_in(format, &(outcomes, (state.meta(), records))).expect("the format has it")).into()
}

/// Each operation in many forms, on a session of each kind, with other operations behind it.
fn record() -> Vec<Life> {
    let mut dice = Dice(1);
    let ops: Vec<Op> = (0..=u8::MAX).flat_map(|tag| dice.ops(tag)).collect();
    let kinds = [Kind::String, Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List];
    let mut lives = Vec::new();
    for (op, kind) in ops.iter().flat_map(|op| kinds.map(|kind| (op, kind))) {
        let (mut state, mut stamp) = (State::new(RegionId(0), 1), 1_000_000_u64);
        let key = Key::new(NamespaceId(0), b"a").expect("a key");
        let ops = [create(kind), op.clone(), dice.pick(&ops), dice.pick(&ops)];
        let life = ops.into_iter().enumerate().map(|(position, op)| {
            stamp += dice.pick(&[0, 1, 1, 2_000]);
            let size_bytes_max = if position == 0 { 4_096 } else { dice.pick(&[4, 4_096, 4_096]) };
            let rules = Rules { size_bytes_max, ..Policy::default().rules(false) };
            let command = Command {
                request: Request::default(),
                key: key.clone(),
                rules,
                touched: None,
                based_on: Vec::new(),
                op,
            };
            let entry = encode_container(FORMAT_VERSION, &(stamp, vec![command])).expect("this format has it");
            let digest = apply(&mut state, &Proposal(entry.clone().into()));
            (entry.into(), digest)
        });
        lives.push(life.collect());
    }
    lives
}

fn create(kind: Kind) -> Op {
    let pairs: Vec<(&[u8], Box<[u8]>)> = match kind {
        Kind::String => vec![(b"", b"0.1"[..].into())],
        Kind::Hash => vec![(b"", b"0.1"[..].into()), (b"a", b"7"[..].into()), (b"b", b"some text"[..].into())],
        Kind::Set => vec![(b"", Box::default()), (b"a", Box::default()), (b"some text", Box::default())],
        Kind::SortedSet => vec![(b"", encode_score(0.0)), (b"a", encode_score(1.5))],
        Kind::List => vec![(b"\0\0\0\0", b"a"[..].into()), (b"\0\0\0\x01", b"some text"[..].into())],
    };
    let fields = Fields::from_pairs(pairs.into_iter().map(|(name, value)| (name.into(), value)));
    Op::Create { kind, fields, expiry: Expiry::Default, absolute_deadline: None, owner: None }
}

struct Dice(u64);

impl Dice {
    fn pick<T: Clone>(&mut self, among: &[T]) -> T {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        among[(self.0 >> 33) as usize % among.len()].clone()
    }

    /// Some operations with this tag, if there are any. The decoder takes small numbers for lengths, flags and tags, so an operation
    /// that is added needs no sample here.
    fn ops(&mut self, tag: u8) -> Vec<Op> {
        let mut ops = Vec::new();
        for _ in 0..400 {
            let noise =
                (0..200).flat_map(|_| self.pick::<&[u8]>(&[&[0], &[0], &[0], &[0], &[1], &[1], &[2], &[1, b'a']]));
            let bytes: Vec<u8> = std::iter::once(tag).chain(noise.copied()).collect();
            ops.extend(Op::take(&mut Reader::new(&bytes)).ok().filter(|op| ops.len() < 6 && !ops.contains(op)));
        }
        ops
    }
}
