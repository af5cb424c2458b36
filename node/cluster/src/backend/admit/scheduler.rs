//! Runs the [admission policy](sojourn_core::admission) on the node's runtime.

use crate::backend::striped::Striped;
use futures::FutureExt;
use parking_lot::Mutex;
use sojourn_core::{
    NamespaceId,
    admission::{Credit, Demand, NextRound, Position, Priority, Resource, Rounds, Seniority, Window},
};
use sojourn_storage::env::tasks::spawn;
use std::{
    collections::BTreeMap,
    future::poll_fn,
    mem::replace,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::{
    runtime::Handle,
    sync::{OwnedMutexGuard, oneshot},
    time::{Instant, sleep, timeout},
};

/// How often a waiter checks whether it is refused, or its client has gone.
pub const CHECK_EVERY: Duration = Duration::from_millis(100);

/// The pause between rounds while all waiters are behind full windows.
const PAUSE: Duration = Duration::from_millis(1);

/// How long a step of bulk work waits for the one before it, which may be waiting for an election.
const BULK_STEP_WAIT_MAX: Duration = Duration::from_secs(1);

/// Admits the work of a node's clients, whatever their protocol.
pub struct Scheduler {
    state: Mutex<State>,
    /// Each thread's handles to the credits in `state`.
    credits: Striped<Mutex<BTreeMap<NamespaceId, Arc<Credit>>>>,
    /// The same for the windows.
    windows: Striped<Mutex<BTreeMap<(NamespaceId, Resource), Arc<Window>>>>,
    origin: Instant,
}

struct State {
    rounds: Rounds<oneshot::Sender<()>>,
    is_dispatching: bool,
    refused: BTreeMap<(NamespaceId, Priority), u64>,
    bulk_steps: BTreeMap<NamespaceId, Arc<tokio::sync::Mutex<()>>>,
}

impl Default for Scheduler {
    fn default() -> Self {
        let threads = Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers());
        let (rounds, (refused, bulk_steps)) = (Rounds::new(threads as u32), Default::default());
        let state = Mutex::new(State { rounds, is_dispatching: false, refused, bulk_steps });
        Self { state, credits: Striped::default(), windows: Striped::default(), origin: Instant::now() }
    }
}

impl Scheduler {
    /// See [`Credit::try_take`]. This takes the node's lock only when the credit is used up, or was replaced.
    pub fn try_admit(&self, namespace: NamespaceId, cost: u32) -> bool {
        let mut credits = self.credits.of_thread().lock();
        credits.get(&namespace).is_some_and(|credit| credit.try_take(cost)) || {
            let credit = self.state.lock().rounds.credit(namespace).clone();
            credits.entry(namespace).insert_entry(credit).get().try_take(cost)
        }
    }

    /// Joins the queue.
    pub fn enqueue(self: &Arc<Self>, demand: Demand, seniority: Option<Seniority>) -> Ticket {
        let ((admit, admitted), mut state) = (oneshot::channel(), self.state.lock());
        let position = state.rounds.enqueue(demand, seniority, admit);
        let was_dispatching = replace(&mut state.is_dispatching, true);
        drop(state);
        if !was_dispatching {
            spawn(self.clone().dispatch());
        }
        Ticket { scheduler: self.clone(), position, admitted, is_admitted: false }
    }

    /// Waits until a single request may start. Returns false if it is refused.
    pub async fn admit(self: &Arc<Self>, namespace: NamespaceId, priority: Priority, cost: u32) -> bool {
        let arrived = Instant::now();
        let mut ticket = self.enqueue(Demand { namespace, priority, cost, refusable: 1 }, None);
        while timeout(CHECK_EVERY, &mut ticket).await.is_err() {
            if self.refuses(namespace, priority, arrived, Duration::ZERO) {
                return false;
            }
        }
        true
    }

    /// Waits until the next step of a long job may start. That is never refused.
    pub async fn pace(self: &Arc<Self>, namespace: NamespaceId, cost: u32) {
        if !self.try_admit(namespace, cost) {
            self.enqueue(Demand { namespace, priority: Priority::Bulk, cost, refusable: 0 }, None).await;
        }
    }

    /// The same for steps that load a shard's leader rather than this node. A namespace runs one at a time, while it holds the result.
    pub async fn pace_serially(self: &Arc<Self>, namespace: NamespaceId, cost: u32) -> Option<OwnedMutexGuard<()>> {
        let steps = self.state.lock().bulk_steps.entry(namespace).or_default().clone();
        let step = timeout(BULK_STEP_WAIT_MAX, steps.lock_owned()).await.ok();
        self.pace(namespace, cost).await;
        step
    }

    /// Whether to refuse a request that has queued since it `arrived`. If so, it is counted. Within its `patience` it is never refused,
    /// but lower priorities are on its behalf.
    pub fn refuses(&self, namespace: NamespaceId, priority: Priority, arrived: Instant, patience: Duration) -> bool {
        let (now, mut state) = (Instant::now(), self.state.lock());
        let is_refused =
            state.rounds.sheds(namespace, priority, now - arrived, now - self.origin) && now - arrived >= patience;
        if is_refused {
            *state.refused.entry((namespace, priority)).or_default() += 1;
        }
        is_refused
    }

    /// Counts work against the namespace's window for a resource, until the result is dropped.
    pub fn occupy(&self, namespace: NamespaceId, resource: Resource, cost: u32) -> Occupancy<'_> {
        let (now, mut windows) = (self.origin.elapsed(), self.windows.of_thread().lock());
        let kept = windows.get(&(namespace, resource)).filter(|window| window.occupy(cost, now)).cloned();
        let window = kept.unwrap_or_else(|| {
            let mut state = self.state.lock();
            let window = state.rounds.window(namespace, resource);
            window.occupy(cost, now);
            windows.insert((namespace, resource), window.clone());
            window.clone()
        });
        Occupancy { scheduler: self, window, cost, served_at: None }
    }

    /// See [`Rounds::is_shared`].
    pub fn is_shared(&self) -> bool {
        self.state.lock().rounds.is_shared()
    }

    /// See [`Rounds::waiters`].
    pub fn waiters(&self, priority: Priority) -> usize {
        self.state.lock().rounds.waiters(priority)
    }

    /// The refusals since the node started.
    pub fn refused(&self) -> BTreeMap<(NamespaceId, Priority), u64> {
        self.state.lock().refused.clone()
    }

    /// Runs rounds while anything waits.
    async fn dispatch(self: Arc<Self>) {
        let mut admitted = Vec::new();
        loop {
            let began = Instant::now();
            pass_run_queue().await;
            let next = {
                let (now, mut state) = (Instant::now(), self.state.lock());
                let next = state.rounds.begin(now - began, now - self.origin, |waiter| admitted.push(waiter));
                state.is_dispatching = next != NextRound::None;
                next
            };
            for waiter in admitted.drain(..) {
                let _has_left = waiter.send(());
            }
            match next {
                NextRound::None => return,
                NextRound::Soon => {}
                NextRound::AfterPause => sleep(PAUSE).await,
            }
        }
    }
}

/// Completes when sockets and timers have been polled, and the tasks that were runnable then have run.
async fn pass_run_queue() {
    /// With several threads, long run queues overflow into a shared one.
    const OVERFLOW_MIN: usize = 64;
    const PASSES_MAX: usize = 64;
    tokio::task::yield_now().await;
    for _ in 0..PASSES_MAX {
        // `yield_now` alone may resume ahead of other tasks. A task that wakes itself goes to the back.
        let mut has_yielded = false;
        poll_fn(|context| {
            if replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
        if Handle::current().metrics().global_queue_depth() < OVERFLOW_MIN {
            return;
        }
    }
}

/// A place in the queue. Completes on admission; dropping it leaves the queue.
pub struct Ticket {
    scheduler: Arc<Scheduler>,
    position: Position,
    admitted: oneshot::Receiver<()>,
    is_admitted: bool,
}

impl Ticket {
    /// See [`Seniority`].
    pub fn seniority(&self) -> Seniority {
        self.position.seniority
    }
}

impl Future for Ticket {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let _sent_or_shut_down = ready!(self.admitted.poll_unpin(context));
        self.is_admitted = true;
        Poll::Ready(())
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if !self.is_admitted {
            self.admitted.close();
            self.scheduler.state.lock().rounds.cancel(self.position);
        }
    }
}

/// See [`Scheduler::occupy`].
pub struct Occupancy<'a> {
    scheduler: &'a Scheduler,
    window: Arc<Window>,
    cost: u32,
    served_at: Option<Duration>,
}

impl Occupancy<'_> {
    /// Ends it as progress of the resource, which a failure or a cancellation is not.
    pub fn served(mut self) {
        self.served_at = Some(self.scheduler.origin.elapsed());
    }
}

impl Drop for Occupancy<'_> {
    fn drop(&mut self) {
        self.window.release(self.cost, self.served_at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_admitted_and_served_while_the_lock_is_held() {
        let (scheduler, (sender, admitted)) = (Scheduler::default(), std::sync::mpsc::channel());
        std::thread::spawn(move || {
            let write = || {
                let is_admitted = scheduler.try_admit(NamespaceId(1), 1);
                scheduler.occupy(NamespaceId(1), Resource::Log(sojourn_core::ShardId(0)), 1).served();
                is_admitted
            };
            write();
            let _held = scheduler.state.lock();
            sender.send(write())
        });
        assert_eq!(admitted.recv_timeout(Duration::from_secs(20)), Ok(true));
    }
}
