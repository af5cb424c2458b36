//! Finds the leader of a shard, and sends it calls if it is another node.

use super::{ShardRouter, leader_cache::KnownLeader};
use crate::region::{node::WeakNode, rpc_messages};
use bytes::Bytes;
use futures::{
    future::join_all,
    stream::{FuturesUnordered, StreamExt},
};
use sojourn_consensus::{
    peers::{CallError, Lane},
    shard::WriteError,
};
use sojourn_core::{NodeId, ShardId, placement::GroupName};
use sojourn_proto::wire::{Wire, decode_all, encode};
use std::time::Duration;

/// How long a node may take to say who leads a shard.
const ASK_TIMEOUT: Duration = Duration::from_millis(500);

/// How often a node asks for the leaders that it does not know.
const REFRESH_EVERY: Duration = Duration::from_secs(1);

/// Keeps the leaders known until the node is gone. Requests do that too, but an idle node is still asked for them: by other
/// regions, by migrations and for the topology.
pub(crate) async fn run_leaders(node: WeakNode) {
    loop {
        tokio::time::sleep(REFRESH_EVERY).await;
        let Some(node) = node.upgrade().filter(|node| !node.is_stopping()) else { return };
        let region = node.host.region();
        let unknown = region.placement.keys().filter_map(|group| match *group {
            GroupName::Shard(shard) if node.route.leader(shard).is_none() => Some(shard),
            _known => None,
        });
        join_all(unknown.map(|shard| node.route.ask_for_leader(shard))).await;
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

    fn lead(&self, shard: ShardId) -> Option<KnownLeader> {
        self.leaders.leader(shard, self.own_lead(shard))
    }

    /// Who leads a shard. If this node does not know, it asks the nodes that hold the shard.
    pub async fn find_leader(&self, shard: ShardId) -> Option<KnownLeader> {
        match self.lead(shard) {
            Some(lead) => Some(lead),
            None => Box::pin(self.ask_for_leader(shard)).await,
        }
    }

    async fn ask_for_leader(&self, shard: ShardId) -> Option<KnownLeader> {
        let region = self.host.region();
        let question = encode(&shard);
        let holders = region.placement.get(&GroupName::Shard(shard))?.iter();
        let asked = holders.filter(|node| **node != self.host.options.node);
        let mut answers: FuturesUnordered<_> = asked
            .map(|holder| self.host.rpc.call(*holder, Lane::Fast, rpc_messages::LEADER, &[&question], ASK_TIMEOUT))
            .collect();
        // The first answer is enough that names a leader which has not denied being one.
        while let Some(answer) = answers.next().await {
            let named = answer.ok().and_then(|bytes| decode_all::<Option<(u64, NodeId)>>(&bytes).ok()).flatten();
            if let Some((term, node)) = named {
                self.leaders.hear(shard, KnownLeader { term, node });
                if let Some(lead) = self.lead(shard) {
                    return Some(lead);
                }
            }
        }
        let own = self.own_lead(shard)?;
        // A shard with one replica has nobody else to name its leader again.
        if self.host.shards.get(shard).is_some_and(|held| held.group.leading_term() == Some(own.term)) {
            self.leaders.hear(shard, own);
        }
        Some(own)
    }

    /// Sends a call that is written in `version` to the leader of a shard, which is another node.
    pub async fn forward<T: Wire>(
        &self,
        (shard, lead): (ShardId, KnownLeader),
        (call, version, parts): (u8, u8, &[&[u8]]),
        timeout: Duration,
    ) -> Result<T, WriteError> {
        let rpc = self.host.rpc.writing(version);
        self.forwarded(shard, lead, version, rpc.call(lead.node, Lane::Fast, call, parts, timeout).await)
    }

    /// Decodes another node's answer to a call that was forwarded in `version`. If that node does not lead the shard, it is no longer taken
    /// for the leader.
    pub fn forwarded<T: Wire>(
        &self,
        shard: ShardId,
        lead: KnownLeader,
        version: u8,
        answer: Result<Bytes, CallError>,
    ) -> Result<T, WriteError> {
        let answer = answer.ok().and_then(|bytes| rpc_messages::decode_answer_in(version, &bytes).ok());
        self.tried(shard, lead, answer.unwrap_or(Err(WriteError::NotLeader)))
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
