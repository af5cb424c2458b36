//! Moves the sessions of this region to other home regions while the region is being drained.
//!
//! The leader of each shard does this, one batch after the other. It logs the release of some sessions
//! (`Op::Release`, as for one that an operator moves) and waits until they have arrived before it begins the next
//! batch. So never more than one batch of a shard is in transit. `sojourn_core::region_drain` decides where each
//! session goes. Only the position in the list of sessions is remembered, and only by the leader: a new one begins
//! anew, and finds the sessions that are left.

use crate::{
    backend::moving::pins_homes, host::Host, pipeline::propose::ShardLeader, routing::SessionRouter, shards::Shard,
};
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{Command, Key, Op, Outcome, Refusal, RegionId, control::ControlState, region_drain::destination};
use sojourn_storage::env::spawn;
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// How many sessions of a shard may be in transit at a time.
const BATCH_SESSIONS_MAX: usize = 128;

/// A log entry releases no more sessions after this many bytes of fields, because the entry's changes are sent to
/// other regions with all fields.
const ENTRY_BYTES_MAX: u64 = 1 << 20;

/// How long to wait for a batch to arrive. What has left arrives in any case; if it takes longer, the next batch
/// begins a moment later.
const ARRIVE_MAX: Duration = Duration::from_secs(8);

/// Rehomes the sessions of a draining region.
#[derive(Clone)]
pub(crate) struct RegionDrain {
    pub host: Arc<Host>,
    pub propose: Arc<ShardLeader>,
}

impl RegionDrain {
    /// Starts to move the sessions of a shard away, if this node leads it, this region is being drained, and it has
    /// not been started yet.
    pub(crate) fn start_drain(&self, held: &Arc<Shard>) {
        let drained = self.host.router.get().and_then(|router| router.drained());
        let waits = || self.host.region().namespaces.values().any(pins_homes);
        if drained.is_none() || waits() || held.drain.under_way.swap(true, Ordering::Relaxed) {
            return;
        }
        let (drain, held) = (self.clone(), held.clone());
        drop(spawn(async move {
            if let Err(error) = drain_shard(&drain, &held).await {
                tracing::debug!(reason = %error, "cannot rehome the sessions of a draining region; will retry");
            }
            held.drain.under_way.store(false, Ordering::Relaxed);
        }));
    }

    /// Releases a batch of sessions and waits until they have arrived. Returns how many have left.
    async fn give_batch_away(
        &self,
        router: &Arc<SessionRouter>,
        held: &Arc<Shard>,
        batch: Vec<LeavingSession>,
    ) -> Result<usize, WriteError> {
        batch.iter().try_for_each(|leaving| router.check_witnesses(held, &leaving.key, leaving.to))?;
        let (mut left, mut last) = (0, BTreeMap::new());
        for entry in batch.chunk_by(|one, next| one.entry == next.entry) {
            for LeavingSession { key, to, .. } in self.release_entry(held, entry).await? {
                left += 1;
                // Moves are committed in key order, and a region receives the changes of a shard in order.
                let last = last.entry(to).or_insert_with(|| key.clone());
                *last = key.max(last.clone());
            }
        }
        router.start_move_commits(held);
        let deadline = router.new_deadline().ending_in(ARRIVE_MAX);
        for (to, key) in last {
            router.wait_for_arrival(held, to, &key, deadline).await?;
        }
        Ok(left)
    }

    /// Releases sessions with one log entry, and returns those that have left. A session cannot leave while an answer
    /// in its slot may be asked for again. For such sessions the answers that are no longer needed are forgotten
    /// first, and the release is tried once more.
    async fn release_entry(&self, held: &Shard, leaving: &[LeavingSession]) -> Result<Vec<LeavingSession>, WriteError> {
        let (mut left, mut busy) = (Vec::new(), Vec::new());
        for (leaving, outcome) in leaving.iter().zip(self.write_release(held, leaving).await?) {
            match outcome {
                Outcome::Written { .. } => left.push(leaving.clone()),
                Outcome::Refused(Refusal::Busy) => busy.push(leaving.clone()),
                // It has ended, or another region orders it by now.
                _gone => {}
            }
        }
        if !busy.is_empty() {
            let keys: Vec<Key> = busy.iter().map(|leaving| leaving.key.clone()).collect();
            self.propose.settle(held, &keys).await?;
            let outcomes = self.write_release(held, &busy).await?;
            let written =
                busy.into_iter().zip(outcomes).filter(|(_, outcome)| matches!(outcome, Outcome::Written { .. }));
            left.extend(written.map(|(leaving, _)| leaving));
        }
        Ok(left)
    }

    async fn write_release(&self, held: &Shard, leaving: &[LeavingSession]) -> Result<Vec<Outcome>, WriteError> {
        let release = |LeavingSession { key, to, .. }: &LeavingSession| {
            Command::internal(key.clone(), Op::Release { to: *to, leaves_area: false })
        };
        let commands: Vec<Command> = leaving.iter().map(release).collect();
        held.write(&self.host.region(), WriteBatch::new(&commands)).await
    }
}

/// Moves sessions of a shard away until none is left that can leave, the draining ends, or another node leads.
async fn drain_shard(drain: &RegionDrain, held: &Arc<Shard>) -> Result<(), WriteError> {
    while held.leads() {
        let Some(router) = drain.host.router.get() else { return Ok(()) };
        let Some(world) = router.drained() else { return Ok(()) };
        let (batch, more) = next_batch(router, &world, held);
        let left = drain.give_batch_away(router, held, batch).await?;
        // Those that cannot leave yet are tried again after a pause.
        if left == 0 && !more {
            return Ok(());
        }
    }
    Ok(())
}

/// A session that is to leave.
#[derive(Clone, Debug, PartialEq)]
struct LeavingSession {
    key: Key,
    to: RegionId,
    /// Which of the batch's log entries releases it.
    entry: u64,
}

/// The next sessions that should leave, and whether there are more after them. After the last one the list begins
/// anew.
fn next_batch(router: &SessionRouter, world: &ControlState, held: &Shard) -> (Vec<LeavingSession>, bool) {
    let goes = |namespace, used_from| destination(world, router.here, namespace, used_from).ok();
    let mut place = held.drain.place.lock();
    let (page, next) = held.group.machine().audit(|state| {
        state.of_home(router.here, *place, BATCH_SESSIONS_MAX, |namespace| goes(namespace, None).is_some())
    });
    *place = next;
    let mut bytes = 0;
    let leaving = page.into_iter().filter_map(|(key, record)| {
        let entry = bytes / ENTRY_BYTES_MAX;
        bytes += record.body_bytes();
        let to = goes(key.namespace(), held.use_counts.mostly_from(&key))?;
        Some(LeavingSession { key, to, entry })
    });
    (leaving.collect(), next.is_some())
}
