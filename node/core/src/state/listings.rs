//! Listings and counts: scans over an index in pages, each of which looks at a limited number of records.

use super::{State, Usage, read::Touched};
use crate::{
    digest, glob,
    ids::{Key, NEVER, NamespaceId, SLOTS, Slot, Stamp, position},
    logins::user_of,
    query::{Answer, Cursor, Filter, Line, PAGE_COUNT_MAX, Projection, View},
    session::Record,
};
use std::sync::Arc;

/// A step of a scan: the position and the record there.
type Step = (Cursor, Key, Arc<Record>);

/// Up to this number of sessions in a namespace, a random one is chosen from a list of all.
const DRAWN_BY_COUNTING_MAX: u64 = 4_096;

/// Up to this number of sessions in a namespace, each page is cut from a list of all. The tombstones between them cost
/// nothing then, however many there are.
const SORTED_MAX: u64 = 256;

impl State {
    /// A page of the sessions that match the filter: see [`crate::Query::Scan`].
    pub(super) fn scan(
        &self,
        now: Stamp,
        touched: Touched<'_>,
        namespace: NamespaceId,
        filter: &Filter,
        from: Option<Cursor>,
        count: u64,
    ) -> Answer {
        let mut lines = Vec::new();
        let next = self.page((now, touched), namespace, filter, from, count, |key, record| {
            lines.extend(line(touched, key, record).map(|mut line| {
                if filter.shows_last_use {
                    line.view.written = self.last_use(key, &line.view).min(now);
                }
                line
            }));
        });
        Answer::Page { lines, next }
    }

    /// The latest write, read or extension of a session that this replica knows of.
    fn last_use(&self, key: &Key, view: &View) -> Stamp {
        let read_after_ms = self.records.last_use(key).map_or(0, |last_use| last_use.read_after_ms());
        let extended =
            if view.idle_timeout_ms > 0 { view.idle_deadline.saturating_sub(view.idle_timeout_ms) } else { 0 };
        view.written.saturating_add(read_after_ms).max(extended)
    }

    /// Counts the matching sessions of one page and returns where to continue. Counting all of a large namespace at
    /// once would block writes.
    pub fn count_page(
        &self,
        now: Stamp,
        touched: Touched<'_>,
        namespace: NamespaceId,
        filter: &Filter,
        from: Option<Cursor>,
    ) -> (Usage, Option<Cursor>) {
        let mut counted = Usage::default();
        let next = self.page((now, touched), namespace, filter, from, PAGE_COUNT_MAX, |_, record| {
            counted.sessions += 1;
            counted.bytes += record.body_bytes();
        });
        (counted, next)
    }

    /// Passes the live sessions that match the filter to `take`, from `from` on, until it has `count` of them. Looks at
    /// no more than [`PAGE_COUNT_MAX`] records. Returns where to continue.
    fn page(
        &self,
        (now, touched): (Stamp, Touched<'_>),
        namespace: NamespaceId,
        filter: &Filter,
        from: Option<Cursor>,
        count: u64,
        mut take: impl FnMut(&Key, &Record),
    ) -> Option<Cursor> {
        let (mut looked, mut taken, mut last) = (0, 0, None);
        let count = count.clamp(1, PAGE_COUNT_MAX);
        // A `SCAN` with the default `COUNT` is expected to be cheap, even if nothing matches.
        let looked_max = if filter.pattern.is_some() && count <= 10 { PAGE_COUNT_MAX / 8 } else { PAGE_COUNT_MAX };
        for (here, key, record) in self.walk(namespace, filter, from.unwrap_or_default()) {
            // Records that share a position are always in the same page.
            if (taken >= count || looked >= looked_max) && last != Some(here) {
                return Some(here);
            }
            looked += 1;
            last = Some(here);
            if self.is_alive(now, touched, &key, &record) && passes(touched, filter, &key, &record) {
                take(&key, &record);
                taken += 1;
            }
        }
        None
    }

    /// All records that may match the filter, using the most selective index.
    fn walk<'a>(
        &'a self,
        namespace: NamespaceId,
        filter: &Filter,
        from: Cursor,
    ) -> Box<dyn Iterator<Item = Step> + 'a> {
        let sessions = self.usage(namespace).sessions;
        if sessions == 0 {
            return Box::new(std::iter::empty());
        }
        let position = Slot::new(from.slot).map_or(u64::MAX, |slot| position(slot, namespace, from.hash));
        let step = |key: &'a Key| self.records.get(key).map(|record| (by_key(key), key.clone(), record));
        match filter {
            Filter { user: Some(user), .. } => {
                Box::new(self.index.user(namespace, digest::bytes(user), Key::lowest(position)).filter_map(step))
            }
            Filter { label: Some((name, value)), .. } => {
                Box::new(self.index.label(namespace, (name, value), Key::lowest(position)).filter_map(step))
            }
            Filter { expiring_before: Some(before), .. } => {
                let until = before.saturating_sub(1);
                let entries = self.index.living(namespace, until, Some((from.deadline, position)));
                let records = entries.flat_map(move |entry| self.living_at(entry).map(move |found| (entry.0, found)));
                let ours = records.filter(move |(_, (key, _))| key.namespace() == namespace);
                Box::new(ours.map(|(deadline, (key, record))| (Cursor { deadline, ..by_key(&key) }, key, record)))
            }
            Filter { user: None, label: None, expiring_before: None, .. } if sessions <= SORTED_MAX => {
                let mut records: Vec<_> =
                    self.living_in(namespace).filter(|(key, _)| key.position() >= position).collect();
                records.sort_unstable_by(|(left, _), (right, _)| left.cmp(right));
                Box::new(records.into_iter().map(|(key, record)| (by_key(&key), key, record)))
            }
            Filter { user: None, label: None, expiring_before: None, .. } => {
                Box::new(self.from(namespace, from).map(|(key, record)| (by_key(&key), key, record)))
            }
        }
    }

    /// The live records of a namespace by deadline.
    fn living_in(&self, namespace: NamespaceId) -> impl Iterator<Item = (Key, Arc<Record>)> {
        let records = self.index.living(namespace, NEVER, None).flat_map(move |entry| self.living_at(entry));
        records.filter(move |(key, _)| key.namespace() == namespace)
    }

    /// All records of a namespace in key order, tombstones included, from a position on.
    fn from(&self, namespace: NamespaceId, from: Cursor) -> impl Iterator<Item = (Key, Arc<Record>)> {
        (from.slot..SLOTS).filter_map(Slot::new).flat_map(move |slot| {
            let hash = if slot.number() == from.slot { from.hash } else { 0 };
            self.of_slot(slot, namespace, hash)
        })
    }

    /// The records of a namespace in a slot, from a hash on.
    pub(super) fn of_slot(
        &self,
        slot: Slot,
        namespace: NamespaceId,
        hash: u64,
    ) -> impl Iterator<Item = (Key, Arc<Record>)> {
        let from = Key::lowest(position(slot, namespace, hash));
        let until = move |key: &Key| key.slot() == slot && key.namespace_bits() == Key::bits_of(namespace);
        let here = self.records.range(from..).take_while(move |(key, _)| until(key));
        here.filter(move |(key, _)| key.namespace() == namespace)
    }

    /// A random session, chosen by `seed`. In a small namespace all have the same probability; in a large one it is
    /// the first session after a random slot.
    pub(super) fn random(&self, now: Stamp, touched: Touched<'_>, namespace: NamespaceId, seed: u64) -> Answer {
        let sessions = self.usage(namespace).sessions;
        let found = if sessions <= DRAWN_BY_COUNTING_MAX {
            let records = self.living_in(namespace);
            let alive: Vec<_> = records.filter(|(key, record)| self.is_alive(now, touched, key, record)).collect();
            alive.get((seed % (alive.len() as u64).max(1)) as usize).cloned()
        } else {
            let first = (seed % u64::from(SLOTS)) as u16;
            let slots = (first..SLOTS).chain(0..first).filter_map(Slot::new);
            let mut records = slots.flat_map(|slot| self.of_slot(slot, namespace, 0));
            records.find(|(key, record)| self.is_alive(now, touched, key, record))
        };
        let lines = found.and_then(|(key, record)| line(touched, &key, &record)).into_iter().collect();
        Answer::Page { lines, next: None }
    }
}

/// The position of a key in a scan by key.
fn by_key(key: &Key) -> Cursor {
    Cursor { deadline: 0, slot: key.slot().number(), hash: key.hash() }
}

fn line(touched: Touched<'_>, key: &Key, record: &Record) -> Option<Line> {
    let view = View::of(record, &Projection::Summary, super::read::idle_deadline(touched, key, record)).ok()?;
    Some(Line { id: key.id().into(), view })
}

fn passes(touched: Touched<'_>, filter: &Filter, key: &Key, record: &Record) -> bool {
    let Filter { user, label, expiring_before, kind, pattern, has_user, shows_last_use: _ } = filter;
    let owner = record.owner.as_deref();
    let deadline = super::read::idle_deadline(touched, key, record).min(record.absolute_deadline);
    user.as_ref().is_none_or(|user| owner.is_some_and(|owner| owner.user == *user))
        && label.as_ref().is_none_or(|(name, value)| owner.is_some_and(|owner| owner.labels.get(name) == Some(value)))
        && expiring_before.is_none_or(|before| deadline < before)
        && (!has_user || user_of(owner).is_some())
        && kind.is_none_or(|kind| record.kind == kind)
        && pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, key.id()))
}
