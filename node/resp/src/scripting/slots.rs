//! Shares the CPU between the scripts of all namespaces.
//!
//! A namespace has its own slots, so it queues only behind itself. A script gives its slot back while it waits for a read. One that
//! computes for long takes turns with its like on half of the CPUs.

use futures::executor::block_on;
use parking_lot::Mutex;
use sojourn_core::NamespaceId;
use std::{
    cell::RefCell,
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A namespace's slots for each CPU.
const RUNNING_PER_CPU: usize = 2;

/// How many scripts of a namespace may wait for reads. Each has a thread of the pool that the disk needs too.
const WAITING_MAX: usize = 64;

/// So many namespaces can use all their slots at once.
const NAMESPACES: usize = 4;

/// A script is long after this CPU time, and then runs in slices.
const LONG_AFTER: Duration = Duration::from_millis(2);
const SLICE: Duration = Duration::from_millis(20);

thread_local! {
    /// That of the script on this thread. Lua's hook has no other way to it.
    static CURRENT: RefCell<Option<Slot>> = const { RefCell::new(None) };
}

pub struct Slots {
    running: Pool,
    waiting: Pool,
    long: Arc<Semaphore>,
}

/// Permits with a limit for each namespace, and one for the node.
struct Pool {
    size: usize,
    namespaces: Mutex<BTreeMap<NamespaceId, Arc<Semaphore>>>,
    node: Arc<Semaphore>,
}

type Permit = Option<[OwnedSemaphorePermit; 2]>;

impl Pool {
    fn new(size: usize) -> Self {
        Self { size, namespaces: Mutex::default(), node: Arc::new(Semaphore::new(NAMESPACES * size)) }
    }

    fn of(&self, namespace: NamespaceId) -> Arc<Semaphore> {
        self.namespaces.lock().entry(namespace).or_insert_with(|| Arc::new(Semaphore::new(self.size))).clone()
    }

    async fn acquire(&self, namespace: NamespaceId) -> Permit {
        Some([self.of(namespace).acquire_owned().await.ok()?, self.node.clone().acquire_owned().await.ok()?])
    }

    fn try_acquire(&self, namespace: NamespaceId) -> Permit {
        Some([self.of(namespace).try_acquire_owned().ok()?, self.node.clone().try_acquire_owned().ok()?])
    }
}

impl Default for Slots {
    fn default() -> Self {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let long = Arc::new(Semaphore::new(cpus.div_ceil(2)));
        Self { running: Pool::new(cpus * RUNNING_PER_CPU), waiting: Pool::new(WAITING_MAX), long }
    }
}

/// What one script holds.
pub struct Slot {
    slots: Arc<Slots>,
    namespace: NamespaceId,
    running: Permit,
    waiting: Permit,
    /// With the script's CPU time at the start of the slice.
    long: Option<(OwnedSemaphorePermit, Duration)>,
    waited: Duration,
}

impl Slot {
    /// A script that `will_wait` queues for that right here, where it holds no thread.
    pub async fn new(slots: &Arc<Slots>, namespace: NamespaceId, will_wait: bool) -> Self {
        let waiting = if will_wait { slots.waiting.acquire(namespace).await } else { None };
        Self { slots: slots.clone(), namespace, running: None, waiting, long: None, waited: Duration::ZERO }
    }

    /// Waits until the script may run.
    pub async fn acquire(&mut self) {
        self.running = self.slots.running.acquire(self.namespace).await;
    }

    /// Runs `work` in this slot, on a thread that may block.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> T {
        /// Also after a panic.
        struct Release;
        impl Drop for Release {
            fn drop(&mut self) {
                CURRENT.set(None);
            }
        }
        CURRENT.set(Some(self));
        let _release = Release;
        work()
    }
}

/// Runs `wait` without the thread's slot, unless too many scripts wait already.
pub fn without_slot<T>(wait: impl FnOnce() -> T) -> T {
    let Some(mut slot) = CURRENT.take() else { return wait() };
    let began = Instant::now();
    slot.long = None;
    slot.waiting = slot.waiting.take().or_else(|| slot.slots.waiting.try_acquire(slot.namespace));
    slot.running.take_if(|_| slot.waiting.is_some());
    let result = wait();
    if slot.running.is_none() {
        block_on(slot.acquire());
    }
    slot.waited += began.elapsed();
    CURRENT.set(Some(slot));
    result
}

/// Blocks while it is another long script's turn. This one has `computed` for so long.
pub fn take_turns(computed: Duration) {
    CURRENT.with_borrow_mut(|slot| {
        let Some(slot) = slot.as_mut().filter(|_| computed >= LONG_AFTER) else { return };
        slot.long.take_if(|(_, since)| computed.abs_diff(*since) >= SLICE);
        if slot.long.is_none() {
            let began = Instant::now();
            slot.long = block_on(slot.slots.long.clone().acquire_owned()).ok().map(|permit| (permit, computed));
            slot.waited += began.elapsed();
        }
    });
}

/// For how long the scripts in the thread's slot have waited for reads and turns.
pub fn waited() -> Duration {
    CURRENT.with_borrow(|slot| slot.as_ref().map_or(Duration::ZERO, |slot| slot.waited))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn neither_another_namespace_nor_a_waiting_script_takes_a_slot() {
        let slots = Arc::new(Slots::default());
        let take = |namespace| {
            let mut slot = block_on(Slot::new(&slots, NamespaceId(namespace), false));
            let acquired = slot.acquire().now_or_never();
            acquired.map(|()| slot)
        };
        let mut all = Vec::from_iter(std::iter::from_fn(|| take(1)));
        assert!(take(2).is_some());
        all.remove(0).run(|| {
            assert!(without_slot(|| take(1).is_some()));
            assert!(take(1).is_none());
        });
        assert!(take(1).is_some());
    }
}
