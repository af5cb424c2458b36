//! Tracks changes that the engine has not stored yet. However often a session changes, it is written once.

use super::{
    Event, State,
    changes::{Change, Changes},
    records::{PackedRecord, Records},
};
use crate::{ids::Key, session::Record};
use std::{collections::btree_map::Entry, mem::take, sync::Arc};

/// The part of a record that a change affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    /// Times, version, owner.
    Head,
    /// The fields.
    Body,
}

impl Part {
    pub(super) fn of(event: Event) -> Self {
        match event {
            Event::Expire | Event::Touched | Event::Persist => Self::Head,
            Event::Set
            | Event::SetExpiring
            | Event::Changed(_)
            | Event::Del
            | Event::Emptied(_)
            | Event::Expired
            | Event::RenameFrom
            | Event::RenameTo => Self::Body,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct DirtyRecords {
    changes: Changes,
    bytes: u64,
    last_number: u64,
    /// Changes that are being written; the engine has them only when it confirms that.
    saving: Arc<Changes>,
}

impl DirtyRecords {
    /// Notes that `record` has replaced `before` in `records`.
    pub(super) fn note_write(
        &mut self,
        records: &Records,
        key: &Key,
        (before, record): (Option<&Arc<Record>>, &Arc<Record>),
        part: Part,
    ) {
        let is_small = !record.is_large() && before.is_none_or(|before| !before.is_large());
        if !records.packed(key).is_some_and(|packed| is_small && self.copy(key, packed, part)) {
            self.note(key, before, Some(record), part);
        }
    }

    /// The same for a packed record that is not large, and was not before.
    pub(super) fn note_packed(&mut self, key: &Key, packed: &PackedRecord, part: Part) {
        if !self.copy(key, packed, part) {
            self.note(key, None, Some(&packed.unpack()), part);
        }
    }

    /// Returns false if another key has the position.
    fn copy(&mut self, key: &Key, packed: &PackedRecord, part: Part) -> bool {
        self.last_number += 1;
        let added = self.changes.packed.insert(key.position(), packed, part, self.last_number);
        self.bytes += added.unwrap_or(0);
        added.is_some()
    }

    /// The same for any record.
    pub(super) fn note(&mut self, key: &Key, before: Option<&Arc<Record>>, record: Option<&Arc<Record>>, part: Part) {
        self.last_number += 1;
        let mut change = Change::new(before, record.cloned(), part, self.last_number);
        match self.changes.others.entry(key.clone()) {
            Entry::Occupied(mut earlier) => {
                change.follow(earlier.get());
                self.bytes = self.bytes - earlier.get().bytes + change.bytes;
                earlier.insert(change);
            }
            Entry::Vacant(place) => {
                self.bytes += change.bytes;
                place.insert(change);
            }
        }
    }

    /// Whether the engine is known to have stored the current record under `key`.
    pub(super) fn has_saved(&self, key: &Key) -> bool {
        !self.changes.may_contain(key) && !self.saving.may_contain(key)
    }
}

impl State {
    /// As [`State::prefetch`], and also loads the unsaved copies that writes of these keys replace.
    pub fn prefetch_for_writes<'k>(&self, keys: impl Iterator<Item = &'k Key> + Clone) {
        self.prefetch(keys.clone());
        self.unsaved.changes.packed.prefetch(keys.map(Key::position));
    }

    /// The approximate size of changes that the engine has not received yet, in bytes.
    pub fn unsaved_bytes(&self) -> u64 {
        self.unsaved.bytes
    }

    /// Takes the changes that the engine has not stored yet. Their sessions stay in memory until [`State::saved`] or
    /// [`State::not_saved`] is called. Earlier changes must not be in progress.
    pub fn take_unsaved(&mut self) -> Arc<Changes> {
        self.unsaved.bytes = 0;
        self.unsaved.saving = Arc::new(take(&mut self.unsaved.changes));
        self.unsaved.saving.clone()
    }

    /// Confirms that the engine has stored the changes taken last. Returns them, because dropping them may take long.
    pub fn saved(&mut self) -> Arc<Changes> {
        self.revocations.saved();
        take(&mut self.unsaved.saving)
    }

    /// Reports that the engine has not stored the changes taken last. They count as unsaved again, combined with
    /// later changes.
    pub fn not_saved(&mut self) {
        self.revocations.not_saved();
        for (key, earlier) in take(&mut self.unsaved.saving).iter() {
            match self.unsaved.changes.others.get_mut(&key) {
                Some(later) => {
                    self.unsaved.bytes -= later.bytes;
                    later.follow(&earlier);
                    self.unsaved.bytes += later.bytes;
                }
                None => {
                    self.unsaved.bytes += earlier.bytes;
                    self.unsaved.changes.others.insert(key, earlier);
                }
            }
        }
    }
}
