//! What a connection knows about the requests that wait for admission: their age, and whether waiting slows their client down.

use sojourn_cluster::backend::admit::scheduler::CHECK_EVERY;
use sojourn_core::admission::{Priority, Seniority};
use std::{collections::VecDeque, time::Duration};
use tokio::time::Instant;

/// For how long a client counts as open-loop after it was seen to be.
const OPEN_LOOP_FOR: Duration = Duration::from_secs(10);

/// How often it has to be seen. A short pipe arrives in a few parts too, but then ends.
const SIGHTINGS_MIN: u32 = 4;

/// Offsets count the bytes of the connection's requests.
#[derive(Debug, Default)]
pub struct Backlog {
    /// The bytes before each offset had arrived by its time.
    arrivals: VecDeque<(u64, Instant)>,
    /// When the socket was last read here, and the offset then if that left it empty.
    last_read: Option<(Instant, Option<u64>)>,
    /// When it last sent more while older requests waited, and how often it has recently.
    sightings: Option<(Instant, u32)>,
    /// Where its last long pipeline ends, whose last few requests would not look like one.
    pub pipeline_end: u64,
    /// By priority.
    pub seniority: [Option<Seniority>; Priority::ALL.len()],
    /// Since when the connection has been waiting for its next turn.
    pub waiting_since: Option<Instant>,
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
            self.sightings = Some((now, self.recent_sightings().saturating_add(1)));
        }
        self.last_read = Some((now, is_drained.then_some(end)));
        self.note_arrived(end, now);
    }

    /// Whether the client sends at its own pace, as an application does whose users share the connection. A bulk load instead waits
    /// for replies, or for room in its socket.
    pub fn is_open_loop(&self) -> bool {
        self.recent_sightings() >= SIGHTINGS_MIN
    }

    fn recent_sightings(&self) -> u32 {
        self.sightings.filter(|(at, _)| at.elapsed() < OPEN_LOOP_FOR).map_or(0, |(_, count)| count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each read brings 100 bytes, and so many are `served` between two.
    fn is_open_loop(reads: u64, served: u64, is_drained: impl Fn(u64) -> bool) -> bool {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        (0..reads).for_each(|read| backlog.note_read((served * read, 100 * (read + 1)), is_drained(read), now));
        backlog.is_open_loop()
    }

    #[test]
    fn only_a_client_that_is_not_slowed_down_is_open_loop() {
        assert!(is_open_loop(5, 50, |_| true));
        assert!(!is_open_loop(3, 50, |_| true), "a short pipe");
        assert!(!is_open_loop(20, 100, |_| true), "one pipeline after the other");
        assert!(!is_open_loop(20, 50, |read| read % 2 == 0), "a pipe that fills its socket");
    }

    #[test]
    fn a_request_is_as_old_as_its_first_byte() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        backlog.note_arrived(100, now);
        backlog.note_arrived(200, now + CHECK_EVERY);
        assert_eq!([99, 100, 200].map(|at| backlog.arrival(at)), [Some(now), Some(now + CHECK_EVERY), None]);
    }
}
