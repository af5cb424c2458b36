//! Takes a request from any node of the region to the leader of its shard, and retries it there until it is answered.
//! A write that is retried is applied once.

pub(crate) mod backpressure;
pub(crate) mod forward;
pub(crate) mod leader_cache;
pub mod memory_guard;
mod migration_forwarding;
pub mod migration_primary;
pub(crate) mod moving_sessions;
pub mod quota;
mod relayed_outcomes;
pub(crate) mod request_age;
pub(crate) mod request_ids;
pub(crate) mod serve;
pub(crate) mod slot_redirect;
pub mod turns;
