//! Keeps a node within its memory: it first shrinks the cache of session contents, and then has the whole region refuse new sessions,
//! because any node may be asked for one that this node has to replicate.

use super::store::Store;
use crate::{host::storage::LocalStorage, rpc::local};

/// Memory for a session besides its contents, in bytes: `compare --full --only memory`.
pub const SESSION_OVERHEAD_BYTES: u64 = 410;

/// The percentage of the limit that this overhead and the cache of contents may take together.
pub const SESSIONS_PERCENT: u64 = 60;

/// The percentage that the cache keeps in any case.
const CACHE_PERCENT_MIN: u64 = 5;

/// From this percentage of the limit, new sessions are refused. The rest is for existing ones, snapshots and a restart.
const FULL_PERCENT: u64 = 80;

/// Below this percentage they are accepted again. The gap keeps logins and the alert from flapping.
const RESUME_PERCENT: u64 = 75;

/// From this percentage, the memory that ended sessions have freed is evidently not being used again.
const CRITICAL_PERCENT: u64 = 90;

/// Decides by a node's memory use whether it can take new sessions.
#[derive(Debug)]
pub struct MemoryGuard {
    limit_bytes: u64,
    /// The number of records with which the node became full.
    capacity: Option<u64>,
}

impl MemoryGuard {
    /// For a process that may use `limit_bytes`.
    pub fn new(limit_bytes: u64) -> Self {
        Self { limit_bytes, capacity: None }
    }

    fn percent(&self, percent: u64) -> u64 {
        self.limit_bytes / 100 * percent
    }

    /// What is left for the contents of sessions. It is estimated, because evicting them does not lower the resident size at once.
    fn cache_bytes_max(&self, records: u64) -> u64 {
        let left = self.percent(SESSIONS_PERCENT).saturating_sub(records * SESSION_OVERHEAD_BYTES);
        left.max(self.percent(CACHE_PERCENT_MIN))
    }

    /// The allocator keeps much of what is freed, so a node also has room again when it has fewer records than at its peak.
    fn is_full(&mut self, resident_bytes: u64, records: u64) -> bool {
        if resident_bytes < self.percent(if self.capacity.is_some() { RESUME_PERCENT } else { FULL_PERCENT }) {
            self.capacity = None;
            return false;
        }
        let usable_percent = if resident_bytes < self.percent(CRITICAL_PERCENT) { 95 } else { 50 };
        records * 100 >= *self.capacity.get_or_insert(records) * usable_percent
    }

    /// Acts on the resident size of this process, and returns whether the node is full. Call it several times a second.
    pub fn check(&mut self, store: &Store, storage: &LocalStorage, resident_bytes: u64) -> bool {
        let shards = store.host.shards.all();
        let records =
            shards.iter().map(|(_, held)| held.group.machine().audit(|state| state.record_count() as u64)).sum();
        storage
            .engine
            .memory()
            .set_bytes_max(self.cache_bytes_max(records).min(store.host.options.storage.memory_bytes_max));
        let is_full = self.is_full(resident_bytes, records);
        if is_full {
            store.admit.memory_full.report(store.host.env.clock.boot());
            for node in store.host.region().members.keys().filter(|node| **node != store.host.options.node) {
                store.host.peers.notify(local::MEMORY_FULL, *node, &());
            }
        }
        is_full
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_node_has_room_again_when_memory_or_records_are_freed() {
        let mut guard = MemoryGuard::new(1_000);
        let steps =
            [(799, 90), (800, 100), (790, 102), (850, 94), (850, 95), (900, 94), (900, 49), (700, 200), (800, 10)];
        let full = steps.map(|(resident_bytes, records)| guard.is_full(resident_bytes, records));
        assert_eq!(full, [false, true, true, false, true, true, false, false, true]);
    }

    #[test]
    fn the_cache_gives_way_to_more_sessions() {
        let guard = MemoryGuard::new(1_000_000);
        assert_eq!([0, 1_000, 2_000].map(|records| guard.cache_bytes_max(records)), [600_000, 190_000, 50_000]);
    }
}
