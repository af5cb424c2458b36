//! Controllers that remove or report data: expired sessions, tombstones, replicas outside their area, duplicate ids and old log
//! entries.

pub mod duplicate_ids;
pub(crate) mod expiry;
pub(crate) mod log_space;
pub(crate) mod residency;
pub(crate) mod session_limit;
pub(crate) mod tombstones;
pub(crate) mod transactions;
pub mod user_erasure;
pub mod user_index;
