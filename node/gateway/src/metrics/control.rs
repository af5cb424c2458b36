//! Metrics of the state that the regions have agreed on, as this node knows it.

use super::maker::{Maker, signed};
use sojourn_cluster::{control::Control, node::RegionNode};

/// Measures the control group and the regions in its state.
pub(super) fn measure(make: &Maker<'_>, control: &Control, node: &RegionNode) -> prometheus::Result<()> {
    make.gauge("control_is_leader", "Whether this node leads the control group.")?.set(control.leads().into());
    let help = "Version of the cluster metadata known to this node; 0 if it has none yet.";
    let version = make.gauge("control_version", help)?;
    let Some(state) = control.watch().borrow().clone() else { return Ok(()) };
    version.set(signed(state.version));

    let epoch = make.gauges(
        "region_epoch",
        &["region"],
        "Current epoch of the home region; it rises whenever the region's primary changes.",
    )?;
    let served = make.gauges("region_served", &["region"], "Whether the home region's sessions have a primary.")?;
    let away = make.gauges("region_away", &["region"], "Whether the region was fenced and has not rejoined.")?;
    let help = "Time until this node's lease to write the home region's sessions expires. Reported only where leases \
                are required.";
    let lease = make.numbers("lease_remaining_seconds", &["region"], help)?;
    let (here, ..) = node.host.identity();
    for region in state.regions.values() {
        let name = [region.name.as_str()];
        epoch.with_label_values(&name).set(i64::from(region.epoch));
        served.with_label_values(&name).set(i64::from(!region.holders().is_empty()));
        away.with_label_values(&name).set(i64::from(region.away));
        if state.is_leased(here) && region.holders().contains(&here) {
            lease.with_label_values(&name).set(node.host.leases().remaining_ms(region.id) as f64 / 1_000.0);
        }
    }
    Ok(())
}
