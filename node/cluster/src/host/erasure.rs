//! Erases from the disks of this region what its shards have dropped.
//!
//! Engines and logs leave removed data in their files until they need the room. So each node writes its shards to new files, and its
//! log lets go of all files that it has. Nodes do that one after the other, so that a quorum always has its disks for clients.

use super::storage::LocalStorage;
use crate::rpc::{Handlers, RpcError, local, messages::reports::Erasure};
use sojourn_consensus::peers::CallError;
use sojourn_core::{NodeId, ShardId};
use std::{collections::BTreeSet, io, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// How long one node may take before it is asked again.
const ERASE_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// How long a node waits for its replicas to be as the region wants them.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The last erasure that a node has finished, with the shards that it held then. Locked while one is under way.
pub(crate) type Erased = tokio::sync::Mutex<Option<(u64, BTreeSet<ShardId>)>>;

impl LocalStorage {
    pub(crate) fn serve(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.spawn(local::ERASE, self, |storage, erasure| async move { Ok(storage.erase(&erasure).await?) });
    }

    /// Has one node of this region erase its files, unless it has done so already.
    pub(crate) async fn erase_at(&self, node: NodeId, erasure: &Erasure) -> Result<(), RpcError> {
        if node == self.host.options.node {
            return self.erase(erasure).await.map_err(|error| CallError::Refused(error.to_string()).into());
        }
        self.host.peers.call(local::ERASE, node, erasure, ERASE_TIMEOUT).await
    }

    pub(crate) async fn erase(&self, Erasure { version, indexes }: &Erasure) -> io::Result<()> {
        let mut erased = self.erased.lock().await;
        let placed = self.host.placed_here(&self.host.region());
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
        let is_gone = || !self.log.is_renewing() && !self.engine.engine().has_remains() || self.host.is_stopping();
        timeout(ERASE_TIMEOUT, until(is_gone)).await.map_err(|_| io::Error::other("old files are still in use"))?;
        if self.host.is_stopping() {
            return Err(io::Error::other("the node is shutting down"));
        }
        tracing::info!("erased deleted and evicted sessions from this node's files");
        *erased = Some((*version, placed));
        Ok(())
    }
}

async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        sleep(LOOK_EVERY).await;
    }
}
