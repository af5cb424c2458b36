//! The shards that a node leads, as replication and failover use them.

use super::Host;
use crate::shards::{
    Shard,
    geo_acks::GeoAcks,
    staleness::{Lag, Staleness},
};
use sojourn_consensus::{
    peers::LinkHealth,
    raft::{Agreed, NotTransferred, RunningGroup},
    shard::{Sessions, WriteBatch, WriteError},
};
use sojourn_core::{
    Command, Key, NamespaceId, NodeId, Op, Outcome, ShardId, State,
    change_stream::Absorbed,
    control::EPOCH_ALONE,
    migration::{Migration, Phase},
    placement::GroupName,
    region::RegionState,
    state::Tombs,
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// A shard that this node leads.
#[derive(Clone)]
pub struct LeaderShard {
    /// The shard's number.
    pub shard: ShardId,
    /// The Raft term in which this node leads it.
    pub term: u64,
    held: Arc<Shard>,
    system: Arc<RunningGroup<Agreed<RegionState>>>,
}

impl LeaderShard {
    /// The migrating namespaces whose old store answers reads, or will once a rollback has completed.
    pub fn old_stores(&self) -> BTreeSet<NamespaceId> {
        let is_before_cutover = |migration: &Migration| migration.phase.min(migration.target) < Phase::Switched;
        let region = self.system.machine().now();
        let namespaces =
            region.namespaces.values().filter(|it| it.policy.moving.migration.as_ref().is_some_and(is_before_cutover));
        namespaces.map(|namespace| namespace.id).collect()
    }

    /// Its sessions.
    pub fn sessions(&self) -> &Arc<Sessions> {
        self.held.group.machine()
    }

    /// How far other regions have logged the writes of this shard.
    pub fn acks(&self) -> &Arc<GeoAcks> {
        &self.held.geo_acks
    }

    /// Whether this node still leads the shard in that term, as far as it knows.
    pub fn leads(&self) -> bool {
        self.held.group.leading_term() == Some(self.term)
    }

    /// Waits until this replica has applied every write that was acknowledged before the call; `false` if it no
    /// longer leads.
    pub async fn confirm(&self) -> bool {
        self.held.reads.confirm().await && self.leads()
    }

    /// Applies changes of another region. They are queued before this function returns its future. They wait for up to
    /// `delay_max` to be logged together with other writes.
    pub fn absorb(
        &self,
        absorbed: Absorbed,
        delay_max: Duration,
    ) -> impl Future<Output = Result<Outcome, WriteError>> + Send + use<> {
        // A command must have a key, but this operation does not use it.
        let written = Key::new(NamespaceId(0), b"absorb").map(|key| {
            let batch = WriteBatch::new(&[Command::internal(key, Op::Absorb { absorbed: Box::new(absorbed) })]);
            self.held.proposer.enqueue(batch.delayed_by_at_most(delay_max))
        });
        async move { written.map_err(|_| WriteError::Stopped)?.await?.pop().ok_or(WriteError::Stopped) }
    }

    /// Sets the record of how fresh the local copies are.
    pub fn set_staleness(&self, copies: Arc<Staleness>) {
        *self.held.staleness.lock() = Some(copies);
    }
}

impl Host {
    /// Transfers the leadership of a group that this node leads.
    pub(crate) async fn transfer_here(&self, group: GroupName, to: NodeId) -> Result<(), NotTransferred> {
        if let Some(apart_ms) = self.clocks.apart_ms(to) {
            return Err(NotTransferred::ClockOff { node: to, apart_ms });
        }
        match group {
            GroupName::System => self.system.transfer_to(to).await,
            GroupName::Shard(shard) => match self.shards.get(shard) {
                Some(shard) => shard.group.transfer_to(to).await,
                None => Err(NotTransferred::NotLeader),
            },
        }
    }

    /// Whether another region may have taken over this region's sessions: some shard of this node acts under an epoch
    /// that the control group has drawn, or does not act for this region at all.
    pub fn may_be_fenced(&self) -> bool {
        let acts_alone = |state: &State| state.acts_for(state.region()) == Some(EPOCH_ALONE);
        self.shards.all().iter().any(|(_, held)| !held.group.machine().audit(acts_alone))
    }

    /// The shards that this node leads, as far as it knows.
    pub fn led(&self) -> Vec<LeaderShard> {
        let held = self.shards.all().into_iter();
        let led = held.filter_map(|(shard, held)| {
            Some(LeaderShard { shard, term: held.group.leading_term()?, held, system: self.system.clone() })
        });
        led.collect()
    }

    /// How far the local copies in the shards that this node leads lag behind the other regions.
    pub fn stream_lags(&self) -> Vec<(ShardId, Lag)> {
        let led = self.shards.all().into_iter().filter_map(|(shard, held)| Some((shard, held.updated_staleness()?)));
        led.flat_map(|(shard, copies)| copies.lags().into_iter().map(move |lag| (shard, lag))).collect()
    }

    /// The links to the other nodes of this region.
    pub fn local_links(&self) -> Option<&LinkHealth> {
        self.peers.rpc.links()
    }

    /// The tombstones of the shards that this node leads.
    pub fn tombs(&self) -> Vec<(ShardId, Tombs)> {
        // No tombstone is due at time 0, so none of them is examined.
        self.led().into_iter().map(|led| (led.shard, led.sessions().audit(|state| state.tombs(0)))).collect()
    }
}
