//! Metrics of the other regions: how far this region's replicas of their sessions are behind, and the traffic between
//! regions.

use super::maker::{Maker, signed};
use sojourn_cluster::{geo::home_choice::Regions, node::RegionNode, shards::staleness::Lag, status::CollectionCounts};
use sojourn_consensus::peers::{RemoteRoster, Traffic};
use sojourn_core::{RegionId, state::Tombs};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// The sources of these metrics.
pub struct RemoteSources {
    /// The other regions and their names.
    pub regions: Arc<dyn Regions>,
    /// Counts the bytes sent to and received from other regions.
    pub roster: Arc<RemoteRoster>,
}

impl RemoteSources {
    pub(super) fn measure(&self, make: &Maker<'_>, node: &RegionNode) -> prometheus::Result<()> {
        let regions = self.regions.regions();
        let name = |id: RegionId| {
            let known = regions.iter().find(|region| region.id == id);
            known.map_or_else(|| id.0.to_string(), |region| region.name.clone())
        };
        let help = "Replication lag from the region to a shard that this node leads, by this node's clock. All earlier \
                    commits have arrived.";
        let lag_seconds = make.numbers("stream_lag_seconds", &["region", "shard"], help)?;
        let help = "Replication lag from the region to a shard that this node leads, in log entries known but not yet \
                    applied.";
        let lag_entries = make.gauges("stream_lag_entries", &["region", "shard"], help)?;
        for (shard, Lag { region, age, entries }) in node.host.stream_lags() {
            let labels = [name(region), shard.0.to_string()];
            lag_seconds.with_label_values(&labels).set(age.as_secs_f64());
            lag_entries.with_label_values(&labels).set(signed(entries));
        }
        let help = "1 while the region is not directly reachable and its traffic is relayed through another region.";
        let detours = make.gauges("abroad_detour", &["region", "through"], help)?;
        for (region, through) in self.roster.relays() {
            detours.with_label_values(&[name(region), name(through)]).set(1);
        }
        let sent =
            make.counters("abroad_sent_bytes_total", &["region"], "Bytes sent to the nodes of another region.")?;
        let help = "Bytes received from the nodes of another region.";
        let received = make.counters("abroad_received_bytes_total", &["region"], help)?;
        for (region, Traffic { sent_bytes, received_bytes }) in self.roster.traffic() {
            sent.with_label_values(&[name(region)]).inc_by(sent_bytes);
            received.with_label_values(&[name(region)]).inc_by(received_bytes);
        }
        let help = "Times that a shard which this node leads has waited for another region to serve a request.";
        let waits = make.counters("region_waits_total", &["reason"], help)?;
        for (reason, count) in node.host.region_waits() {
            waits.with_label_values(&[reason.name()]).inc_by(count);
        }
        tombstones(make, node)
    }
}

fn tombstones(make: &Maker<'_>, node: &RegionNode) -> prometheus::Result<()> {
    let help = "Tombstones (deletion markers) in a shard that this node leads.";
    let tombstones = make.gauges("tombstones", &["shard"], help)?;
    let help = "Unix time up to which the tombstones of a shard that this node leads have reached all regions; 0 if \
                never determined.";
    let known_until = make.numbers("tombstones_known_until_seconds", &["shard"], help)?;
    for (shard, Tombs { count, swept, .. }) in node.host.tombs() {
        let labels = [shard.0.to_string()];
        tombstones.with_label_values(&labels).set(signed(count));
        known_until.with_label_values(&labels).set(Duration::from_millis(swept.through).as_secs_f64());
    }
    let help = "Tombstone garbage collection rounds run by this node. The outcome is `left` if a region was \
                unreachable or lagging.";
    let sweeps = make.counters("tombstone_sweeps_total", &["outcome"], help)?;
    let CollectionCounts { ended, left } = &**node.reporter.tombstone_check_counts();
    for (outcome, count) in [("ended", ended), ("left", left)] {
        sweeps.with_label_values(&[outcome]).inc_by(count.load(Ordering::Relaxed));
    }
    Ok(())
}
