//! No session ends before the deadline that its user was told last, whoever told it.
//!
//! What was promised to a session does not hold for the next one under its id, nor after a write that gives it another lifetime.

use super::{Evidence, Findings};
use crate::reference::Step;
use sojourn_core::{Incarnation, Key, Life, Op, Outcome, Record, Stamp, Version};
use std::collections::BTreeMap;

/// How far the clocks of those are apart who lead one after the other, in ms.
const CLOCKS_APART_MS: Stamp = 1_100;

/// Deadlines that somebody was told, by what they belong to: a touch is told with the version that it found.
type Promises<'a> = BTreeMap<(&'a Key, Incarnation, Version), Stamp>;

/// Follows every session through its shard's log, and looks at those that expired.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let promises = promises(evidence);
    for key in evidence.cells.iter().flat_map(|cell| &cell.keys) {
        let Some(shard) = evidence.right(evidence.place_of(key)) else { continue };
        let records = shard.records(key, 0, shard.steps.len());
        let mut promised = 0;
        for pair in records.windows(2) {
            let [(_, Some(before)), (state, Some(after))] = pair else {
                promised = 0;
                continue;
            };
            if before.life != Life::Live {
                promised = 0;
                continue;
            }
            let told = promises.get(&(key, before.incarnation, before.version)).copied();
            promised = promised.max(told.unwrap_or(0));
            match after.life.get() {
                Life::Dead { at, expired: true, .. } if at + CLOCKS_APART_MS < promised => {
                    let early_ms = promised - at;
                    findings.report(format!("{key:?} expired {early_ms} ms before its user was told: {before:?}"));
                }
                Life::Dead { .. } if promised > 0 => findings.coverage.count("ends compared with what users were told"),
                Life::Dead { .. } => {}
                Life::Live if keeps_lifetime(&shard.steps[state - 1], key, before, after) => {}
                Life::Live => promised = 0,
            }
        }
    }
}

fn promises<'a>(evidence: &'a Evidence<'_>) -> Promises<'a> {
    let mut promises = Promises::new();
    for (.., command, outcome) in evidence.told() {
        if let Outcome::Written { incarnation, version, deadline } = outcome {
            let promised = promises.entry((&command.key, *incarnation, *version)).or_default();
            *promised = (*deadline).max(*promised);
        }
    }
    for (key, incarnation, version, deadline) in &evidence.book.promises {
        let promised = promises.entry((key, *incarnation, *version)).or_default();
        *promised = (*deadline).max(*promised);
    }
    promises
}

/// Whether a change has left the session's lifetime as it was: what was promised before holds.
fn keeps_lifetime(step: &Step, key: &Key, before: &Record, after: &Record) -> bool {
    let keeps = matches!(
        step.command.op,
        Op::HashSet { .. } | Op::HashIncrement { .. } | Op::Append { .. } | Op::Increment { .. } | Op::SetAdd { .. }
    );
    let same_session = before.incarnation == after.incarnation;
    same_session && (before.version == after.version || keeps && step.command.key == *key)
}
