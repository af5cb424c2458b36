//! Raft groups, built on openraft. No other module imports openraft: its types, log storage, network and groups are all
//! wrapped here.
//!
//! The result is a [`RunningGroup`]: it proposes bytes, applies them once a quorum has them, and confirms reads of
//! everything that was acknowledged.

mod agreed_state;
mod append_pacing;
mod calls;
mod checkpointer;
mod group;
mod group_status;
mod heartbeats;
mod leader_replacement;
mod leader_transfer;
mod log_reversion;
mod log_store;
mod log_times;
mod logged_state;
mod membership_change;
mod network;
mod options;
mod position;
mod read_confirmation;
mod rebuild_mark;
mod replica_tombstone;
mod rpc_server;
mod runtime;
mod snapshot;
mod snapshot_file;
mod snapshot_receiver;
mod snapshot_sender;
mod state_machine;
mod stored_replica;
#[cfg(test)]
mod tests;
mod traced_append;
mod types;
mod vote_history;
mod watch;

pub use agreed_state::{Agreed, AgreedState, Watcher, encode_change};
pub use group::RunningGroup;
pub use group_status::{BEHIND_ENTRIES_MAX, FollowerFigures, GroupFigures, Role, SILENT_MS_MAX};
pub use leader_transfer::NotTransferred;
pub use log_times::Logged;
pub use logged_state::LogPosition;
pub use membership_change::NotChanged;
pub use network::{decode_append, service};
pub use options::{GroupOptions, GroupParts};
pub use rebuild_mark::RebuildMark;
pub use rpc_server::RaftServer;
pub use runtime::Runtime;
pub use snapshot::PieceHead;
pub use snapshot_file::{SnapshotFile, SnapshotReader};
pub use state_machine::{Loading, Machine, Unsaved};
pub use stored_replica::StoredReplica;
pub use types::{Applied, LogEntry, LogId, Proposal, SentVoteRequest, Types, Vote, decode_entry, encode_entry};
pub(crate) use types::{container, malformed, open_container};
