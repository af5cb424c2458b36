//! Answers the requests that other nodes forward to a shard's leader.

use super::ShardLeader;
use crate::{
    routing::ForwardScope,
    rpc::{Handlers, Responder, encoding::FromLeader, local},
};
use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt, join_all};
use parking_lot::Mutex;
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{Answer, Outcome, Query, ShardId};
use sojourn_storage::env::spawn;
use std::sync::{Arc, Weak};

/// Runs requests that arrive together in one task. They mostly wait for the same log entry or quorum, so the task is woken once, and
/// their replies share a frame.
#[derive(Default)]
pub(crate) struct Batcher {
    /// Only its task owns a batch: requests refer to the node, which would otherwise never be freed if that task is cancelled.
    next: Mutex<Weak<Batch>>,
}

/// `None` once it has started.
type Batch = Mutex<Option<Vec<BoxFuture<'static, ()>>>>;

impl Batcher {
    /// Adds a request to the next batch. Requests start in this order, and none waits for another.
    pub fn push(&self, request: impl Future<Output = ()> + Send + 'static) {
        let (request, mut next) = (request.boxed(), self.next.lock());
        if let Some(batch) = next.upgrade()
            && let Some(requests) = &mut *batch.lock()
        {
            return requests.push(request);
        }
        let batch = Arc::new(Mutex::new(Some(vec![request])));
        *next = Arc::downgrade(&batch);
        drop(next);
        drop(spawn(async move {
            let requests = batch.lock().take();
            join_all(requests.unwrap_or_default()).await;
        }));
    }
}

impl ShardLeader {
    pub fn serve(self: &Arc<Self>, handlers: &mut Handlers) {
        for (call, scope) in [
            (local::WRITE, ForwardScope::World),
            (local::WRITE_AT_HOME, ForwardScope::Region),
            (local::WRITE_IMMEDIATE, ForwardScope::Immediate),
        ] {
            handlers.on(call, self, move |leader, writes, reply| leader.handle_write(scope, writes, reply));
        }
        handlers.on(local::WRITE_FOR, self, |leader, (region, writes), reply| {
            leader.handle_write(ForwardScope::For(region), writes, reply)
        });
        handlers.on(local::READ, self, Self::handle_read);
        handlers.on(local::READ_IMMEDIATE, self, |this, (shard, vote, queries), reply| {
            let leader = this.clone();
            this.forwarded.push(reply.raw.served("read").run(async move {
                let answers = leader.read_immediate(shard, &queries, Some((reply.from, vote))).await;
                reply.send(&answers);
            }));
        });
        handlers.on(local::SETTLED, &self.request_ids, |ids, origins, reply| reply.send(&ids.settled(&origins)));
        handlers.on(local::OPEN_REQUESTS, &self.request_ids, |ids, origins, reply| reply.send(&ids.open(&origins)));
        handlers.on(local::TURN, &self.turns, |turns, (number, slot), reply| {
            turns.lend((reply.from, number), slot, move || reply.send(&()))
        });
        handlers.on(local::TURN_ENDS, &self.turns, |turns, number, reply| turns.end(reply.from, number));
        handlers.on_lost(&self.turns, |turns, peer| turns.lost(peer));
    }

    fn handle_write(
        self: &Arc<Self>,
        scope: ForwardScope,
        (shard, batch): (ShardId, WriteBatch),
        reply: Responder<FromLeader<Vec<Outcome>>>,
    ) {
        if reply.raw.transit().is_late {
            // Nothing was written, and the sender tries again at once if the write is not too old for it.
            return reply.send(&Err(WriteError::Overloaded));
        }
        let Some(held) = self.host.shards.get(shard) else { return reply.send(&Err(WriteError::NotLeader)) };
        // Queued at once, so that the writes that one node forwards keep their order.
        let outcomes = self.write(&held, scope, batch, reply.deadline(&self.host.env));
        self.forwarded.push(reply.raw.served("write").run(async move { reply.send(&outcomes.await) }));
    }

    fn handle_read(
        self: &Arc<Self>,
        (shard, vote, queries): (ShardId, Bytes, Vec<Query>),
        reply: Responder<FromLeader<Vec<Answer>>>,
    ) {
        let (leader, deadline) = (self.clone(), reply.deadline(&self.host.env));
        self.forwarded.push(reply.raw.served("read").run(async move {
            let answers = leader.read(shard, &queries, Some((reply.from, vote)), deadline).await;
            reply.send(&answers);
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::mpsc;

    #[tokio::test]
    async fn requests_that_arrive_together_share_a_task_and_do_not_wait_for_each_other() {
        let (batcher, (done, mut finished)) = (Batcher::default(), mpsc::unbounded_channel());
        let push = |number: usize| {
            let done = done.clone();
            batcher.push(async move { done.send((number, tokio::task::id())).expect("awaited") });
        };
        batcher.push(std::future::pending());
        (0..3).for_each(push);
        let mut first = Vec::new();
        assert_eq!(finished.recv_many(&mut first, 3).await, 3);
        assert_eq!(first, [0, 1, 2].map(|number| (number, first[0].1)));
        push(3);
        assert!(finished.recv().await.is_some_and(|(number, task)| number == 3 && task != first[0].1));
    }

    #[test]
    fn a_batch_that_never_starts_is_freed() {
        let (runtime, batcher) =
            (tokio::runtime::Builder::new_current_thread().build().expect("a runtime"), Arc::new(Batcher::default()));
        let (entered, owner) = (runtime.enter(), batcher.clone());
        batcher.push(async move { drop(owner) });
        drop(entered);
        drop(runtime);
        assert_eq!(Arc::strong_count(&batcher), 1);
    }
}
