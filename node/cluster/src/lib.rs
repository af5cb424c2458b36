//! Regions and worlds. A region is a cluster of nodes that replicate its shards; a world is all regions together.
//! This crate holds membership, the request pipeline, relocation of sessions, replication between regions, failover,
//! and the API that applications use through the gateways.

pub mod api;
pub mod drafting;
pub mod pipeline;
pub mod region;
pub mod world;
