//! The pure core of Sojourn: session records and the rules for them.
//!
//! Nothing here does IO, reads a clock, draws random numbers or logs: time, randomness and policy are arguments.
//! Replicated state uses ordered maps, so the same state and input always give the same output. Only one function
//! changes sessions: `State::apply`.

pub mod access;
pub mod admission;
pub mod answer_room;
pub mod change_feed;
pub mod change_stream;
pub mod clock;
pub mod command;
pub mod control;
pub mod digest;
pub mod duties;
pub mod expiry;
pub mod failover;
mod fields;
pub mod follow_user;
pub mod forecast;
pub mod glob;
pub mod ids;
pub mod key_leases;
pub mod late_saves;
pub mod lease;
pub mod liveness;
pub mod logins;
pub mod merge;
pub mod migration;
pub mod minted_ids;
pub mod node_count;
mod operations;
mod outcome;
pub mod placement;
mod planted_bugs;
pub mod policy;
pub mod query;
pub mod rebalancing;
pub mod reconciliation;
pub mod region;
pub mod region_drain;
pub mod replica_reads;
pub mod request_routing;
pub mod residency;
pub mod routing;
mod rules;
#[cfg(test)]
mod samples;
pub mod session;
pub mod session_keys;
pub mod slot_move;
pub mod slot_set;
pub mod state;
pub mod stored_form;
pub mod stream_admission;
pub mod timing;
pub mod tombstones;
pub mod touch;
pub mod version_token;
pub mod watch;
pub mod zones;

pub use command::{Command, Condition, Expiry, Op, Outcome, Refusal, Request, Rules};
pub use ids::{Key, KeyError, NamespaceId, NodeId, RegionId, ShardId, Slot, SlotTable, Stamp};
pub use planted_bugs::{Bug, PlantedBugs};
pub use query::{Answer, Projection, Query, View};
pub use session::{Body, Fields, Incarnation, Kind, Life, Owner, Record, RecordLife, Version};
pub use slot_set::SlotSet;
pub use state::{Effect, Event, State};
pub use version_token::Token;
