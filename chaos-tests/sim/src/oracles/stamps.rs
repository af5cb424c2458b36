//! The time of a shard is that of its leader, however much it logs.
//!
//! A leader may go by the time of a node that is gone: one whose clock was wrong has taken it over. And one that stood still while its clock
//! jumped follows the jump by a tenth of all the time that it stood.

use super::{Evidence, Findings};

/// How far a stamp may be ahead of all clocks, in ms.
const AHEAD_MS_MAX: u64 = 50;

/// How long ago the clocks were looked at, at most, in ms.
const LOOKED_MS: u64 = 20;

/// More than a tenth of the longest time that a node stands still, in ms.
const STOOD_MS: u64 = 500;

/// Compares the stamp of each entry with the clocks of the moment in which a replica applied it first.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    if !evidence.world.plan.expects("stamps-run-ahead") {
        return;
    }
    let stood_ms = if evidence.world.plan.has_clock_jumps() { STOOD_MS } else { 0 };
    for (shard, reference) in &evidence.shards {
        for step in &reference.steps {
            let latest_ms = step.seen.latest_ms;
            if step.stamp > latest_ms + AHEAD_MS_MAX + LOOKED_MS + stood_ms {
                let (ahead_ms, op) = (step.stamp - latest_ms, &step.command.op);
                findings.report(format!("{shard:?}: an entry is stamped {ahead_ms} ms ahead of all clocks: {op:?}"));
            }
            findings.coverage.count("stamps compared with clocks");
        }
    }
}
