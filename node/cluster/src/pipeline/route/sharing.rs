//! Lets the single requests of many connections share their first attempt, as the requests of a pipeline do.
//!
//! A request joins the next batch of its thread and lane, which is sent once the connections that are ready have had their turn. The
//! batch never waits and is never repeated. A request that it has not served is handed back, and goes on alone.

use super::leader_wait::LeaderWait;
use crate::backend::striped::Striped;
use parking_lot::Mutex;
use sojourn_consensus::trace::{self, Wait};
use sojourn_storage::env::spawn;
use std::{
    collections::BTreeMap,
    future::poll_fn,
    mem,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Poll, Waker},
};

const BATCH_MAX: usize = 128;

/// With fewer requests in flight a batch would mostly have one, which only costs a task.
const BUSY_MIN: usize = 2;

/// So many more requests join although fewer are in flight. Clients that are answered together ask again together, and the first of
/// them would otherwise go alone.
const BUSY_FOR: usize = 4;

/// Requests `Q` with responses `A`. Those of one lane `L` may share a batch.
pub(super) struct Lanes<L, Q, A>(Striped<Worker<L, Q, A>>);

/// What became of a request.
pub(super) enum Shared<Q, A> {
    Served(A),
    /// With the attempt, if that has failed.
    HandedBack(Q, Option<Box<LeaderWait>>),
    /// The node is stopping.
    Lost,
}

struct Worker<L, Q, A> {
    in_flight: AtomicUsize,
    /// What is left of [`BUSY_FOR`].
    busy_for: AtomicUsize,
    next: Mutex<BTreeMap<L, Arc<Batch<Q, A>>>>,
}

type Batch<Q, A> = Mutex<Seats<Q, A>>;

struct Seats<Q, A> {
    is_open: bool,
    seats: Vec<Seat<Q, A>>,
    /// What the batch has waited for, once it has ended.
    waits: Option<Arc<[Wait]>>,
}

enum Seat<Q, A> {
    Waiting(Option<Q>, Option<Waker>),
    Done(Shared<Q, A>),
    Empty,
}

/// Counts a request as in flight.
pub(super) struct InFlight<'a, L, Q, A> {
    worker: &'a Worker<L, Q, A>,
    is_busy: bool,
}

impl<L, Q, A> Default for Worker<L, Q, A> {
    fn default() -> Self {
        Self { in_flight: 0.into(), busy_for: 0.into(), next: Mutex::default() }
    }
}

impl<L, Q, A> Default for Lanes<L, Q, A> {
    fn default() -> Self {
        Self(Striped::default())
    }
}

impl<L, Q, A> Lanes<L, Q, A> {
    pub fn enter(&self) -> InFlight<'_, L, Q, A> {
        let worker = self.0.of_thread();
        let has_others = worker.in_flight.fetch_add(1, Relaxed) >= BUSY_MIN;
        let left = worker.busy_for.load(Relaxed);
        worker.busy_for.store(if has_others { BUSY_FOR } else { left.saturating_sub(1) }, Relaxed);
        InFlight { worker, is_busy: has_others || left > 0 }
    }
}

impl<L: Ord, Q: Send + 'static, A: Send + 'static> InFlight<'_, L, Q, A> {
    /// A traced request goes alone, so that its spans are its own.
    pub fn should_join(&self) -> bool {
        self.is_busy && trace::context().is_none()
    }

    /// Adds a request to the next batch of its lane. If it is the first, `serve` is called for the work of that batch.
    pub fn join<F: Future<Output = ()> + Send + 'static, S: FnOnce(Flush<Q, A>) -> F>(
        &self,
        lane: L,
        request: Q,
        serve: S,
    ) -> impl Future<Output = Shared<Q, A>> + use<L, Q, A, F, S> {
        let mut next = self.worker.next.lock();
        let batch = next
            .entry(lane)
            .or_insert_with(|| Arc::new(Mutex::new(Seats { is_open: false, seats: Vec::new(), waits: None })));
        let mut seats = batch.lock();
        if !seats.is_open || seats.seats.len() >= BATCH_MAX {
            let expected = seats.seats.len();
            drop(seats);
            *batch =
                Arc::new(Mutex::new(Seats { is_open: true, seats: Vec::with_capacity(expected + 4), waits: None }));
            seats = batch.lock();
        }
        seats.seats.push(Seat::Waiting(Some(request), None));
        let ticket = Ticket { batch: batch.clone(), position: seats.seats.len() - 1 };
        drop(seats);
        drop(next);
        if ticket.position == 0 {
            drop(spawn(trace::for_batch().run(serve(Flush { batch: ticket.batch.clone(), positions: Vec::new() }))));
        }
        async move { trace::sharing(poll_fn(|context| ticket.poll(context.waker()))).await.unwrap_or(Shared::Lost) }
    }
}

impl<L, Q, A> Drop for InFlight<'_, L, Q, A> {
    fn drop(&mut self) {
        self.worker.in_flight.fetch_sub(1, Relaxed);
    }
}

/// A request's seat in a batch. Dropping it withdraws a request that has not been sent.
struct Ticket<Q, A> {
    batch: Arc<Batch<Q, A>>,
    position: usize,
}

type Ended<Q, A> = Result<(Shared<Q, A>, Arc<[Wait]>), ()>;

impl<Q, A> Ticket<Q, A> {
    fn poll(&self, waker: &Waker) -> Poll<Ended<Q, A>> {
        let Seats { seats, waits, .. } = &mut *self.batch.lock();
        match (mem::replace(&mut seats[self.position], Seat::Empty), waits) {
            (Seat::Done(shared), Some(waits)) => Poll::Ready(Ok((shared, waits.clone()))),
            (Seat::Waiting(request, _), None) => {
                seats[self.position] = Seat::Waiting(request, Some(waker.clone()));
                Poll::Pending
            }
            _ => Poll::Ready(Err(())),
        }
    }
}

impl<Q, A> Drop for Ticket<Q, A> {
    fn drop(&mut self) {
        self.batch.lock().seats[self.position] = Seat::Empty;
    }
}

/// The side of a batch that serves it. Dropping it wakes those who have no response.
pub(super) struct Flush<Q, A> {
    batch: Arc<Batch<Q, A>>,
    /// The seats of the requests that were taken, unless that was all of them.
    positions: Vec<usize>,
}

impl<Q, A> Flush<Q, A> {
    /// Waits for the other connections of this turn, and closes the batch.
    pub async fn requests(&mut self) -> Vec<Q> {
        let_ready_tasks_run().await;
        let mut batch = self.batch.lock();
        batch.is_open = false;
        let mut requests = Vec::with_capacity(batch.seats.len());
        let is_complete = batch.seats.iter().all(|seat| matches!(seat, Seat::Waiting(..)));
        for (position, seat) in batch.seats.iter_mut().enumerate() {
            if let Seat::Waiting(request, _) = seat {
                requests.extend(request.take());
                self.positions.extend((!is_complete).then_some(position));
            }
        }
        requests
    }

    /// One response for each of the requests.
    pub fn respond(self, responses: impl IntoIterator<Item = Shared<Q, A>>) {
        let waits = trace::end(true).map(|story| story.waits).filter(|waits| !waits.is_empty());
        let mut batch = self.batch.lock();
        batch.waits = Some(waits.map_or_else(Arc::default, Into::into));
        for (number, response) in responses.into_iter().enumerate() {
            let seat = &mut batch.seats[self.positions.get(number).copied().unwrap_or(number)];
            if let Seat::Waiting(_, waker) = seat {
                waker.take().into_iter().for_each(Waker::wake);
                *seat = Seat::Done(response);
            }
        }
    }
}

impl<Q, A> Drop for Flush<Q, A> {
    fn drop(&mut self) {
        let mut batch = self.batch.lock();
        batch.is_open = false;
        batch.waits.get_or_insert_default();
        for seat in &mut batch.seats {
            if let Seat::Waiting(_, waker) = seat {
                waker.take().into_iter().for_each(Waker::wake);
            }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_that_follows_another_shares_from_its_first_request() {
        let lanes = Lanes::<(), (), ()>::default();
        let burst = || [(); 4].map(|()| lanes.enter()).map(|request| request.should_join());
        assert_eq!([burst(), burst()], [[false, false, true, true], [true; 4]]);
        assert_eq!([(); BUSY_FOR + 1].map(|()| lanes.enter().should_join()).last(), Some(&false));
    }
}
