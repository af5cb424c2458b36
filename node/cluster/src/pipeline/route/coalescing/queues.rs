//! Collects the requests that the connections of one worker thread have ready.

use parking_lot::Mutex;
use sojourn_consensus::trace::{self, Wait};
use sojourn_storage::env::spawn;
use std::{
    collections::BTreeMap,
    future::poll_fn,
    mem,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::Poll,
};
use tokio::sync::oneshot;

/// Further threads share queues.
const WORKERS_MAX: usize = 32;

const BATCH_MAX: usize = 128;

/// With fewer requests in flight a batch would mostly have one, which only costs a task.
const BUSY_MIN: usize = 2;

/// Requests `Q` with responses `A`. Those of one lane `L` may share a batch.
pub(super) struct Queues<L, Q, A>(Vec<Worker<L, Q, A>>);

/// Aligned so that no two share a cache line.
#[repr(align(128))]
struct Worker<L, Q, A> {
    in_flight: AtomicUsize,
    /// Only its task owns a batch, so that its callers notice if that task is cancelled.
    next: Mutex<BTreeMap<L, Weak<Mutex<Option<Batch<Q, A>>>>>>,
}

pub(super) type Batch<Q, A> = (Vec<Q>, Callers<A>);

/// Who waits for each request of a batch.
pub(super) struct Callers<A>(Vec<oneshot::Sender<(A, Arc<[Wait]>)>>);

/// Counts a request as in flight.
pub(super) struct InFlight<'a, L, Q, A> {
    worker: &'a Worker<L, Q, A>,
    others: usize,
}

impl<L, Q, A> Default for Queues<L, Q, A> {
    fn default() -> Self {
        Self((0..WORKERS_MAX).map(|_| Worker { in_flight: 0.into(), next: Mutex::default() }).collect())
    }
}

impl<L, Q, A> Queues<L, Q, A> {
    pub fn enter(&self) -> InFlight<'_, L, Q, A> {
        let worker = &self.0[thread_number() % WORKERS_MAX];
        InFlight { worker, others: worker.in_flight.fetch_add(1, Relaxed) }
    }
}

fn thread_number() -> usize {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    thread_local!(static NUMBER: usize = THREADS.fetch_add(1, Relaxed));
    NUMBER.with(|number| *number)
}

impl<L: Ord, Q: Send + 'static, A: Send + 'static> InFlight<'_, L, Q, A> {
    /// A traced request goes alone, so that its spans are its own.
    pub fn should_join(&self) -> bool {
        self.others >= BUSY_MIN && trace::context().is_none()
    }

    /// Adds a request to the next batch of its lane, which `run` serves in a task of its own. `None` if that gave no response.
    pub async fn join<S, F>(
        &self,
        lane: L,
        request: Q,
        server: &Arc<S>,
        run: fn(Arc<S>, L, Batch<Q, A>) -> F,
    ) -> Option<A>
    where
        L: Copy + Send + 'static,
        S: Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let (caller, response) = oneshot::channel();
        {
            let mut next = self.worker.next.lock();
            if let Some(batch) = next.get(&lane).and_then(Weak::upgrade)
                && let Some((requests, callers)) =
                    batch.lock().as_mut().filter(|(requests, _)| requests.len() < BATCH_MAX)
            {
                requests.push(request);
                callers.0.push(caller);
            } else {
                let (batch, server) =
                    (Arc::new(Mutex::new(Some((vec![request], Callers(vec![caller]))))), server.clone());
                next.insert(lane, Arc::downgrade(&batch));
                drop(spawn(trace::for_batch().run(async move {
                    let_ready_tasks_run().await;
                    let Some(batch) = batch.lock().take() else { return };
                    Box::pin(run(server, lane, batch)).await;
                })));
            }
        }
        trace::sharing(response).await.ok()
    }
}

impl<L, Q, A> Drop for InFlight<'_, L, Q, A> {
    fn drop(&mut self) {
        self.worker.in_flight.fetch_sub(1, Relaxed);
    }
}

impl<A> Callers<A> {
    /// The positions of those who have not given up.
    pub fn waiting(&self) -> Vec<usize> {
        (0..self.0.len()).filter(|position| !self.0[*position].is_closed()).collect()
    }

    pub fn respond(self, responses: impl IntoIterator<Item = Option<A>>) {
        let waits: Arc<[Wait]> = trace::end(true).map(|story| story.waits).unwrap_or_default().into();
        for (caller, response) in self.0.into_iter().zip(responses) {
            let _may_have_given_up = response.map(|response| caller.send((response, waits.clone())));
        }
    }
}

/// A worker runs a new task first. This goes to the end of its queue, without the system call that `yield_now` causes.
async fn let_ready_tasks_run() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
