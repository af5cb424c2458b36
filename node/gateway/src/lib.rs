//! The protocols. Each handler decodes a request, calls the region, and encodes the answer; it decides nothing
//! itself.

pub mod access;
pub mod audit;
pub mod client_stream;
pub mod connection_limits;
mod connections;
pub mod grpc;
pub mod health;
pub mod http;
pub mod metrics;
pub mod notation;
pub mod resp;
pub mod slow_operations;
mod turn_away;
