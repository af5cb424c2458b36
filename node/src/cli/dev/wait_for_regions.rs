//! Waits until the regions of a world know each other. Before that, no region can take over for a lost one.

use super::plan::Plan;
use crate::cli::client::Client;
use futures::future::join_all;
use sojourn_admin::{api::Regions, operations};
use sojourn_core::control::NOMINEES_MAX;
use std::time::Duration;

/// How long to wait. After that the world is shown anyway, since one whose regions do not find each other needs a
/// look.
const MEET_MAX: Duration = Duration::from_secs(30);

/// How often the regions are asked.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// Waits until the regions know each other. Returns whether they did in time. A single region has nobody to wait for.
pub async fn met(plan: &Plan) -> bool {
    if plan.regions.len() < 2 {
        return true;
    }
    let nodes = plan.regions.iter().filter_map(|region| plan.nodes.iter().find(|node| node.region == *region));
    let clients: Vec<Client> = nodes.map(|node| Client::of(format!("127.0.0.1:{}", node.ports.http))).collect();
    let nodes = plan.nodes.len() / plan.regions.len();
    let asked = async {
        loop {
            let told = join_all(clients.iter().map(|client| client.call(operations::get_regions()))).await;
            let upgrade = clients[0].call(operations::get_upgrade()).await;
            // Data of an earlier release keeps one voter per region until the upgrade is finalized.
            let voters = if upgrade.is_ok_and(|upgrade| !upgrade.finalized) { 1 } else { nodes.min(NOMINEES_MAX) };
            if told.iter().all(|told| told.as_ref().is_ok_and(|told| agrees(told, plan.regions.len(), voters))) {
                return;
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    };
    tokio::time::timeout(MEET_MAX, asked).await.is_ok()
}

/// Whether a region knows all `regions` others, each has so many `voters` in the control group, and each has a lease if
/// failover is automatic.
fn agrees(told: &Regions, regions: usize, voters: usize) -> bool {
    let vote = told.control.as_ref().is_some_and(|control| control.voters.len() >= regions * voters);
    let leased = || told.regions.iter().all(|region| region.leased);
    vote && told.regions.len() == regions && (told.failover != "automatic" || leased())
}
