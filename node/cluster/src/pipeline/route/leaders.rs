//! Finds the leader of a shard, and sends it calls if it is another node.

use super::{ShardRouter, TRY_TIMEOUT_MAX, leader_cache::KnownLeader, leader_wait::LEADER_CHECK_EVERY};
use crate::{
    backend::RETRY_PAUSE,
    controller::{Controller, Next, Schedule, StepResult},
    rpc::{Call, Deadline, encoding::Encoding, local},
};
use futures::{
    future::join_all,
    stream::{FuturesUnordered, StreamExt},
};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{NodeId, ShardId, placement::GroupName};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};

/// How long a node may take to say who leads a shard.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);

/// How often a node asks for the leaders that it does not know.
const REFRESH_EVERY: Duration = Duration::from_secs(1);

/// Keeps the leaders known. Requests do that too, but an idle node is still asked for them: by other regions, by migrations and
/// for the topology.
pub(crate) struct LeaderRefresh {
    pub route: Arc<ShardRouter>,
}

impl Controller for LeaderRefresh {
    const NAME: &'static str = "leader_refresh";

    fn schedule(&self) -> Schedule {
        Schedule::every(REFRESH_EVERY).delayed()
    }

    async fn step(&mut self) -> StepResult {
        let region = self.route.host.region();
        let unknown = region.placement.keys().filter_map(|group| match *group {
            GroupName::Shard(shard) if self.route.leader(shard).is_none() => Some(shard),
            _known => None,
        });
        join_all(unknown.map(|shard| self.route.ask_for_leader(shard))).await;
        Ok(Next::Scheduled)
    }
}

impl ShardRouter {
    /// Who leads a shard, as far as this node knows.
    pub fn leader(&self, shard: ShardId) -> Option<NodeId> {
        self.lead(shard).map(|lead| lead.node)
    }

    /// Who leads a shard as this node's own replica sees it, if it holds one.
    pub fn own_lead(&self, shard: ShardId) -> Option<KnownLeader> {
        let (term, node) = self.host.shards.get(shard)?.group.known_lead()?;
        Some(KnownLeader { term, node })
    }

    pub(super) fn lead(&self, shard: ShardId) -> Option<KnownLeader> {
        self.leaders.leader(shard, self.own_lead(shard))
    }

    /// Who leads a shard. If this node does not know, it asks the nodes that hold the shard.
    pub async fn find_leader(&self, shard: ShardId) -> Option<KnownLeader> {
        match self.lead(shard) {
            Some(lead) => Some(lead),
            None => Box::pin(self.ask_for_leader(shard)).await,
        }
    }

    /// Who leads a shard by now, for a request that waits at a leader. A node without a replica hears of an election only by asking,
    /// which one of its requests does for all while that leader `is_silent`.
    pub(super) async fn watch_election(&self, shard: ShardId, is_silent: bool) -> Option<KnownLeader> {
        if self.host.shards.get(shard).is_some() {
            return self.own_lead(shard);
        }
        if is_silent && self.leaders.may_ask(shard, Instant::now(), LEADER_CHECK_EVERY) {
            self.ask_for_leader(shard).await;
        }
        self.lead(shard)
    }

    async fn ask_for_leader(&self, shard: ShardId) -> Option<KnownLeader> {
        let region = self.host.region();
        let holders = region.placement.get(&GroupName::Shard(shard))?.iter();
        let asked = holders.filter(|node| **node != self.host.options.node);
        let mut answers: FuturesUnordered<_> =
            asked.map(|holder| self.host.peers.call(local::LEADER, *holder, &shard, ASK_TIMEOUT)).collect();
        // The first answer is enough that names a leader which has not denied being one.
        while !answers.is_empty() {
            if let Ok(Some(Ok(Some((term, node))))) = timeout(RETRY_PAUSE, answers.next()).await {
                self.leaders.hear(shard, KnownLeader { term, node });
            }
            // This node's own replica may learn of it long before a frozen node's call times out.
            if let Some(lead) = self.lead(shard) {
                return Some(lead);
            }
        }
        let own = self.own_lead(shard)?;
        // A shard with one replica has nobody else to name its leader again.
        if self.host.shards.get(shard).is_some_and(|held| held.group.leading_term() == Some(own.term)) {
            self.leaders.hear(shard, own);
        }
        Some(own)
    }

    /// Calls the leader of a shard, which is another node. If that node does not lead, it is no longer taken for the leader.
    pub async fn forward<T, Q: Encoding, A: Encoding<Value = Result<T, WriteError>>>(
        &self,
        call: Call<Q, A>,
        (shard, lead): (ShardId, KnownLeader),
        request: &Q::Value,
        timeout: Duration,
    ) -> Result<T, WriteError> {
        let answer = self.host.peers.call(call, lead.node, request, timeout).await;
        self.tried(shard, lead, answer.unwrap_or_else(|error| Err(error.into())))
    }

    /// The same for a client's request, whose `deadline` the call carries.
    pub(super) async fn forward_by<T, Q: Encoding, A: Encoding<Value = Result<T, WriteError>>>(
        &self,
        deadline: Deadline,
        call: Call<Q, A>,
        (shard, lead): (ShardId, KnownLeader),
        request: &Q::Value,
    ) -> Result<T, WriteError> {
        let answer = self.host.peers.call_by(deadline, call, lead.node, request, TRY_TIMEOUT_MAX).await;
        self.tried(shard, lead, answer.unwrap_or_else(|error| Err(error.into())))
    }

    pub(super) fn tried<T>(
        &self,
        shard: ShardId,
        lead: KnownLeader,
        answer: Result<T, WriteError>,
    ) -> Result<T, WriteError> {
        if matches!(answer, Err(WriteError::NotLeader | WriteError::Stopped)) {
            self.leaders.refute(shard, lead);
        }
        answer
    }
}
