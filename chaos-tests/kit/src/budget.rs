//! Limits how many nodes the tests of one process run at a time. Nodes that starve lose elections and leases, which fails tests at
//! random. Cargo runs test programs one after another, so the limit holds for the whole suite.

use parking_lot::{Condvar, Mutex};
use std::{
    sync::LazyLock,
    thread::{self, ThreadId, available_parallelism},
};

/// Nine idle nodes of a test build take most of a core, and the tests' own clients need the rest.
const NODES_PER_CORE: usize = 6;

static CAPACITY: LazyLock<usize> = LazyLock::new(|| NODES_PER_CORE * available_parallelism().map_or(1, usize::from));
static QUEUE: LazyLock<Mutex<Queue>> = LazyLock::new(Mutex::default);
static RELEASED: Condvar = Condvar::new();

/// Blocks until `nodes` more nodes may run. The kit's clusters call this themselves.
///
/// A thread that already has a reservation never waits, so a test must start all its clusters on one thread.
pub fn reserve(nodes: usize) -> Reservation {
    let mut queue = QUEUE.lock();
    let ticket = queue.push(thread::current().id(), nodes);
    RELEASED.wait_while(&mut queue, |queue| !queue.admits(ticket, *CAPACITY));
    Reservation { ticket }
}

/// Blocks until no other test runs a node: for tests that saturate the CPU, measure, or use fixed ports.
pub fn reserve_all() -> Reservation {
    reserve(*CAPACITY)
}

/// A part of the budget, which is returned when this is dropped.
#[must_use]
pub struct Reservation {
    ticket: u64,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        QUEUE.lock().remove(self.ticket);
        RELEASED.notify_all();
    }
}

/// Granted requests, then waiting ones in order of arrival, so that small clusters cannot starve a large one.
#[derive(Default)]
struct Queue {
    requests: Vec<Request>,
    tickets: u64,
}

struct Request {
    ticket: u64,
    thread: ThreadId,
    nodes: usize,
}

impl Queue {
    fn push(&mut self, thread: ThreadId, nodes: usize) -> u64 {
        // Two tests that each waited for a second cluster would deadlock.
        let is_nested = self.requests.iter().any(|request| request.thread == thread);
        let position = if is_nested { 0 } else { self.requests.len() };
        self.tickets += 1;
        self.requests.insert(position, Request { ticket: self.tickets, thread, nodes });
        self.tickets
    }

    /// The first request is always admitted, even if it exceeds the capacity.
    fn admits(&self, ticket: u64, capacity: usize) -> bool {
        let position = self.requests.iter().position(|request| request.ticket == ticket).expect("it is queued");
        position == 0 || self.requests[..=position].iter().map(|request| request.nodes).sum::<usize>() <= capacity
    }

    fn remove(&mut self, ticket: u64) {
        self.requests.retain(|request| request.ticket != ticket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn other_thread() -> ThreadId {
        thread::spawn(|| ()).thread().id()
    }

    #[test]
    fn clusters_are_admitted_in_order_while_their_nodes_fit() {
        let mut queue = Queue::default();
        let [first, rest @ ..] = [3, 3, 9, 1].map(|nodes| queue.push(other_thread(), nodes));
        assert_eq!(rest.map(|ticket| queue.admits(ticket, 12)), [true, false, false]);
        queue.remove(first);
        assert_eq!(rest.map(|ticket| queue.admits(ticket, 12)), [true, true, false]);
    }

    #[test]
    fn a_cluster_larger_than_the_budget_runs_alone() {
        let mut queue = Queue::default();
        let tickets = [9, 1].map(|nodes| queue.push(other_thread(), nodes));
        assert_eq!(tickets.map(|ticket| queue.admits(ticket, 6)), [true, false]);
    }

    #[test]
    fn a_second_cluster_of_one_test_does_not_wait_but_counts() {
        let (mut queue, test) = (Queue::default(), other_thread());
        let [first, waiting, second] = [test, other_thread(), test].map(|thread| queue.push(thread, 9));
        assert!(queue.admits(second, 12));
        queue.remove(first);
        assert!(!queue.admits(waiting, 12));
    }
}
