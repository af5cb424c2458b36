//! Handles requests and messages from nodes of other regions.

use super::{
    contacts::Contacts,
    control::RemoteControl,
    rpc_messages::{self, WireResult},
    streams::{compression, followers::Followers, sender::StreamSender},
    tombstone_collection::survey,
};
use crate::region::{
    RegionNode,
    admin::bulk::BulkOperation,
    backend::{Backend, Read, Unavailable},
    remote::ForwardScope,
    requests::backpressure::COMMANDS_UNDER_WAY_MAX,
};
use bytes::Bytes;
use sojourn_consensus::peers::{RemoteRoster, Reply, Service};
use sojourn_core::{Command, Key, NodeId, Outcome, Projection, Query, RegionId, Stamp, query::RevocationsOf};
use sojourn_proto::wire::{Wire, WrittenFormat, decode_in, encode};
use sojourn_storage::env::spawn;
use std::sync::Arc;

/// What this node offers to nodes of other regions.
pub(crate) struct RpcServer {
    node: RegionNode,
    sources: Arc<StreamSender>,
    followers: Arc<Followers>,
    control: RemoteControl,
    contacts: Contacts,
}

impl RpcServer {
    pub fn new(
        node: RegionNode,
        sources: Arc<StreamSender>,
        followers: Arc<Followers>,
        control: RemoteControl,
        contacts: Contacts,
    ) -> Self {
        Self { node, sources, followers, control, contacts }
    }

    fn write(&self, from: NodeId, commands: Vec<Command>, reply: Reply) {
        if reply.is_late() {
            // Nothing was written, and the sender tries again at once if the write is not too old for it.
            let refused = Unavailable::Overloaded { requests_max: COMMANDS_UNDER_WAY_MAX.into() };
            let told: Vec<_> = commands.iter().map(|_| WireResult::<Outcome>(Err(refused.clone()))).collect();
            return reply.answer(self.node.written(), &told);
        }
        if let Some(region) = RemoteRoster::region_of(from) {
            self.node.note_writes(region, &commands);
        }
        let written = if self.node.is_any_write_moving(&commands) {
            Box::pin(self.node.clone().write_moving(ForwardScope::Region, commands))
        } else {
            self.node.write_within(ForwardScope::Region, commands)
        };
        let (format, served) = (self.node.written().clone(), reply.served("write"));
        drop(spawn(served.run(async move {
            let written = written.await;
            if !written.is_empty() && written.iter().all(is_for_another_node) {
                return reply.refuse(STARTS_OR_STOPS);
            }
            let told: Vec<_> = written.into_iter().map(WireResult).collect();
            reply.answer(&format, &told);
        })));
    }

    fn read(&self, from: NodeId, (key, projection): (Key, Projection), reply: Reply) {
        if let Some(region) = RemoteRoster::region_of(from) {
            self.node.note_use(region, &key);
        }
        let query = Query::GetAtHome { key, projection };
        let read = self.node.read(vec![Read { shard: None, query }]);
        let (format, served) = (self.node.written().clone(), reply.served("read"));
        drop(spawn(served.run(async move {
            let answer = read.await.pop().unwrap_or(Err(Unavailable::Loading));
            if is_for_another_node(&answer) {
                return reply.refuse(STARTS_OR_STOPS);
            }
            reply.answer(&format, &WireResult(answer));
        })));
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

    fn settled(&self, origins: Vec<u64>, reply: Reply) {
        let node = self.node.clone();
        drop(spawn(async move { reply.answer(node.written(), &node.settled(origins).await) }));
    }

    fn revocations(&self, of: RevocationsOf, reply: Reply) {
        let node = self.node.clone();
        drop(spawn(async move { reply.answer(node.written(), &WireResult(node.revocations(of).await)) }));
    }

    fn location(&self, region: RegionId, reply: Reply) {
        let contacts = self.contacts.clone();
        drop(spawn(async move { reply.send(&[&encode(&contacts.ask_for_another(region).await)]) }));
    }

    fn formats(&self, reply: Reply) {
        let node = self.node.clone();
        drop(spawn(async move { reply.answer(node.written(), &WireResult(Ok(node.own_formats().await))) }));
    }

    fn adopt_format(&self, version: u64, reply: Reply) {
        let node = self.node.clone();
        drop(spawn(async move {
            reply.answer(node.written(), &WireResult(node.adopt_format(version).await.map(|()| true)));
        }));
    }

    fn sealing_keys(&self, reply: Reply) {
        let node = self.node.clone();
        drop(spawn(async move { reply.answer(node.written(), &WireResult(node.region_keys().await)) }));
    }

    fn trace(&self, key: Key, reply: Reply) {
        let node = self.node.clone();
        drop(spawn(async move { reply.answer(node.written(), &WireResult(Ok(node.trace_own(&key).await))) }));
    }

    fn activity(&self, reply: Reply) {
        let node = self.node.clone();
        drop(spawn(async move { reply.answer(node.written(), &node.region_activity().await) }));
    }

    fn sweep(&self, sweep: BulkOperation, reply: Reply) {
        let node = self.node.clone();
        drop(spawn(async move { reply.answer(node.written(), &WireResult(node.run_bulk(sweep).await)) }));
    }
}

/// Decodes a message and hands it to `handle`, or refuses it if it cannot be decoded.
fn take<T: Wire>(written: &WrittenFormat, body: &[u8], reply: Reply, handle: impl FnOnce(T, Reply)) {
    match decode_in(reply.version().unwrap_or(written.now()), body) {
        Ok(message) => handle(message, reply),
        Err(error) => reply.refuse(&error.to_string()),
    }
}

impl Service for RpcServer {
    fn handle(&self, from: NodeId, number: u8, body: Bytes, reply: Reply) {
        let Some((body, reply)) = self.control.handle(from, number, body, reply) else { return };
        let written = self.node.written();
        match number {
            rpc_messages::WRITE => take(written, &body, reply, |commands, reply| self.write(from, commands, reply)),
            rpc_messages::READ => take(written, &body, reply, |asked, reply| self.read(from, asked, reply)),
            rpc_messages::SWEEP => take(written, &body, reply, |sweep, reply| self.sweep(sweep, reply)),
            rpc_messages::REVOCATIONS => take(written, &body, reply, |of, reply| self.revocations(of, reply)),
            rpc_messages::LOCATION => take(written, &body, reply, |region, reply| self.location(region, reply)),
            rpc_messages::FORMATS => self.formats(reply),
            rpc_messages::SEALING_KEYS => self.sealing_keys(reply),
            rpc_messages::SESSION_TRACE => take(written, &body, reply, |key, reply| self.trace(key, reply)),
            rpc_messages::ACTIVITY => self.activity(reply),
            rpc_messages::MINT_KEYS => reply.answer(written, &self.node.mint_key_marks()),
            rpc_messages::ADOPT_FORMAT => {
                take(written, &body, reply, |version, reply| self.adopt_format(version, reply))
            }
            rpc_messages::SETTLED => take(written, &body, reply, |origins, reply| self.settled(origins, reply)),
            rpc_messages::FOLLOW if self.control.is_barred(from) => {
                reply.refuse("its region has to drop what it has before it may follow others")
            }
            rpc_messages::FOLLOW => {
                take(written, &body, reply, |follow, reply| self.sources.follow(from, follow, reply))
            }
            rpc_messages::COPY => take(written, &body, reply, |copy, reply| self.sources.copy(copy, reply)),
            rpc_messages::HELD => {
                take(written, &body, reply, |wanted, reply| self.sources.catch_up_page(wanted, reply))
            }
            rpc_messages::DIGESTS => take(written, &body, reply, |of, reply| self.sources.digests(of, reply)),
            rpc_messages::SURVEY => take(written, &body, reply, |past, reply| self.survey(past, reply)),
            rpc_messages::TICK => take(written, &body, reply, |tick, _| self.sources.tick(from, &tick)),
            rpc_messages::BATCH => self.followers.take(from, body, false),
            rpc_messages::BATCH_AT => self.followers.take(from, body, true),
            rpc_messages::OVER => take(written, &body, reply, |stream, _| self.followers.end(from, stream)),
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
