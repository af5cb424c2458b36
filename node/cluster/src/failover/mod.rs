//! Failover: carries out changes of the region that acts for a home region, that is, orders the writes of its
//! sessions. The control group decides who acts. This module makes the shards of this region log that decision, and
//! reports to the control group what they hold.
//!
//! [`sojourn_core::duties`] derives what has to be done from the agreed state and from what the shards have logged. The
//! leader of the region's system group does it (`scheduler`, `driver`), with long duties in the background (`background`), and the
//! next leader continues. Every node renews its own leases (`lease_renewal`).
//!
//! A shard logs that it acts only after the control group has agreed that its region does. Before that, the right
//! could still go to another region under the same epoch.

pub(crate) mod background;
pub(crate) mod driver;
mod heartbeat;
pub(crate) mod isolation;
pub(crate) mod lease_renewal;
pub(crate) mod reconcile;
mod scheduler;
pub(crate) mod self_check;
pub(crate) mod start_over;
pub(crate) mod unsettled_pages;

use crate::{
    control::WorldWatch,
    controller::{Controller, ControllerGroup, Next, Schedule, StepResult},
    host::Host,
    rpc::directory::RegionDirectory,
};
use driver::Driver;
use lease_renewal::LeaseRenewal;
use scheduler::Failover;
use std::sync::Arc;

/// Starts the controllers that concern failover.
pub(crate) fn start(driver: Driver, controllers: &ControllerGroup) {
    let Driver { host, store, directory, control, .. } = &driver;
    controllers.spawn(LeaseRenewal::new(store.clone(), control.clone()));
    let (host, directory, world) = (host.clone(), directory.clone(), WorldWatch::new(control));
    controllers.spawn(RouteUpdate { host, directory, world, was_planned: false });
    controllers.spawn(Failover::new(Arc::new(driver)));
}

/// Gives the region directory every new control state, so that it knows which regions take new sessions, and notifies the
/// router of planned handovers.
struct RouteUpdate {
    host: Arc<Host>,
    directory: Arc<RegionDirectory>,
    world: WorldWatch,
    was_planned: bool,
}

impl Controller for RouteUpdate {
    const NAME: &'static str = "route_update";

    fn schedule(&self) -> Schedule {
        Schedule::when_woken()
    }

    async fn wake(&mut self) {
        self.world.changed().await;
    }

    async fn step(&mut self) -> StepResult {
        if let Some(known) = self.world.latest() {
            if let Some(router) = self.host.router.get()
                && (std::mem::replace(&mut self.was_planned, router.is_planned(&known)) || self.was_planned)
            {
                router.note_handover();
            }
            self.directory.update_control_state(known);
        }
        Ok(Next::Scheduled)
    }
}
