//! Builds a node from its components, starts their controllers, and shuts it down.

pub mod connector;
pub(crate) mod server;
mod start;

use crate::{
    admin::Operator,
    controller::Supervisor,
    host::{Ended, Host, clocks::Clocks, options::SYSTEM_GROUP, storage::LocalStorage},
    membership::{Membership, mint_keys::MintKeys},
    metadata::Metadata,
    pipeline::{Pipeline, encode::Codec, migration::MigrationRouter, store::Store},
    status::Reporter,
};
use server::Services;
use sojourn_consensus::raft::{Machine, RunningGroup};
use sojourn_core::placement::GroupName;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// How often a leader that hands over checks whether it can still log its touches.
const QUORUM_CHECK_EVERY: Duration = Duration::from_millis(100);

/// A running node: the owner of its components, none of which refers back to it. Its controllers and handlers end with its last clone.
#[derive(Clone)]
pub struct RegionNode {
    /// Its identity, its replicas, and its view of the metadata.
    pub host: Arc<Host>,
    /// Its log and storage engine.
    pub storage: Arc<LocalStorage>,
    /// Changes metadata, and finalizes upgrades.
    pub metadata: Arc<Metadata>,
    /// Its status, and that of its region.
    pub reporter: Arc<Reporter>,
    /// Reads and writes sessions as they are stored. Clients need [`Self::pipeline`].
    pub store: Store,
    /// Compresses and encrypts values.
    pub codec: Arc<Codec>,
    /// Routes the requests of migrating namespaces.
    pub migration: Arc<MigrationRouter>,
    /// Joins and rebuilds.
    pub membership: Arc<Membership>,
    /// The keys that sign session ids.
    pub mint_keys: Arc<MintKeys>,
    /// What operators may do.
    pub operator: Arc<Operator>,
    /// Runs its background jobs.
    pub controllers: Arc<Supervisor>,
    services: Arc<Services>,
}

impl RegionNode {
    /// This node for callers who know values as clients do.
    pub fn pipeline(&self) -> Pipeline {
        Pipeline::new(self.codec.clone())
    }

    /// Completes once this node can answer.
    pub async fn until_ready(&self) {
        self.host.until_ready().await;
    }

    /// Completes when this node cannot go on, with the reason.
    pub async fn ended(&self) -> Ended {
        let mut ended = self.host.ended.subscribe();
        // Never fails, because the sender lives as long as this node.
        ended.wait_for(Option::is_some).await.ok().and_then(|ended| ended.clone()).unwrap_or(Ended::Removed)
    }

    /// Hands every leadership to another node that can take it. This node goes on answering, by forwarding.
    pub async fn hand_over(&self) {
        self.host.until_handover.stop();
        for (shard, held) in self.host.shards.all() {
            // A write waits for as long as the quorum is lost, as it is when all nodes stop together.
            let quorum_lost = async {
                while held.group.confirm_read().await.unwrap_or(false) {
                    sleep(QUORUM_CHECK_EVERY).await;
                }
            };
            // If this fails, the next leader adds a grace period to deadlines, because it lacks touches that were not
            // logged.
            tokio::select! {
                biased;
                _unlogged = held.proposer.log_touches() => {}
                () = quorum_lost => {}
            }
            hand_over(GroupName::Shard(shard), &held.group, &self.host.clocks).await;
        }
        hand_over(GroupName::System, &self.host.system, &self.host.clocks).await;
    }

    /// Hands leaderships to other nodes, then stops the groups and the log.
    pub async fn shut_down(&self) {
        self.hand_over().await;
        for (shard, held) in self.host.shards.all() {
            if let Err(error) = held.group.shut_down().await {
                tracing::warn!(%error, shard = shard.0, "a shard did not stop cleanly");
            }
            self.storage.inbox.remove(shard.0 + 1);
        }
        if let Err(error) = self.host.system.shut_down().await {
            tracing::warn!(%error, "the system group did not stop cleanly");
        }
        self.storage.inbox.remove(SYSTEM_GROUP);
        self.controllers.shut_down();
        self.storage.engine.close().await;
        self.storage.log.close().await;
    }
}

/// If this node leads the group, transfers the leadership to the voter that lacks the fewest entries, or else to the
/// next one.
async fn hand_over<M: Machine>(name: GroupName, group: &RunningGroup<M>, clocks: &Clocks) {
    let heirs = group.figures().transfer_candidates();
    for heir in heirs.into_iter().filter(|heir| clocks.apart_ms(*heir).is_none()) {
        match group.transfer_to(heir).await {
            Ok(()) => return tracing::info!(group = %name, to = heir.0, "transferred leadership"),
            Err(error) => tracing::warn!(group = %name, to = heir.0, %error, "leadership transfer failed"),
        }
    }
}
