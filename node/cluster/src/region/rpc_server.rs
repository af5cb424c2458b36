//! Answers calls from other nodes. The Raft groups can be reached before the rest of the node has started.

use super::{
    admin::encode_transferred,
    membership::{clocks::Clocks, join},
    node::Inner,
    remote::ForwardScope,
    rpc_messages,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use sojourn_consensus::{
    peers::{Reply, Service},
    raft::RaftServer,
    shard::{WriteBatch, WriteError},
};
use sojourn_core::{NodeId, Outcome, Query, ShardId, Slot, placement::GroupName};
use sojourn_proto::wire::{FORMAT_VERSION, decode_all, decode_in, encode};
use sojourn_storage::env::spawn;
use std::sync::{Arc, Weak};

/// Dispatches the calls of other nodes.
pub(crate) struct RpcServer {
    /// Answers the calls between replicas of a Raft group.
    pub inbox: RaftServer,
    /// Can be asked before the node runs, because without that no leader is elected.
    pub clocks: Arc<Clocks>,
    /// Answers all other calls, once the node runs.
    pub node: parking_lot::Mutex<Weak<Inner>>,
}

impl Service for RpcServer {
    fn handle(&self, from: NodeId, number: u8, body: Bytes, reply: Reply) {
        let Some((body, reply)) = self.inbox.handle(from, number, body, reply) else { return };
        if number == rpc_messages::CLOCKS {
            return reply.send(&[&encode(&self.clocks.read())]);
        }
        let Some(inner) = self.node.lock().upgrade() else { return reply.refuse("the node is starting") };
        let version = reply.version().unwrap_or(inner.written().now());
        match number {
            rpc_messages::WRITE => inner.handle_write(ForwardScope::World, body, reply),
            rpc_messages::WRITE_AT_HOME => inner.handle_write(ForwardScope::Region, body, reply),
            rpc_messages::READ => inner.handle_read(from, body, reply),
            rpc_messages::PUBLISH => {
                if let Ok(published) = decode_all(&body) {
                    inner.tell_published(published);
                }
            }
            rpc_messages::CHANGE => match decode_in(version, &body) {
                Ok(command) => drop(spawn(async move {
                    reply.send(&[&rpc_messages::encode_answer_in(version, &inner.change_once(&command).await)]);
                })),
                Err(error) => reply.refuse(&error.to_string()),
            },
            rpc_messages::STATUS => reply.answer(inner.written(), &inner.node_status()),
            rpc_messages::ACTIVITY => match inner.own_activity() {
                Some(activity) => reply.answer(inner.written(), &activity),
                None => reply.refuse("the node is starting"),
            },
            rpc_messages::TRANSFER => match decode_all(&body) {
                Ok((group, to)) => drop(spawn(async move {
                    reply.send(&[&encode_transferred(inner.transfer_here(group, to).await)]);
                })),
                Err(error) => reply.refuse(&error.to_string()),
            },
            rpc_messages::IS_OUT => match decode_all(&body) {
                Ok(GroupName::Shard(shard)) => drop(spawn(async move {
                    reply.send(&[&rpc_messages::encode_answer(&inner.is_out_here(shard, from).await)]);
                })),
                // Every member has a replica of the system group.
                Ok(GroupName::System) => reply.send(&[&rpc_messages::encode_answer(&Ok(false))]),
                Err(error) => reply.refuse(&error.to_string()),
            },
            rpc_messages::STANDING => match decode_all(&body) {
                Ok(shard) => drop(spawn(async move {
                    reply.send(&[&rpc_messages::encode_answer_in(version, &inner.report_here(shard).await)]);
                })),
                Err(error) => reply.refuse(&error.to_string()),
            },
            rpc_messages::HELD => match decode_all(&body) {
                Ok((shard, wanted)) => drop(spawn(async move {
                    reply.send(&[&rpc_messages::encode_answer(&inner.catch_up_page_here(shard, &wanted).await)]);
                })),
                Err(error) => reply.refuse(&error.to_string()),
            },
            rpc_messages::SETTLED => match decode_all::<Vec<u64>>(&body) {
                Ok(origins) => reply.send(&[&encode(&inner.request_ids.settled(&origins))]),
                Err(error) => reply.refuse(&error.to_string()),
            },
            rpc_messages::LEADER => match decode_all(&body) {
                Ok(shard) => {
                    reply.send(&[&encode(&inner.own_lead(shard).map(|lead| (lead.term, lead.node)))]);
                }
                Err(error) => reply.refuse(&error.to_string()),
            },
            rpc_messages::FORMAT => reply.send(&[&encode(&u64::from(FORMAT_VERSION))]),
            rpc_messages::ADOPT_FORMAT => match decode_all(&body) {
                Ok(format) => drop(spawn(async move {
                    match inner.adopt_format_here(format).await {
                        Ok(()) => reply.send(&[]),
                        Err(error) => reply.refuse(&error.to_string()),
                    }
                })),
                Err(error) => reply.refuse(&error.to_string()),
            },
            rpc_messages::SESSION_TRACE => match decode_all(&body) {
                Ok((shard, key)) => drop(spawn(async move {
                    reply.answer(inner.written(), &inner.trace_here(shard, &key).await);
                })),
                Err(error) => reply.refuse(&error.to_string()),
            },
            rpc_messages::TURN => match decode_all::<(u64, Slot)>(&body) {
                Ok((number, slot)) => inner.turns.lend((from, number), slot, move || reply.send(&[])),
                Err(error) => reply.refuse(&error.to_string()),
            },
            rpc_messages::TURN_ENDS => {
                if let Ok(number) = decode_all(&body) {
                    inner.turns.end(from, number);
                }
            }
            rpc_messages::MOVING => inner.handle_moving(body, reply),
            rpc_messages::MOVER => inner.handle_mover(body, reply),
            rpc_messages::COUNSEL => inner.answer_control_question(body, reply),
            other => reply.refuse(&format!("call {other} {}", rpc_messages::UNKNOWN_CALL)),
        }
    }

    fn lost(&self, peer: NodeId) {
        self.inbox.lost(peer);
        let inner = self.node.lock().upgrade();
        if let Some(inner) = inner {
            inner.turns.lost(peer);
        }
    }

    fn gone(&self, peer: NodeId) {
        // Whoever leads next goes by its own clock, so that has to be right. This is repeated, so it is only put off.
        let inner = self.node.lock().upgrade();
        if inner.is_some_and(|inner| inner.clocks.were_compared()) {
            self.inbox.gone(peer);
        }
    }

    fn asked(&self, question: Bytes) -> BoxFuture<'static, Option<Vec<u8>>> {
        let inner = self.node.lock().upgrade();
        Box::pin(async move { Some(join::answer(inner?, question).await) })
    }
}

impl Inner {
    fn handle_write(self: Arc<Self>, reach: ForwardScope, mut body: Bytes, reply: Reply) {
        if reply.is_late() {
            // Nothing was written, and the sender tries again at once if the write is not too old for it.
            return reply.send(&[&rpc_messages::encode_answer::<Vec<Outcome>>(&Err(WriteError::Overloaded))]);
        }
        let (Some(shard), Some(count)) = (rpc_messages::take_u32(&mut body), rpc_messages::take_u32(&mut body)) else {
            return reply.refuse("a cut message");
        };
        let version = reply.version().unwrap_or(self.written().now());
        let batch = match WriteBatch::received(version, count, body) {
            Ok(batch) => batch,
            Err(error) => return reply.refuse(&error.to_string()),
        };
        let Some(held) = self.shards.get(ShardId(shard)) else {
            return reply.send(&[&rpc_messages::encode_answer::<Vec<Outcome>>(&Err(WriteError::NotLeader))]);
        };
        // Queued before the task is spawned, so that the writes that one node forwards keep their order.
        let outcomes = self.write_here(&held, reach, batch);
        let served = reply.served("write");
        drop(spawn(served.run(async move {
            reply.send(&[&rpc_messages::encode_answer_in(version, &outcomes.await)]);
        })));
    }

    fn handle_read(self: Arc<Self>, from: NodeId, mut body: Bytes, reply: Reply) {
        let Some((shard, vote)) = rpc_messages::take_u32(&mut body).zip(rpc_messages::take_vote(&mut body)) else {
            return reply.refuse("a cut message");
        };
        let version = reply.version().unwrap_or(self.written().now());
        match decode_in::<Vec<Query>>(version, &body) {
            Ok(queries) => {
                let served = reply.served("read");
                drop(spawn(served.run(async move {
                    let answers = self.read_here(ShardId(shard), &queries, Some((from, vote))).await;
                    reply.send(&[&rpc_messages::encode_answer_in(version, &answers)]);
                })));
            }
            Err(error) => reply.refuse(&error.to_string()),
        }
    }
}
