//! A node of a multi-region cluster. Each module imports only those listed before it; `docs/internals/architecture.md` has the map.
//!
//! - Foundations: [`controller`], [`backend`], [`geo`], [`drafting`], [`api`], [`health`], [`rpc`].
//! - A node's state and its request path: [`shards`], [`routing`], [`host`], [`metadata`], [`status`], [`pipeline`].
//! - Background work: [`membership`], `relocation`, [`replication`], [`control`], `failover`, [`cleanup`].
//! - [`admin`] serves operators, and [`node`] puts it all together.

pub mod admin;
pub mod api;
pub mod backend;
pub mod cleanup;
pub mod control;
pub mod controller;
pub mod drafting;
mod failover;
pub mod geo;
pub mod health;
pub mod host;
pub mod membership;
pub mod metadata;
pub mod node;
pub mod pipeline;
mod relocation;
pub mod replication;
pub mod routing;
pub mod rpc;
pub mod shards;
pub mod status;
#[cfg(test)]
mod tests;
