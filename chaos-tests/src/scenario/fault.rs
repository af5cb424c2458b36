//! The faults of scenarios, and the way back from all of them. Regions are named by their position.

use super::Step;
use anyhow::ensure;
use sojourn_admin::api::{FailBack, RegionStatus};
use sojourn_test_kit::{client::admin, cluster::Cluster, until_done};
use std::time::Duration;

/// How long a failover or a failback may take.
const PHASE_TIMEOUT: Duration = Duration::from_secs(300);

/// What happens to a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The leader of one shard gets SIGKILL.
    KillLeader,
    /// All nodes do.
    Kill,
    /// All nodes get SIGSTOP.
    Freeze,
}

impl Fault {
    /// What happens, in words that a region's name or role can follow.
    pub fn name(self) -> &'static str {
        match self {
            Self::KillLeader => "a shard's leader is killed",
            Self::Kill => "a region is killed",
            Self::Freeze => "a region is frozen",
        }
    }

    /// Brings it about. It lasts until [`recover`].
    pub fn inject(self, cluster: &mut Cluster, region: usize) -> anyhow::Result<()> {
        let victim = &mut cluster.regions_mut()[region];
        let mut nodes = 0..victim.nodes().len();
        match self {
            Self::KillLeader => victim.kill(victim.lead("sess:any")?.node),
            Self::Kill => nodes.try_for_each(|node| victim.kill(node)),
            Self::Freeze => nodes.try_for_each(|node| victim.hold(node)),
        }
    }

    /// The step that injects it, and waits for the failover if it takes out the whole region.
    pub fn step(self, region: usize) -> Step {
        Step::new(self.name(), move |stage| {
            self.inject(&mut stage.cluster, region)?;
            if self == Self::KillLeader {
                return Ok(());
            }
            wait_for_region(&stage.cluster, region, "the failover", |status| status.phase == "open").map(drop)
        })
    }
}

/// Brings all nodes back, and waits until they are ready.
pub fn restart(cluster: &mut Cluster) -> anyhow::Result<()> {
    for region in cluster.regions_mut() {
        for node in 0..region.nodes().len() {
            if region.is_running(node) { region.release(node) } else { region.start_node(node) }?;
        }
    }
    cluster.regions_mut().iter_mut().try_for_each(|region| region.wait_ready())
}

/// The same, and fails regions back as soon as they have reconciled their writes.
pub fn recover(cluster: &mut Cluster) -> anyhow::Result<()> {
    restart(cluster)?;
    for region in (0..cluster.regions().len()).filter(|_| cluster.regions().len() > 1) {
        wait_for_region(cluster, region, "the failback", |status| {
            if status.phase == "returning" && !status.diverged {
                let body = FailBack { region: status.region.clone(), force: false };
                // A refused request is repeated with the next look.
                let _refused = admin::post(cluster.regions()[region].first().http, "/v1/regions/failback", &body);
            }
            status.phase == "serving" && status.leased
        })?;
    }
    Ok(())
}

/// Polls a region's status in the next region.
pub fn wait_for_region(
    cluster: &Cluster,
    region: usize,
    what: &str,
    holds: impl Fn(&RegionStatus) -> bool,
) -> anyhow::Result<RegionStatus> {
    let regions = cluster.regions();
    until_done(what, PHASE_TIMEOUT, || {
        let status = admin::region(regions[(region + 1) % regions.len()].first().http, regions[region].name())?;
        ensure!(holds(&status), "the region was last seen as {status:?}");
        Ok(status)
    })
}
