//! Cluster status for `sojourn doctor`, `sojourn top` and the dashboard: the snapshot that health checks evaluate, and rates.
//!
//! The commands fill a snapshot over HTTP, from nodes of any release. The dashboard fills it from its own node's peer calls.

pub mod rates;
pub(crate) mod snapshot;
