//! What this node has seen of saves.
//!
//! Some requests save a session several times, and a WebSocket may hold on to one for hours. The note in it stays that of the
//! read. If such a client sets a value back to what it had read, the note alone would say that it has not touched it. So what
//! each reader has saved last is remembered. A reader who is forgotten, or who comes by another node, is judged by the note.

use super::{marks::Known, merge::Merged, note::ANYBODY};
use crate::counter::Counter;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};

/// The most bytes to remember: a few hundred thousand saves.
const BYTES_MAX: usize = 64 << 20;

/// What a reader takes besides the marks.
const READER_BYTES: usize = 128;

/// See the module's documentation.
#[derive(Default)]
pub struct Saves {
    /// Saves of sessions that others had changed since they were read.
    pub merged: Counter,
    /// Saves of sessions that had ended since they were read.
    pub ended: Counter,
    /// Fields that both of two crossing saves had changed.
    pub overwritten: Counter,
    readers: Mutex<Readers>,
}

#[derive(Default)]
struct Readers {
    /// What each reader has saved last, with the number of that save.
    saved: HashMap<u64, (u64, Known)>,
    /// The readers by these numbers.
    order: BTreeMap<u64, u64>,
    last: u64,
    bytes: usize,
}

impl Saves {
    /// Counts a save that was merged.
    pub fn count(&self, merged: &Merged) {
        self.merged.add(u64::from(merged.is_crossed));
        self.overwritten.add(merged.overwritten);
    }

    /// What a reader has saved last, if that is remembered.
    pub fn saved_by(&self, reader: u64) -> Option<Known> {
        self.readers.lock().saved.get(&reader).map(|(_, known)| known.clone())
    }

    /// Remembers what a reader has saved.
    pub fn remember(&self, reader: u64, known: Known) {
        if reader != ANYBODY {
            self.readers.lock().put(reader, known, BYTES_MAX);
        }
    }
}

impl Readers {
    fn put(&mut self, reader: u64, known: Known, bytes_max: usize) {
        self.last += 1;
        self.bytes += bytes(&known);
        self.order.insert(self.last, reader);
        if let Some((number, old)) = self.saved.insert(reader, (self.last, known)) {
            self.order.remove(&number);
            self.bytes -= bytes(&old);
        }
        while self.bytes > bytes_max {
            let Some((_, oldest)) = self.order.pop_first() else { return };
            if let Some((_, old)) = self.saved.remove(&oldest) {
                self.bytes -= bytes(&old);
            }
        }
    }
}

fn bytes(known: &Known) -> usize {
    READER_BYTES + known.0.as_flattened().len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::saves::marks::MARK_BYTES;

    #[test]
    fn those_who_saved_longest_ago_are_forgotten() {
        let (mut readers, known) = (Readers::default(), |byte| Known(vec![[byte; MARK_BYTES]; 2]));
        let room = 3 * bytes(&known(0));
        for (reader, byte) in [(1, 1), (2, 1), (3, 1), (1, 2), (4, 1)] {
            readers.put(reader, known(byte), room);
        }
        let mut left: Vec<_> = readers.saved.into_iter().map(|(reader, (_, known))| (reader, known)).collect();
        left.sort_by_key(|(reader, _)| *reader);
        assert_eq!(left, [(1, known(2)), (3, known(1)), (4, known(1))]);
        assert_eq!((readers.bytes, readers.order.len()), (room, 3));
    }
}
