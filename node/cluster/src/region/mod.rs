//! One region: a cluster of nodes that hold its shards, as gateways and operators see it.
//!
//! Gateways call [`backend::Backend`], which [`RegionNode`] implements; what operators call is in [`admin`].

pub mod admin;
pub mod asking;
pub mod backend;
pub(crate) mod coordinator;
pub mod erasure;
pub(crate) mod expiry;
pub mod failover;
pub(crate) mod lifecycle;
pub mod membership;
pub mod moving;
pub(crate) mod node;
pub mod relocation;
pub mod remote;
pub mod requests;
pub mod rpc_messages;
pub(crate) mod rpc_server;
pub(crate) mod shards;
pub mod subscribers;
#[cfg(test)]
pub(crate) mod tests;

pub use node::{Ended, NodeOptions, RegionNode};
