//! Nodes and regions that do not come back.

use super::{Regions, person, settling};
use crate::world::Standing;
use rand::{RngExt, rngs::StdRng};
use sojourn_cluster::backend::Backend;
use sojourn_core::control::{Cause, ControlCommand};
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// Until when the nodes are lost, in ms since the faults began.
const NODES_LOST_WITHIN_MS: u64 = 10_000;

/// How long it may take to fail over a lost region and to forget it.
const FORGOTTEN_WITHIN: Duration = Duration::from_secs(60);

/// Takes one node of every region, all at once.
pub async fn lose_nodes(regions: Arc<Regions>, mut rng: StdRng) {
    // After the faults have ended, nobody would bring the nodes back.
    let latest = super::faults::lasting(&regions.plan).saturating_sub(Duration::from_millis(1));
    sleep(Duration::from_millis(rng.random_range(0..NODES_LOST_WITHIN_MS)).min(latest)).await;
    for world in &regions.all {
        world.hold(rng.random_range(0..world.machines.len()));
        regions.history.ledger.count("nodes lost until all had failed back");
    }
}

/// Starts these nodes again, so that their replicas can be compared with the others.
pub async fn return_nodes(regions: &Regions) {
    for world in &regions.all {
        for machine in (0..world.machines.len()).filter(|machine| world.standing(*machine) == Standing::Held) {
            world.set_standing(machine, Standing::Invited);
            world.start(machine).await;
        }
    }
}

/// Takes a region for good, and does what the runbook says: `region failover --force`, then `region forget`.
pub async fn forget(regions: &Arc<Regions>, gone: usize) {
    let (world, ledger) = (&regions.all[gone], &regions.history.ledger);
    ledger.note(format_args!("LOSS of region {gone} for good"));
    (0..world.machines.len()).for_each(|machine| world.hold(machine));
    let region = world.seat.region;
    let forgetting = async {
        loop {
            sleep(Duration::from_millis(200)).await;
            let Some(running) = regions.all.iter().flat_map(|world| world.all_running()).next() else { continue };
            let at = running.node.store.now_ms();
            let command = match running.agreed().and_then(|known| known.regions.get(&region).cloned()) {
                Some(known) if known.is_forgotten() => return,
                Some(known) if known.is_replaced() => ControlCommand::Forget { region, at },
                // Forcing it again would restart the successor's catch-up.
                Some(known) if known.handover().is_some_and(|handover| handover.given_up.contains(&region)) => continue,
                Some(_) | None => ControlCommand::Fence { region, cause: Cause::Operator { force: true }, at },
            };
            // What was not agreed on is tried again.
            let _agreed = running.propose(command).await;
        }
    };
    if timeout(FORGOTTEN_WITHIN, forgetting).await.is_err() {
        let what = person::discontent(regions).unwrap_or_default();
        ledger.violation("progress", format!("region {gone} is not forgotten after {FORGOTTEN_WITHIN:?}: {what}"));
    }
    ledger.count("regions forgotten");
    settling::settle_homes(regions).await;
}
