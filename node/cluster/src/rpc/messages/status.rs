//! The status that a node reports to its peers.

use sojourn_consensus::raft::GroupFigures;
use sojourn_core::{node_count::Advice, placement::GroupName};
use sojourn_proto::{wire_enum, wire_struct};
use std::collections::BTreeMap;

/// One node, as it sees itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// The version of its program.
    pub version: String,
    /// How long it has been running.
    pub up_ms: u64,
    /// Whether it can answer clients.
    pub ready: bool,
    /// The share of its processors that it used in the last whole minute, in thousandths.
    pub busy_permille: Option<u16>,
    /// What it last advised as leader of the system group.
    pub advice: Option<Advice>,
    /// How far its machine's clock is ahead of the region's, in ms, or behind if negative; `None` until it has compared
    /// them. If it is far off ([`sojourn_core::clock::is_off`]), the node leads nothing.
    pub clock_ahead_ms: Option<i64>,
    /// Its log.
    pub log: LogFigures,
    /// Its replicas.
    pub replicas: BTreeMap<GroupName, GroupFigures>,
    /// Its keys, and what they encrypt.
    pub sealing: SealingStatus,
    /// Whether its configuration has `world.secret_before`.
    pub says_secret_before: bool,
    /// Whether it has found corruption in its files. It then leads only groups that no other node can.
    pub is_corrupt: bool,
    /// Whether it is about to stop.
    pub stop_intent: StopIntent,
    /// Whether it lacks a region lease that a leader of one of its shards needs, as just after a start or a pause.
    pub lacks_lease: bool,
}

/// The figures of a node's log that matter to operators.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogFigures {
    /// Bytes that can still be appended.
    pub room_bytes: u64,
    /// Whether the log is full: the disk or the cap refused more space, and so little is left that writes are refused, or soon
    /// will be.
    pub space_refused: bool,
    /// Segments that hold records.
    pub segments: u64,
    /// Bytes accepted and not yet durable.
    pub queue_bytes: u64,
    /// Syncs so far.
    pub syncs_total: u64,
    /// Bytes written so far.
    pub written_bytes_total: u64,
}

/// Whether a node is about to stop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StopIntent {
    /// It is not.
    #[default]
    None,
    /// It was asked to, and waits until the others can do without it.
    Waiting,
    /// It may stop at any moment.
    Reserved,
}

/// What a node tells of its keys and of the sessions in the shards that it leads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SealingStatus {
    /// Its keys, in order.
    pub keys: Vec<KeyMark>,
    /// How many sessions need each key, as last counted.
    pub sessions: BTreeMap<String, u64>,
    /// How many sessions lie in another form than they should.
    pub waiting: u64,
    /// Whether all sessions were looked at since the settings changed last, and everything is as it should be.
    pub is_done: bool,
    /// How many sessions this node has stored anew since its start.
    pub recast_total: u64,
}

/// A key as nodes tell each other of it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyMark {
    /// Its name.
    pub name: String,
    /// A number that follows from the secret, and does not give it away.
    pub check: u64,
}

wire_struct!(NodeStatus {
    version,
    up_ms,
    ready,
    busy_permille,
    advice,
    @4 clock_ahead_ms,
    log,
    replicas,
    @7 sealing,
    @7 says_secret_before,
    @12 is_corrupt,
    @12 stop_intent,
    @13 lacks_lease,
});
wire_struct!(LogFigures { room_bytes, space_refused, segments, queue_bytes, syncs_total, written_bytes_total });
wire_enum!(StopIntent { 0 => None, 1 => Waiting, 2 => Reserved });
wire_struct!(SealingStatus { keys, sessions, waiting, is_done, recast_total });
wire_struct!(KeyMark { name, check });
