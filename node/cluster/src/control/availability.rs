//! What this node knows of the cluster without asking another one, as the input of [`sojourn_core::forecast`].

use super::Control;
use crate::health::RegionHealth;
use sojourn_consensus::peers::RemoteRoster;
use sojourn_core::{
    forecast::{Cluster, Event, Outage, predict},
    lease::RECONNECT_WAIT_MS,
};
use std::time::Duration;

impl Control {
    /// Why no region serves any sessions, if that is so and waiting no longer helps.
    pub fn total_outage(&self) -> Option<Outage> {
        let (member, state) = (&self.member, self.member.known.latest()?);
        let limit = Duration::from_millis(RECONNECT_WAIT_MS.max(state.failover.lease_ms));
        let health = &member.directory.health;
        let is_down = |site: &_| {
            let cannot_commit = matches!(health.region(*site), RegionHealth::CannotCommit(time) if time >= limit);
            *site != member.here && (cannot_commit || health.unanswered_for(*site) >= limit)
        };
        let mut cluster = Cluster::of((*state).clone());
        cluster.down_sites = state.sites().filter(is_down).collect();
        cluster.metadata.failover.serves_in_isolation |= member.host.region().serves_in_isolation;
        if state.has_grantors() {
            let node = |number: &_| Some((RemoteRoster::region_of(*number)?, RemoteRoster::node_of(*number)));
            cluster.voters = state.grantors.nodes.iter().filter_map(node).collect();
        }
        let forecast = predict(&cluster, &Event::Nothing);
        // The voters of a region that cannot commit may still grant leases. Whether this node gets one, it knows without a forecast.
        let serves_none = forecast.outages().filter(|(_, why)| *why != Outage::NoLease).count() == forecast.homes.len();
        forecast.homes.get(&member.here)?.primary.err().filter(|_| serves_none)
    }
}
