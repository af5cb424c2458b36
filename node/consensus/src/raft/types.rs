//! The types with which openraft is configured, and the encoding of log entries and stored values.

use super::Runtime;
use bytes::Bytes;
use openraft::{EmptyNode, EntryPayload};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use sojourn_core::{Outcome, control::ControlOutcome, region::RegionOutcome};
use sojourn_proto::wire::{Reader, Wire, WireError, Writer, decode_container};
use std::{fmt, io};

openraft::declare_raft_types!(
    /// The openraft configuration. The same kind of group holds sessions, the state of a region, and the state of the
    /// world.
    pub Types:
        D = Proposal,
        R = Applied,
        NodeId = u64,
        Node = EmptyNode,
        AsyncRuntime = Runtime,
);

/// The data of a proposed entry. It is encoded once by the leader and not decoded before it is applied.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal(pub Bytes);

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proposal({} bytes)", self.0.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying an entry; never leaves the node.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Applied {
    /// For blank entries and changes of membership.
    #[default]
    Nothing,
    /// The outcome of each command in the entry.
    Sessions(Vec<Outcome>),
    /// The outcome of a change to the region's state.
    Region(Box<RegionOutcome>),
    /// The outcome of a change to the world's state.
    Control(Box<ControlOutcome>),
}

// openraft requires these implementations, although results stay in the process.
impl Serialize for Applied {
    fn serialize<S: serde::Serializer>(&self, _serializer: S) -> Result<S::Ok, S::Error> {
        Err(serde::ser::Error::custom("outcomes are not serialised"))
    }
}

impl<'de> Deserialize<'de> for Applied {
    fn deserialize<D: serde::Deserializer<'de>>(_deserializer: D) -> Result<Self, D::Error> {
        Err(serde::de::Error::custom("outcomes are not serialised"))
    }
}

/// The id of a log entry: term, leader and index.
pub type LogId = openraft::alias::LogIdOf<Types>;
/// A vote.
pub type Vote = openraft::alias::VoteOf<Types>;
/// A leader or candidate, and its term.
pub type LeaderId = openraft::alias::LeaderIdOf<Types>;
/// A log entry.
pub type LogEntry = openraft::alias::EntryOf<Types>;
/// The membership of a group, with the id of its log entry.
pub type StoredMembership = openraft::alias::StoredMembershipOf<Types>;

/// A request for a vote as nodes send it: the vote, the candidate's last entry, and whether a leader has handed over to it.
///
/// openraft's own form also names that leader, which released nodes do not. Only lease reads need it, and Sojourn has none.
pub type SentVoteRequest = (Vote, Option<LogId>, bool);

const BLANK: u8 = 0;
const NORMAL: u8 = 1;
const MEMBERSHIP: u8 = 2;

/// Encodes an entry: `postcard(log id) | kind | payload`.
pub fn encode_entry(entry: &LogEntry) -> io::Result<Bytes> {
    let mut out = Vec::with_capacity(32 + payload_bytes(entry));
    put_entry_head(&mut out, entry)?;
    out.extend_from_slice(payload(entry));
    Ok(out.into())
}

/// Appends all bytes of an entry except its [`payload`].
pub(super) fn put_entry_head(out: &mut Vec<u8>, entry: &LogEntry) -> io::Result<()> {
    put(out, &entry.log_id)?;
    match &entry.payload {
        EntryPayload::Blank => out.push(BLANK),
        EntryPayload::Normal(_) => out.push(NORMAL),
        EntryPayload::Membership(membership) => {
            out.push(MEMBERSHIP);
            put(out, membership)?;
        }
    }
    Ok(())
}

/// The last part of an entry's encoding: the proposed bytes.
pub(super) fn payload(entry: &LogEntry) -> &[u8] {
    match &entry.payload {
        EntryPayload::Normal(proposal) => &proposal.0,
        EntryPayload::Blank | EntryPayload::Membership(_) => &[],
    }
}

/// The approximate size of an entry's payload.
pub fn payload_bytes(entry: &LogEntry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(proposal) => proposal.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 64,
    }
}

/// Decodes an entry written by [`encode_entry`]; the proposal shares the memory of `bytes`.
pub fn decode_entry(bytes: &Bytes) -> io::Result<LogEntry> {
    let (log_id, rest): (LogId, &[u8]) = postcard::take_from_bytes(bytes).map_err(io::Error::other)?;
    let (kind, payload) = rest.split_first().ok_or_else(|| malformed("log entry without a kind"))?;
    let payload = match *kind {
        BLANK => EntryPayload::Blank,
        NORMAL => EntryPayload::Normal(Proposal(bytes.slice_ref(payload))),
        MEMBERSHIP => EntryPayload::Membership(decode(payload)?),
        other => return Err(malformed(&format!("log entry of unknown kind {other}"))),
    };
    Ok(LogEntry { log_id, payload })
}

/// Encodes a value as postcard.
pub(super) fn encode<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    postcard::to_vec(value).map_err(io::Error::other)
}

/// Appends a value as postcard.
pub(super) fn put<T: Serialize>(out: &mut Vec<u8>, value: &T) -> io::Result<()> {
    postcard::to_extend(value, out).map_err(io::Error::other)
}

/// Decodes a postcard value.
pub(super) fn decode<T: DeserializeOwned>(body: &[u8]) -> io::Result<T> {
    postcard::from_bytes(body).map_err(io::Error::other)
}

/// Encodes a container in a version that has all of `value`, because that came with entries of this version.
pub(crate) fn container(version: u8, value: &impl Wire) -> Vec<u8> {
    let mut out = Writer::of_container(version);
    value.put(&mut out);
    out.into_bytes()
}

/// The version of a container, and its value.
pub(crate) fn open_container<T: Wire>(bytes: &[u8]) -> Result<(u8, T), WireError> {
    Ok((Reader::of_container(bytes)?.version(), decode_container(bytes)?))
}

/// An error for bytes that have a correct checksum but no meaning, because another version wrote them.
pub fn malformed(what: &str) -> io::Error {
    let mend = "if another version of Sojourn wrote this data, run that version, or start this one with an empty data \
         directory";
    io::Error::new(io::ErrorKind::InvalidData, format!("{what}: {mend}"))
}
