//! Which region acts for each slot of a home region.

use super::{ControlState, Phase};
use crate::ids::{NamespaceId, RegionId, SLOTS, Slot};
use std::collections::{BTreeMap, BTreeSet};

/// Assigns a region to every slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Successors {
    /// The region of each range but the last, by the range's last slot. The last range ends with the last slot.
    ranges: BTreeMap<Slot, RegionId>,
    /// The region of the last range.
    last: RegionId,
}

impl Successors {
    /// One region for all slots.
    pub fn one(region: RegionId) -> Self {
        Self { ranges: BTreeMap::new(), last: region }
    }

    /// Builds the assignment from ranges, given by their last slots; `None` if the last range does not end with the
    /// last slot. Neighbouring ranges of the same region are merged.
    pub fn from_ranges(ranges: impl IntoIterator<Item = (Slot, RegionId)>) -> Option<Self> {
        let mut ranges: BTreeMap<Slot, RegionId> = ranges.into_iter().collect();
        let (end, last) = ranges.pop_last()?;
        if end.number() != SLOTS - 1 {
            return None;
        }
        let next: Vec<RegionId> = ranges.values().copied().skip(1).chain([last]).collect();
        let ranges = ranges.into_iter().zip(next).filter(|((_, region), next)| region != next);
        Some(Self { ranges: ranges.map(|(range, _)| range).collect(), last })
    }

    /// Equal contiguous ranges, one for each region; `None` without regions.
    pub fn even(regions: &[RegionId]) -> Option<Self> {
        let count = u32::try_from(regions.len()).ok()?;
        let last = |i: u32| Slot::new(((i + 1) * u32::from(SLOTS) / count).checked_sub(1)? as u16);
        Self::from_ranges((0..count).zip(regions).filter_map(|(i, region)| Some((last(i)?, *region))))
    }

    /// The region of `slot`.
    pub fn of(&self, slot: Slot) -> RegionId {
        self.ranges.range(slot..).next().map_or(self.last, |(_, region)| *region)
    }

    /// All regions that have slots.
    pub fn regions(&self) -> BTreeSet<RegionId> {
        self.ranges.values().copied().chain([self.last]).collect()
    }

    /// The last slot of each range and its region, in order.
    pub fn ranges(&self) -> Vec<(Slot, RegionId)> {
        let end = Slot::new(SLOTS - 1).map(|end| (end, self.last));
        self.ranges.iter().map(|(slot, region)| (*slot, *region)).chain(end).collect()
    }
}

impl ControlState {
    /// The regions that must have a frozen session of `home` before its primary commits the move: all others that could
    /// take over and serve it. A region that has been failed over cannot before it has caught up with these.
    pub fn move_witnesses(&self, primary: RegionId, home: RegionId, namespace: NamespaceId) -> BTreeSet<RegionId> {
        let available = self.members().filter(|region| region.id != primary && !region.away && region.is_waited_for());
        available.map(|region| region.id).filter(|region| self.residency.allows(*region, namespace, home)).collect()
    }

    /// The regions that confirm a logout. One that is [behind](Self::is_behind) cannot take over, so logouts need not wait while it
    /// reconciles or resyncs.
    pub fn logout_witnesses(&self, primary: RegionId, home: RegionId, namespace: NamespaceId) -> BTreeSet<RegionId> {
        let is_serving = |id| self.regions.get(&id).is_some_and(|region| region.phase == Phase::Serving);
        let mut regions = self.move_witnesses(primary, home, namespace);
        regions.retain(|region| !self.is_behind(*region) || is_serving(*region));
        regions
    }

    /// How many of so many witnesses must have a logout. With its primary, they then meet every majority of the regions.
    pub fn logout_quorum(&self, witnesses: usize) -> usize {
        witnesses.min((self.members().count().saturating_sub(1) / 2).max(1))
    }

    /// A region that is no witness of moves from `home`, but may still have replicas from before the namespace was pinned. No move
    /// is committed until it has evicted them: it would serve them if the pin were lifted and it took over.
    pub fn move_blocker(&self, home: RegionId, namespace: NamespaceId) -> Option<RegionId> {
        let evicting =
            self.members().filter(|region| !region.away && region.compliance.sorted < self.residency.tightened);
        evicting.map(|region| region.id).find(|region| !self.residency.allows(*region, namespace, home))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::slot;

    #[test]
    fn a_logout_meets_every_majority_and_waits_for_no_more_regions() {
        for regions in 3..=7_u16 {
            let (count, world) = (usize::from(regions), crate::control::samples::world(regions));
            let (holders, majority) = (1 + world.logout_quorum(count - 1), count / 2 + 1);
            assert_eq!(holders + majority, count + 1, "{regions} regions");
        }
    }

    #[test]
    fn every_slot_has_one_region() {
        let [one, two] = [RegionId(1), RegionId(2)];
        let both = Successors::from_ranges([(slot(99), one), (slot(16_383), two)]).expect("all slots");
        assert_eq!([0, 99, 100, 16_383].map(|number| both.of(slot(number))), [one, one, two, two]);
        assert_eq!(both.regions(), BTreeSet::from([one, two]));
        assert_eq!(Successors::from_ranges(both.ranges()), Some(both));
        assert_eq!(Successors::from_ranges([(slot(99), one)]), None, "nobody for the rest");
        assert_eq!(Successors::from_ranges([(slot(99), one), (slot(16_383), one)]), Some(Successors::one(one)));
    }

    #[test]
    fn even_ranges_differ_by_a_slot_at_most() {
        for count in 1..=7_u16 {
            let regions: Vec<RegionId> = (1..=count).map(RegionId).collect();
            let even = Successors::even(&regions).expect("some regions");
            let counts = regions.iter().map(|region| (0..SLOTS).filter(|at| even.of(slot(*at)) == *region).count());
            let counts: Vec<usize> = counts.collect();
            assert!(counts.iter().max().zip(counts.iter().min()).is_some_and(|(most, least)| most - least <= 1));
        }
        assert_eq!(Successors::even(&[]), None);
    }
}
