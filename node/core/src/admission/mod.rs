//! Admission control: which client work a node starts next, and which it refuses. `docs/operate/overload.md` has the users' view.
//!
//! Work starts in *rounds*. A round is one pass through the runtime's run queue, and admits a *quantum* of work that is sized to keep
//! rounds short. So excess work waits here, where it has an order, and not in the run queue, where Raft would wait behind it.
//! An admitted request holds no permit: while it waits for another region, it costs the others nothing.
//!
//! Namespaces share a quantum equally. Within one, `queue` orders the waiters, `window` holds them back while a log is behind, and
//! `shedding` decides when waiting no longer helps.

mod credit;
mod priority;
mod queue;
mod shedding;
#[cfg(test)]
mod tests;
mod window;

pub use credit::Credit;
pub use priority::{Presence, Priority, READ_DEADLINE, is_lock, is_named_lock, waiting_overdraft_s};
pub use queue::{Demand, Position, Seniority};
pub use shedding::CROWD_REQUESTS;
pub use window::{Resource, Window};

use crate::NamespaceId;
use queue::Queue;
use shedding::Shedding;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The most that a connection asks for at a time, unless a single request costs more.
pub const TURN_COST_MAX: u32 = 256;

/// Bounds of the quantum, per thread. Below the minimum, batches get too small to be efficient.
const QUANTUM_MIN: u32 = 32;
const QUANTUM_MAX: u32 = 1_024;

/// How long a round should take. A write needs about ten.
const ROUND: Duration = Duration::from_millis(8);

/// While several namespaces are active, rounds and windows are so many times shorter: one's batching is the others' latency.
const SHARED_DIVISOR: u32 = 6;

/// For how long after its last request a namespace counts as active.
const ACTIVE_FOR: Duration = Duration::from_secs(2);

/// The cost of requests, in units of one small request.
pub fn cost(requests: usize, bytes: usize) -> u32 {
    u32::try_from(requests + bytes / 2_048).unwrap_or(u32::MAX)
}

/// The admission state of a node. `W` wakes a waiter. Times are on any monotonic clock.
#[derive(Debug)]
pub struct Rounds<W> {
    threads: u32,
    /// Per thread.
    quantum: u32,
    tenants: BTreeMap<NamespaceId, Tenant<W>>,
    is_shared: bool,
    last_number: u64,
}

#[derive(Debug)]
struct Tenant<W> {
    credit: Arc<Credit>,
    /// Bounds its share. It starts again whenever a window is full, or the next round would overfill that.
    ramp: i64,
    /// The first round after its last request.
    asked_at: Duration,
    queue: Queue<W>,
    shedding: Shedding,
    windows: BTreeMap<Resource, Arc<Window>>,
}

/// What follows a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextRound {
    /// Nothing waits.
    None,
    /// The next one, after a pass through the run queue.
    Soon,
    /// All waiters are behind full windows.
    AfterPause,
}

impl<W> Rounds<W> {
    /// For a runtime with so many threads.
    pub fn new(threads: u32) -> Self {
        Self { threads, quantum: 4 * QUANTUM_MIN, tenants: BTreeMap::new(), is_shared: false, last_number: 0 }
    }

    /// The credit of a namespace. It may be kept, but is closed for good once the namespace has been inactive.
    pub fn credit(&mut self, namespace: NamespaceId) -> &Arc<Credit> {
        &self.tenant(namespace).credit
    }

    /// Adds a waiter. With the `seniority` of an earlier position in the same lane, it does not start at the back.
    pub fn enqueue(&mut self, demand: Demand, seniority: Option<Seniority>, waiter: W) -> Position {
        self.last_number += 1;
        let number = self.last_number;
        let Tenant { credit, queue, .. } = self.tenant(demand.namespace);
        credit.set_closed(true);
        queue.push(demand, (seniority, number), waiter)
    }

    /// Removes a waiter, unless it has been admitted.
    pub fn cancel(&mut self, position: Position) {
        let Tenant { credit, queue, .. } = self.tenant(position.namespace);
        queue.remove(position);
        credit.set_closed(!queue.is_empty());
    }

    /// Whether to refuse a request that has queued for `waited`.
    pub fn sheds(&mut self, namespace: NamespaceId, priority: Priority, waited: Duration, now: Duration) -> bool {
        let Tenant { queue, shedding, .. } = self.tenant(namespace);
        shedding.decide(priority, queue.refusable(priority), waited, now)
    }

    /// The window of a namespace for a resource. It may be kept, as a credit may.
    pub fn window(&mut self, namespace: NamespaceId, resource: Resource) -> &Arc<Window> {
        self.tenant(namespace).windows.entry(resource).or_default()
    }

    /// Begins a round. The last pass through the run queue `took` so long.
    pub fn begin(&mut self, took: Duration, now: Duration, mut admit: impl FnMut(W)) -> NextRound {
        self.tenants.retain(|_, tenant| tenant.is_active(now));
        self.is_shared = self.tenants.len() > 1;
        let divisor = if self.is_shared { SHARED_DIVISOR } else { 1 };
        let quantum = if took > ROUND / divisor { self.quantum * 3 / 4 } else { self.quantum + QUANTUM_MIN / divisor };
        self.quantum = quantum.clamp(QUANTUM_MIN, QUANTUM_MAX / divisor);

        let waiting = self.tenants.values().filter(|tenant| !tenant.queue.is_empty()).count();
        let share = (i64::from(self.quantum * self.threads) / waiting.max(1) as i64).max(1);
        let (mut next, least) = (NextRound::None, QUANTUM_MIN * self.threads);
        for Tenant { credit, ramp, queue, windows, .. } in self.tenants.values_mut() {
            let room = windows.values().filter_map(|window| window.usage().room(divisor, least, now)).min();
            let is_held = room.is_some_and(|room| room < 0);
            credit.update(|credit| {
                if is_held {
                    (*credit, *ramp) = ((*credit).min(0), 0);
                    queue.pop_urgent().into_iter().for_each(&mut admit);
                } else {
                    *ramp = (*ramp + i64::from(least)).min(share);
                    // A window that is refilled bit by bit gets small log entries, which lower the rate, and so its size.
                    let allowed = room.unwrap_or(0).clamp(*ramp, share);
                    *credit = (*credit + allowed).min(allowed);
                }
                while *credit > 0
                    && let Some((cost, waiter)) = queue.pop()
                {
                    *credit -= i64::from(cost);
                    admit(waiter);
                }
            });
            credit.set_closed(!queue.is_empty());
            if !queue.is_empty() && next != NextRound::Soon {
                next = if is_held { NextRound::AfterPause } else { NextRound::Soon };
            }
        }
        next
    }

    /// Whether several namespaces were active in the last round.
    pub fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// How many connections and calls wait with this priority.
    pub fn waiters(&self, priority: Priority) -> usize {
        self.tenants.values().map(|tenant| tenant.queue.waiters(priority)).sum()
    }

    fn tenant(&mut self, namespace: NamespaceId) -> &mut Tenant<W> {
        let tenant = self.tenants.entry(namespace).or_insert_with(|| Tenant {
            credit: Arc::new(Credit::new(QUANTUM_MIN)),
            ramp: (4 * QUANTUM_MIN).into(),
            asked_at: Duration::ZERO,
            queue: Queue::default(),
            shedding: Shedding::default(),
            windows: BTreeMap::new(),
        });
        tenant.credit.note_asked();
        tenant
    }
}

impl<W> Tenant<W> {
    fn is_active(&mut self, now: Duration) -> bool {
        if self.credit.take_asked() {
            self.asked_at = now;
        }
        let is_used = |window: &Arc<Window>| window.usage().was_used_after(now.saturating_sub(ACTIVE_FOR));
        now < self.asked_at + ACTIVE_FOR || !self.queue.is_empty() || self.windows.values().any(is_used)
    }
}

impl<W> Drop for Tenant<W> {
    fn drop(&mut self) {
        self.credit.set_closed(true);
        self.windows.values().for_each(|window| window.usage().is_closed = true);
    }
}
