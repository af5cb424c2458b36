//! The changes of packed records, as packed copies in a few large blocks of memory.
//!
//! Separate copies would be long out of the processor's caches when they are freed, and so would their memory when it is used again.
//! These are sorted and unpacked only when a checkpoint reads them, on another thread.

use super::{
    changes::CHANGE_BYTES,
    dirty_records::Part,
    records::{PackedRecord, prefetch},
};
use crate::{ids::Key, session::Record};
use std::{
    collections::{HashMap, hash_map::Entry},
    fmt,
    sync::Arc,
};

/// A single block would have to be moved as it grows.
const BLOCK_BYTES: usize = 32 << 10;

const PREFETCHED_AT_ONCE: usize = 32;

#[derive(Default)]
pub(super) struct PackedChanges {
    blocks: Blocks,
    /// By [`Key::position`].
    copies: HashMap<u64, Copied>,
}

#[derive(Clone, Copy)]
struct Copied {
    /// See [`Change::number`](super::Change).
    number: u64,
    part: Part,
    place: Place,
}

#[derive(Default)]
struct Blocks(Vec<Vec<u8>>);

#[derive(Clone, Copy)]
struct Place {
    block: u32,
    start: u16,
    length: u16,
    /// The most that the length has been.
    capacity: u16,
}

impl PackedChanges {
    /// Returns roughly how many more bytes are unsaved. `None`, and adds nothing, if another key has the position.
    pub fn insert(&mut self, position: u64, packed: &PackedRecord, part: Part, number: u64) -> Option<u64> {
        let (length, blocks) = (packed.0.len() as u64, &mut self.blocks);
        let weight = |part| if part == Part::Body { CHANGE_BYTES + length } else { CHANGE_BYTES.max(length) };
        match self.copies.entry(position) {
            Entry::Vacant(vacant) => {
                vacant.insert(Copied { number, part, place: blocks.append(&packed.0) });
                Some(weight(part))
            }
            Entry::Occupied(earlier) if blocks.record(earlier.get().place).name() != packed.name() => None,
            Entry::Occupied(mut earlier) => {
                let (part, earlier) = (part.max(earlier.get().part), earlier.get_mut());
                let (place, moved_bytes) = match blocks.overwrite(earlier.place, &packed.0) {
                    Some(place) => (place, 0),
                    None => (blocks.append(&packed.0), length),
                };
                let before = std::mem::replace(earlier, Copied { number, part, place });
                Some(moved_bytes + weight(part) - weight(before.part))
            }
        }
    }

    /// See [`State::prefetch_for_writes`](super::State::prefetch_for_writes).
    pub fn prefetch(&self, positions: impl Iterator<Item = u64>) {
        let places = Vec::from_iter(positions.filter_map(|position| self.copies.get(&position)).map(|copy| copy.place));
        prefetch(places.into_iter().map(|place| self.blocks.record(place).0));
    }

    pub fn contains(&self, position: u64) -> bool {
        self.copies.contains_key(&position)
    }

    /// The records that are `wanted`, in key order. Each comes with what has changed, and the number of its last change.
    pub fn unpack(&self, wanted: impl Fn(u64, Part) -> bool) -> impl Iterator<Item = (Key, (Arc<Record>, Part, u64))> {
        let mut copies = Vec::from_iter(self.copies.iter().map(|(position, copy)| (*position, *copy)));
        copies.retain(|(position, copy)| wanted(*position, copy.part));
        copies.sort_unstable_by_key(|(position, _)| *position);
        (0..copies.len()).map(move |at| {
            if at % PREFETCHED_AT_ONCE == 0 {
                prefetch(
                    copies[at..].iter().take(PREFETCHED_AT_ONCE).map(|(_, copy)| self.blocks.record(copy.place).0),
                );
            }
            let (position, Copied { number, part, place }) = copies[at];
            let packed = self.blocks.record(place);
            (Key::from_parts(position, packed.name()), (packed.unpack(), part, number))
        })
    }
}

impl Blocks {
    fn append(&mut self, bytes: &[u8]) -> Place {
        if self.0.last().is_none_or(|block| block.len() + bytes.len() > BLOCK_BYTES) {
            // Some states live for one command.
            self.0.push(Vec::with_capacity(if self.0.is_empty() { 0 } else { BLOCK_BYTES }));
        }
        let (block, length) = (self.0.len() - 1, bytes.len() as u16);
        let start = self.0[block].len() as u16;
        self.0[block].extend_from_slice(bytes);
        Place { block: block as u32, start, length, capacity: length }
    }

    /// `None` if they do not fit.
    fn overwrite(&mut self, place: Place, bytes: &[u8]) -> Option<Place> {
        let room = &mut self.0[place.block as usize][place.start.into()..][..place.capacity.into()];
        room.get_mut(..bytes.len())?.copy_from_slice(bytes);
        Some(Place { length: bytes.len() as u16, ..place })
    }

    fn record(&self, place: Place) -> PackedRecord<&[u8]> {
        PackedRecord(&self.0[place.block as usize][place.start.into()..][..place.length.into()])
    }
}

impl fmt::Debug for PackedChanges {
    /// Without the ids, which are credentials.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} changes", self.copies.len())
    }
}
