//! What the users of a workload experienced.

use anyhow::ensure;
use std::{
    fmt,
    time::{Duration, Instant},
};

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

/// What users saw in each step of a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// What happened, and what they saw meanwhile.
    pub rows: Vec<(String, Counts)>,
    /// Whether something is done that has requests fail again and again.
    pub expects_failures: bool,
}

impl Report {
    /// Checks that no promise was broken.
    ///
    /// # Errors
    /// One was.
    pub fn check(&self) -> anyhow::Result<()> {
        let holds = |counts: &Counts| counts.broken() == 0 && (self.expects_failures || counts.failures_in_a_row == 0);
        ensure!(self.rows.iter().all(|(_, counts)| holds(counts)), "promises were broken\n{self}");
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| step | visits | failed once | failed again | lost | revived | logged out | longest wait |")?;
        writeln!(f, "| --- | --- | --- | --- | --- | --- | --- | --- |")?;
        for (step, counts) in &self.rows {
            let Counts { visits, failures, failures_in_a_row, lost, revived, logged_out, longest_ms } = counts;
            let once = failures - failures_in_a_row;
            writeln!(
                f,
                "| {step} | {visits} | {once} | {failures_in_a_row} | {lost} | {revived} | {logged_out} | {longest_ms} ms |"
            )?;
        }
        Ok(())
    }
}
