//! Lets a region keep serving its own sessions without a lease, if the cluster's policy or its own operator says so.
//!
//! The others may fail it over meanwhile. That is then a forced failover, and is reconciled like one.

use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    host::Host,
    metadata::Metadata,
};
use sojourn_core::{
    control::{ControlState, Region},
    lease::Connectivity,
    policy::Namespace,
    region::RegionCommand,
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::time::Instant;

/// For how long a region has to be connected before its own switch is turned off again.
const RECONNECTED_FOR: Duration = Duration::from_secs(60);

/// Starts or ends serving without a lease. Call it with each heartbeat.
pub(super) fn update_waiver(host: &Host, world: &ControlState, is_isolated: bool) {
    let region = host.region();
    let is_primary = world.regions.get(&host.here()).is_some_and(Region::may_serve_in_isolation);
    let serves = is_isolated && is_primary && (world.failover.serves_in_isolation || region.serves_in_isolation);
    // These promise that no two regions answer for a session.
    let may_diverge = |it: &&Namespace| it.policy.ack_regions == 0 && it.policy.moving.migration.is_none();
    let namespaces =
        BTreeSet::from_iter(region.namespaces.values().filter(|_| serves).filter(may_diverge).map(|it| it.id));
    let (serves, has_served) = (!namespaces.is_empty(), host.leases.has_waiver());
    if let Some(router) = host.router.get().filter(|_| serves || has_served) {
        let (mut contact, now_ms) = (router.contact.lock(), host.leases.now_ms());
        contact.note(world.failover.lease_ms, now_ms);
        if serves != has_served {
            contact.note_recovering(now_ms);
            *router.isolation_ended.lock() = has_served.then(Instant::now);
            if serves {
                tracing::warn!("region is isolated: serving without a lease");
            } else {
                tracing::warn!("isolation mode ended: requests need a lease again");
            }
        }
    }
    host.leases.waive(namespaces);
}

impl Host {
    /// Whether this node serves without a lease, or has done so within the last `period`.
    pub fn has_served_in_isolation_within(&self, period: Duration) -> bool {
        let ended = self.router.get().and_then(|router| *router.isolation_ended.lock());
        self.leases.has_waiver() || ended.is_some_and(|at| at.elapsed() <= period)
    }
}

/// Turns a region's own switch off after the partition. The other regions do not know of it, and would rely on its leases.
pub(crate) struct IsolationReset {
    pub host: Arc<Host>,
    pub metadata: Arc<Metadata>,
    pub connected_since: Option<Instant>,
}

impl Controller for IsolationReset {
    const NAME: &'static str = "isolation_reset";

    fn schedule(&self) -> Schedule {
        Schedule::every(Duration::from_secs(1)).delayed()
    }

    async fn step(&mut self) -> StepResult {
        let is_connected = self.host.connectivity() == Connectivity::Connected && !self.host.leases.has_waiver();
        if !is_connected || !self.host.region().serves_in_isolation {
            self.connected_since = None;
        } else if self.connected_since.get_or_insert_with(Instant::now).elapsed() >= RECONNECTED_FOR {
            self.metadata.change(RegionCommand::SetIsolation { keeps_serving: false }).await?;
        }
        Ok(Next::Scheduled)
    }
}
