//! Operations on many sessions of a shard: clearing a namespace, and the bound that it shares with revocations.
//!
//! Each log entry ends a limited number of sessions, so that no entry takes long. A revoked user's sessions
//! nevertheless end at once: from the entry that raises the epoch on, reads and writes ignore sessions of a lower
//! epoch.

use super::{Edition, State, apply_context::ApplyContext, index::List};
use crate::{
    command::Outcome,
    ids::{Key, NamespaceId, RegionId, Stamp},
    session::Record,
};

/// The maximum number of sessions that one entry for many sessions ends.
pub const ENDED_PER_APPLY_MAX: u64 = 1_024;

pub(super) fn bounded(count_max: u64) -> usize {
    count_max.min(ENDED_PER_APPLY_MAX) as usize
}

pub(super) fn count(count: usize) -> Outcome {
    Outcome::Count(count as i64)
}

impl ApplyContext<'_> {
    pub(super) fn clear(&mut self, namespace: NamespaceId, before: Stamp, count_max: u64) -> Outcome {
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
}

impl State {
    /// Whether the shard acts for each of these home regions, under the given epoch or a later one.
    pub(super) fn acts_for_all(&self, homes: &[(RegionId, u32)]) -> bool {
        homes.iter().all(|(home, epoch)| self.acts_for(*home).is_some_and(|acting| acting >= *epoch))
    }

    /// Whether a session existed before `before`. The incarnation alone does not say so: if an id is used, destroyed and
    /// used again within a millisecond, its incarnation is ahead of the time.
    fn existed(&self, record: &Record, before: Stamp) -> bool {
        let was_written = self.edition >= Edition::Format4 && record.written < before;
        record.incarnation.stamp < before || was_written
    }
}
