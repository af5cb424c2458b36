//! Sets of slots, stored as ranges. There are few and long ranges, because slots are contiguous unless somebody moves
//! them.

use crate::ids::{ShardId, Slot, SlotTable};
use std::ops::Deref;

/// Disjoint ranges (first, last) in ascending order, never adjacent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotSet(Vec<(Slot, Slot)>);

impl SlotSet {
    /// The set of all slots in these ranges, given in any order; a range whose end comes before its start is empty.
    pub fn of(ranges: impl IntoIterator<Item = (Slot, Slot)>) -> Self {
        let mut sorted: Vec<(Slot, Slot)> = ranges.into_iter().filter(|(first, last)| first <= last).collect();
        sorted.sort_unstable();
        let mut set = Self::default();
        sorted.into_iter().for_each(|range| set.push(range));
        set
    }

    /// The set of these slots.
    pub fn of_slots(slots: impl IntoIterator<Item = Slot>) -> Self {
        Self::of(slots.into_iter().map(|slot| (slot, slot)))
    }

    /// The slots that a table assigns to a shard.
    pub fn of_shard(table: &SlotTable, shard: ShardId) -> Self {
        let ranges = table.ranges().into_iter().filter(|(_, _, holder)| *holder == shard);
        Self::of(ranges.filter_map(|(first, last, _)| Slot::new(first).zip(Slot::new(last))))
    }

    /// Whether the set contains a slot.
    pub fn contains(&self, slot: Slot) -> bool {
        let begun = self.0.partition_point(|(first, _)| *first <= slot);
        self.0[..begun].last().is_some_and(|(_, last)| *last >= slot)
    }

    /// The intersection.
    #[must_use]
    pub fn common(&self, other: &Self) -> Self {
        self.combined(other, |here, there| here && there)
    }

    /// The union.
    #[must_use]
    pub fn joined(&self, other: &Self) -> Self {
        self.combined(other, |here, there| here || there)
    }

    /// The difference: slots that are here and not in `other`.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        self.combined(other, |here, there| here && !there)
    }

    /// Between two neighbouring boundaries of either set, membership does not change.
    fn combined(&self, other: &Self, keeps: impl Fn(bool, bool) -> bool) -> Self {
        let ranges = self.0.iter().chain(&other.0);
        let mut edges: Vec<u16> = ranges.flat_map(|(first, last)| [first.number(), last.number() + 1]).collect();
        edges.sort_unstable();
        edges.dedup();
        let mut set = Self::default();
        for between in edges.windows(2) {
            let [first, end] = between else { continue };
            let Some((first, last)) = Slot::new(*first).zip(Slot::new(*end - 1)) else { continue };
            if keeps(self.contains(first), other.contains(first)) {
                set.push((first, last));
            }
        }
        set
    }

    /// Adds a range that does not start before the last one.
    fn push(&mut self, (first, last): (Slot, Slot)) {
        match self.0.last_mut() {
            Some((_, end)) if first.number() <= end.number() + 1 => *end = last.max(*end),
            Some(_) | None => self.0.push((first, last)),
        }
    }
}

impl Deref for SlotSet {
    type Target = [(Slot, Slot)];

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ids::SLOTS, samples::slot};
    use std::collections::BTreeSet;

    fn set(ranges: &[(u16, u16)]) -> SlotSet {
        SlotSet::of(ranges.iter().map(|(first, last)| (slot(*first), slot(*last))))
    }

    fn numbers(set: &SlotSet) -> BTreeSet<u16> {
        set.iter().flat_map(|(first, last)| first.number()..=last.number()).collect()
    }

    #[test]
    fn ranges_are_in_order_and_apart() {
        let mixed = set(&[(5, 9), (100, 100), (0, 4), (8, 12), (7, 6), (16_383, 16_383)]);
        assert_eq!(&*mixed, &[(slot(0), slot(12)), (slot(100), slot(100)), (slot(16_383), slot(16_383))]);
        assert_eq!(SlotSet::of_slots([3, 1, 2, 9].map(slot)), set(&[(1, 3), (9, 9)]));
        assert_eq!(&*set(&[]), &[]);
        let shards = [0, 1, 2].map(|shard| SlotSet::of_shard(&SlotTable::even(3), ShardId(shard)));
        assert_eq!(shards[0].joined(&shards[1]).joined(&shards[2]), set(&[(0, SLOTS - 1)]));
        assert_eq!(shards[0].common(&shards[1]), set(&[]));
    }

    #[test]
    fn sets_combine_as_sets_do() {
        let (a, b) = (set(&[(0, 70), (128, 130), (500, 600)]), set(&[(60, 129), (550, 550), (16_000, 16_383)]));
        let [ours, theirs] = [numbers(&a), numbers(&b)];
        assert_eq!(numbers(&a.common(&b)), &ours & &theirs);
        assert_eq!(numbers(&a.joined(&b)), &ours | &theirs);
        assert_eq!(numbers(&a.without(&b)), &ours - &theirs);
        for number in 0..SLOTS {
            assert_eq!(a.contains(slot(number)), ours.contains(&number), "{number}");
        }
    }
}
