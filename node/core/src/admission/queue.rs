//! The waiters of one namespace: a lane per priority, and fair queueing between the connections of a lane.
//!
//! Lanes have weights instead of a strict order, so that a saturated node still serves some logins and finishes an import.

use super::Priority;
use crate::NamespaceId;
use std::collections::BTreeMap;

/// By priority: how far a unit of cost advances a lane's clock. The lane with the earliest clock is next.
const STRIDES: [u64; Priority::ALL.len()] = [128, 32, 4, 2, 1];

/// The most that a request may cost to pass a full window.
const URGENT_COST_MAX: u32 = 4;

/// What a waiter asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    /// Whose share it uses.
    pub namespace: NamespaceId,
    /// That of its first request.
    pub priority: Priority,
    /// See [`super::cost`].
    pub cost: u32,
    /// How many of its requests may be refused.
    pub refusable: u32,
}

/// When a connection began to wait. It outlasts refusals, or a connection with a backlog would never get a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seniority {
    start: u64,
    number: u64,
}

/// Where a waiter is.
#[derive(Clone, Copy, Debug)]
pub struct Position {
    /// For the connection's next position, unless this one is admitted.
    pub seniority: Seniority,
    pub(super) namespace: NamespaceId,
    priority: Priority,
    finish: u64,
}

#[derive(Debug)]
pub(super) struct Queue<W> {
    lanes: [Lane<W>; Priority::ALL.len()],
    clock: u64,
    len: usize,
}

#[derive(Debug)]
struct Lane<W> {
    /// By virtual finish time, as in self-clocked fair queueing: a single request passes long pipelines.
    waiters: BTreeMap<(u64, u64), (Demand, W)>,
    last_finish: u64,
    clock: u64,
    /// The waiters that may be refused, and their requests.
    refusable: (u32, u32),
}

impl<W> Default for Queue<W> {
    fn default() -> Self {
        let lane = |_| Lane { waiters: BTreeMap::new(), last_finish: 0, clock: 0, refusable: (0, 0) };
        Self { lanes: std::array::from_fn(lane), clock: 0, len: 0 }
    }
}

impl<W> Queue<W> {
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn waiters(&self, priority: Priority) -> usize {
        self.lanes[priority as usize].waiters.len()
    }

    pub fn refusable(&self, priority: Priority) -> (u32, u32) {
        self.lanes[priority as usize].refusable
    }

    pub fn push(&mut self, demand: Demand, (seniority, number): (Option<Seniority>, u64), waiter: W) -> Position {
        let Demand { namespace, priority, cost, refusable } = demand;
        let lane = &mut self.lanes[priority as usize];
        // An idle lane saves up nothing.
        lane.clock = lane.clock.max(self.clock);
        let seniority = seniority.unwrap_or(Seniority { start: lane.last_finish, number });
        // It may stem from another namespace's queue.
        let finish = seniority.start.min(lane.last_finish) + u64::from(cost);
        lane.waiters.insert((finish, seniority.number), (demand, waiter));
        lane.refusable = (lane.refusable.0 + refusable.min(1), lane.refusable.1 + refusable);
        self.len += 1;
        Position { seniority, namespace, priority, finish }
    }

    pub fn remove(&mut self, position: Position) {
        self.take(position.priority as usize, (position.finish, position.seniority.number));
    }

    /// The next waiter, and its cost.
    pub fn pop(&mut self) -> Option<(u32, W)> {
        let waiting = self.lanes.iter().enumerate().rev().filter(|(_, lane)| !lane.waiters.is_empty());
        let (at, lane) = waiting.min_by_key(|(_, lane)| lane.clock)?;
        self.clock = lane.clock;
        self.pop_from(at)
    }

    /// A small request of a user who is logged in.
    pub fn pop_urgent(&mut self) -> Option<W> {
        let is_small = |at: &usize| {
            self.lanes[*at].waiters.values().next().is_some_and(|(demand, _)| demand.cost <= URGENT_COST_MAX)
        };
        let at =
            [Priority::Logout, Priority::Read, Priority::Existing].map(|it| it as usize).into_iter().find(is_small)?;
        self.pop_from(at).map(|(_, waiter)| waiter)
    }

    fn pop_from(&mut self, at: usize) -> Option<(u32, W)> {
        let first = *self.lanes[at].waiters.keys().next()?;
        let (cost, waiter) = self.take(at, first)?;
        let lane = &mut self.lanes[at];
        lane.last_finish = lane.last_finish.max(first.0);
        lane.clock += u64::from(cost) * STRIDES[at];
        Some((cost, waiter))
    }

    fn take(&mut self, at: usize, key: (u64, u64)) -> Option<(u32, W)> {
        let lane = &mut self.lanes[at];
        let (Demand { cost, refusable, .. }, waiter) = lane.waiters.remove(&key)?;
        lane.refusable = (lane.refusable.0 - refusable.min(1), lane.refusable.1 - refusable);
        self.len -= 1;
        Some((cost, waiter))
    }
}
