//! Moves votes out of zones that have too many: after bootstrap, a change of zones, or the replacement of a lost node.

use super::{Group, swapped};
use crate::{ids::NodeId, zones::ZONES_MIN};
use std::collections::BTreeSet;

impl Group<'_> {
    /// Voters that depend less on one zone, if there are any.
    pub(super) fn plan_zone_repair(&self) -> Option<BTreeSet<NodeId>> {
        let zones = &self.region.zones;
        let before = zones.exposure(self.voters);
        if before.excess == 0 {
            return None;
        }
        let helps = |leaver, taker| {
            let after = zones.exposure(&swapped(self.voters, leaver, taker));
            after.excess < before.excess && after.is_within(before)
        };
        self.first_swap(helps).or_else(|| self.one_per_zone())
    }

    /// Three voters in three zones, for a system group whose extra voters cannot be placed safely.
    pub(super) fn one_per_zone(&self) -> Option<BTreeSet<NodeId>> {
        let zones = &self.region.zones;
        let has_extra = self.voters.len() > ZONES_MIN && self.region.replicas as usize <= ZONES_MIN;
        // The group never grows back, and a node that has yet to report its zone may make this unnecessary.
        if !has_extra || self.takers.iter().any(|node| zones.of(*node).is_none()) {
            return None;
        }
        let mut chosen = BTreeSet::new();
        for node in self.takers.intersection(self.voters).chain(self.takers) {
            if chosen.len() < ZONES_MIN && zones.count_beside(*node, &chosen) == 0 {
                chosen.insert(*node);
            }
        }
        zones.is_safe(&chosen).then_some(chosen)
    }
}
