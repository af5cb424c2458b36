//! Metrics of the other regions: how far this region's replicas of their sessions are behind, and the traffic between
//! regions.

use super::maker::{Maker, signed};
use sojourn_cluster::{
    region::{RegionNode, failover::led_shards::CollectionCounts, remote::staleness::Lag},
    world::routing::home_choice::Regions,
};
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
        let help = "The age of a led shard's copies of a region's sessions, by this node's clock: all that was committed before is here.";
        let lag_seconds = make.numbers("stream_lag_seconds", &["region", "shard"], help)?;
        let help = "Log entries of a region's shards that a led shard knows of and has not taken in.";
        let lag_entries = make.gauges("stream_lag_entries", &["region", "shard"], help)?;
        for (shard, Lag { region, age, entries }) in node.stream_lags() {
            let labels = [name(region), shard.0.to_string()];
            lag_seconds.with_label_values(&labels).set(age.as_secs_f64());
            lag_entries.with_label_values(&labels).set(signed(entries));
        }
        let help = "1 while nodes of a region cannot be reached directly, and are through another.";
        let detours = make.gauges("abroad_detour", &["region", "through"], help)?;
        for (region, through) in self.roster.detours() {
            detours.with_label_values(&[name(region), name(through)]).set(1);
        }
        let sent = make.counters("abroad_sent_bytes_total", &["region"], "Bytes sent to a region's nodes.")?;
        let help = "Bytes received from a region's nodes.";
        let received = make.counters("abroad_received_bytes_total", &["region"], help)?;
        for (region, Traffic { sent_bytes, received_bytes }) in self.roster.traffic() {
            sent.with_label_values(&[name(region)]).inc_by(sent_bytes);
            received.with_label_values(&[name(region)]).inc_by(received_bytes);
        }
        tombstones(make, node)
    }
}

fn tombstones(make: &Maker<'_>, node: &RegionNode) -> prometheus::Result<()> {
    let help = "Notes of a led shard that sessions are over, which keep them from coming back.";
    let tombstones = make.gauges("tombstones", &["shard"], help)?;
    let help = "Tombstones of a led shard that were made by this Unix time are known in all regions; 0 if that was never found out.";
    let known_until = make.numbers("tombstones_known_until_seconds", &["shard"], help)?;
    for (shard, Tombs { count, swept, .. }) in node.tombs() {
        let labels = [shard.0.to_string()];
        tombstones.with_label_values(&labels).set(signed(count));
        known_until.with_label_values(&labels).set(Duration::from_millis(swept.through).as_secs_f64());
    }
    let help = "How often this node tried to find out which tombstones are known in all regions; `left` if one did not answer or was not so far.";
    let sweeps = make.counters("tombstone_sweeps_total", &["outcome"], help)?;
    let CollectionCounts { ended, left } = &**node.tombstone_check_counts();
    for (outcome, count) in [("ended", ended), ("left", left)] {
        sweeps.with_label_values(&[outcome]).inc_by(count.load(Ordering::Relaxed));
    }
    Ok(())
}
