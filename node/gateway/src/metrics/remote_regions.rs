//! Metrics of the other regions: how far this region's replicas of their sessions are behind, and the traffic between
//! regions.

use super::maker::{Maker, raise, signed};
use prometheus::{GaugeVec, IntCounterVec, IntGaugeVec, Registry};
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

/// The metrics of other regions.
pub(super) struct RemoteGauges {
    abroad: RemoteSources,
    lag_seconds: GaugeVec,
    lag_entries: IntGaugeVec,
    detours: IntGaugeVec,
    tombstones: IntGaugeVec,
    known_until: GaugeVec,
    sweeps: IntCounterVec,
    sent: IntCounterVec,
    received: IntCounterVec,
}

impl RemoteGauges {
    pub fn new(registry: &Registry, abroad: RemoteSources) -> prometheus::Result<Self> {
        let make = Maker(registry);
        Ok(Self {
            abroad,
            lag_seconds: make.numbers("stream_lag_seconds", &["region", "shard"], "The age of a led shard's copies of a region's sessions, by this node's clock: all that was committed before is here.")?,
            lag_entries: make.gauges("stream_lag_entries", &["region", "shard"], "Log entries of a region's shards that a led shard knows of and has not taken in.")?,
            detours: make.gauges("abroad_detour", &["region", "through"], "1 while nodes of a region cannot be reached directly, and are through another.")?,
            sent: make.counters("abroad_sent_bytes_total", &["region"], "Bytes sent to a region's nodes.")?,
            received: make.counters("abroad_received_bytes_total", &["region"], "Bytes received from a region's nodes.")?,
            tombstones: make.gauges("tombstones", &["shard"], "Notes of a led shard that sessions are over, which keep them from coming back.")?,
            known_until: make.numbers("tombstones_known_until_seconds", &["shard"], "Tombstones of a led shard that were made by this Unix time are known in all regions; 0 if that was never found out.")?,
            sweeps: make.counters("tombstone_sweeps_total", &["outcome"], "How often this node tried to find out which tombstones are known in all regions; `left` if one did not answer or was not so far.")?,
        })
    }

    pub fn take(&self, node: &RegionNode) {
        let Self { abroad: RemoteSources { regions, roster }, lag_seconds, lag_entries, sent, received, .. } = self;
        self.take_tombs(node);
        let regions = regions.regions();
        let name = |id: RegionId| {
            let known = regions.iter().find(|region| region.id == id);
            known.map_or_else(|| id.0.to_string(), |region| region.name.clone())
        };
        // Reset first: shards that this node no longer leads must not remain in the metrics.
        lag_seconds.reset();
        lag_entries.reset();
        for (shard, Lag { region, age, entries }) in node.stream_lags() {
            let labels = [name(region), shard.0.to_string()];
            let labels = [labels[0].as_str(), labels[1].as_str()];
            lag_seconds.with_label_values(&labels).set(age.as_secs_f64());
            lag_entries.with_label_values(&labels).set(signed(entries));
        }
        self.detours.reset();
        for (region, through) in roster.detours() {
            self.detours.with_label_values(&[name(region).as_str(), name(through).as_str()]).set(1);
        }
        for (region, Traffic { sent_bytes, received_bytes }) in roster.traffic() {
            let region = name(region);
            raise(&sent.with_label_values(&[region.as_str()]), sent_bytes);
            raise(&received.with_label_values(&[region.as_str()]), received_bytes);
        }
    }

    fn take_tombs(&self, node: &RegionNode) {
        self.tombstones.reset();
        self.known_until.reset();
        for (shard, Tombs { count, swept, .. }) in node.tombs() {
            let shard = shard.0.to_string();
            let labels = [shard.as_str()];
            self.tombstones.with_label_values(&labels).set(signed(count));
            self.known_until.with_label_values(&labels).set(Duration::from_millis(swept.through).as_secs_f64());
        }
        let CollectionCounts { ended, left } = &**node.tombstone_check_counts();
        for (outcome, count) in [("ended", ended), ("left", left)] {
            raise(&self.sweeps.with_label_values(&[outcome]), count.load(Ordering::Relaxed));
        }
    }
}
