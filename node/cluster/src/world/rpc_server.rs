//! Handles requests and messages from nodes of other regions.

use super::{
    contacts::Contacts,
    control::RemoteControl,
    rpc_messages::{self, WireResult},
    streams::{compression, followers::Followers, sender::StreamSender},
    tombstone_collection::survey,
};
use crate::{
    pipeline::{Results, migration::migration_of, route::backpressure::COMMANDS_UNDER_WAY_MAX},
    region::{
        RegionNode,
        backend::{Backend, Read, Unavailable, only},
        remote::ForwardScope,
        rpc_messages::take,
    },
};
use bytes::Bytes;
use futures::future::BoxFuture;
use sojourn_consensus::peers::{RemoteRoster, Reply, Service};
use sojourn_core::{
    Answer, Command, Key, NodeId, Outcome, Projection, Query, RegionId, Stamp, key_leases::Intent,
    migration::Migration, minted_ids::MintKey,
};
use sojourn_proto::wire::{Wire, encode};
use sojourn_storage::env::spawn;
use std::sync::Arc;

/// What this node offers to nodes of other regions.
pub(crate) struct RpcServer {
    pub node: RegionNode,
    pub sources: Arc<StreamSender>,
    pub followers: Arc<Followers>,
    pub control: RemoteControl,
    pub contacts: Contacts,
}

/// Why another region reads a session here.
#[derive(Clone, Copy)]
pub(crate) enum ReadPurpose {
    /// It takes this region for the session's primary.
    Record,
    /// The same, and it wants a lease.
    Lease(Intent),
    /// It takes this region for the primary of an old store. This region's own record is no answer to that: the caller may have
    /// taken over that store since it asked, or a region in a later phase may have the session.
    Migrating,
}

impl RegionNode {
    /// Reads a session for another region.
    pub(crate) fn read_for(
        &self,
        region: RegionId,
        (key, projection): (Key, Projection),
        purpose: ReadPurpose,
    ) -> BoxFuture<'static, Results<Answer>> {
        self.note_use(region, &key);
        let read = |query| vec![Read { shard: None, query }];
        let may_be_anywhere = || !migration_of(&self.region(), &key).is_some_and(Migration::has_only_migrated_sessions);
        match purpose {
            ReadPurpose::Lease(intent) if self.host.router.get().is_some_and(|router| router.reserves(&key)) => {
                self.read_directly(read(Query::GetLeased { key, projection, by: region, intent }))
            }
            ReadPurpose::Record | ReadPurpose::Lease(_) if self.migration.is_migrated_by(region, &key) => {
                self.read_directly(read(Query::GetAtHome { key, projection }))
            }
            ReadPurpose::Migrating if may_be_anywhere() => {
                self.read(read(Query::GetSince { key, projection, token: None }))
            }
            _for_a_client => self.read(read(Query::GetAtHome { key, projection })),
        }
    }
}

impl RpcServer {
    fn write(&self, region: RegionId, commands: Vec<Command>, is_migrating: bool, reply: Reply) {
        if reply.is_late() {
            // Nothing was written, and the sender tries again at once if the write is not too old for it.
            let refused = Unavailable::Overloaded { requests_max: COMMANDS_UNDER_WAY_MAX.into() };
            let told: Vec<_> = commands.iter().map(|_| WireResult::<Outcome>(Err(refused.clone()))).collect();
            return reply.answer(self.node.written(), &told);
        }
        self.node.note_writes(region, &commands);
        let node = self.node.clone();
        self.node.propose.forwarded.push(reply.served("write").run(async move {
            let written = if is_migrating {
                Box::pin(node.migration.write_for(region, commands)).await
            } else {
                node.route_writes(ForwardScope::For(region), commands).await
            };
            if !written.is_empty() && written.iter().all(is_for_another_node) {
                return reply.refuse(STARTS_OR_STOPS);
            }
            let told: Vec<_> = written.into_iter().map(WireResult).collect();
            reply.answer(node.written(), &told);
        }));
    }

    fn read(&self, region: RegionId, (key, projection): (Key, Projection), purpose: ReadPurpose, reply: Reply) {
        let read = self.node.read_for(region, (key.clone(), projection), purpose);
        let (node, served) = (self.node.clone(), reply.served("read"));
        self.node.propose.forwarded.push(served.run(async move {
            let answer = only(read.await).map(|answer| node.shown_to(region, &key, answer));
            if is_for_another_node(&answer) {
                return reply.refuse(STARTS_OR_STOPS);
            }
            reply.answer(node.written(), &WireResult(answer));
        }));
    }

    fn recall(&self, key: Option<Key>, reply: Reply) {
        // Also shards that hold no slots by this node's slot table, which may be out of date.
        let shards =
            if key.is_some() { vec![None] } else { self.node.topology().shards.keys().copied().map(Some).collect() };
        let recalls = shards.into_iter().map(|shard| Read { shard, query: Query::Recall { key: key.clone() } });
        let (node, recalled) = (self.node.clone(), self.node.read_directly(recalls.collect()));
        drop(spawn(async move {
            let recalled = recalled.await;
            // A node that is starting knows no shards yet.
            if recalled.is_empty() || recalled.iter().any(Result::is_err) {
                return reply.refuse(STARTS_OR_STOPS);
            }
            reply.answer(node.written(), &WireResult(Ok(true)));
        }));
    }

    fn survey(&self, past: Stamp, reply: Reply) {
        let node = self.node.clone();
        drop(spawn(async move {
            match survey(&node, past).await {
                Ok(survey) => {
                    let version = reply.version().unwrap_or(node.written().now());
                    reply.send(&[&compression::pack_in(version, &survey)]);
                }
                Err(error) => reply.refuse(&error.to_string()),
            }
        }));
    }

    fn location(&self, region: RegionId, reply: Reply) {
        let contacts = self.contacts.clone();
        drop(spawn(async move { reply.send(&[&encode(&contacts.ask_for_another(region).await)]) }));
    }

    /// Answers in a task of its own.
    fn later<T: Wire, F>(&self, reply: Reply, answer: impl FnOnce(RegionNode) -> F)
    where
        F: Future<Output = T> + Send + 'static,
    {
        let (format, answer) = (self.node.written().clone(), answer(self.node.clone()));
        drop(spawn(async move { reply.answer(&format, &answer.await) }));
    }
}

impl Service for RpcServer {
    fn handle(&self, from: NodeId, number: u8, body: Bytes, reply: Reply) {
        let Some((body, reply)) = self.control.handle(from, number, body, reply) else { return };
        let version = reply.version().unwrap_or(self.node.written().now());
        let Some(region) = RemoteRoster::region_of(from) else {
            return reply.refuse("this call is only accepted from other regions");
        };
        match number {
            rpc_messages::WRITE | rpc_messages::MIGRATING_WRITE => take(version, &body, reply, |commands, reply| {
                self.write(region, commands, number == rpc_messages::MIGRATING_WRITE, reply)
            }),
            rpc_messages::READ => {
                take(version, &body, reply, |asked, reply| self.read(region, asked, ReadPurpose::Record, reply))
            }
            rpc_messages::MIGRATING_READ => {
                take(version, &body, reply, |asked, reply| self.read(region, asked, ReadPurpose::Migrating, reply))
            }
            rpc_messages::LEASE => take(version, &body, reply, |(asked, intent), reply| {
                self.read(region, asked, ReadPurpose::Lease(intent), reply)
            }),
            rpc_messages::RECALL => take(version, &body, reply, |key, reply| self.recall(key, reply)),
            rpc_messages::MOVER => self.node.migration.handle_mover(body, reply),
            rpc_messages::BULK => take(version, &body, reply, |operation, reply| {
                self.later(reply, |node| async move { WireResult(node.run_bulk(operation).await) });
            }),
            rpc_messages::REVOCATIONS => take(version, &body, reply, |of, reply| {
                self.later(reply, |node| async move { WireResult(node.revocations(of).await) });
            }),
            rpc_messages::LOCATION => take(version, &body, reply, |region, reply| self.location(region, reply)),
            rpc_messages::FORMATS => self.later(reply, |node| async move { WireResult(Ok(node.own_formats().await)) }),
            rpc_messages::SEALING_KEYS => self.later(reply, |node| async move { WireResult(node.region_keys().await) }),
            rpc_messages::SESSION_TRACE => take(version, &body, reply, |key: Key, reply| {
                self.later(reply, |node| async move { WireResult(Ok(node.trace_own(&key).await)) });
            }),
            rpc_messages::ACTIVITY => self.later(reply, |node| async move { node.region_activity().await }),
            rpc_messages::MINT_KEYS => {
                let marks: Vec<u64> = self.node.region().mint_keys().map(MintKey::mark).collect();
                reply.answer(self.node.written(), &marks);
            }
            rpc_messages::ADOPT_FORMAT => take(version, &body, reply, |format, reply| {
                self.later(reply, |node| async move { WireResult(node.adopt_format(format).await.map(|()| true)) });
            }),
            rpc_messages::SETTLED => take(version, &body, reply, |origins: Vec<u64>, reply| {
                self.later(reply, |node| async move { node.propose.settled(&origins).await });
            }),
            rpc_messages::FOLLOW if self.control.is_barred(from) => reply.refuse(
                "the caller's region must discard its data for a full resync before it can replicate from other \
                     regions",
            ),
            rpc_messages::FOLLOW => {
                take(version, &body, reply, |of, reply| self.sources.follow((region, from), (version, of), reply))
            }
            rpc_messages::COPY => take(version, &body, reply, |copy, reply| self.sources.copy(region, copy, reply)),
            rpc_messages::CATCH_UP => {
                take(version, &body, reply, |of, reply| self.sources.catch_up_page(region, of, reply))
            }
            rpc_messages::DIGESTS => take(version, &body, reply, |of, reply| self.sources.digests(region, of, reply)),
            rpc_messages::SURVEY => take(version, &body, reply, |past, reply| self.survey(past, reply)),
            rpc_messages::TICK => take(version, &body, reply, |tick, _| self.sources.tick(from, &tick)),
            rpc_messages::BATCH | rpc_messages::BATCH_AT | rpc_messages::BATCH_PART => {
                self.followers.take(from, number, body)
            }
            rpc_messages::OVER => take(version, &body, reply, |stream, _| self.followers.end(from, stream)),
            other => reply.refuse(&format!("call {other} between regions is unknown to this version")),
        }
    }

    fn lost(&self, peer: NodeId) {
        self.sources.lose(peer);
        self.followers.lose(peer);
        self.control.lost(peer);
    }
}

const STARTS_OR_STOPS: &str = "this node is starting or stopping";

/// Whether another node of this region may know better. Whoever is refused asks the next one, but takes an error for the region's word.
fn is_for_another_node<T>(result: &Result<T, Unavailable>) -> bool {
    matches!(result, Err(Unavailable::Loading | Unavailable::NoLeader { .. }))
}
