//! What the client-facing endpoints share: authentication, connection limits, TLS, the audit log, metrics and the notation
//! of settings. The endpoints themselves are `sojourn-resp`, `sojourn-grpc` and `sojourn-admin`, which do not depend on each other.

pub mod access;
pub mod audit;
pub mod client_stream;
pub mod client_tasks;
pub mod connection_limits;
pub mod connections;
pub mod health;
pub mod metrics;
pub mod notation;
pub mod proxy_header;
#[cfg(feature = "schema")]
pub mod schemas;
pub mod slow_operations;
pub mod turn_away;
mod wrong_port;

pub use wrong_port::wrong_port;
