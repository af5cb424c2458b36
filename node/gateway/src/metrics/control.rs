//! Metrics of the state that the regions have agreed on, as this node knows it.

use super::maker::{Maker, signed};
use prometheus::{GaugeVec, IntGauge, IntGaugeVec, Registry};
use sojourn_cluster::{
    region::RegionNode,
    world::control::{Agreement, Control},
};

/// Metrics of the control group and of the regions in its state.
pub(super) struct ControlFigures {
    control: Control,
    version: IntGauge,
    is_leader: IntGauge,
    epoch: IntGaugeVec,
    served: IntGaugeVec,
    away: IntGaugeVec,
    lease: GaugeVec,
}

impl ControlFigures {
    pub fn new(registry: &Registry, control: Control) -> prometheus::Result<Self> {
        let make = Maker(registry);
        Ok(Self {
            control,
            version: make.gauge("control_version", "The version of what the world agrees on, as far as this node knows; 0 for nothing.")?,
            is_leader: make.gauge("control_is_leader", "Whether this node leads the control group.")?,
            epoch: make.gauges("region_epoch", &["region"], "The epoch under which a region's sessions are written.")?,
            served: make.gauges("region_served", &["region"], "Whether somebody writes to a region's sessions.")?,
            away: make.gauges("region_away", &["region"], "Whether a region was fenced and has not come back.")?,
            lease: make.numbers("lease_remaining_seconds", &["region"], "For how long this node may write a region's sessions if its lease is not renewed. Only where leases are needed.")?,
        })
    }

    pub fn take(&self, node: &RegionNode) {
        self.is_leader.set(i64::from(self.control.leads()));
        let Some(state) = self.control.watch().borrow().clone() else { return };
        self.version.set(signed(state.version));
        let (here, ..) = node.identity();
        // Another region may have taken over since.
        self.lease.reset();
        for region in state.regions.values() {
            let name = [region.name.as_str()];
            self.epoch.with_label_values(&name).set(i64::from(region.epoch));
            self.served.with_label_values(&name).set(i64::from(!region.holders().is_empty()));
            self.away.with_label_values(&name).set(i64::from(region.away));
            if state.is_leased(here) && region.holders().contains(&here) {
                let remaining_ms = node.leases().remaining_ms(region.id);
                self.lease.with_label_values(&name).set(remaining_ms as f64 / 1_000.0);
            }
        }
    }
}
