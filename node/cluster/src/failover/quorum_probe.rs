//! Finds out whether a node's region has lost its quorum.
//!
//! One shard that answers is enough. So a node gives up a lease only when it could serve nothing under it, which cannot make an outage
//! worse, whatever state the other regions are in.

use crate::{
    backend::holding,
    controller::{Controller, Next, Schedule, StepResult},
    host::Host,
    pipeline::route::ShardRouter,
};
use futures::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use sojourn_core::{Bug, NamespaceId, Query, control::FailoverMode};
use std::{future::ready, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

const PROBE_EVERY: Duration = Duration::from_secs(1);

/// How long no shard may answer. Longer than an election, which must not cost a short lease.
const LOST_AFTER: Duration = Duration::from_secs(3);

/// Probes whenever failover is automatic. Clones share the result.
#[derive(Clone)]
pub(super) struct QuorumProbe {
    host: Arc<Host>,
    route: Arc<ShardRouter>,
    /// When the first probe was sent that no shard has answered.
    unanswered_since: Arc<Mutex<Option<Instant>>>,
}

impl QuorumProbe {
    pub fn is_lost(&self) -> bool {
        self.unanswered_since.lock().is_some_and(|since| since.elapsed() >= LOST_AFTER)
    }

    pub fn new(host: Arc<Host>, route: Arc<ShardRouter>) -> Self {
        Self { host, route, unanswered_since: Arc::default() }
    }

    async fn until_quorum(&self) {
        if self.any_shard_answers().await {
            return;
        }
        tracing::warn!("no shard has a reachable quorum; not renewing the region lease");
        while !self.any_shard_answers().await {
            sleep(PROBE_EVERY / 10).await;
        }
        tracing::info!("quorum restored; renewing the region lease again");
    }

    /// Sends each shard a linearizable read that needs no lease, and waits for a leader as any request does.
    async fn any_shard_answers(&self) -> bool {
        let probe = vec![Query::RevocationEpoch { namespace: NamespaceId(0), user: Box::default() }];
        let shards = holding(&self.host.region().slots);
        let answers = FuturesUnordered::from_iter(shards.into_iter().map(|shard| self.route.read_shard(shard, &probe)));
        answers.any(|answer| ready(answer.is_ok())).await
    }
}

impl Controller for QuorumProbe {
    const NAME: &'static str = "quorum_probe";

    fn schedule(&self) -> Schedule {
        Schedule::every(PROBE_EVERY)
    }

    async fn step(&mut self) -> StepResult {
        let is_automatic = self.host.world().is_some_and(|world| world.failover.mode == FailoverMode::Automatic);
        if is_automatic && !self.host.env.planted_bugs.has(Bug::RenewsWithoutQuorum) {
            *self.unanswered_since.lock() = Some(Instant::now());
            self.until_quorum().await;
            *self.unanswered_since.lock() = None;
        }
        Ok(Next::Scheduled)
    }
}
