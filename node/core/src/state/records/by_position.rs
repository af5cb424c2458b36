//! An ordered map by [position](crate::Key::position), in which a lookup reads two or three cache lines.
//!
//! Sessions are used at random, so a lookup mostly waits for memory, and in a B-tree it does so at each of the lower levels. Here the
//! slot selects a short sorted list, and the hash says about where in it an entry is.

use crate::ids::{HASH_BITS, slot_number_of};
use std::collections::{BTreeMap, BTreeSet};

/// The number of slots in a part. Only used parts exist: a shard has some ranges of the slots, and some states live for one command.
const PART: usize = 128;

/// A longer list becomes a tree, because hash tags can put any number of keys into one slot.
const LISTED_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct ByPosition<V> {
    parts: Vec<Option<Box<[Entries<V>; PART]>>>,
    /// The slots with entries.
    occupied: BTreeSet<usize>,
    len: usize,
}

/// Those of one slot.
#[derive(Debug)]
enum Entries<V> {
    List(Vec<(u64, V)>),
    Tree(BTreeMap<u64, V>),
}

impl<V> Default for ByPosition<V> {
    fn default() -> Self {
        Self { parts: Vec::new(), occupied: BTreeSet::new(), len: 0 }
    }
}

impl<V> ByPosition<V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get(&self, position: u64) -> Option<&V> {
        match self.entries(slot_number_of(position))? {
            Entries::List(list) => search(list, position).ok().map(|at| &list[at].1),
            Entries::Tree(tree) => tree.get(&position),
        }
    }

    pub fn get_mut(&mut self, position: u64) -> Option<&mut V> {
        match self.entries_mut(slot_number_of(position))? {
            Entries::List(list) => search(list, position).ok().map(|at| &mut list[at].1),
            Entries::Tree(tree) => tree.get_mut(&position),
        }
    }

    /// The position of the entry at which a lookup begins. No branch depends on what this reads.
    pub fn first_compared(&self, position: u64) -> Option<u64> {
        let Entries::List(list) = self.entries(slot_number_of(position))? else { return None };
        list.get(estimate(list.len(), position)).map(|(position, _)| *position)
    }

    /// Replaces any earlier value.
    pub fn insert(&mut self, position: u64, value: V) {
        let slot = slot_number_of(position);
        self.parts.resize_with(self.parts.len().max(slot / PART + 1), || None);
        let empty = || Box::new([const { Entries::List(Vec::new()) }; PART]);
        let entries = &mut self.parts[slot / PART].get_or_insert_with(empty)[slot % PART];
        let before = entries.len();
        entries.insert(position, value);
        self.len += entries.len() - before;
        self.occupied.extend((before == 0).then_some(slot));
    }

    pub fn remove(&mut self, position: u64) -> Option<V> {
        let slot = slot_number_of(position);
        let entries = self.entries_mut(slot)?;
        let value = entries.remove(position)?;
        if entries.len() == 0 {
            *entries = Entries::List(Vec::new());
            self.occupied.remove(&slot);
        }
        self.len -= 1;
        Some(value)
    }

    /// The entries from `first` on, in order.
    pub fn starting_at(&self, first: u64) -> impl Iterator<Item = (u64, &V)> {
        let slots = self.occupied.range(slot_number_of(first)..).filter_map(|slot| self.entries(*slot));
        slots.flat_map(move |entries| {
            let (list, tree) = match entries {
                Entries::List(list) => (&list[list.partition_point(|(position, _)| *position < first)..], None),
                Entries::Tree(tree) => (&[][..], Some(tree.range(first..))),
            };
            let tree = tree.into_iter().flatten().map(|(position, value)| (*position, value));
            list.iter().map(|(position, value)| (*position, value)).chain(tree)
        })
    }

    fn entries(&self, slot: usize) -> Option<&Entries<V>> {
        Some(&self.parts.get(slot / PART)?.as_ref()?[slot % PART])
    }

    fn entries_mut(&mut self, slot: usize) -> Option<&mut Entries<V>> {
        Some(&mut self.parts.get_mut(slot / PART)?.as_mut()?[slot % PART])
    }
}

impl<V> Entries<V> {
    fn len(&self) -> usize {
        match self {
            Self::List(list) => list.len(),
            Self::Tree(tree) => tree.len(),
        }
    }

    fn insert(&mut self, position: u64, value: V) {
        match self {
            Self::Tree(tree) => drop(tree.insert(position, value)),
            Self::List(list) => match search(list, position) {
                Ok(at) => list[at].1 = value,
                Err(_) if list.len() >= LISTED_MAX => {
                    *self = Self::Tree(list.drain(..).chain([(position, value)]).collect());
                }
                Err(at) => {
                    if list.len() == list.capacity() {
                        list.reserve_exact(growth(list.len()));
                    }
                    list.insert(at, (position, value));
                }
            },
        }
    }

    fn remove(&mut self, position: u64) -> Option<V> {
        match self {
            Self::Tree(tree) => tree.remove(&position),
            Self::List(list) => {
                let (_, value) = list.remove(search(list, position).ok()?);
                if list.capacity() > list.len() + 4 * growth(list.len()) {
                    // Shrinking in place may free nothing.
                    *list = Vec::from_iter(list.drain(..));
                }
                Some(value)
            }
        }
    }
}

/// By how many entries a list grows. Doubling would leave a quarter of the memory unused.
fn growth(len: usize) -> usize {
    len / 8 + 1
}

/// Where a position is in a list of one namespace, give or take a few entries.
fn estimate(len: usize, position: u64) -> usize {
    (((position & ((1 << HASH_BITS) - 1)) * len as u64) >> HASH_BITS) as usize
}

/// As [`slice::binary_search`].
fn search<V>(list: &[(u64, V)], position: u64) -> Result<usize, usize> {
    let mut at = estimate(list.len(), position);
    while at > 0 && list[at - 1].0 >= position {
        at -= 1;
    }
    while at < list.len() && list[at].0 < position {
        at += 1;
    }
    if list.get(at).is_some_and(|(found, _)| *found == position) { Ok(at) } else { Err(at) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{NamespaceId, SLOTS, Slot, position};
    use proptest::{collection::vec, prelude::*, sample::select};

    fn spread(slot: u16, number: u64) -> u64 {
        let hash = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20;
        position(Slot::new(slot).expect("a slot"), NamespaceId(number as u32 % 3), hash)
    }

    proptest! {
        #[test]
        fn it_behaves_like_an_ordered_map(
            runs in vec((any::<bool>(), select(vec![0, 127, 128, SLOTS - 1]), 0..200_u64, 0..350_u64), 1..12),
        ) {
            let (mut map, mut model) = (ByPosition::default(), BTreeMap::new());
            for (run, (inserts, slot, first, count)) in runs.into_iter().enumerate() {
                for position in (first..first + count).map(|number| spread(slot, number)) {
                    prop_assert_eq!((map.get(position).copied(), map.len()), (model.get(&position).copied(), model.len()));
                    prop_assert_eq!(map.get_mut(position), model.get_mut(&position));
                    if inserts {
                        map.insert(position, run);
                        model.insert(position, run);
                    } else {
                        prop_assert_eq!(map.remove(position), model.remove(&position));
                    }
                }
                for first in [0, spread(slot, count)] {
                    prop_assert!(map.starting_at(first).eq(model.range(first..).map(|(position, run)| (*position, run))));
                }
            }
        }
    }

    #[test]
    fn little_memory_is_unused() {
        let capacity = |map: &ByPosition<u64>| match map.entries(7) {
            Some(Entries::List(list)) => list.capacity(),
            _ => usize::MAX,
        };
        let mut map = ByPosition::default();
        (0..130).for_each(|number| map.insert(spread(7, number), number));
        assert!(capacity(&map) <= 147, "{}", capacity(&map));
        (8..130).for_each(|number| assert_eq!(map.remove(spread(7, number)), Some(number)));
        assert!(capacity(&map) <= 16, "{}", capacity(&map));
    }
}
