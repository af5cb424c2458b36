//! The time of a shard does not jump ahead, which would end its sessions early: neither when a wrong clock is corrected, nor when one
//! that was believed is found out.
//!
//! A jump is allowed where a node has ended since the entry before. Only running nodes know by which time the region has gone, and a
//! log does not say for how long nobody wrote to it.

use super::{Evidence, Findings};
use crate::sim::reference::group;
use std::{collections::BTreeMap, time::Duration};

/// How far the clocks of leaders may be apart, and how long an entry may wait to be applied, beside the time of the run.
const SLACK: Duration = Duration::from_secs(5);

/// Compares the stamps of entries that follow each other with all the time that has passed.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (shard, reference) in &evidence.shards {
        let entries = evidence.book.entries.get(&group(*shard)).into_iter().flatten();
        let applied: BTreeMap<_, _> = entries.map(|(_, entry)| (entry.tick, entry.at)).collect();
        for pair in reference.steps.windows(2) {
            let (Some(before), Some(at)) = (applied.get(&pair[0].tick), applied.get(&pair[1].tick)) else { continue };
            let jump = Duration::from_millis(pair[1].stamp.saturating_sub(pair[0].stamp));
            let is_forgotten = evidence.book.ends.iter().any(|end| *end + SLACK > *before && end <= at);
            if jump > at.mul_f64(1.1) + evidence.world.suspended.total() + SLACK && !is_forgotten {
                findings.report(format!("the time of {shard:?} jumps ahead by {jump:?} at {at:?}"));
            }
        }
    }
}
