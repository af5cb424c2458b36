//! Keeps a former primary's unreconciled writes when other regions' records replace them.
//!
//! Reconciliation sends what a shard wrote beyond the recovery point to the new primary. It finds these writes among the
//! shard's records, or here. So a record never has to be refused to protect a local write.
//!
//! The outbox is nearly always empty. While a region has unreconciled writes for a home region, it does not follow that
//! home's primary. They are replaced only by sessions that have moved on, by new sessions under the same id, or when the
//! region has to take over before it could reconcile. A shard with an outbox is not settled, so its slots do not move
//! and its residency rule does not change.
//!
//! During a handover it also keeps the losers of races for an id, until it is known whether this shard takes over.

use super::{Edition, JOURNAL, State, apply_context::ApplyContext};
use crate::{
    Bug,
    change_feed::FeedBounds,
    change_stream::{HeldPage, Span},
    ids::{Key, RegionId, Stamp},
    session::Record,
};
use std::{collections::BTreeMap, sync::Arc};

/// Replaced writes, by the home region for which they were made.
pub type Outbox = BTreeMap<RegionId, BTreeMap<Key, Record>>;

impl State {
    /// Whether the fields under `key` are needed for the outbox. An earlier command of the same entry may change the
    /// record's time or the promised epoch, so these do not count.
    pub(super) fn may_go_to_outbox(&self, key: &Key, unreconciled: &BTreeMap<RegionId, Stamp>) -> bool {
        let is_listed = |record: &Arc<Record>| {
            [record.home, self.written_for(key, record)].iter().any(|home| unreconciled.contains_key(home))
        };
        !unreconciled.is_empty() && self.records.get(key).as_ref().is_some_and(is_listed)
    }

    /// Whether `record` and the one under `key` may have been created in two regions that did not know of each other's.
    pub(super) fn may_be_rival(&self, key: &Key, record: &Record) -> bool {
        self.records.get(key).is_some_and(|known| known.home != record.home && known.incarnation != record.incarnation)
    }

    /// The record under `key` and the home region that it was written for, if it may be an unreconciled write.
    fn unreconciled_write(
        &self,
        key: &Key,
        unreconciled: &BTreeMap<RegionId, Stamp>,
    ) -> Option<(RegionId, Arc<Record>)> {
        if unreconciled.is_empty() {
            return None;
        }
        let record = self.records.get(key)?;
        let home = self.written_for(key, &record);
        let is_earlier = record.version.epoch < self.promised(home) || record.home != home;
        (self.lacks(home) && is_earlier && record.written >= *unreconciled.get(&home)?).then_some((home, record))
    }

    /// Adds the outbox of a home region to a page of its records in `span`. The page ends earlier if that is too much.
    pub(super) fn add_outbox(
        &self,
        page: &mut HeldPage,
        (home, since): (RegionId, Stamp),
        span: &Span,
        bounds: FeedBounds,
    ) {
        let is_within = |key: &Key| {
            span.after.as_ref().is_none_or(|after| key > after) && page.until.as_ref().is_none_or(|until| key <= until)
        };
        let items = self.outbox.get(&home).into_iter().flatten();
        let items = items.filter(|(key, record)| is_within(key) && record.written >= since);
        let (mut added, mut bytes) = (Vec::new(), 0);
        for (key, record) in items {
            added.push((key.clone(), Arc::new(record.clone())));
            bytes += record.body_bytes();
            if added.len() == bounds.entries_max || bytes >= bounds.bytes_max {
                page.records.retain(|(other, _)| other <= key);
                page.until = Some(key.clone());
                break;
            }
        }
        page.records.extend(added);
    }
}

impl ApplyContext<'_> {
    /// Call this before `next` replaces the record under `key`.
    pub(super) fn keep_unreconciled(&mut self, key: &Key, next: &Record, unreconciled: &BTreeMap<RegionId, Stamp>) {
        let identity = |record: &Record| (record.incarnation, record.version, record.life.get());
        let Some((home, known)) = self.state.unreconciled_write(key, unreconciled) else { return };
        let is_erased = self.state.is_erased(key.namespace(), known.owner.as_deref());
        if identity(&known) != identity(next) && !is_erased && !self.state.plants.has(Bug::NoOutbox) {
            let known = Record::clone(&known);
            // If there is an item already, it has been replaced before, by a record of another region.
            self.state.outbox.entry(home).or_default().entry(key.clone()).or_insert(known);
        }
    }

    /// Keeps the earlier of two sessions under one id while its home region is being handed over. Only primaries log conflicts,
    /// and the winner's may be changing too.
    pub(super) fn keep_race_loser(
        &mut self,
        from: RegionId,
        (key, received): (&Key, &Record),
        unreconciled: &BTreeMap<RegionId, Stamp>,
    ) {
        let state = &mut *self.state;
        if state.edition < Edition::Format14 || state.rights.keys().all(|home| !state.lacks(*home)) {
            return;
        }
        let Some(known) = state.records.get(key).filter(|_| state.may_be_rival(key, received)) else { return };
        let (loser, winner) =
            if known.incarnation < received.incarnation { (&*known, received) } else { (received, &*known) };
        // Where a tombstone has moved, the earlier session had ended.
        let is_race = loser.is_live(self.stamp) && winner.version.home_epoch == 0 && key.namespace() != JOURNAL;
        let is_unlogged =
            state.lacks(loser.home) && !unreconciled.contains_key(&loser.home) && !state.is_primary_of(key, winner);
        let may_keep = state.takes(from, key, received)
            && state.may_hold(key, loser)
            && !state.is_erased(key.namespace(), loser.owner.as_deref());
        if is_race && is_unlogged && may_keep {
            state.outbox.entry(loser.home).or_default().entry(key.clone()).or_insert_with(|| loser.clone());
        }
    }

    /// Moves the outbox of a home region to the journal. A shard that takes over has nobody to reconcile it with.
    pub(super) fn journal_outbox(&mut self, home: RegionId) {
        for (key, lost) in self.state.outbox.remove(&home).unwrap_or_default() {
            let Some(current) = self.state.records.get(&key) else { continue };
            let has_raced = lost.home != current.home && lost.incarnation < current.incarnation;
            if has_raced && lost.is_live(self.stamp) && self.state.edition >= Edition::Format14 {
                // The same entry as the winner's primary may have made.
                self.journal_race(home, &key, &lost, &current);
            } else {
                self.journal_replaced(home, &key, &lost, &current);
            }
        }
    }
}
