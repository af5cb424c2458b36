//! Erases from the disks of this region what its shards have dropped.
//!
//! Engines and logs leave removed data in their files until they need the room. So each node writes its shards to new files, and its
//! log lets go of all files that it has. Nodes do that one after the other, so that a quorum always has its disks for clients.

use super::{RegionNode, rpc_messages};
use sojourn_consensus::peers::{CallError, Lane};
use sojourn_core::{NodeId, ShardId};
use sojourn_proto::{wire::encode, wire_struct};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// How long one node may take before it is asked again.
const ERASE_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// How long a node waits for its replicas to be as the region wants them.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

const LOOK_EVERY: Duration = Duration::from_millis(100);

/// What nodes are asked to erase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Erasure {
    /// The version of the rule of residency that calls for it.
    pub version: u64,
    /// What each shard had dropped up to this entry.
    pub indexes: BTreeMap<ShardId, u64>,
}

wire_struct!(Erasure { version, indexes });

/// The last erasure that a node has finished, with the shards that it held then. Locked while one is under way.
pub(crate) type Erased = tokio::sync::Mutex<Option<(u64, BTreeSet<ShardId>)>>;

impl RegionNode {
    /// Has one node of this region erase its files, unless it has done so already.
    pub(crate) async fn erase_at(&self, node: NodeId, erasure: &Erasure) -> Result<(), CallError> {
        if node == self.host.options.node {
            return self.erase(erasure).await.map_err(|error| CallError::Refused(error.to_string()));
        }
        self.host.rpc.call(node, Lane::Fast, rpc_messages::ERASE, &[&encode(erasure)], ERASE_TIMEOUT).await.map(drop)
    }

    pub(crate) async fn erase(&self, Erasure { version, indexes }: &Erasure) -> io::Result<()> {
        let mut erased = self.erased.lock().await;
        let placed = self.placed_here(&self.host.region());
        if erased.as_ref().is_some_and(|(done, held)| (done, held) == (version, &placed)) {
            return Ok(());
        }
        // A replica that is behind would be sent the entries that others have not erased yet.
        let is_ready = || {
            let held = self.host.shards.all();
            held.iter().map(|(id, _)| id).eq(&placed)
                && held
                    .iter()
                    .all(|(id, shard)| shard.group.machine().feed_end().index >= indexes.get(id).copied().unwrap_or(0))
        };
        timeout(READY_TIMEOUT, until(is_ready))
            .await
            .map_err(|_| io::Error::other("this node's replicas are lagging or being moved"))?;
        for (_, shard) in self.host.shards.all() {
            shard.group.rewrite().await?;
        }
        self.log.renew();
        let is_gone = || !self.log.is_renewing() && !self.storage.engine().has_remains() || self.is_stopping();
        timeout(ERASE_TIMEOUT, until(is_gone)).await.map_err(|_| io::Error::other("old files are still in use"))?;
        if self.is_stopping() {
            return Err(io::Error::other("the node is shutting down"));
        }
        tracing::info!("erased the sessions pinned to other areas from this node's files");
        *erased = Some((*version, placed));
        Ok(())
    }
}

async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        sleep(LOOK_EVERY).await;
    }
}
