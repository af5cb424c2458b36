//! Failover: carries out changes of the region that acts for a home region, that is, orders the writes of its
//! sessions. The control group decides who acts. This module makes the shards of this region log that decision, and
//! reports to the control group what they hold.
//!
//! [`sojourn_core::duties`] derives what has to be done from the agreed state and from what the shards have logged. The
//! leader of the region's system group does it (`driver`), with long duties in the background (`background`), and the
//! next leader continues. Every node renews its own leases (`lease_renewal`).
//!
//! A shard logs that it acts only after the control group has agreed that its region does. Before that, the right
//! could still go to another region under the same epoch.

pub(crate) mod background;
pub(crate) mod driver;
pub(crate) mod lease_renewal;
mod quorum_probe;
pub(crate) mod reconcile;
pub(crate) mod start_over;

use super::{control::Control, directory::RegionDirectory};
use crate::region::RegionNode;
use driver::Driver;
use lease_renewal::run_renewals;
use sojourn_consensus::peers::Rpc;
use sojourn_core::control::ControlState;
use sojourn_storage::env::WatchReceiver;
use std::sync::{Arc, Weak};

/// Starts the tasks of a node that concern failover. They run until `directory` is dropped.
pub(crate) fn start(node: &RegionNode, directory: &Arc<RegionDirectory>, rpc: &Rpc, control: &Control) {
    let env = node.env().clone();
    let directory = Arc::downgrade(directory);
    let wanted = directory.clone();
    let renewals = run_renewals(node.clone(), control.clone(), move || wanted.strong_count() > 0);
    env.spawn("world-renewals", renewals);
    env.spawn("world-openings", run_openings(node.clone(), directory.clone(), control.watch()));
    let driver = Driver { node: node.clone(), directory, rpc: rpc.clone(), control: control.clone() };
    env.spawn("world-handovers", driver.run());
}

/// Tells the region directory of every new control state, so that it knows which regions take new sessions, and the
/// node of failbacks.
async fn run_openings(
    node: RegionNode,
    directory: Weak<RegionDirectory>,
    mut world: WatchReceiver<Option<Arc<ControlState>>>,
) {
    let mut was_failing_back = false;
    loop {
        let known = world.borrow_and_update().clone();
        let Some(directory) = directory.upgrade() else { return };
        if let Some(known) = known {
            if std::mem::replace(&mut was_failing_back, known.is_failing_back()) || was_failing_back {
                node.note_failback();
            }
            directory.update_control_state(known);
        }
        drop(directory);
        if world.changed().await.is_err() {
            return;
        }
    }
}
