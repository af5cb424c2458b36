//! Tracks changes that the engine has not stored yet. However often a session changes, it is written once.

use super::{Event, State};
use crate::{ids::Key, session::Record};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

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
    bytes: u64,
}

/// Changes in key order.
pub type Changes = BTreeMap<Key, Change>;

/// The part of a record that a change affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

/// The estimated overhead of an unsaved change, in bytes.
const CHANGE_BYTES: u64 = 256;

#[derive(Debug, Default)]
pub(super) struct DirtyRecords {
    changes: Changes,
    bytes: u64,
    /// Changes that are being written; the engine has them only when it confirms that.
    saving: Arc<Changes>,
}

impl Change {
    /// Makes this the change of both writes.
    fn follow(&mut self, earlier: &Self) {
        let all_bytes = CHANGE_BYTES + self.record.as_ref().map_or(0, |record| record.body_bytes());
        if earlier.body {
            (self.body, self.base) = (true, earlier.base.clone());
            self.bytes = all_bytes.min(earlier.bytes + self.bytes - CHANGE_BYTES);
        }
    }
}

impl DirtyRecords {
    /// Notes that `record` has replaced `before`.
    pub(super) fn note(&mut self, key: &Key, before: Option<&Arc<Record>>, record: Option<&Arc<Record>>, part: Part) {
        let body = part == Part::Body;
        let base = before.filter(|before| body && before.is_large());
        let body_bytes = match record.and_then(|record| record.fields()).filter(|_| body) {
            Some(fields) => {
                base.and_then(|base| base.fields()).map_or(fields.bytes(), |old| fields.unshared_bytes(old))
            }
            None => 0,
        };
        let mut change =
            Change { record: record.cloned(), body, base: base.cloned(), bytes: CHANGE_BYTES + body_bytes };
        match self.changes.entry(key.clone()) {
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

    /// Whether the engine has stored the current record under `key`.
    pub(super) fn has_saved(&self, key: &Key) -> bool {
        !self.changes.contains_key(key) && !self.saving.contains_key(key)
    }
}

impl State {
    /// The approximate size of changes that the engine has not received yet, in bytes.
    pub fn unsaved_bytes(&self) -> u64 {
        self.unsaved.bytes
    }

    /// Takes the changes that the engine has not stored yet. Their sessions stay in memory until [`State::saved`] or
    /// [`State::not_saved`] is called. Earlier changes must not be in progress.
    pub fn take_unsaved(&mut self) -> Arc<Changes> {
        self.unsaved.bytes = 0;
        self.unsaved.saving = Arc::new(std::mem::take(&mut self.unsaved.changes));
        self.unsaved.saving.clone()
    }

    /// Confirms that the engine has stored the changes taken last. Returns them, because dropping them may take long.
    pub fn saved(&mut self) -> Arc<Changes> {
        self.revocations.saved();
        std::mem::take(&mut self.unsaved.saving)
    }

    /// Reports that the engine has not stored the changes taken last. They count as unsaved again, combined with
    /// later changes.
    pub fn not_saved(&mut self) {
        self.revocations.not_saved();
        let saving = std::mem::take(&mut self.unsaved.saving);
        for (key, earlier) in saving.iter() {
            match self.unsaved.changes.get_mut(key) {
                Some(later) => {
                    self.unsaved.bytes -= later.bytes;
                    later.follow(earlier);
                    self.unsaved.bytes += later.bytes;
                }
                None => {
                    self.unsaved.bytes += earlier.bytes;
                    self.unsaved.changes.insert(key.clone(), earlier.clone());
                }
            }
        }
    }
}
