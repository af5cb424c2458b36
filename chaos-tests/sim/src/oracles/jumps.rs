//! The time of a shard does not jump ahead, which would end its sessions early: neither when a wrong clock is corrected, nor when one
//! that was believed is found out.
//!
//! A jump is allowed where a node has ended since the entry before. Only running nodes know by which time the region has gone, and a
//! log does not say for how long nobody wrote to it.

use super::{Evidence, Findings};
use std::time::Duration;

/// How far the clocks of leaders may be apart, and how long an entry may wait to be applied, beside the time of the run.
const SLACK: Duration = Duration::from_secs(5);

/// Compares the stamps of entries that follow each other with all the time that has passed.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (shard, reference) in &evidence.shards {
        for pair in reference.steps.windows(2) {
            let (before, at) = (pair[0].seen.at, pair[1].seen.at);
            let jump = Duration::from_millis(pair[1].stamp.saturating_sub(pair[0].stamp));
            let is_forgotten = evidence.book.ends.iter().any(|end| *end + SLACK > before && *end <= at);
            if jump > at.mul_f64(1.1) + evidence.world.suspended.total() + SLACK && !is_forgotten {
                findings.report(format!("the time of {shard:?} jumps ahead by {jump:?} at {at:?}"));
            }
        }
    }
}
