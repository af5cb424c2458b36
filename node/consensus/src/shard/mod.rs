//! One shard of the region on this node: its sessions, its writes (proposer) and its reads.
//!
//! Writes that arrive at about the same time share a log entry. Reads that arrive at about the same time share one
//! confirmation by a quorum.

mod backlog;
mod block_rows;
mod change_feed;
mod change_notice;
mod cold_fields;
mod endings;
mod engine_rows;
mod entry;
mod fragments;
mod leader_tasks;
mod leases;
mod pending_entry;
mod proposals;
mod proposed_entries;
mod proposer;
mod proposer_clock;
mod reads;
mod state_machine;
mod touches;
mod turnover;
mod write_error;
mod write_waits;

pub use change_notice::Notice;
pub use endings::{End, Ending};
pub use engine_rows::LoadingSessions;
pub use entry::{Entry, WriteBatch, decode as decode_entry};
pub use fragments::{FRAGMENTS_SINCE, Fragments, Step};
pub use leader_tasks::expire;
pub use leases::{Claim, Leases};
pub use proposer::{Proposer, ProposerOptions};
pub use reads::Reads;
pub use state_machine::Sessions;
pub use touches::Intervals;
pub use turnover::Turnover;
pub use write_error::WriteError;
pub use write_waits::note_write;
