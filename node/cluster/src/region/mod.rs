//! One region: a cluster of nodes that hold its shards, as gateways and operators see it.
//!
//! Gateways call [`backend::Backend`], which the [pipeline](crate::pipeline) implements; what operators call is in [`admin`].

pub mod admin;
pub mod asking;
pub mod backend;
pub(crate) mod coordinator;
pub mod erasure;
pub(crate) mod expiry;
pub mod failover;
pub(crate) mod host;
pub(crate) mod lifecycle;
pub mod membership;
pub mod moving;
pub(crate) mod node;
pub mod relocation;
pub mod remote;
pub mod rpc_messages;
pub(crate) mod rpc_server;
mod serve;
pub(crate) mod shards;
mod state_changes;
pub mod subscribers;
#[cfg(test)]
pub(crate) mod tests;

pub use node::{Ended, NodeOptions, RegionNode};
