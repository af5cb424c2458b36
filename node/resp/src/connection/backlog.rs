//! What a connection knows about the requests that wait for admission: their age, and whether waiting slows their client down.

use sojourn_cluster::backend::admit::scheduler::CHECK_EVERY;
use sojourn_core::admission::Seniority;
use std::{collections::VecDeque, time::Duration};
use tokio::time::Instant;

/// For how long a client counts as open-loop after it was seen to be.
const OPEN_LOOP_FOR: Duration = Duration::from_secs(10);

/// Offsets count the bytes of the connection's requests.
#[derive(Debug, Default)]
pub struct Backlog {
    /// The bytes before each offset had arrived by its time.
    arrivals: VecDeque<(u64, Instant)>,
    /// When the socket was last read here, and the offset then if that left it empty.
    last_read: Option<(Instant, Option<u64>)>,
    open_loop_at: Option<Instant>,
    /// By priority.
    pub seniority: [Option<Seniority>; 4],
    /// Since when the connection has been waiting for its next turn.
    pub waiting_since: Option<Instant>,
    /// Since when the commands in the batch had queued, if their saves need the guard against logouts.
    pub guarded_since: Option<Instant>,
    pub refusals: u32,
}

impl Backlog {
    /// When the request at `offset` began to queue, if it has. Earlier ones are forgotten.
    pub fn arrival(&mut self, offset: u64) -> Option<Instant> {
        while self.arrivals.pop_front_if(|(end, _)| *end <= offset).is_some() {}
        self.arrivals.front().map(|(_, arrived)| *arrived)
    }

    pub fn note_arrived(&mut self, end: u64, now: Instant) {
        if self.arrivals.back().is_none_or(|(last, _)| *last < end) {
            self.arrivals.push_back((end, now));
        }
    }

    /// When to read the socket next.
    pub fn read_due(&self, now: Instant) -> Instant {
        self.last_read.map_or(now, |(at, _)| at + CHECK_EVERY)
    }

    /// Notes a read, after which the requests from `offset` to `end` wait.
    pub fn note_read(&mut self, (offset, end): (u64, u64), is_drained: bool, now: Instant) {
        // It has sent more while older requests waited, and not because a full socket had held that back.
        if is_drained && self.last_read.and_then(|(_, end)| end).is_some_and(|before| offset < before && before < end) {
            self.open_loop_at = Some(now);
        }
        self.last_read = Some((now, is_drained.then_some(end)));
        self.note_arrived(end, now);
    }

    /// Whether the client sends at its own pace, as an application does whose users share the connection. A bulk load instead waits
    /// for replies, or for room in its socket.
    pub fn is_open_loop(&self) -> bool {
        self.open_loop_at.is_some_and(|at| at.elapsed() < OPEN_LOOP_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_open_loop(reads: [((u64, u64), bool); 2]) -> bool {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        reads.into_iter().for_each(|(waiting, is_drained)| backlog.note_read(waiting, is_drained, now));
        backlog.is_open_loop()
    }

    #[test]
    fn only_a_client_that_is_not_slowed_down_is_open_loop() {
        assert!(is_open_loop([((0, 100), true), ((50, 200), true)]));
        assert!(!is_open_loop([((0, 100), true), ((100, 200), true)]), "one pipeline after the other");
        assert!(!is_open_loop([((0, 100), true), ((50, 200), false)]), "the start of a pipe");
        assert!(!is_open_loop([((0, 100), false), ((50, 200), true)]), "the end of a pipe");
    }

    #[test]
    fn a_request_is_as_old_as_its_first_byte() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        backlog.note_arrived(100, now);
        backlog.note_arrived(200, now + CHECK_EVERY);
        assert_eq!([99, 100, 200].map(|at| backlog.arrival(at)), [Some(now), Some(now + CHECK_EVERY), None]);
    }
}
