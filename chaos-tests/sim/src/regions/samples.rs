//! What the oracles need to know about the nodes and cannot find in the logs, sampled while a run goes on.

use super::Regions;
use sojourn_cluster::backend::Backend;
use sojourn_core::{NamespaceId, RegionId};
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::sleep};

pub const SAMPLE_EVERY: Duration = Duration::from_millis(100);

#[derive(Default)]
pub struct Samples {
    /// When a region's replication lag from another one was over a second, and what it was.
    pub lags: Vec<(Duration, usize, RegionId, Duration)>,
    /// When a node of a region was serving without a lease, or had done so since the last sample.
    pub isolations: Vec<(Duration, RegionId)>,
    /// Since when every node has had the run's consistency. Until bootstrap is complete, the default namespace is `bounded`.
    pub configured_at: Option<Duration>,
}

/// Whether every node runs and has the run's consistency.
pub fn is_configured(regions: &Regions) -> bool {
    let wanted = Some(regions.plan.consistency());
    let mut nodes = regions.all.iter().flat_map(|world| (0..world.machines.len()).map(|node| world.running(node)));
    nodes.all(|running| {
        running.and_then(|it| Some(it.node.store.region().namespaces.get(&NamespaceId(0))?.policy.consistency))
            == wanted
    })
}

/// Samples until told to end.
pub async fn run(regions: Arc<Regions>, end: watch::Receiver<bool>) {
    while !*end.borrow() {
        sample(&regions);
        sleep(SAMPLE_EVERY).await;
    }
}

fn sample(regions: &Regions) {
    let (now, mut samples) = (regions.history.ledger.now(), regions.samples.lock());
    if samples.configured_at.is_none() && is_configured(regions) {
        samples.configured_at = Some(now);
    }
    for (region, world) in regions.all.iter().enumerate() {
        // An isolation that begins as its outage ends can fall between two samples.
        let is_isolated = || world.all_running().any(|it| it.node.host.has_served_in_isolation_within(SAMPLE_EVERY));
        if regions.plan.keeps_serving() && is_isolated() {
            samples.isolations.push((now, world.seat.region));
        }
        let lags = world.all_running().flat_map(|running| running.node.host.stream_lags());
        let long = lags.filter(|(_, lag)| lag.age > Duration::from_secs(1));
        samples.lags.extend(long.map(|(_, lag)| (now, region, lag.region, lag.age)));
    }
}
