//! Task scheduling under the simulation's control: the seed determines the order of tasks, and a simulated node can
//! be stopped or killed at any moment.
//!
//! Real nodes use the same functions. They have neither a seed nor a [`Life`], so their tasks run on tokio unchanged.

use crate::log::GroupId;
use bytes::Bytes;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use std::{
    cell::RefCell,
    fmt,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};
use tokio::task::{AbortHandle, JoinHandle};

thread_local! {
    static SEEDED: RefCell<Option<SmallRng>> = const { RefCell::new(None) };
    static CURRENT: RefCell<Option<Life>> = const { RefCell::new(None) };
}

/// Simulation only: makes this thread's randomness and task order follow from `seed`.
pub fn simulate(seed: u64) {
    SEEDED.with(|rng| *rng.borrow_mut() = Some(SmallRng::seed_from_u64(seed)));
}

/// The next random number of the simulation; `None` outside of a simulation.
pub fn simulated_u64() -> Option<u64> {
    SEEDED.with(|rng| rng.borrow_mut().as_mut().map(RngExt::random))
}

/// Whether this thread runs a simulation.
pub fn is_simulated() -> bool {
    SEEDED.with(|rng| rng.borrow().is_some())
}

/// Identifies one entry of a group's log. Entries that two leaders wrote at the same index have different ids.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct EntryId {
    /// The term of the leader that wrote it.
    pub term: u64,
    /// The node that led in that term.
    pub leader: u64,
    /// Its index in the log.
    pub index: u64,
}

impl fmt::Debug for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { term, leader, index } = self;
        write!(f, "T{term}-N{leader}.{index}")
    }
}

/// Receives events of a simulated node that its clients cannot see.
pub trait Observer: Send + Sync + 'static {
    /// A replica applied an entry; `payload` is the proposed data, if the entry has any.
    fn applied(&self, group: GroupId, entry: EntryId, payload: Option<&Bytes>);
    /// A replica replaced its state with a snapshot up to `index`.
    fn restored(&self, group: GroupId, index: Option<u64>);
    /// The node stopped itself because going on would do harm.
    fn halted(&self, reason: &str);
}

/// All tasks of one simulated node between its start and its end. A task belongs to the same life as the task that
/// spawned it.
#[derive(Clone)]
pub struct Life {
    inner: Arc<Inner>,
}

struct Inner {
    observer: Arc<dyn Observer>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    ended: bool,
    stopped: bool,
    tasks: Vec<AbortHandle>,
    /// The number of tasks after finished ones were last removed from the list.
    tasks_kept: usize,
    /// Tasks that were polled while the node was stopped; they are woken when it continues.
    parked: Vec<Waker>,
    /// Events that arrived while the node was stopped.
    held: Vec<Box<dyn FnOnce() + Send>>,
}

impl Life {
    /// A simulated node that starts now.
    pub fn new(observer: Arc<dyn Observer>) -> Self {
        Self { inner: Arc::new(Inner { observer, state: Mutex::default() }) }
    }

    /// Runs `work` as a task of this node.
    pub fn spawn<T>(&self, work: T) -> JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        self.enclose(|| spawn(work))
    }

    /// Delivers an external event to this node: now, or when it continues if it is stopped. Dropped if the node has
    /// ended.
    pub fn enter(&self, work: impl FnOnce() + Send + 'static) {
        let mut state = self.inner.state.lock();
        if state.stopped && !state.ended {
            state.held.push(Box::new(work));
        } else if !state.ended {
            drop(state);
            self.enclose(work);
        }
    }

    /// Aborts all tasks where they are; whatever they were about to do is not done.
    pub fn end(&self) {
        let (tasks, held) = {
            let mut state = self.inner.state.lock();
            state.ended = true;
            (std::mem::take(&mut state.tasks), std::mem::take(&mut state.held))
        };
        tasks.iter().for_each(AbortHandle::abort);
        drop(held);
    }

    /// Whether [`Life::end`] was called.
    pub fn has_ended(&self) -> bool {
        self.inner.state.lock().ended
    }

    /// Stops the node as SIGSTOP does, or lets it continue. While it is stopped, time passes and arriving events
    /// wait.
    pub fn stop(&self, stopped: bool) {
        let (parked, held) = {
            let mut state = self.inner.state.lock();
            state.stopped = stopped;
            if stopped {
                return;
            }
            (std::mem::take(&mut state.parked), std::mem::take(&mut state.held))
        };
        held.into_iter().for_each(|work| self.enclose(work));
        parked.into_iter().for_each(Waker::wake);
    }

    fn enclose<T>(&self, work: impl FnOnce() -> T) -> T {
        let outer = CURRENT.with(|current| current.replace(Some(self.clone())));
        let result = work();
        CURRENT.with(|current| current.replace(outer));
        result
    }

    fn adopt(&self, task: AbortHandle) {
        let mut state = self.inner.state.lock();
        if state.ended {
            drop(state);
            return task.abort();
        }
        state.tasks.push(task);
        if state.tasks.len() > 2 * state.tasks_kept + 64 {
            state.tasks.retain(|task| !task.is_finished());
            state.tasks_kept = state.tasks.len();
        }
    }

    /// Whether a task of this node may run now. If the node is stopped, the task is woken when it continues.
    fn admits(&self, waker: &Waker) -> bool {
        let mut state = self.inner.state.lock();
        if state.stopped {
            state.parked.push(waker.clone());
        }
        !state.stopped && !state.ended
    }
}

fn current() -> Option<Life> {
    CURRENT.with(|current| current.borrow().clone())
}

/// Reports to the simulation that the current node applied an entry.
pub fn applied(group: GroupId, entry: EntryId, payload: Option<&Bytes>) {
    if let Some(life) = current() {
        life.inner.observer.applied(group, entry, payload);
    }
}

/// Reports to the simulation that the current node installed a snapshot.
pub fn restored(group: GroupId, index: Option<u64>) {
    if let Some(life) = current() {
        life.inner.observer.restored(group, index);
    }
}

/// Ends the node because going on would do harm. A real node aborts its process; a simulated node's tasks end once
/// the caller returns.
pub fn halt(reason: &str) {
    tracing::error!(reason, "fatal error; aborting the node");
    match current() {
        Some(life) => {
            life.inner.observer.halted(reason);
            life.end();
        }
        None => {
            BEFORE_ABORT.get().inspect(|last_step| last_step());
            std::process::abort()
        }
    }
}

static BEFORE_ABORT: std::sync::OnceLock<Box<dyn Fn() + Send + Sync>> = std::sync::OnceLock::new();

/// Has [`halt`] call `last_step` before it aborts the process. Only the first call counts.
pub fn before_abort(last_step: impl Fn() + Send + Sync + 'static) {
    BEFORE_ABORT.get_or_init(|| Box::new(last_step));
}

/// Under simulation, one in this many polls is postponed to vary the order of tasks.
const PUT_OFF_ONE_IN: u64 = 8;

type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A task of a simulated node whose polls may be postponed.
struct Scheduled<T> {
    life: Option<Life>,
    work: Option<Boxed<T>>,
}

impl<T> Future for Scheduled<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        if simulated_u64().is_some_and(|number| number % PUT_OFF_ONE_IN == 0) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let Self { life, work } = &mut *self;
        let Some(work) = work else { return Poll::Pending };
        match life {
            Some(life) if !life.admits(context.waker()) => Poll::Pending,
            Some(life) => life.enclose(|| work.as_mut().poll(context)),
            None => work.as_mut().poll(context),
        }
    }
}

impl<T> Drop for Scheduled<T> {
    fn drop(&mut self) {
        // Destructors run as part of the node that the task belongs to.
        if let Some(life) = self.life.take() {
            life.enclose(|| drop(self.work.take()));
        }
    }
}

/// Spawns a task onto tokio. In a simulation the order of tasks follows from the seed, and the task ends with the
/// node that spawned it.
pub fn spawn<T>(future: T) -> JoinHandle<T::Output>
where
    T: Future + Send + 'static,
    T::Output: Send + 'static,
{
    // Boxed, so that the compiler generates tokio's task code once per result type and not for each of some hundred
    // futures.
    spawn_boxed(Box::pin(future))
}

fn spawn_boxed<T: Send + 'static>(work: Boxed<T>) -> JoinHandle<T> {
    if simulated_u64().is_none() {
        return tokio::spawn(work);
    }
    let life = current();
    let task = tokio::spawn(Scheduled { life: life.clone(), work: Some(work) });
    if let Some(life) = life {
        life.adopt(task.abort_handle());
    }
    task
}
