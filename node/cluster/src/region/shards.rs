//! The shards of which this node holds a replica. They change as the region changes their placement.

use super::{
    relocation::use_counts::UseCounts,
    remote::{
        extensions::Extensions,
        geo_acks::{GeoAcks, RequiredAcks, may_have_written},
        key_leases::ShardLeases,
        staleness::Staleness,
    },
};
use parking_lot::Mutex;
use sojourn_consensus::{
    raft::RunningGroup,
    shard::{Proposer, Reads, Sessions, WriteBatch, WriteError, note_write},
    trace::{self, Reason},
};
use sojourn_core::{Outcome, ShardId, region::RegionState, state::HomePlace};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock, atomic::AtomicBool},
};
use tokio::sync::watch;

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
    /// Whether this replica is committing the moves of frozen sessions.
    pub is_committing_moves: AtomicBool,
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
        self.write_confirmed(region, batch, Vec::new())
    }

    /// The same, and also waits for the confirmations in `wanted`.
    pub fn write_confirmed(
        &self,
        region: &RegionState,
        batch: WriteBatch,
        mut wanted: Vec<RequiredAcks>,
    ) -> impl Future<Output = Result<Vec<Outcome>, WriteError>> + Send + use<> {
        let acks = self.geo_acks.clone();
        let by_policy = RequiredAcks::by(region, &batch);
        wanted.extend(by_policy.map(|wanted| wanted.within(&self.group.machine().residency(), region.region, &batch)));
        let pending = (!wanted.is_empty()).then(|| acks.begin());
        let (written, group) = (self.proposer.enqueue_at(batch), self.group.clone());
        async move {
            let began = trace::now();
            let (index, outcomes) = written.await?;
            if let (Some(began), Some(index)) = (began, index) {
                note_write(&group, index, began);
            }
            if let (Some(_pending), Some(index), true) = (pending, index, may_have_written(&outcomes)) {
                for wanted in wanted {
                    trace::waiting(Reason::Copies, acks.wait(wanted, index)).await?;
                }
            }
            Ok(outcomes)
        }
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
