//! Keeps everybody from writing for the moment in which another store begins to answer.

use crate::{
    mover::{SessionMover, away},
    questions::{Question, Reply},
};
use futures::future::join_all;
use sojourn_cluster::region::backend::{Backend, Unavailable};
use sojourn_core::NamespaceId;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a node waits for the writes that are under way.
const GATHER_TIMEOUT: Duration = Duration::from_secs(3);

/// How long writes are held at most if nothing comes of the change.
const HOLD_MAX: Duration = Duration::from_secs(4);

/// How often a node looks whether it knows the change.
const LOOK_EVERY: Duration = Duration::from_millis(5);

impl SessionMover {
    /// Waits for the writes that are under way at this node, brings both stores in line, and lets nobody write until the node
    /// knows a change after `epoch`.
    pub(crate) async fn hold(&self, namespace: NamespaceId, epoch: u64) -> Result<(), Unavailable> {
        let busy = || Unavailable::OldStore {
            reason: "timed out waiting for in-flight requests to the old store".to_owned(),
            retry_after_ms: 1_000,
        };
        let held = timeout(GATHER_TIMEOUT, self.gate.clone().write_owned()).await.map_err(|_| busy())?;
        // If this fails, the others go on at once.
        timeout(GATHER_TIMEOUT, self.follow_up_all(true)).await.map_err(|_| busy())??;
        let node = self.node.clone();
        drop(tokio::spawn(async move {
            let knows =
                || node.region().namespaces.get(&namespace).is_none_or(|known| known.policy.moving.epoch > epoch);
            let known = async {
                while !knows() {
                    sleep(LOOK_EVERY).await;
                }
            };
            let _known_or_given_up = timeout(HOLD_MAX, known).await;
            drop(held);
        }));
        Ok(())
    }

    /// Has all nodes of the region hold their writes.
    ///
    /// # Errors
    /// One does not. The others go on after a moment.
    pub(crate) async fn hold_everywhere(&self, namespace: NamespaceId, epoch: u64) -> Result<(), Unavailable> {
        // One that is down must not keep anybody from writing.
        if let Some(served) = self.served(namespace)? {
            served.store.ping().await.map_err(away)?;
        }
        let region = self.node.region();
        let question = Question::Hold { namespace, epoch };
        let asked = region.members.keys().map(|node| self.ask(*node, &question));
        for reply in join_all(asked).await {
            let failed = |reason| Unavailable::OldStore { reason, retry_after_ms: 1_000 };
            if reply.map_err(failed)? != Reply::Held {
                return Err(failed("a node runs a different version".to_owned()));
            }
        }
        Ok(())
    }
}
