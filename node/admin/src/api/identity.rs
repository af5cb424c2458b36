//! Tells clusters apart, even a replacement that was bootstrapped from the same configuration and so has the same id.

use sojourn_core::{control::ControlState, region::RegionState};

/// What identifies a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterIdentity {
    /// The cluster id, in hexadecimal.
    pub world: String,
    /// `PART=VALUE` for regions and nodes. A value is random and fixed for the life of its part, whose name is never reused. Releases
    /// up to `6ed93b8` report none.
    pub fingerprints: Vec<String>,
}

/// Whether two identities are those of one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterMatch {
    /// They share a region or node.
    Same,
    /// Their ids differ, or they were bootstrapped separately.
    Different,
    /// Their ids are equal, but they have no part to compare.
    Unknown,
}

impl ClusterIdentity {
    /// Compares two identities, which may be from different times and regions.
    pub fn compare(&self, other: &Self) -> ClusterMatch {
        let pairs = || self.fingerprints.iter().flat_map(|one| other.fingerprints.iter().map(move |two| (one, two)));
        if self.world != other.world {
            ClusterMatch::Different
        } else if pairs().any(|(one, two)| one == two) {
            ClusterMatch::Same
        } else if pairs().any(|(one, two)| one.split('=').next() == two.split('=').next()) {
            ClusterMatch::Different
        } else {
            ClusterMatch::Unknown
        }
    }
}

/// The fingerprints of all regions, which have them only if there are several, and of this region's nodes.
pub(crate) fn fingerprints(region: &RegionState, cluster: Option<&ControlState>) -> Vec<String> {
    let regions = cluster.into_iter().flat_map(|cluster| cluster.regions.values());
    let regions = regions.map(|region| (format!("region-{}", region.id.0), region.mark));
    let nodes = region.members.values();
    let nodes = nodes.filter_map(|node| Some((format!("node-{}-{}", region.region.0, node.id.0), node.disk?)));
    // Peers identify themselves with the whole numbers, so only half of each is published.
    regions.chain(nodes).map(|(part, random)| format!("{part}={:016x}", random >> 64)).collect()
}
