//! Operations on many sessions of a shard: clearing a namespace, and the bound that it shares with revocations.
//!
//! Each log entry ends a limited number of sessions, so that no entry takes long. A revoked user's sessions
//! nevertheless end at once: from the entry that raises the epoch on, reads and writes ignore sessions of a lower
//! epoch.
//!
//! A primary can clear only the sessions that it has. Two kinds reach it later: those that were moving, which the caller
//! waits for, and those that a lost region had not replicated, which are destroyed on arrival.

use super::{Edition, State, apply_context::ApplyContext, index::List};
use crate::{
    Bug,
    command::Outcome,
    ids::{Key, NamespaceId, RegionId, Stamp},
    session::{Life, Record},
};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of sessions that one entry for many sessions ends.
pub const ENDED_PER_APPLY_MAX: u64 = 1_024;

/// The latest clear of each namespace, for each home region that had failed over by then.
pub type Clears = BTreeMap<(NamespaceId, RegionId), Cleared>;

/// What a clear covers of the sessions that earlier primaries had not replicated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cleared {
    /// Those that were last written under an epoch before this one,
    pub epoch: u32,
    /// and created before this stamp.
    pub before: Stamp,
    /// Those of them that have arrived while this shard was catching up. It destroys them if it takes over.
    pub arrived: BTreeSet<Key>,
}

pub(super) fn bounded(count_max: u64) -> usize {
    count_max.min(ENDED_PER_APPLY_MAX) as usize
}

pub(super) fn count(count: usize) -> Outcome {
    Outcome::Count(count as i64)
}

impl ApplyContext<'_> {
    pub(super) fn clear(&mut self, namespace: NamespaceId, before: Stamp, count_max: u64) -> Outcome {
        if self.state.edition >= Edition::Format12 {
            if count_max == 0 && self.state.has_moved_session(namespace, before) {
                return Outcome::Nothing;
            }
            self.state.note_clear(namespace, before);
        }
        let state = &*self.state;
        let homes = state.acts().into_keys();
        let entries =
            homes.flat_map(|home| state.index.living_at_home(namespace, home).map(move |entry| (home, entry)));
        let records = entries.flat_map(|(home, entry)| state.at(entry, List::Living(home)));
        let older = records.filter(|(key, record)| key.namespace() == namespace && state.existed(record, before));
        let chosen: Vec<Key> = older.take(bounded(count_max)).map(|(key, _)| key.clone()).collect();
        chosen.iter().for_each(|key| self.end(key, false));
        count(chosen.len())
    }

    /// Destroys a session that was unknown here until now, if it is from before a clear.
    pub(super) fn clear_late_arrival(&mut self, key: &Key) {
        let Some(record) = self.state.records.get(key).filter(|_| !self.state.clears.is_empty()) else { return };
        let Some(cleared) = self.state.clears.get(&(key.namespace(), record.home)) else { return };
        // The epoch of a session that has moved may be that of another home region.
        let is_earlier = record.version.home_epoch == 0 && record.version.epoch < cleared.epoch;
        if !is_earlier || record.life != Life::Live || !self.state.existed(&record, cleared.before) {
            return;
        }
        if self.state.is_primary_of(key, &record) {
            self.end(key, false);
        } else if self.state.lacks(record.home)
            && let Some(cleared) = self.state.clears.get_mut(&(key.namespace(), record.home))
        {
            cleared.arrived.insert(key.clone());
        }
    }

    /// Destroys the sessions from before a clear that arrived during the catch-up, if this shard has taken over.
    pub(super) fn clear_after_catch_up(&mut self, home: RegionId) {
        let clears = self.state.clears.iter_mut().filter(|((_, of), _)| *of == home);
        let arrived = Vec::from_iter(clears.flat_map(|(_, cleared)| std::mem::take(&mut cleared.arrived)));
        arrived.iter().for_each(|key| self.clear_late_arrival(key));
    }
}

impl State {
    /// For all home regions, because this shard may become the primary of any before its writes are reconciled.
    fn note_clear(&mut self, namespace: NamespaceId, before: Stamp) {
        let is_noted = !self.plants.has(Bug::ClearsAreForgotten);
        for (home, right) in self.rights.iter().filter(|(_, right)| is_noted && right.has_changed_hands()) {
            let cleared = self.clears.entry((namespace, *home)).or_default();
            (cleared.epoch, cleared.before) = (right.epoch, before.max(cleared.before));
        }
    }

    /// Whether a session from before `before` that has moved is live here, as a replica or not.
    fn has_moved_session(&self, namespace: NamespaceId, before: Stamp) -> bool {
        let homes = self.index.homes().filter(|(_, of, _)| *of == namespace && self.index.has_moved(namespace));
        let entries =
            homes.flat_map(|(home, ..)| self.index.living_at_home(namespace, home).map(move |entry| (home, entry)));
        let mut records = entries.flat_map(|(home, entry)| self.at(entry, List::Living(home)));
        records.any(|(key, record)| {
            key.namespace() == namespace && record.version.home_epoch > 0 && self.existed(&record, before)
        })
    }

    /// Whether the shard acts for each of these home regions, under the given epoch or a later one. For a check, which only
    /// records the clear, a promise is enough.
    pub(super) fn may_clear(&self, homes: &[(RegionId, u32)], is_check: bool) -> bool {
        homes.iter().all(|(home, epoch)| self.promised(*home) >= *epoch && (is_check || self.acts_for(*home).is_some()))
    }

    /// Whether a session existed before `before`. The incarnation alone does not say so: if an id is used, destroyed and
    /// used again within a millisecond, its incarnation is ahead of the time.
    fn existed(&self, record: &Record, before: Stamp) -> bool {
        let was_written = self.edition >= Edition::Format4 && record.written < before;
        record.incarnation.stamp < before || was_written
    }
}
