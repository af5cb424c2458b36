//! An index of records by deadline: a set of `(stamp, position)` that needs about 17 bytes per session.
//!
//! An entry contains a position in key order instead of a key. Records that share stamp and position share the entry,
//! and are counted.

use super::buckets::Buckets;
use crate::ids::Stamp;
use std::collections::BTreeMap;

/// A stamp and the position of a [`crate::Key`].
pub(super) type Entry = (Stamp, u64);

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Deadlines {
    entries: Buckets<Entry>,
    /// For entries that several records share: the number of records minus one.
    shared: BTreeMap<Entry, u64>,
}

impl Deadlines {
    /// The index of these entries.
    pub(super) fn of(mut entries: Vec<Entry>) -> Self {
        entries.sort_unstable();
        let mut shared = BTreeMap::new();
        for pair in entries.windows(2).filter(|pair| pair[0] == pair[1]) {
            *shared.entry(pair[0]).or_default() += 1;
        }
        entries.dedup();
        Self { entries: Buckets::of_sorted(&entries), shared }
    }

    pub(super) fn insert(&mut self, entry: Entry) {
        if !self.entries.insert(entry) {
            *self.shared.entry(entry).or_default() += 1;
        }
    }

    pub(super) fn remove(&mut self, entry: Entry) {
        match self.shared.get_mut(&entry) {
            Some(1) => {
                self.shared.remove(&entry);
            }
            Some(more) => *more -= 1,
            None => self.entries.remove(entry),
        }
    }

    /// The number of records.
    pub(super) fn len(&self) -> u64 {
        self.entries.len() as u64 + self.shared.values().sum::<u64>()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.len() == 0
    }

    /// The entries from `from` on whose stamp is at most `until`, in order.
    pub(super) fn until(&self, until: Stamp, from: Option<Entry>) -> impl Iterator<Item = Entry> {
        self.entries.starting_at(from.unwrap_or_default()).take_while(move |(stamp, _)| *stamp <= until)
    }
}

#[cfg(test)]
mod tests {
    use super::Deadlines;

    #[test]
    fn records_that_share_an_entry_are_counted() {
        let mut deadlines = Deadlines::default();
        for _ in 0..3 {
            deadlines.insert((5, 1));
        }
        for (left, count) in [(1, 2), (1, 1), (0, 0)] {
            deadlines.remove((5, 1));
            assert_eq!(deadlines.len(), count);
            assert_eq!(deadlines.until(9, None).count(), left);
        }
        assert_eq!(deadlines, Deadlines::default());
        let mut deadlines = Deadlines::of(vec![(5, 1), (4, 2), (5, 1), (5, 1)]);
        for left in [3, 2, 1] {
            assert_eq!(deadlines.until(9, None).count(), usize::from(left > 0) + 1);
            deadlines.remove((5, 1));
        }
        assert_eq!(deadlines, Deadlines::of(vec![(4, 2)]));
    }

    #[test]
    fn lists_in_order_what_is_due() {
        let mut deadlines = Deadlines::default();
        for entry in [(7, 1), (5, 2), (5, 1), (9, 0)] {
            deadlines.insert(entry);
        }
        assert_eq!(deadlines.until(7, None).collect::<Vec<_>>(), [(5, 1), (5, 2), (7, 1)]);
        assert_eq!(deadlines.until(7, Some((5, 2))).collect::<Vec<_>>(), [(5, 2), (7, 1)]);
        assert_eq!(deadlines.until(4, None).count(), 0);
    }
}
