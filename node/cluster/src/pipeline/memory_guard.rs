//! Keeps a node within its memory: it first shrinks the cache of session contents, and then has the whole region refuse new sessions,
//! because any node may be asked for one that this node has to replicate.

use super::store::Store;
use crate::{backend::admit::memory_full::MemoryPressure, host::storage::LocalStorage, rpc::local};
use sojourn_consensus::raft::Machine;

/// Memory for a session besides its contents, in bytes: `compare --full --only memory --memory-value-bytes 1024`. Sessions that are
/// small enough to be packed need less.
pub const SESSION_OVERHEAD_BYTES: u64 = 320;

/// The percentage of the limit that this overhead and the cache of contents may take together.
pub const SESSIONS_PERCENT: u64 = 60;

/// The percentage that the cache keeps in any case.
const CACHE_PERCENT_MIN: u64 = 5;

/// From this percentage of the limit, the cache shrinks. It has its minimum at [`RESUME_PERCENT`].
const SHRINK_PERCENT: u64 = 60;

/// From this percentage of the limit, new sessions are refused. The rest is for existing ones, snapshots and a restart.
const FULL_PERCENT: u64 = 80;

/// Below this percentage they are accepted again. The gap keeps logins and the alert from flapping.
const RESUME_PERCENT: u64 = 75;

/// The percentages for [`MemoryPressure::Critical`] and [`MemoryPressure::Exhausted`].
const CRITICAL_PERCENT: u64 = 85;
const EXHAUSTED_PERCENT: u64 = 95;

/// From this percentage, the memory that ended sessions have freed is evidently not being used again.
const UNREUSED_PERCENT: u64 = 90;

/// What a node holds.
#[derive(Clone, Copy, Debug, Default)]
struct Held {
    sessions: u64,
    /// Sessions and tombstones.
    records: u64,
    cached_bytes: u64,
}

/// Decides by a node's memory use whether it can take new sessions.
#[derive(Debug)]
pub struct MemoryGuard {
    limit_bytes: u64,
    /// What the node held when it became full.
    capacity: Option<Held>,
}

impl MemoryGuard {
    /// For a process that may use `limit_bytes`.
    pub fn new(limit_bytes: u64) -> Self {
        Self { limit_bytes, capacity: None }
    }

    /// Follows a change of the limit.
    pub fn set_limit(&mut self, limit_bytes: u64) {
        if limit_bytes != self.limit_bytes {
            *self = Self::new(limit_bytes);
        }
    }

    /// Whether the allocator should return freed memory at once, so that the resident size shows what is in use.
    pub fn is_tight(&self, resident_bytes: u64) -> bool {
        resident_bytes >= self.percent(SHRINK_PERCENT)
    }

    fn percent(&self, percent: u64) -> u64 {
        self.limit_bytes / 100 * percent
    }

    /// What is left for the contents of sessions. Evicting them does not lower the resident size at once, so the cache shrinks in
    /// proportion to that size, not until it falls.
    fn cache_bytes_max(&self, resident_bytes: u64, records: u64) -> u64 {
        let left = self.percent(SESSIONS_PERCENT).saturating_sub(records * SESSION_OVERHEAD_BYTES);
        let span = RESUME_PERCENT - SHRINK_PERCENT;
        let headroom = RESUME_PERCENT.saturating_sub(resident_bytes / self.percent(1).max(1)).min(span);
        (left * headroom / span).max(self.percent(CACHE_PERCENT_MIN))
    }

    /// The allocator keeps much of what is freed, so a node also has room again when it has fewer sessions than at its peak.
    fn is_full(&mut self, resident_bytes: u64, held: Held) -> bool {
        let threshold = match self.capacity {
            Some(_) => RESUME_PERCENT,
            // Eviction is about to make room.
            None if held.cached_bytes > self.percent(2 * CACHE_PERCENT_MIN) => CRITICAL_PERCENT,
            None => FULL_PERCENT,
        };
        if resident_bytes < self.percent(threshold) {
            self.capacity = None;
            return false;
        }
        let capacity = *self.capacity.get_or_insert(held);
        if resident_bytes < self.percent(UNREUSED_PERCENT) {
            held.sessions * 100 >= capacity.sessions * 95
        } else {
            held.records * 2 >= capacity.records
        }
    }

    fn pressure(&mut self, resident_bytes: u64, held: Held) -> Option<MemoryPressure> {
        let level = match resident_bytes {
            bytes if bytes >= self.percent(EXHAUSTED_PERCENT) => MemoryPressure::Exhausted,
            bytes if bytes >= self.percent(CRITICAL_PERCENT) => MemoryPressure::Critical,
            _ => MemoryPressure::Full,
        };
        self.is_full(resident_bytes, held).then_some(level)
    }

    /// Acts on the resident size of this process, and returns whether the node is full. Call it several times a second.
    pub fn check(&mut self, store: &Store, storage: &LocalStorage, resident_bytes: u64) -> bool {
        let (host, cache) = (&store.host, storage.engine.memory());
        let (shards, mut held) = (host.shards.all(), Held { cached_bytes: cache.bytes(), ..Held::default() });
        for (_, shard) in &shards {
            shard.group.machine().audit(|state| {
                held.records += state.record_count() as u64;
                held.sessions += state.namespaces().map(|(_, usage)| usage.sessions).sum::<u64>();
            });
        }
        cache.set_bytes_max(
            self.cache_bytes_max(resident_bytes, held.records).min(host.options.storage.memory_bytes_max),
        );
        for (_, shard) in shards.iter().filter(|_| self.is_tight(resident_bytes)) {
            shard.group.machine().evict_excess();
            // Unsaved changes cannot be evicted.
            if shard.group.machine().unsaved_bytes() > self.percent(1) {
                shard.group.save_soon();
            }
        }
        let Some(level) = self.pressure(resident_bytes, held) else { return false };
        host.report_memory_pressure(level);
        for node in host.region().members.keys().filter(|node| **node != host.options.node) {
            if host.peers.supports(local::MEMORY_PRESSURE) {
                host.peers.notify(local::MEMORY_PRESSURE, *node, &level);
            } else {
                host.peers.notify(local::MEMORY_FULL, *node, &());
            }
        }
        true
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
        let full = steps.map(|(resident_bytes, records)| {
            guard.is_full(resident_bytes, Held { sessions: records, records, cached_bytes: 0 })
        });
        assert_eq!(full, [false, true, true, false, true, true, false, false, true]);
    }

    #[test]
    fn the_cache_gives_way_to_more_sessions() {
        let guard = MemoryGuard::new(1_000_000);
        assert_eq!([0, 1_000, 2_000].map(|records| guard.cache_bytes_max(0, records)), [600_000, 280_000, 50_000]);
    }

    #[test]
    fn cached_values_are_evicted_before_sessions_are_refused() {
        let mut guard = MemoryGuard::new(1_000);
        assert_eq!([600, 700, 750].map(|resident_bytes| guard.cache_bytes_max(resident_bytes, 0)), [600, 200, 50]);
        assert_eq!(
            [400, 50].map(|cached_bytes| guard.is_full(820, Held { cached_bytes, ..Held::default() })),
            [false, true]
        );
    }

    #[test]
    fn the_pressure_follows_use_prunes_and_the_limit() {
        use MemoryPressure::*;
        let (mut guard, held) = (MemoryGuard::new(1_000), Held { sessions: 100, records: 100, cached_bytes: 0 });
        assert_eq!(
            [790, 800, 850, 950].map(|bytes| guard.pressure(bytes, held)),
            [None, Some(Full), Some(Critical), Some(Exhausted)]
        );
        assert_eq!(guard.pressure(850, Held { sessions: 10, ..held }), None, "tombstones do not keep users out");
        guard.set_limit(500);
        assert_eq!(guard.pressure(400, held), Some(Full));
    }
}
