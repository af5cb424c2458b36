//! Keeps replication from exhausting a region's memory.
//!
//! A paused stream would hold back the logouts and expiries that free memory. So the stream goes on, and the follower applies only
//! those. Its cursor stays and it acknowledges nothing, so its replicas count as stale. When there is room, it restarts at the cursor.

use super::follower::{Ended, Follower};
use crate::backend::admit::memory_full::MemoryPressure;
use sojourn_core::{Key, Life, Record, State, change_feed::FeedCursor, change_stream::Piece};

impl Follower {
    /// Whether these records add sessions for which the region has no memory.
    pub(super) fn lacks_memory_for(&self, records: &[(Key, Record)]) -> bool {
        let adds = |state: &State| {
            records.iter().any(|(key, record)| record.life == Life::Live && state.record(key).is_none())
        };
        self.host.has_memory_pressure(MemoryPressure::Critical) && self.led.sessions().audit(adds)
    }
}

/// Whether a stream has skipped changes.
#[derive(Default)]
pub(super) struct Shedding {
    has_skipped: bool,
}

impl Shedding {
    /// What to log in place of a batch; `None` if the batch is to be applied as usual.
    ///
    /// # Errors
    /// There is room again, so the stream has to restart.
    pub fn deletions(
        &mut self,
        follower: &Follower,
        cursor: FeedCursor,
        records: &[(Key, Record)],
    ) -> Result<Option<Piece>, Ended> {
        if !self.has_skipped && !follower.lacks_memory_for(records) {
            return Ok(None);
        }
        if !follower.host.has_memory_pressure(MemoryPressure::Critical) {
            return Err(Ended::Over);
        }
        if !std::mem::replace(&mut self.has_skipped, true) {
            tracing::warn!(region = follower.source.region.0, "low on memory: replicating only deletions");
        }
        let records = follower.led.sessions().audit(|state| {
            // A change of home transfers ownership, which must not overtake what was skipped.
            let ends_replica = |(key, record): &&(Key, Record)| {
                record.life != Life::Live
                    && state.record(key).is_some_and(|known| known.life == Life::Live && known.home == record.home)
            };
            records.iter().filter(ends_replica).cloned().collect()
        });
        Ok(Some(Piece::Changes {
            after: cursor,
            next: cursor,
            records,
            edits: Default::default(),
            turned: Default::default(),
        }))
    }
}
