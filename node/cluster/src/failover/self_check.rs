//! Keeps this node's [`OwnHealth`](crate::health::OwnHealth) up to date, and reports its problems to the other regions.

use crate::{
    backend::holding,
    controller::{Controller, Next, Schedule, StepResult},
    health::{DiskHealth, StallDetector},
    host::Host,
    pipeline::route::ShardRouter,
    rpc::{local, remote},
};
use futures::{
    future::join_all,
    stream::{FuturesUnordered, StreamExt},
};
use sojourn_core::{Bug, NamespaceId, Query, ShardId};
use sojourn_storage::log::Log;
use std::{future::ready, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

const PROBE_EVERY: Duration = Duration::from_millis(500);

/// How long the first shard may take before all are asked.
const HEDGE_AFTER: Duration = Duration::from_millis(200);

const PEER_TIMEOUT: Duration = Duration::from_millis(700);

const REPORT_EVERY: Duration = Duration::from_millis(300);

/// Finds out whether this node reaches a quorum. One shard that answers is enough, so a node leaves service only when it could
/// serve nothing, which cannot make an outage worse.
pub(crate) struct QuorumProbe {
    pub host: Arc<Host>,
    pub route: Arc<ShardRouter>,
}

impl QuorumProbe {
    /// Sends linearizable reads that need no lease, and that wait for a leader as any request does.
    async fn until_any_shard_answers(&self) {
        let probe = [Query::RevocationEpoch { namespace: NamespaceId(0), user: Box::default() }];
        let (route, probe) = (&self.route, &probe);
        let ask = |(position, shard)| async move {
            if position > 0 {
                sleep(HEDGE_AFTER).await;
            }
            route.read_shard(shard, probe).await.is_ok()
        };
        let shards = || holding(&self.host.region().slots).into_iter().enumerate();
        while !FuturesUnordered::from_iter(shards().map(ask)).any(ready).await {
            sleep(HEDGE_AFTER).await;
        }
    }

    /// Tells an election from an isolation, until it is cancelled.
    async fn watch_peers(&self) {
        let (host, began) = (&self.host, Instant::now());
        loop {
            sleep(HEDGE_AFTER).await;
            let region = host.region();
            let others = region.members.keys().filter(|node| **node != host.options.node);
            let calls =
                Vec::from_iter(others.map(|node| host.peers.call(local::LEADER, *node, &ShardId(0), PEER_TIMEOUT)));
            let reached = 1 + join_all(calls).await.iter().flatten().count();
            host.health.note_no_quorum(began, 2 * reached <= region.members.len());
        }
    }
}

impl Controller for QuorumProbe {
    const NAME: &'static str = "quorum_probe";

    fn schedule(&self) -> Schedule {
        Schedule::every(PROBE_EVERY)
    }

    async fn step(&mut self) -> StepResult {
        if self.host.agreed().is_some() && !self.host.env.planted_bugs.has(Bug::RenewsWithoutQuorum) {
            tokio::select! {
                biased;
                () = self.until_any_shard_answers() => self.host.health.note_quorum(),
                () = self.watch_peers() => {}
            }
        }
        Ok(Next::Scheduled)
    }
}

/// Looks for stalls, and tells the other regions of a problem seconds before it can lead to a failover.
pub(crate) struct HealthReport {
    host: Arc<Host>,
    log: Log,
    stalls: StallDetector,
    could_commit: bool,
}

impl HealthReport {
    pub fn new(host: Arc<Host>, log: Log) -> Self {
        Self { host, log, stalls: StallDetector::default(), could_commit: true }
    }
}

impl Controller for HealthReport {
    // A label of released metrics.
    const NAME: &'static str = "stall_notice";

    fn schedule(&self) -> Schedule {
        Schedule::every(REPORT_EVERY)
    }

    async fn step(&mut self) -> StepResult {
        let waiting = self.host.shards.all().into_iter().filter_map(|(id, shard)| {
            let figures = shard.group.figures();
            (figures.last > figures.committed).then_some((id, figures.committed))
        });
        let (own, disk) = (&self.host.health, self.stalls.disk(self.log.disk_wait()));
        own.set_stalled(self.stalls.are_commits_stalled(waiting) || disk == DiskHealth::Stalled);
        match (std::mem::replace(&mut self.could_commit, own.can_commit()), self.could_commit) {
            (true, false) => tracing::warn!(is_isolated = own.is_isolated(), ?disk, "this node cannot commit"),
            (false, true) => tracing::info!("this node can commit again"),
            _unchanged => {}
        }
        let Ok(client) = self.host.region_client() else { return Ok(Next::Scheduled) };
        if disk >= DiskHealth::Slowing {
            client.directory.health.note_own_stall();
        }
        for (notice, applies) in
            [(remote::DISK_STALLED, disk >= DiskHealth::Slow), (remote::ISOLATED, own.is_isolated())]
        {
            if applies && client.peers.supports(notice) {
                client.directory.nodes().into_iter().for_each(|node| client.peers.notify(notice, node, &()));
            }
        }
        Ok(Next::Scheduled)
    }
}
