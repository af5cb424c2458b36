//! Cluster status for `sojourn doctor`, `sojourn top` and the dashboard: the snapshot that health checks evaluate, and rates.
//!
//! One collector fills the snapshot: for the commands over HTTP, from nodes of any release, and for the dashboard in process.

pub mod collector;
pub mod rates;
pub(crate) mod snapshot;
