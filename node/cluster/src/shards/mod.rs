//! The shards of which this node holds a replica. They change as the region changes their placement.

pub(crate) mod extensions;
pub mod geo_acks;
mod held_saves;
pub(crate) mod pending_logouts;
pub mod staleness;
pub(crate) mod use_counts;

use extensions::Extensions;
use geo_acks::{GeoAcks, RequiredAcks, may_have_written};
use parking_lot::Mutex;
use sojourn_consensus::{
    raft::RunningGroup,
    shard::{Proposer, Reads, Sessions, WriteBatch, WriteError, expire, note_write},
    trace::{self, Reason},
};
use sojourn_core::{
    Key, Outcome, RegionId, Request, ShardId, Stamp,
    key_leases::KeyLeases,
    region::RegionState,
    request_routing::{Contention, Logouts},
    state::HomePlace,
};
use staleness::Staleness;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64},
    },
};
use tokio::sync::watch;
use use_counts::UseCounts;

/// This node's replica of a shard: its Raft group, and what reads, writes and replication between regions need.
pub(crate) struct Shard {
    pub group: Arc<RunningGroup<Sessions>>,
    pub proposer: Proposer,
    pub reads: Reads,
    /// How fresh the local copies of other regions' sessions are, as far as this replica knows as leader.
    pub staleness: Mutex<Option<Arc<Staleness>>>,
    /// The leases on keys that this replica has granted and holds as leader.
    pub key_leases: OnceLock<ShardLeases>,
    /// The deadlines of other regions' sessions that this replica has extended as leader.
    pub extensions: Extensions,
    /// How far other regions have logged the writes of this shard.
    pub geo_acks: Arc<GeoAcks>,
    /// From which regions the sessions are used, counted while this replica leads.
    pub use_counts: UseCounts,
    /// How far this replica, as leader, has moved the sessions to other regions while this region is being drained.
    pub drain: DrainProgress,
    /// The frozen sessions whose moves this replica is committing.
    pub committing_moves: Mutex<BTreeSet<Key>>,
    /// The writes that this replica has reconciled on demand, until its region has reconciled all.
    pub reconciled: Mutex<BTreeSet<Request>>,
}

/// What this node keeps in memory about single keys of a shard.
pub(crate) struct ShardLeases {
    /// Locked before the shard's state, so that a grant and the check after a write cannot miss each other.
    pub table: Mutex<KeyLeases>,
    pub logouts: Mutex<Logouts>,
    pub contention: Mutex<Contention>,
    /// Lets one request at a time recall all leases of a region. Many wait for that after a leader change.
    pub recalling_all: BTreeMap<RegionId, tokio::sync::Mutex<()>>,
    pub pruned_ms: AtomicU64,
}

/// How far a shard has got with moving its sessions away.
#[derive(Default)]
pub(crate) struct DrainProgress {
    /// Where the next batch begins; `None` for the beginning.
    pub place: Mutex<Option<HomePlace>>,
    pub under_way: AtomicBool,
}

impl Shard {
    /// Whether this replica leads.
    pub fn leads(&self) -> bool {
        self.group.raft().is_leader()
    }

    /// Writes sessions that this region orders. Where a namespace requires it, waits until other regions have logged
    /// the writes. The batch is queued before this function returns its future.
    pub fn write(
        &self,
        region: &RegionState,
        batch: WriteBatch,
    ) -> impl Future<Output = Result<Vec<Outcome>, WriteError>> + Send + use<> {
        let (acks, wanted) = (self.geo_acks.clone(), self.acks_of(region, &batch));
        let wanted = wanted.map(|wanted| (wanted, self.group.clone(), acks.begin()));
        let logged = self.log(batch);
        async move {
            let (index, outcomes) = logged.await?;
            if let (Some((wanted, group, _pending)), Some(index), true) = (wanted, index, may_have_written(&outcomes)) {
                let confirmed = geo_acks::while_leading(|| group.raft().is_leader(), acks.wait(wanted, index));
                trace::waiting(Reason::Copies, Box::pin(confirmed)).await?;
            }
            Ok(outcomes)
        }
    }

    /// The same without waiting for other regions. Also returns the entry's index, if anything was logged.
    pub fn log(
        &self,
        batch: WriteBatch,
    ) -> impl Future<Output = Result<(Option<u64>, Vec<Outcome>), WriteError>> + Send + use<> {
        let (written, group) = (self.proposer.enqueue_at(batch), self.group.clone());
        async move {
            let began = trace::now();
            let (index, outcomes) = written.await?;
            if let (Some(began), Some(index)) = (began, index) {
                note_write(&group, index, began);
            }
            Ok((index, outcomes))
        }
    }

    /// What the `ack` settings require of a batch.
    pub fn acks_of(&self, region: &RegionState, batch: &WriteBatch) -> Option<RequiredAcks> {
        self.required_acks(region, batch.keys()).filter(|_| RequiredAcks::apply_to(batch))
    }

    /// What they require of a write to these keys.
    pub fn required_acks(&self, region: &RegionState, keys: &[Key]) -> Option<RequiredAcks> {
        RequiredAcks::by(region, keys)
            .map(|wanted| wanted.within(&self.group.machine().residency(), region.region, keys))
    }

    /// Logs the end of a session that a read did not show because its deadline had passed. This comes before the read
    /// is answered, so that no later leader with a slower clock shows the session again. Returns whether the session
    /// was ended: a write that came before the deadline and was logged since may have extended it.
    pub(crate) async fn log_expiry(&self, now: Stamp, key: &Key) -> Result<bool, WriteError> {
        let Some(record) = self.group.machine().record(key).filter(|record| record.deadline() <= now) else {
            return Ok(false);
        };
        let outcomes = self.proposer.write(WriteBatch::new(&[expire(key.clone(), &record, now)])).await?;
        Ok(outcomes.first() == Some(&Outcome::Count(1)))
    }

    /// How fresh the local copies are; `None` unless this replica leads, and knows it for its current term. Notes
    /// first whether slots have moved, which makes what was known of the copies doubtful.
    pub fn updated_staleness(&self) -> Option<Arc<Staleness>> {
        let term = self.group.leading_term()?;
        let copies = self.staleness.lock().clone().filter(|copies| copies.term() == term)?;
        copies.note_slot_change(self.group.machine().turned());
        Some(copies)
    }
}

/// The shards that this node holds.
#[derive(Default)]
pub(crate) struct Shards {
    held: watch::Sender<BTreeMap<ShardId, Arc<Shard>>>,
}

impl Shards {
    /// The shard, if this node holds it.
    pub fn get(&self, shard: ShardId) -> Option<Arc<Shard>> {
        self.held.borrow().get(&shard).cloned()
    }

    /// All that this node holds now.
    pub fn all(&self) -> Vec<(ShardId, Arc<Shard>)> {
        self.held.borrow().iter().map(|(id, shard)| (*id, shard.clone())).collect()
    }

    /// Those that this node leads now.
    pub fn led(&self) -> Vec<(ShardId, Arc<Shard>)> {
        self.all().into_iter().filter(|(_, shard)| shard.leads()).collect()
    }

    /// A shard that this node leads, once it has applied everything that was acknowledged before the call.
    ///
    /// # Errors
    /// This node does not lead the shard.
    pub async fn confirmed(&self, shard: ShardId) -> Result<Arc<Shard>, WriteError> {
        let held = self.get(shard).ok_or(WriteError::NotLeader)?;
        if held.reads.confirm().await { Ok(held) } else { Err(WriteError::NotLeader) }
    }

    /// Completes when this node holds all of `shards`.
    pub async fn until_held(&self, shards: &BTreeSet<ShardId>) {
        let mut held = self.held.subscribe();
        // Never fails, because the sender lives as long as this node.
        drop(held.wait_for(|held| shards.iter().all(|shard| held.contains_key(shard))).await);
    }

    /// Adds a shard that was started.
    pub fn insert(&self, id: ShardId, shard: Shard) -> Arc<Shard> {
        let shard = Arc::new(shard);
        self.held.send_modify(|held| drop(held.insert(id, shard.clone())));
        shard
    }

    /// Removes a shard. Requests that are in flight in it end as if another node led it.
    pub fn remove(&self, id: ShardId) {
        self.held.send_modify(|held| drop(held.remove(&id)));
    }
}
