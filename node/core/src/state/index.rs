//! The indexes besides the key: by deadline, by user, by label, and usage per namespace.
//!
//! Live sessions are indexed by home region. So sessions of home regions for which another region acts are not looked
//! at again and again, and a change of the right to act moves no session between lists. The index always equals the
//! one computed from the records; the tests check this after every step.

use super::{
    deadlines::{Deadlines, Entry},
    records::Records,
    tombstone_collection::refused_at,
};
use crate::{
    digest,
    ids::{Key, NEVER, NamespaceId, RegionId, Stamp},
    query::Expiring,
    session::{Life, Owner, Record},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    iter::Peekable,
};

/// The live sessions of a namespace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Their number.
    pub sessions: u64,
    /// The size of their fields, as counted by [`crate::Fields::bytes`].
    pub bytes: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Index {
    living: BTreeMap<NamespaceId, Living>,
    /// Tombstones by the time from which they may be dropped, provided that they are known everywhere.
    dead: Deadlines,
    /// Tombstones by the time from which they may be dropped in any case.
    refused: Deadlines,
    /// By a hash of the user, which a pseudonym has too.
    users: BTreeSet<(NamespaceId, u64, Key)>,
    labels: BTreeSet<(NamespaceId, Box<[u8]>, Box<[u8]>, Key)>,
    /// Sessions that are frozen for a move.
    pub(super) frozen: BTreeSet<Key>,
}

/// Live records of one namespace.
#[derive(Debug, Default, PartialEq, Eq)]
struct Living {
    homes: BTreeMap<RegionId, Deadlines>,
    usage: Usage,
    /// How many of them have an idle timeout.
    timed: u64,
    /// The sum of the deadlines of these.
    timed_deadlines: u128,
    /// How many of them have moved to another home region at some time.
    moved: u64,
}

impl Living {
    fn count_in(&mut self, record: &Record) {
        self.usage.sessions += 1;
        self.moved += u64::from(record.version.home_epoch > 0);
        self.usage.bytes = self.usage.bytes.saturating_add(record.body_bytes());
        if record.idle_timeout_ms > 0 {
            self.timed += 1;
            self.timed_deadlines += u128::from(record.deadline());
        }
    }

    fn count_out(&mut self, record: &Record) {
        self.usage.sessions = self.usage.sessions.saturating_sub(1);
        self.moved = self.moved.saturating_sub(u64::from(record.version.home_epoch > 0));
        self.usage.bytes = self.usage.bytes.saturating_sub(record.body_bytes());
        if record.idle_timeout_ms > 0 {
            self.timed = self.timed.saturating_sub(1);
            self.timed_deadlines = self.timed_deadlines.saturating_sub(record.deadline().into());
        }
    }

    fn remove(&mut self, home: RegionId, entry: Entry) {
        let Some(deadlines) = self.homes.get_mut(&home) else { return };
        deadlines.remove(entry);
        if deadlines.is_empty() {
            self.homes.remove(&home);
        }
    }
}

/// A list of records, ordered by stamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum List {
    /// Live records of a home region, by deadline.
    Living(RegionId),
    /// Tombstones by the time from which they may be dropped, provided that they are known everywhere.
    Dead,
    /// Tombstones by the time from which they may be dropped in any case.
    Refused,
}

/// The position of a record in the lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RecordLocation {
    /// In the list of its home region, by its deadline.
    Living(RegionId, Stamp),
    /// In both lists of tombstones, by these times.
    Dead { collect_at: Stamp, refused_at: Stamp },
}

impl RecordLocation {
    fn of(record: &Record) -> Self {
        match record.life.get() {
            Life::Live => Self::Living(record.home, record.deadline()),
            Life::Dead { collect_at, .. } => Self::Dead { collect_at, refused_at: refused_at(record, collect_at) },
        }
    }
}

/// Whether a record is in a list under this stamp.
pub(super) fn is_at(record: &Record, list: List, stamp: Stamp) -> bool {
    match RecordLocation::of(record) {
        RecordLocation::Living(home, deadline) => (list, stamp) == (List::Living(home), deadline),
        RecordLocation::Dead { collect_at, refused_at } => {
            (list, stamp) == (List::Dead, collect_at) || (list, stamp) == (List::Refused, refused_at)
        }
    }
}

/// The owner as indexed: tombstones have none.
fn owner(record: &Record) -> Option<&Owner> {
    record.owner.as_deref().filter(|_| record.life == Life::Live)
}

impl Index {
    /// Builds the index of these records, faster than by single inserts.
    pub(super) fn of(records: &Records) -> Self {
        let mut index = Self::default();
        let mut living: BTreeMap<(NamespaceId, RegionId), Vec<Entry>> = BTreeMap::new();
        let (mut dead, mut refused) = (Vec::new(), Vec::new());
        for (key, record) in records.iter() {
            let (key, record) = (&key, &*record);
            index.insert_owner(key, owner(record));
            index.note_frozen(key, false, record.is_frozen());
            match RecordLocation::of(record) {
                RecordLocation::Living(home, deadline) => {
                    living.entry((key.namespace(), home)).or_default().push((deadline, key.position()));
                    index.living.entry(key.namespace()).or_default().count_in(record);
                }
                RecordLocation::Dead { collect_at, refused_at } => {
                    dead.push((collect_at, key.position()));
                    refused.push((refused_at, key.position()));
                }
            }
        }
        for ((namespace, home), entries) in living {
            index.living.entry(namespace).or_default().homes.insert(home, Deadlines::of(entries));
        }
        (index.dead, index.refused) = (Deadlines::of(dead), Deadlines::of(refused));
        index
    }

    pub(super) fn insert(&mut self, key: &Key, record: &Record) {
        self.insert_due(key, record);
        self.insert_owner(key, owner(record));
        self.note_frozen(key, false, record.is_frozen());
    }

    pub(super) fn remove(&mut self, key: &Key, record: &Record) {
        self.remove_due(key, record);
        self.remove_owner(key, owner(record));
        self.note_frozen(key, record.is_frozen(), false);
    }

    /// Updates the index after a record has changed.
    pub(super) fn change(&mut self, key: &Key, before: &Record, after: &Record) {
        if RecordLocation::of(before) != RecordLocation::of(after) {
            self.remove_due(key, before);
            self.insert_due(key, after);
        } else if let (Life::Live, Some(living)) = (after.life.get(), self.living.get_mut(&key.namespace())) {
            living.count_in(after);
            living.count_out(before);
        }
        if owner(before) != owner(after) {
            self.remove_owner(key, owner(before));
            self.insert_owner(key, owner(after));
        }
        self.note_frozen(key, before.is_frozen(), after.is_frozen());
    }

    /// Whether a live session of the namespace has moved to another home region at some time.
    pub(super) fn has_moved(&self, namespace: NamespaceId) -> bool {
        self.living.get(&namespace).is_some_and(|living| living.moved > 0)
    }

    pub(super) fn is_frozen(&self, key: &Key) -> bool {
        self.frozen.contains(key)
    }

    fn note_frozen(&mut self, key: &Key, before: bool, after: bool) {
        if after {
            self.frozen.insert(key.clone());
        } else if before {
            self.frozen.remove(key);
        }
    }

    fn insert_due(&mut self, key: &Key, record: &Record) {
        let (home, deadline) = match RecordLocation::of(record) {
            RecordLocation::Living(home, deadline) => (home, deadline),
            RecordLocation::Dead { collect_at, refused_at } => {
                self.dead.insert((collect_at, key.position()));
                return self.refused.insert((refused_at, key.position()));
            }
        };
        let living = self.living.entry(key.namespace()).or_default();
        living.homes.entry(home).or_default().insert((deadline, key.position()));
        living.count_in(record);
    }

    fn remove_due(&mut self, key: &Key, record: &Record) {
        let (home, deadline) = match RecordLocation::of(record) {
            RecordLocation::Living(home, deadline) => (home, deadline),
            RecordLocation::Dead { collect_at, refused_at } => {
                self.dead.remove((collect_at, key.position()));
                return self.refused.remove((refused_at, key.position()));
            }
        };
        let Some(living) = self.living.get_mut(&key.namespace()) else { return };
        living.remove(home, (deadline, key.position()));
        living.count_out(record);
        if living.usage.sessions == 0 {
            self.living.remove(&key.namespace());
        }
    }

    fn insert_owner(&mut self, key: &Key, owner: Option<&Owner>) {
        let Some(owner) = owner else { return };
        let namespace = key.namespace();
        if !owner.user.is_empty() {
            self.users.insert((namespace, digest::bytes(&owner.user), key.clone()));
        }
        self.users.extend(owner.login.origin.map(|origin| (namespace, digest::bytes(&origin.name()), key.clone())));
        let labels = owner.labels.iter().map(|(name, value)| (namespace, name.clone(), value.clone(), key.clone()));
        self.labels.extend(labels);
    }

    fn remove_owner(&mut self, key: &Key, owner: Option<&Owner>) {
        let Some(owner) = owner else { return };
        let namespace = key.namespace();
        self.users.remove(&(namespace, digest::bytes(&owner.user), key.clone()));
        if let Some(origin) = owner.login.origin {
            self.users.remove(&(namespace, digest::bytes(&origin.name()), key.clone()));
        }
        for (name, value) in &owner.labels {
            self.labels.remove(&(namespace, name.clone(), value.clone(), key.clone()));
        }
    }

    /// One of the two lists of tombstones.
    pub(super) fn dead(&self, list: List) -> &Deadlines {
        if list == List::Refused { &self.refused } else { &self.dead }
    }

    /// The sessions of the users and origins with this hash in key order, from `from` on.
    pub(super) fn user(&self, namespace: NamespaceId, user: u64, from: Key) -> impl Iterator<Item = &Key> + use<'_> {
        let entries = self.users.range((namespace, user, from)..);
        entries.take_while(move |entry| entry.0 == namespace && entry.1 == user).map(|(_, _, key)| key)
    }

    /// The sessions with this value of a label in key order, from `from` on.
    pub(super) fn label(
        &self,
        namespace: NamespaceId,
        label: (&[u8], &[u8]),
        from: Key,
    ) -> impl Iterator<Item = &Key> + use<'_> {
        let (name, value): (Box<[u8]>, Box<[u8]>) = (label.0.into(), label.1.into());
        let begin = (namespace, name.clone(), value.clone(), from);
        let entries = self.labels.range(begin..);
        let same = entries.take_while(move |entry| entry.0 == namespace && entry.1 == name && entry.2 == value);
        same.map(|(_, _, _, key)| key)
    }

    /// The entries of live records of a namespace whose deadline is at or before `until`, from `from` on, by
    /// deadline.
    pub(super) fn living(
        &self,
        namespace: NamespaceId,
        until: Stamp,
        from: Option<Entry>,
    ) -> impl Iterator<Item = Entry> + use<'_> {
        let living = self.living.get(&namespace).into_iter();
        living.flat_map(move |living| merged(living.homes.values().map(move |home| home.until(until, from))))
    }

    /// The entries of all live records of a namespace with this home region, by deadline.
    pub(super) fn living_at_home(
        &self,
        namespace: NamespaceId,
        home: RegionId,
    ) -> impl Iterator<Item = Entry> + use<'_> {
        let living = self.living.get(&namespace).and_then(|living| living.homes.get(&home)).into_iter();
        living.flat_map(|deadlines| deadlines.until(NEVER, None))
    }

    /// The entries of live records of a home region whose deadline is at or before `until`, by namespace, then by
    /// deadline.
    pub(super) fn due(&self, home: RegionId, until: Stamp) -> impl Iterator<Item = Entry> + use<'_> {
        let theirs = self.living.values().filter_map(move |living| living.homes.get(&home));
        theirs.flat_map(move |deadlines| deadlines.until(until, None))
    }

    /// The number of live records of each home region, by namespace.
    pub(super) fn homes(&self) -> impl Iterator<Item = (RegionId, NamespaceId, u64)> {
        self.living.iter().flat_map(|(namespace, living)| {
            living.homes.iter().map(move |(home, deadlines)| (*home, *namespace, deadlines.len()))
        })
    }

    /// The entries of live records of a home region, from `from` on, by namespace, then by deadline.
    pub(super) fn of_home(
        &self,
        home: RegionId,
        from: Option<(NamespaceId, Entry)>,
    ) -> impl Iterator<Item = (NamespaceId, Entry)> + use<'_> {
        let begin = from.map_or(NamespaceId(0), |(namespace, _)| namespace);
        self.living.range(begin..).flat_map(move |(namespace, living)| {
            let from = from.filter(|(first, _)| first == namespace).map(|(_, entry)| entry);
            let deadlines = living.homes.get(&home).into_iter();
            deadlines.flat_map(move |deadlines| deadlines.until(NEVER, from)).map(|entry| (*namespace, entry))
        })
    }

    pub(super) fn usage(&self, namespace: NamespaceId) -> Usage {
        self.living.get(&namespace).map(|living| living.usage).unwrap_or_default()
    }

    /// The live sessions of a namespace that have an idle timeout.
    pub(super) fn expiring(&self, namespace: NamespaceId) -> Expiring {
        let Some(living) = self.living.get(&namespace) else { return Expiring::default() };
        let mean = living.timed_deadlines.checked_div(living.timed.into()).unwrap_or_default();
        Expiring { sessions: living.timed, mean_deadline: Stamp::try_from(mean).unwrap_or(NEVER) }
    }

    pub(super) fn usages(&self) -> impl Iterator<Item = (NamespaceId, Usage)> {
        self.living.iter().map(|(namespace, living)| (*namespace, living.usage))
    }
}

/// Merges ascending lists; an entry that is in several lists is returned once.
fn merged(lists: impl Iterator<Item = impl Iterator<Item = Entry>>) -> impl Iterator<Item = Entry> {
    let mut lists: Vec<Peekable<_>> = lists.map(Iterator::peekable).collect();
    std::iter::from_fn(move || {
        let first = lists.iter_mut().filter_map(|list| list.peek().copied()).min()?;
        for list in &mut lists {
            list.next_if_eq(&first);
        }
        Some(first)
    })
}
