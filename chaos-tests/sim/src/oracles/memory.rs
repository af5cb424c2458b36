//! What replicas remember of answers is bounded by what senders have under way.
//!
//! A client waits for each call, so that is the writes of one. A node sends more while one of its requests is stuck, and the
//! answers to all that follow that one are kept: only those before it must be gone.

use super::{Evidence, Findings};
use crate::ledger::Asked;
use std::collections::BTreeMap;

/// Counts what is remembered for each sender: at most the writes of its last call to the shard.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let mut largest: BTreeMap<u64, usize> = BTreeMap::new();
    for call in &evidence.book.calls {
        if let Asked::Write { commands, .. } = &call.asked {
            let most = largest.entry(call.client).or_default();
            *most = commands.len().max(*most);
        }
    }
    for (shard, reference) in &evidence.shards {
        for (origin, remembered) in reference.state.meta().answers.origins {
            let bound = largest.get(&origin).copied().unwrap_or(remembered.answers.range(remembered.settled..).count());
            if remembered.answers.len() > bound {
                let count = remembered.answers.len();
                findings
                    .report(format!("{shard:?} remembers {count} answers of sender {origin}, who may ask for {bound}"));
            }
            findings.coverage.count("senders remembered");
        }
    }
}
