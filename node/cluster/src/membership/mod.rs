//! The members of a region, and which replicas and leaderships each of them has.

pub mod bootstrap;
mod delegation;
pub(crate) mod discovery;
pub mod identity;
pub mod join;
pub mod later_members;
pub(crate) mod leader_balance;
pub(crate) mod load;
pub(crate) mod members;
pub mod mint_keys;
pub mod rebuild;
pub mod recovery;
pub(crate) mod replicas;

use crate::{host::Host, metadata::Metadata, pipeline::route::ShardRouter, status::Reporter};
use std::sync::Arc;

/// Answers the nodes that join the region or rebuild their replicas, and asks the same for this node.
pub struct Membership {
    pub(crate) host: Arc<Host>,
    pub(crate) route: Arc<ShardRouter>,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) reporter: Arc<Reporter>,
}
