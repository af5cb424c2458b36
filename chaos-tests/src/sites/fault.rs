//! What happens to the cluster during a measurement.

use super::{Connections, HOME, REMOTE, Setup};
use sojourn_admin::api::FailBack;
use sojourn_test_kit::{
    client::admin::{self, AGREED_MAX},
    cluster::Cluster,
    wait_until,
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    RegionFrozen,
    RegionKilled,
    NodeKilled,
}

impl Fault {
    /// Only the Node package promises to hide the last two, and a region needs three nodes to survive the last.
    pub fn of(setup: Setup, nodes: usize) -> impl Iterator<Item = Self> {
        let count = if setup.connections == Connections::Package { 3 + usize::from(nodes >= 3) } else { 2 };
        [Self::None, Self::RegionFrozen, Self::RegionKilled, Self::NodeKilled].into_iter().take(count)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::None => "Sojourn",
            Self::RegionFrozen => "Sojourn, another region frozen",
            Self::RegionKilled => "Sojourn, another region killed",
            Self::NodeKilled => "Sojourn, a shard's leader killed",
        }
    }

    pub fn begin(self, world: &mut Cluster) -> anyhow::Result<()> {
        let regions = world.regions_mut();
        let mut nodes = 0..regions[REMOTE].nodes().len();
        match self {
            Self::None => Ok(()),
            Self::RegionFrozen => nodes.try_for_each(|node| regions[REMOTE].hold(node)),
            Self::RegionKilled => nodes.try_for_each(|node| regions[REMOTE].kill(node)),
            Self::NodeKilled => {
                let leader = regions[HOME].lead("any")?.node;
                regions[HOME].kill(leader)
            }
        }
    }

    /// Brings all nodes back, and does not wait for the automatic failback.
    pub fn end(self, world: &mut Cluster) -> anyhow::Result<()> {
        for region in world.regions_mut() {
            for node in 0..region.nodes().len() {
                if region.is_running(node) { region.release(node) } else { region.start_node(node) }?;
            }
        }
        let (http, name) = (world.regions()[HOME].first().http, world.regions()[REMOTE].name().to_owned());
        let is_serving = || admin::region(http, &name).is_ok_and(|region| region.phase == "serving");
        if self != Self::NodeKilled && !is_serving() {
            admin::insist(http, "/v1/regions/failback", &FailBack { region: name.clone(), force: false })?;
        }
        wait_until("the failback", AGREED_MAX, is_serving)?;
        world.regions_mut().iter_mut().try_for_each(|region| region.wait_ready())
    }
}
