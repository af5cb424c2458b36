//! All replicas of a region are equal, and equal to what their log says they should be.

use super::{Evidence, Findings};
use crate::oracles::replicas::compare;

/// Compares all replicas of all shards.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    for ((region, shard), state) in &evidence.reference.shards {
        let world = &evidence.regions.all[*region];
        compare(world, *shard, &world.holders(*shard), state, findings);
    }
}
