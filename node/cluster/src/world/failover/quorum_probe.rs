//! Finds out whether a node's region has lost its quorum.
//!
//! One shard that answers is enough. So a node gives up a lease only when it could serve nothing under it, which cannot make an outage
//! worse, whatever state the other regions are in.

use crate::region::{RegionNode, backend::holding};
use futures::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use sojourn_core::{Bug, NamespaceId, Query, control::FailoverMode};
use std::{future::ready, time::Duration};
use tokio::time::{Instant, sleep};

const PROBE_EVERY: Duration = Duration::from_secs(1);

/// How long no shard may answer. Longer than an election, which must not cost a short lease.
const LOST_AFTER: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct QuorumProbe {
    /// When the first probe was sent that no shard has answered.
    unanswered_since: Mutex<Option<Instant>>,
}

impl QuorumProbe {
    pub fn is_lost(&self) -> bool {
        self.unanswered_since.lock().is_some_and(|since| since.elapsed() >= LOST_AFTER)
    }

    /// Probes whenever failover is automatic. Never returns.
    pub async fn run(&self, node: &RegionNode) {
        loop {
            let is_automatic = node.host.world().is_some_and(|world| world.failover.mode == FailoverMode::Automatic);
            if is_automatic && !node.env().planted_bugs.has(Bug::RenewsWithoutQuorum) {
                *self.unanswered_since.lock() = Some(Instant::now());
                until_quorum(node).await;
                *self.unanswered_since.lock() = None;
            }
            sleep(PROBE_EVERY).await;
        }
    }
}

async fn until_quorum(node: &RegionNode) {
    if any_shard_answers(node).await {
        return;
    }
    tracing::warn!("no shard has a reachable quorum; not renewing the region lease");
    while !any_shard_answers(node).await {
        sleep(PROBE_EVERY / 10).await;
    }
    tracing::info!("quorum restored; renewing the region lease again");
}

/// Sends each shard a linearizable read that needs no lease, and waits for a leader as any request does.
async fn any_shard_answers(node: &RegionNode) -> bool {
    let probe = vec![Query::RevocationEpoch { namespace: NamespaceId(0), user: Box::default() }];
    let shards = holding(&node.host.region().slots);
    let answers = FuturesUnordered::from_iter(shards.into_iter().map(|shard| node.route.read_shard(shard, &probe)));
    answers.any(|answer| ready(answer.is_ok())).await
}
