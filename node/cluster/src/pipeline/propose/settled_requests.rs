//! Makes a shard forget remembered answers that nobody will ask for again.
//!
//! Normally a node tells a shard with its next write which answers it no longer needs, but that may take long. A
//! shard that has to know at once, because a session should leave, asks all nodes of the world. Their replies are
//! logged as repetitions of old requests, which have no other effect. Clients that send request ids of their own are
//! not asked: they tell with their next write, or their answers are dropped after
//! [`ANSWER_MS_MAX`](sojourn_core::state::ANSWER_MS_MAX).

use super::ShardLeader;
use crate::{routing::rounds::SILENT_AFTER, rpc::local, shards::Shard};
use futures::{
    future::join_all,
    stream::{FuturesUnordered, StreamExt},
};
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{Command, Key, NodeId, Op, RegionId, Request, Slot, Version};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, timeout_at};

/// How long a node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// How long each other region may take to answer for its nodes. One that takes longer is left out.
const ALL_TIMEOUT: Duration = Duration::from_secs(1);

impl ShardLeader {
    /// Those of `origins` that belong to nodes of this region, each with the sequence number below which that node
    /// repeats no request.
    pub async fn settled(&self, origins: &[u64]) -> Vec<(u64, u64)> {
        let members = self.host.region();
        let others: Vec<NodeId> =
            members.members.keys().copied().filter(|node| *node != self.host.options.node).collect();
        let request = origins.to_vec();
        let asked = others.into_iter().map(|node| self.host.peers.call(local::SETTLED, node, &request, ANSWER_TIMEOUT));
        let told = join_all(asked).await.into_iter().flatten().flatten();
        self.request_ids.settled(origins).into_iter().chain(told).collect()
    }

    /// Makes a shard that this node leads forget the answers in the slots of `keys` that nobody will ask for again.
    ///
    /// # Errors
    /// It was not logged.
    pub(crate) async fn settle(&self, held: &Shard, keys: &[Key]) -> Result<(), WriteError> {
        let Some(key) = keys.first() else { return Ok(()) };
        let slots: BTreeSet<Slot> = keys.iter().map(Key::slot).collect();
        let origins: BTreeSet<u64> =
            held.group.machine().audit(|state| slots.iter().flat_map(|slot| state.askers(*slot)).collect());
        let origins = Vec::from_iter(origins);
        let abroad = self.host.router.get().map(|router| router.regions.clone());
        // The answers for a lost region stay for minutes, and each move in their slots would wait for it again.
        let is_heard = |region: &RegionId| {
            let client = abroad.as_ref().and_then(|abroad| abroad.client());
            client.is_none_or(|client| {
                client.directory.silent_nodes.silence_of(*region) < SILENT_AFTER
                    || client.directory.unanswered_for(*region).is_zero()
            })
        };
        let asked = abroad.iter().flat_map(|abroad| {
            abroad.regions().into_iter().filter(is_heard).map(|region| abroad.settled(region, origins.clone()))
        });
        let mut asked = FuturesUnordered::from_iter(asked);
        asked.push(Box::pin(self.settled(&origins)));
        let (deadline, mut settled) = (Instant::now() + ALL_TIMEOUT, Vec::new());
        // Mostly they are all nodes of this region.
        while settled.len() < origins.len()
            && let Ok(Some(told)) = timeout_at(deadline, asked.next()).await
        {
            settled.extend(told);
        }
        self.log_settled(held, key, settled).await
    }

    /// Makes a shard forget the answers that the senders of `commands` no longer need, if their slots have any.
    ///
    /// # Errors
    /// It was not logged.
    pub(crate) async fn settle_senders(&self, held: &Shard, commands: &[Command]) -> Result<(), WriteError> {
        let Some(first) = commands.first() else { return Ok(()) };
        let settled = held.group.machine().audit(|state| {
            let is_asker = |command: &&Command| state.askers(command.key.slot()).contains(&command.request.origin);
            commands.iter().filter(is_asker).map(|command| (command.request.origin, command.request.settled)).collect()
        });
        self.log_settled(held, &first.key, settled).await
    }

    async fn log_settled(&self, held: &Shard, key: &Key, settled: Vec<(u64, u64)>) -> Result<(), WriteError> {
        if settled.is_empty() {
            return Ok(());
        }
        let commands: Vec<Command> = settled.into_iter().map(|told| settling_command(key, told)).collect();
        held.write(&self.host.region(), WriteBatch::new(&commands)).await.map(drop)
    }
}

/// A repetition of an old request. All that it does is to tell the shard up to which sequence number a sender needs
/// no answers.
fn settling_command(key: &Key, (origin, settled): (u64, u64)) -> Command {
    let request = Request { origin, sequence: 0, settled };
    let op = Op::Extend { version: Version::default(), deadline: 0 };
    Command { request, ..Command::internal(key.clone(), op) }
}
