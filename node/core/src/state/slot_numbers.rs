//! A number for each slot: 0 for most.
//!
//! Every write looks at several, so they are found by position and not by search. They are in parts, of which only those exist
//! that were written: a shard has some ranges of the slots, and some states live for one command.

use crate::ids::Slot;
use std::ops::RangeInclusive;

/// The number of slots in a part.
const PART: usize = 128;

#[derive(Debug, Default)]
pub(super) struct SlotNumbers {
    parts: Vec<Option<Box<[u64; PART]>>>,
}

impl SlotNumbers {
    pub(super) fn get(&self, slot: Slot) -> u64 {
        let at = usize::from(slot.number());
        let part = self.parts.get(at / PART).and_then(Option::as_deref);
        part.map_or(0, |numbers| numbers[at % PART])
    }

    pub(super) fn get_mut(&mut self, slot: Slot) -> &mut u64 {
        let at = usize::from(slot.number());
        if self.parts.len() <= at / PART {
            self.parts.resize_with(at / PART + 1, || None);
        }
        let numbers = self.parts[at / PART].get_or_insert_with(|| Box::new([0; PART]));
        &mut numbers[at % PART]
    }

    /// Those of these slots that are not 0, in order.
    pub(super) fn range(&self, slots: RangeInclusive<u16>) -> impl Iterator<Item = (Slot, u64)> {
        let (first, last) = (usize::from(*slots.start()), usize::from(*slots.end()));
        let parts = self.parts.iter().enumerate().take(last / PART + 1).skip(first / PART);
        let numbers = parts.filter_map(|(at, part)| Some((at * PART..).zip(part.as_deref()?))).flatten();
        let wanted = numbers.filter(move |(at, number)| **number > 0 && (first..=last).contains(at));
        wanted.filter_map(|(at, number)| Some((Slot::new(u16::try_from(at).ok()?)?, *number)))
    }
}

impl FromIterator<(Slot, u64)> for SlotNumbers {
    fn from_iter<T: IntoIterator<Item = (Slot, u64)>>(numbers: T) -> Self {
        let mut all = Self::default();
        for (slot, number) in numbers {
            *all.get_mut(slot) = number;
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::SlotNumbers;
    use crate::ids::{SLOTS, Slot};

    #[test]
    fn any_slot_has_a_number() {
        let slot = |number| Slot::new(number).expect("a slot");
        let numbers = [(slot(0), 5), (slot(127), 6), (slot(128), 7), (slot(SLOTS - 1), 8)];
        let mut all: SlotNumbers = numbers.into_iter().collect();
        assert_eq!(all.range(0..=SLOTS - 1).collect::<Vec<_>>(), numbers);
        assert_eq!(all.range(1..=127).collect::<Vec<_>>(), &numbers[1..2]);
        assert_eq!((all.get(slot(128)), all.get(slot(129)), all.get(slot(9_000))), (7, 0, 0));
        *all.get_mut(slot(128)) = 0;
        assert_eq!(all.range(1..=SLOTS - 2).collect::<Vec<_>>(), &numbers[1..2]);
    }
}
