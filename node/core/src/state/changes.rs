//! The changes that one checkpoint writes to the engine.

use super::{dirty_records::Part, packed_changes::PackedChanges, records::merge};
use crate::{ids::Key, session::Record};
use std::{collections::BTreeMap, sync::Arc};

/// The estimated overhead of an unsaved change, in bytes.
pub(super) const CHANGE_BYTES: u64 = 256;

/// The change of one session since the engine last received its changes.
#[derive(Clone, Debug)]
pub struct Change {
    /// The current record; `None` if its tombstone was dropped.
    pub record: Option<Arc<Record>>,
    /// Whether its fields changed, too. If so, they are in memory.
    pub body: bool,
    /// If its fields changed and were large before: the record that the engine has them from.
    pub base: Option<Arc<Record>>,
    /// Roughly how many bytes the engine will write.
    pub(super) bytes: u64,
    /// Later changes have higher ones.
    pub(super) number: u64,
}

impl Change {
    /// The change by which `record` replaces `before`.
    pub(super) fn new(before: Option<&Arc<Record>>, record: Option<Arc<Record>>, part: Part, number: u64) -> Self {
        let body = part == Part::Body;
        let base = before.filter(|before| body && before.is_large());
        let body_bytes = record.as_ref().and_then(|record| record.fields()).filter(|_| body).map_or(0, |fields| {
            base.and_then(|base| base.fields()).map_or(fields.bytes(), |old| fields.unshared_bytes(old))
        });
        Self { record, body, base: base.cloned(), bytes: CHANGE_BYTES + body_bytes, number }
    }

    /// Makes this the change of both writes.
    pub(super) fn follow(&mut self, earlier: &Self) {
        let all_bytes = CHANGE_BYTES + self.record.as_ref().map_or(0, |record| record.body_bytes());
        if earlier.body {
            (self.body, self.base) = (true, earlier.base.clone());
            self.bytes = all_bytes.min(earlier.bytes + self.bytes - CHANGE_BYTES);
        }
    }
}

/// See the module's documentation.
#[derive(Debug, Default)]
pub struct Changes {
    pub(super) packed: PackedChanges,
    /// A key may be in both.
    pub(super) others: BTreeMap<Key, Change>,
}

impl Changes {
    /// In key order.
    pub fn iter(&self) -> impl Iterator<Item = (Key, Change)> {
        self.with_packed(|_, _| true)
    }

    /// Those in which fields have changed, in key order.
    pub fn of_fields(&self) -> impl Iterator<Item = (Key, Change)> {
        let has_other = |position| {
            self.others.range(Key::lowest(position)..).next().is_some_and(|(key, _)| key.position() == position)
        };
        self.with_packed(move |position, part| part == Part::Body || has_other(position))
            .filter(|(_, change)| change.body)
    }

    /// For keys that share a position, this errs towards yes.
    pub(super) fn may_contain(&self, key: &Key) -> bool {
        self.packed.contains(key.position()) || self.others.contains_key(key)
    }

    fn with_packed(&self, wanted: impl Fn(u64, Part) -> bool) -> impl Iterator<Item = (Key, Change)> {
        let packed = self.packed.unpack(wanted);
        let packed = packed.map(|(key, (record, part, number))| (key, Change::new(None, Some(record), part, number)));
        let mut both = merge(packed, self.others.iter().map(|(key, change)| (key.clone(), change.clone()))).peekable();
        std::iter::from_fn(move || {
            let (key, one) = both.next()?;
            let Some((_, other)) = both.next_if(|(next, _)| *next == key) else { return Some((key, one)) };
            // Only the first change of large fields knows what the engine has, and it is never among the packed ones.
            let (body, base) = (one.body || other.body, one.base.clone().or_else(|| other.base.clone()));
            Some((key, Change { body, base, ..if one.number > other.number { one } else { other } }))
        })
    }

    /// Those of all sessions that are large or were, and some others. A session that is small by now may have later ones.
    pub fn of_large_sessions(&self) -> impl Iterator<Item = (&Key, &Change)> {
        self.others.iter()
    }

    /// Returns a function that drops up to `count` of them, and says whether there were any.
    pub fn discard_in_steps(self, count: usize) -> impl FnMut() -> bool {
        let mut left = self.others.into_iter();
        move || left.by_ref().take(count).count() > 0
    }
}
