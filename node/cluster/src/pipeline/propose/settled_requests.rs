//! Makes a shard forget remembered answers that nobody will ask for again.
//!
//! Normally a node tells a shard with its next write which answers it no longer needs, but that may take long. A
//! shard that has to know at once, because a session should leave, asks all nodes of the world. Their replies are
//! logged as repetitions of old requests, which have no other effect. Clients that send request ids of their own are
//! not asked: they tell with their next write, or their answers are dropped after
//! [`ANSWER_MS_MAX`](sojourn_core::state::ANSWER_MS_MAX).

use super::ShardLeader;
use crate::{
    routing::rounds::SILENT_AFTER,
    rpc::{local, messages::requests::OpenRequests},
    shards::Shard,
};
use futures::stream::{FuturesUnordered, StreamExt};
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{Command, Key, NodeId, Op, RegionId, Request, Version};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, timeout_at};

/// How long a node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// How long each other region may take to answer for its nodes. One that takes longer is left out.
const ALL_TIMEOUT: Duration = Duration::from_secs(1);

impl ShardLeader {
    /// The open requests of those `origins` that belong to nodes of this region.
    pub async fn open_requests(&self, origins: &[u64]) -> Vec<OpenRequests> {
        let members = self.host.region();
        let others: Vec<NodeId> =
            members.members.keys().copied().filter(|node| *node != self.host.options.node).collect();
        let (peers, request) = (&self.host.peers, &origins.to_vec());
        let mut asked = FuturesUnordered::from_iter(others.into_iter().map(|node| async move {
            if peers.supports(local::OPEN_REQUESTS) {
                return peers.call(local::OPEN_REQUESTS, node, request, ANSWER_TIMEOUT).await.unwrap_or_default();
            }
            let settled = peers.call(local::SETTLED, node, request, ANSWER_TIMEOUT).await;
            settled.into_iter().flatten().map(OpenRequests::from_settled).collect()
        }));
        let mut found = self.request_ids.open(origins);
        while found.len() < origins.len()
            && let Some(told) = asked.next().await
        {
            found.extend(told);
        }
        found
    }

    /// Makes a shard that this node leads forget the answers for `keys` that nobody will ask for again.
    ///
    /// # Errors
    /// It was not logged.
    pub(crate) async fn settle(&self, held: &Shard, keys: &[Key]) -> Result<(), WriteError> {
        let Some(key) = keys.first() else { return Ok(()) };
        let origins: BTreeSet<u64> =
            held.group.machine().audit(|state| keys.iter().flat_map(|key| state.askers(key)).collect());
        let origins = Vec::from_iter(origins);
        let abroad = self.host.router.get().map(|router| router.regions.clone());
        // The answers for a lost region stay for minutes, and each move of their keys would wait for it again.
        let is_heard = |region: &RegionId| abroad.as_ref().is_none_or(|it| it.unanswered_for(*region) < SILENT_AFTER);
        let asked = abroad.iter().flat_map(|abroad| {
            abroad.regions().into_iter().filter(is_heard).map(|region| abroad.open_requests(region, origins.clone()))
        });
        let mut asked = FuturesUnordered::from_iter(asked);
        asked.push(Box::pin(self.open_requests(&origins)));
        let (deadline, mut settled) = (Instant::now() + ALL_TIMEOUT, Vec::new());
        // Mostly they are all nodes of this region.
        while settled.len() < origins.len()
            && let Ok(Some(told)) = timeout_at(deadline, asked.next()).await
        {
            settled.extend(told);
        }
        // One slow request must not hold the keys of all later ones.
        let ended = settled.iter().filter(|told| told.open.len() > 1 && self.host.peers.supports(local::OPEN_REQUESTS));
        let ended = ended
            .cloned()
            .map(|OpenRequests { origin, open }| Command::internal(key.clone(), Op::EndRequests { origin, open }));
        log(held, settled.iter().map(|told| settling_command(key, told.settled())).chain(ended).collect()).await
    }

    /// Makes a shard forget the answers that the senders of `commands` no longer need, if their keys have any.
    ///
    /// # Errors
    /// It was not logged.
    pub(crate) async fn settle_senders(&self, held: &Shard, commands: &[Command]) -> Result<(), WriteError> {
        let settled = held.group.machine().audit(|state| {
            let is_asker = |command: &&Command| state.askers(&command.key).contains(&command.request.origin);
            commands
                .iter()
                .filter(is_asker)
                .map(|Command { key, request, .. }| settling_command(key, (request.origin, request.settled)))
                .collect()
        });
        log(held, settled).await
    }
}

async fn log(held: &Shard, commands: Vec<Command>) -> Result<(), WriteError> {
    if commands.is_empty() {
        return Ok(());
    }
    held.log(WriteBatch::new(&commands)).await.map(drop)
}

/// A repetition of an old request. All that it does is to tell the shard up to which sequence number a sender needs
/// no answers.
fn settling_command(key: &Key, (origin, settled): (u64, u64)) -> Command {
    let request = Request { origin, sequence: 0, settled };
    let op = Op::Extend { version: Version::default(), deadline: 0 };
    Command { request, ..Command::internal(key.clone(), op) }
}
