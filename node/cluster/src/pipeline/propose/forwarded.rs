//! Answers the requests that other nodes forward to a shard's leader.

use super::ShardLeader;
use crate::region::{
    remote::ForwardScope,
    rpc_messages::{encode_answer, encode_answer_in, take, take_u32, take_vote},
};
use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt, join_all};
use parking_lot::Mutex;
use sojourn_consensus::{
    peers::Reply,
    shard::{WriteBatch, WriteError},
};
use sojourn_core::{NodeId, Outcome, Query, ShardId};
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
    pub fn handle_write(self: &Arc<Self>, scope: ForwardScope, version: u8, mut body: Bytes, reply: Reply) {
        if reply.is_late() {
            // Nothing was written, and the sender tries again at once if the write is not too old for it.
            return reply.send(&[&encode_answer::<Vec<Outcome>>(&Err(WriteError::Overloaded))]);
        }
        let (Some(shard), Some(count)) = (take_u32(&mut body), take_u32(&mut body)) else {
            return reply.refuse("truncated message");
        };
        let batch = match WriteBatch::received(version, count, body) {
            Ok(batch) => batch,
            Err(error) => return reply.refuse(&error.to_string()),
        };
        let Some(held) = self.host.shards.get(ShardId(shard)) else {
            return reply.send(&[&encode_answer::<Vec<Outcome>>(&Err(WriteError::NotLeader))]);
        };
        // Queued at once, so that the writes that one node forwards keep their order.
        let outcomes = self.write(&held, scope, batch);
        let served = reply.served("write");
        self.forwarded.push(served.run(async move { reply.send(&[&encode_answer_in(version, &outcomes.await)]) }));
    }

    pub fn handle_read(self: &Arc<Self>, from: NodeId, version: u8, mut body: Bytes, reply: Reply) {
        let Some((shard, vote)) = take_u32(&mut body).zip(take_vote(&mut body)) else {
            return reply.refuse("truncated message");
        };
        take(version, &body, reply, |queries: Vec<Query>, reply| {
            let leader = self.clone();
            self.forwarded.push(reply.served("read").run(async move {
                let answers = leader.read(ShardId(shard), &queries, Some((from, vote))).await;
                reply.send(&[&encode_answer_in(version, &answers)]);
            }));
        });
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
