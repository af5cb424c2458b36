//! What the users of a workload experienced.

use std::time::{Duration, Instant};

/// An operation that was done.
#[derive(Clone, Copy, Debug)]
pub struct Done {
    /// When it should have begun.
    pub due: Instant,
    /// From then until it was answered.
    pub took: Duration,
}

/// What users saw.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Visits that were acknowledged.
    pub visits: u64,
    /// Logouts that were acknowledged.
    pub logouts: u64,
    /// Requests that failed; users try again at another node then.
    pub failures: u64,
    /// Requests that failed although one of the same user had failed just before. Those for which a node has looked for a leader for as
    /// long as nodes do count only after half a minute of them: some happen where a machine stands still.
    pub failures_in_a_row: u64,
    /// Acknowledged visits that were missing later.
    pub lost: u64,
    /// Sessions that were there again after they had been ended.
    pub revived: u64,
    /// Sessions that were gone although nobody had ended them.
    pub logged_out: u64,
    /// The longest time that a user waited until a visit was written, with all tries, in ms.
    pub longest_ms: u64,
}

impl Counts {
    /// Both together.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            visits: self.visits + other.visits,
            logouts: self.logouts + other.logouts,
            failures: self.failures + other.failures,
            failures_in_a_row: self.failures_in_a_row + other.failures_in_a_row,
            lost: self.lost + other.lost,
            revived: self.revived + other.revived,
            logged_out: self.logged_out + other.logged_out,
            longest_ms: self.longest_ms.max(other.longest_ms),
        }
    }

    /// How often what must never happen did.
    pub fn broken(&self) -> u64 {
        self.lost + self.revived + self.logged_out
    }
}
