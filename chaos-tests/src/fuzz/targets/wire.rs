//! The binary form of everything that nodes log, store and send each other, in all versions that are read.

use super::{Corpus, Target, grown::grown};
use sojourn_cluster::{
    backend::{
        bulk::{BulkOperation, BulkOutcome},
        moving::{MovingAnswer, MovingRequest},
    },
    metadata::upgrade::RegionFormats,
    pipeline::shard_report::ShardReport,
    rpc::{
        compression::{Packer, Unpacker, pack, unpack},
        forwarding::WireResult,
        local::Published,
        messages::{
            control,
            join::{JoinAnswer, JoinQuestion},
            replication::{
                Batch, CatchUpReply, CatchUpRequest, CopyReply, CopyRequest, DigestRequest, Digests, Follow,
                FollowReply, Survey, Tick,
            },
            reports::Erasure,
            status::NodeStatus,
        },
    },
};
use sojourn_consensus::raft::{GroupFigures, NotTransferred};
use sojourn_core::{
    Answer, Command, Op, Outcome, Query, Record, Refusal, ShardId,
    control::{Acting, ControlCommand, ControlOutcome, ControlState, Grant},
    duties::CopiedUpTo,
    node_count::Advice,
    query::Cursor,
    region::{RegionCommand, RegionOutcome, RegionState},
    state::{Meta, Revocation, Tombs},
};
use sojourn_migrate::questions;
use sojourn_proto::wire::{FORMAT_VERSION, FORMAT_VERSION_MIN, Wire, decode_in, encode, encode_in};
use std::any::type_name;

pub const TARGETS: &[Target] = &[
    Target::new("wire", "what nodes log, store and send each other: type, version, value", corpus, read),
    Target::new("packed", "the same, compressed for other regions", packed, read_packed).taking(PACKED_BYTES),
];

/// A type that has a binary form.
struct Form {
    /// Reads a value of a version.
    read: fn(u8, &[u8]) -> bool,
    /// Makes values.
    grow: fn() -> Vec<Vec<u8>>,
}

macro_rules! forms {
    ($($name:ty),* $(,)?) => {
        &[$(Form { read: read_as::<$name>, grow: grow_in_all_versions::<$name> }),*]
    };
}

/// The types that are read on their own, and some of their parts that have many variants. All others are in these.
const FORMS: &[Form] = forms![
    Command,
    Op,
    Outcome,
    Refusal,
    Query,
    Answer,
    Record,
    Meta,
    Revocation,
    Tombs,
    RegionState,
    RegionCommand,
    RegionOutcome,
    ControlState,
    ControlCommand,
    ControlOutcome,
    Acting,
    Grant,
    Advice,
    Follow,
    FollowReply,
    Tick,
    Batch,
    CopyRequest,
    CopyReply,
    CatchUpRequest,
    CatchUpReply,
    DigestRequest,
    Option<Digests>,
    Survey,
    BulkOperation,
    WireResult<BulkOutcome>,
    WireResult<Vec<Outcome>>,
    control::Question,
    control::Answer,
    JoinQuestion,
    JoinAnswer,
    Vec<MovingRequest>,
    Vec<MovingAnswer>,
    NodeStatus,
    RegionFormats,
    ShardReport,
    CopiedUpTo,
    Erasure,
    GroupFigures,
    Option<NotTransferred>,
    Published,
    questions::Question,
    questions::Reply,
    // What callers bring back to continue a listing or a watch.
    (ShardId, Cursor),
    Vec<(ShardId, u64, u32)>,
];

fn corpus() -> Corpus {
    let inputs = FORMS.iter().zip(0_u8..).flat_map(|(form, at)| {
        let values = (form.grow)();
        values.into_iter().map(move |value| [&[at], &value[..]].concat())
    });
    Corpus { inputs: inputs.collect(), words: &[] }
}

fn read(input: &[u8]) -> bool {
    let [form, version, value @ ..] = input else { return false };
    let version = FORMAT_VERSION_MIN + version % (FORMAT_VERSION - FORMAT_VERSION_MIN + 1);
    (FORMS[usize::from(*form) % FORMS.len()].read)(version, value)
}

fn read_as<T: Wire>(version: u8, bytes: &[u8]) -> bool {
    let Ok(value) = decode_in::<T>(version, bytes) else { return false };
    comes_back(FORMAT_VERSION, &value);
    if version != FORMAT_VERSION {
        comes_back(version, &value);
    }
    true
}

/// Panics unless a value is the same after it was written and read. Compares bytes, since some numbers differ from themselves.
fn comes_back<T: Wire>(version: u8, value: &T) {
    // Earlier versions do not have everything.
    let Ok(written) = encode_in(version, value) else { return };
    let again = decode_in::<T>(version, &written).and_then(|again| encode_in(version, &again));
    assert!(again.as_ref() == Ok(&written), "{} of version {version} is not read as written", type_name::<T>());
}

/// Each value with its version before it.
fn grow_in_all_versions<T: Wire>() -> Vec<Vec<u8>> {
    let values = grown::<T>();
    let versions = FORMAT_VERSION_MIN..=FORMAT_VERSION;
    let written = versions.flat_map(|version| {
        let written = values.iter().filter_map(move |value| encode_in(version, value).ok());
        written.map(move |value| [&[version - FORMAT_VERSION_MIN], &value[..]].concat())
    });
    written.collect()
}

/// A message between regions may say that it was up to 128 MiB, and gets room for that.
const PACKED_BYTES: usize = 130 << 20;

/// Marks a batch of a stream, which has no mark of its own.
const STREAMED: u8 = 2;

fn packed() -> Corpus {
    let many = grown::<Record>();
    let few: Vec<Record> = many.iter().take(2).cloned().collect();
    let batch = Packer::new().and_then(|mut packer| packer.pack(&encode(&many))).unwrap_or_default();
    Corpus { inputs: vec![pack(&many), pack(&few), [&[STREAMED], &batch[..]].concat()], words: &[] }
}

fn read_packed(input: &[u8]) -> bool {
    let read = match input.split_first() {
        Some((&STREAMED, batch)) => Unpacker::new()
            .ok()
            .and_then(|mut stream| sojourn_proto::wire::decode_all::<Vec<Record>>(&stream.unpack(batch).ok()?).ok()),
        Some(_) | None => unpack::<Vec<Record>>(input).ok(),
    };
    let Some(records) = read else { return false };
    let again = unpack::<Vec<Record>>(&pack(&records)).map(|again| encode(&again));
    assert!(again == Ok(encode(&records)), "a packed message is not read as it was written");
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_are_values_of_every_type() {
        for (form, at) in FORMS.iter().zip(0_u8..) {
            let values = (form.grow)();
            assert!(!values.is_empty(), "the type at {at} is never fed");
            assert!(values.iter().all(|value| read(&[&[at], &value[..]].concat())), "the type at {at}");
        }
    }
}
