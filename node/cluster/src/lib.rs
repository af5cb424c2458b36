//! Regions and worlds. A region is a cluster of nodes that replicate its shards; a world is all regions together.
//! This crate holds membership, request routing, relocation of sessions, replication between regions, failover,
//! the encryption of sessions on their way in, and the API that applications use through the gateways.

pub mod api;
pub mod drafting;
pub mod edge;
pub mod region;
pub mod world;
