//! Answers calls from other nodes. The Raft groups can be reached before the rest of the node has started.

use super::{
    membership::clocks::Clocks,
    node::WeakNode,
    remote::ForwardScope,
    rpc_messages::{self, encode_answer, encode_answer_in, take},
    subscribers::Channels,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use sojourn_consensus::{
    peers::{Reply, Service},
    raft::RaftServer,
};
use sojourn_core::{NodeId, RegionId};
use sojourn_proto::wire::{FORMAT_VERSION, Wire, decode_all, encode};
use sojourn_storage::env::spawn;
use std::sync::Arc;

/// Dispatches the calls of other nodes.
pub(crate) struct RpcServer {
    /// Answers the calls between replicas of a Raft group.
    pub inbox: RaftServer,
    /// Can be asked before the node runs, because without that no leader is elected.
    pub clocks: Arc<Clocks>,
    /// Answers all other calls, once the node runs.
    pub node: parking_lot::Mutex<WeakNode>,
}

impl Service for RpcServer {
    fn handle(&self, from: NodeId, number: u8, body: Bytes, reply: Reply) {
        let Some((body, reply)) = self.inbox.handle(from, number, body, reply) else { return };
        if number == rpc_messages::CLOCKS {
            return reply.send(&[&encode(&self.clocks.read())]);
        }
        let Some(node) = self.node.lock().upgrade() else { return reply.refuse("the node is starting") };
        let version = reply.version().unwrap_or(node.written().now());
        match number {
            rpc_messages::WRITE => node.propose.handle_write(ForwardScope::World, version, body, reply),
            rpc_messages::WRITE_AT_HOME => node.propose.handle_write(ForwardScope::Region, version, body, reply),
            rpc_messages::WRITE_FOR => match body.first_chunk() {
                Some(region) => {
                    let scope = ForwardScope::For(RegionId(u16::from_le_bytes(*region)));
                    node.propose.handle_write(scope, version, body.slice(region.len()..), reply);
                }
                None => reply.refuse("truncated message"),
            },
            rpc_messages::READ => node.propose.handle_read(from, version, body, reply),
            rpc_messages::PUBLISH => {
                if let Ok(published) = decode_all(&body) {
                    node.tell_published(published);
                }
            }
            rpc_messages::SUBSCRIBERS => {
                take(FORMAT_VERSION, &body, reply, |(namespace, channels): Channels, reply| {
                    reply.send(&[&encode(&node.subscribers.count(namespace, &channels))]);
                })
            }
            rpc_messages::CHANGE => answer_later(version, &body, reply, |command| async move {
                encode_answer_in(version, &node.change_once(&command).await)
            }),
            rpc_messages::STATUS => reply.answer(node.written(), &node.node_status()),
            rpc_messages::ACTIVITY => match node.own_activity() {
                Some(activity) => reply.answer(node.written(), &activity),
                None => reply.refuse("the node is starting"),
            },
            rpc_messages::TRANSFER => answer_later(FORMAT_VERSION, &body, reply, |(group, to)| async move {
                encode(&node.transfer_here(group, to).await.err())
            }),
            rpc_messages::IS_OUT => answer_later(FORMAT_VERSION, &body, reply, |group| async move {
                encode_answer(&node.is_out_here(group, from).await)
            }),
            rpc_messages::SHARD_REPORT => answer_later(FORMAT_VERSION, &body, reply, |shard| async move {
                encode_answer_in(version, &node.report_here(shard).await)
            }),
            rpc_messages::CATCH_UP => answer_later(FORMAT_VERSION, &body, reply, |(shard, wanted)| async move {
                encode_answer(&node.catch_up_page_here(shard, &wanted).await)
            }),
            rpc_messages::SETTLED => take(FORMAT_VERSION, &body, reply, |origins: Vec<u64>, reply| {
                reply.send(&[&encode(&node.route.request_ids.settled(&origins))]);
            }),
            rpc_messages::LEADER => take(FORMAT_VERSION, &body, reply, |shard, reply| {
                reply.send(&[&encode(&node.route.own_lead(shard).map(|lead| (lead.term, lead.node)))]);
            }),
            rpc_messages::FORMAT => reply.send(&[&encode(&u64::from(FORMAT_VERSION))]),
            rpc_messages::ADOPT_FORMAT => take(FORMAT_VERSION, &body, reply, |format, reply| {
                drop(spawn(async move {
                    match node.adopt_format_here(format).await {
                        Ok(()) => reply.send(&[]),
                        Err(error) => reply.refuse(&error.to_string()),
                    }
                }));
            }),
            rpc_messages::SESSION_TRACE => take(FORMAT_VERSION, &body, reply, |(shard, key), reply| {
                drop(spawn(async move { reply.answer(node.written(), &node.trace_here(shard, &key).await) }));
            }),
            rpc_messages::TURN => take(FORMAT_VERSION, &body, reply, |(number, slot), reply| {
                node.propose.turns.lend((from, number), slot, move || reply.send(&[]));
            }),
            rpc_messages::TURN_ENDS => {
                if let Ok(number) = decode_all(&body) {
                    node.propose.turns.end(from, number);
                }
            }
            rpc_messages::ERASE => take(FORMAT_VERSION, &body, reply, |erasure, reply| {
                drop(spawn(async move {
                    match node.erase(&erasure).await {
                        Ok(()) => reply.send(&[]),
                        Err(error) => reply.refuse(&error.to_string()),
                    }
                }));
            }),
            rpc_messages::REBUILD_MARK => take(FORMAT_VERSION, &body, reply, |(group, rebuilt), reply| {
                drop(spawn(async move {
                    match node.rebuild_mark_here(group, rebuilt).await {
                        Ok(mark) => reply.send(&[&encode(&mark)]),
                        Err(reason) => reply.refuse(reason),
                    }
                }));
            }),
            rpc_messages::MEMORY_FULL => node.admit.memory_full.report(node.host.env.clock.boot()),
            rpc_messages::MOVING => node.migration.handle_moving(version, body, reply),
            rpc_messages::MOVER => node.migration.handle_mover(body, reply),
            rpc_messages::CONTROL => node.answer_control_question(body, reply),
            other => reply.refuse(&format!("call {other} {}", rpc_messages::UNKNOWN_CALL)),
        }
    }

    fn lost(&self, peer: NodeId) {
        self.inbox.lost(peer);
        let node = self.node.lock().upgrade();
        if let Some(node) = node {
            node.propose.turns.lost(peer);
        }
    }

    fn gone(&self, peer: NodeId) {
        // Whoever leads next goes by its own clock, so that has to be right. This is repeated, so it is only put off.
        let node = self.node.lock().upgrade();
        if node.is_some_and(|node| node.membership.clocks.were_compared()) {
            self.inbox.gone(peer);
        }
    }

    fn asked(&self, question: Bytes) -> BoxFuture<'static, Option<Vec<u8>>> {
        let node = self.node.lock().upgrade();
        Box::pin(async move { Some(node?.answer_stranger(&question).await) })
    }
}

/// Decodes a request, and answers it in a task of its own.
fn answer_later<T: Wire, F>(version: u8, body: &[u8], reply: Reply, answer: impl FnOnce(T) -> F)
where
    F: Future<Output = Vec<u8>> + Send + 'static,
{
    take(version, body, reply, |request, reply| {
        let answer = answer(request);
        drop(spawn(async move { reply.send(&[&answer.await]) }));
    });
}
