//! The records of a shard in key order.
//!
//! Most records are small, and then the structures around them would take more memory than their contents. So those are
//! [packed](packing) with their keys, and each look at one makes a copy. The others are shared with their readers.
//! A write looks at its record several times, so the copy of one record is kept.

mod by_position;
mod packing;
mod sums;
#[cfg(test)]
mod tests;

pub(super) use packing::{PackedOwner, PackedRecord, prefetch};

use super::last_use::LastUse;
use crate::{
    Token, digest,
    ids::{Key, NamespaceId, RegionId, Slot, Stamp, position},
    key_leases::version_of,
    residency::Residency,
    session::{Life, Record},
};
use by_position::ByPosition;
use packing::NO_BODY;
use std::{
    borrow::Cow,
    collections::BTreeMap,
    hint::black_box,
    ops::{Bound, RangeBounds},
    sync::{Arc, Mutex, PoisonError},
};
use sums::{Sum, Sums};

/// Each key is in one of the two maps.
#[derive(Debug, Default)]
pub(super) struct Records {
    packed: ByPosition<(PackedRecord, LastUse)>,
    /// Those that are too large, or whose position was taken.
    shared: BTreeMap<Key, (Arc<Record>, LastUse)>,
    /// The record that is packed at this position, unpacked.
    focused: Option<(u64, Arc<Record>)>,
    /// Filled by readers.
    sums: Mutex<Sums>,
}

/// See [`Records::summary`].
pub(super) struct Summary {
    /// `None` for a tombstone.
    pub deadline: Option<Stamp>,
    pub is_cold: bool,
    /// About the size of its fields, if they are in memory.
    pub bytes: u64,
}

impl Records {
    pub fn len(&self) -> usize {
        self.packed.len() + self.shared.len()
    }

    pub fn contains_key(&self, key: &Key) -> bool {
        self.find_packed(key).is_some() || self.shared.contains_key(key)
    }

    pub fn get(&self, key: &Key) -> Option<Arc<Record>> {
        self.get_with_use(key).map(|(record, _)| record)
    }

    pub fn home_and_version(&self, key: &Key) -> Option<(RegionId, Token)> {
        match self.find_packed(key) {
            Some((packed, _)) => Some(packed.home_and_version()),
            None => self.shared.get(key).map(|(record, _)| (record.home, version_of(record))),
        }
    }

    pub fn get_with_use(&self, key: &Key) -> Option<(Arc<Record>, &LastUse)> {
        match self.find_packed(key) {
            Some((packed, last_use)) => {
                let focused = self.focused.as_ref().filter(|(position, _)| *position == key.position());
                Some((focused.map_or_else(|| packed.unpack(), |(_, record)| record.clone()), last_use))
            }
            None => self.shared.get(key).map(|(record, last_use)| (record.clone(), last_use)),
        }
    }

    /// The same for a reader that keeps nothing, which saves an allocation.
    pub fn look(&self, key: &Key) -> Option<(Cow<'_, Record>, &LastUse)> {
        match self.find_packed(key) {
            Some((packed, last_use)) => Some((Cow::Owned(packed.to_record()), last_use)),
            None => self.shared.get(key).map(|(record, last_use)| (Cow::Borrowed(&**record), last_use)),
        }
    }

    /// Unpacks the record under `key` for all looks until another one is written.
    pub fn focus(&mut self, key: &Key) {
        if self.focused.as_ref().is_none_or(|(position, _)| *position != key.position()) {
            self.focused = self.find_packed(key).map(|(packed, _)| (key.position(), packed.unpack()));
        }
    }

    /// See [`PackedRecord::header`].
    pub fn header(&self, key: &Key) -> Option<(Record, Option<PackedOwner<'_>>)> {
        #[cfg(test)]
        if tests::HIDES_HEADERS.get() {
            return None;
        }
        self.packed(key).map(PackedRecord::header)
    }

    /// [`Self::insert`] for a packed record whose header changes from `before` to `after`.
    pub fn replace_header(&mut self, key: &Key, before: &Record, after: &Record) -> Option<&PackedRecord> {
        let (packed, last_use) = self.packed.get_mut(key.position()).filter(|(it, _)| it.name() == key.name())?;
        packed.replace_header(after);
        if let Some(deadline) = std::mem::replace(last_use, LastUse::now()).kept_touch(before, after) {
            last_use.touch(after, deadline);
        }
        self.focused.take_if(|(position, _)| *position == key.position());
        let sums = self.sums.get_mut().unwrap_or_else(PoisonError::into_inner);
        sums.replace(key, Some(before), Some(after), |header| packed.share(key, header));
        Some(packed)
    }

    /// See [`State::times_of`](super::State::times_of).
    pub fn times(&self, key: &Key) -> Option<(Record, &LastUse)> {
        match self.find_packed(key) {
            Some((packed, last_use)) => Some((packed.times(), last_use)),
            None => self
                .shared
                .get(key)
                .map(|(record, last_use)| (Record { owner: None, ..record.with_body(NO_BODY) }, last_use)),
        }
    }

    /// What decides how fast a record is read. This copies nothing.
    pub fn summary(&self, key: &Key) -> Option<Summary> {
        self.find_packed(key).map(|(packed, _)| packed.summary()).or_else(|| {
            let (record, _) = self.shared.get(key)?;
            let deadline = (record.life == Life::Live).then(|| record.deadline());
            Some(Summary { deadline, is_cold: record.is_cold(), bytes: record.body_bytes() })
        })
    }

    /// The record under `key` if it is frozen for a move. Those are never packed.
    pub fn frozen(&self, key: &Key) -> Option<&Record> {
        self.shared.get(key).map(|(record, _)| &**record).filter(|record| record.is_frozen())
    }

    /// Whether somebody else holds the memory of this record, so that replacing it would free nothing.
    pub fn is_borrowed(&self, key: &Key) -> bool {
        self.shared.get(key).is_some_and(|(record, _)| Arc::strong_count(record) > 1)
    }

    fn find_packed(&self, key: &Key) -> Option<&(PackedRecord, LastUse)> {
        self.packed.get(key.position()).filter(|(packed, _)| packed.name() == key.name())
    }

    pub fn last_use(&self, key: &Key) -> Option<&LastUse> {
        self.find_packed(key).map(|(_, last_use)| last_use).or_else(|| Some(&self.shared.get(key)?.1))
    }

    /// The record under `key` as it is stored, if it is packed.
    pub fn packed(&self, key: &Key) -> Option<&PackedRecord> {
        self.find_packed(key).map(|(packed, _)| packed)
    }

    /// See [`State::prefetch`](super::State::prefetch).
    pub fn prefetch(&self, positions: impl Iterator<Item = u64> + Clone) {
        black_box(
            positions.clone().filter_map(|position| self.packed.first_compared(position)).fold(0, u64::wrapping_add),
        );
        prefetch(positions.filter_map(|position| self.packed.get(position)).map(|(packed, _)| &*packed.0));
    }

    /// Those of all records from a position on, with their positions. This copies nothing.
    pub fn last_uses(&self, from: u64) -> impl Iterator<Item = (u64, &LastUse)> {
        let packed = self.packed.starting_at(from).map(|(position, (_, last_use))| (position, last_use));
        merge(packed, self.shared.range(Key::lowest(from)..).map(|(key, (_, last_use))| (key.position(), last_use)))
    }

    /// Stores a record that has just been used, and returns the one before it.
    pub fn insert(&mut self, key: &Key, record: Arc<Record>) -> Option<Arc<Record>> {
        let (before, earlier_use) = self.insert_with_use(key, &record, LastUse::now())?;
        if let Some(deadline) = earlier_use.kept_touch(&before, &record) {
            self.last_use(key)?.touch(&record, deadline);
        }
        Some(before)
    }

    pub fn insert_with_use(
        &mut self,
        key: &Key,
        record: &Arc<Record>,
        last_use: LastUse,
    ) -> Option<(Arc<Record>, LastUse)> {
        let before = self.store(key, record, last_use);
        let replaced = before.as_ref().map(|(before, _)| &**before);
        self.sums_mut().replace(key, replaced, Some(record), |record| digest::share(key, record));
        before
    }

    fn store(&mut self, key: &Key, record: &Arc<Record>, last_use: LastUse) -> Option<(Arc<Record>, LastUse)> {
        let focused = self.focused.take().filter(|(position, _)| *position == key.position());
        let before = match self.packed.get_mut(key.position()) {
            None => {
                if let Some(packed) = PackedRecord::new(key, record) {
                    self.packed.insert(key.position(), (packed, last_use));
                    self.focused = Some((key.position(), record.clone()));
                    return self.shared.remove(key);
                }
                None
            }
            Some((packed, earlier_use)) if packed.name() == key.name() => {
                let before = focused.map_or_else(|| packed.unpack(), |(_, before)| before);
                if packed.replace(key, record) {
                    self.focused = Some((key.position(), record.clone()));
                    return Some((before, std::mem::replace(earlier_use, last_use)));
                }
                self.packed.remove(key.position()).map(|(_, earlier_use)| (before, earlier_use))
            }
            Some(_) => None,
        };
        self.shared.insert(key.clone(), (record.clone(), last_use)).or(before)
    }

    pub fn remove(&mut self, key: &Key) -> Option<Arc<Record>> {
        self.focused = None;
        let removed = match self.find_packed(key) {
            Some(_) => self.packed.remove(key.position()).map(|(packed, _)| packed.unpack()),
            None => self.shared.remove(key).map(|(record, _)| record),
        };
        self.sums_mut().replace(key, removed.as_deref(), None, |record| digest::share(key, record));
        removed
    }

    fn sums_mut(&mut self) -> &mut Sums {
        self.sums.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    /// Passes the sums of a slot's records to `look`.
    pub fn with_sums<T>(&self, slot: Slot, residency: &Arc<Residency>, look: impl FnOnce(&[Sum]) -> T) -> T {
        let walk =
            || self.range(Key::lowest(position(slot, NamespaceId(0), 0))..).take_while(|(key, _)| key.slot() == slot);
        look(self.sums.lock().unwrap_or_else(PoisonError::into_inner).of_slot(slot, residency, walk))
    }

    /// Removes and returns the records of a range.
    pub fn take_out(&mut self, range: impl RangeBounds<Key>) -> Vec<(Key, Arc<Record>)> {
        let taken = Vec::from_iter(self.range(range));
        taken.iter().for_each(|(key, _)| drop(self.remove(key)));
        taken
    }

    pub fn iter(&self) -> impl Iterator<Item = (Key, Arc<Record>)> {
        self.range(..)
    }

    /// The records at a position: one at most, unless the hashes of ids collide.
    pub fn at(&self, position: u64) -> impl Iterator<Item = (Key, Arc<Record>)> {
        let end = position.checked_add(1).map_or(Bound::Unbounded, |next| Bound::Excluded(Key::lowest(next)));
        self.range((Bound::Included(Key::lowest(position)), end))
    }

    pub fn range<R: RangeBounds<Key>>(&self, range: R) -> impl Iterator<Item = (Key, Arc<Record>)> + use<'_, R> {
        let position_of = |bound: Bound<&Key>| match bound {
            Bound::Included(key) | Bound::Excluded(key) => Some(key.position()),
            Bound::Unbounded => None,
        };
        let shared = self.shared.range((range.start_bound(), range.end_bound()));
        let (first, last) =
            (position_of(range.start_bound()).unwrap_or(0), position_of(range.end_bound()).unwrap_or(u64::MAX));
        let packed = self.packed.starting_at(first).take_while(move |(position, _)| *position <= last);
        let packed = packed.map(|(position, (packed, _))| (Key::from_parts(position, packed.name()), packed.unpack()));
        merge(
            packed.filter(move |(key, _)| range.contains(key)),
            shared.map(|(key, (record, _))| (key.clone(), record.clone())),
        )
    }
}

/// Merges two sequences with ascending keys.
pub(super) fn merge<K: Ord, V>(
    left: impl Iterator<Item = (K, V)>,
    right: impl Iterator<Item = (K, V)>,
) -> impl Iterator<Item = (K, V)> {
    let (mut left, mut right) = (left.peekable(), right.peekable());
    std::iter::from_fn(move || {
        left.next_if(|(key, _)| right.peek().is_none_or(|(other, _)| key < other)).or_else(|| right.next())
    })
}

impl FromIterator<(Key, Record)> for Records {
    /// The keys must differ.
    fn from_iter<T: IntoIterator<Item = (Key, Record)>>(records: T) -> Self {
        let (mut packed, mut shared) = (ByPosition::default(), Vec::new());
        for (key, record) in records {
            match PackedRecord::new(&key, &record).filter(|_| packed.get(key.position()).is_none()) {
                Some(record) => packed.insert(key.position(), (record, LastUse::default())),
                None => shared.push((key, (Arc::new(record), LastUse::default()))),
            }
        }
        Self { packed, shared: shared.into_iter().collect(), ..Self::default() }
    }
}
