//! What somebody was told to be written is found in the end, in the session or in the journal, whoever was lost meanwhile.

use super::{Evidence, Findings, reference::fields};
use sojourn_core::{Fields, state::Conflict};

/// Looks for each value that nobody has replaced.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let states = || evidence.reference.shards.values();
    let conflicts: Vec<Conflict> = evidence.reference.conflicts().collect();
    for (key, value) in &*evidence.regions.history.values.lock() {
        let is_current = states().any(|state| fields(state, key).is_some_and(|fields| has(&fields, value)));
        let mut entries = conflicts.iter().filter(|conflict| conflict.key == *key);
        let is_in = |fields: &Option<Fields>| fields.as_ref().is_some_and(|fields| has(fields, value));
        let is_journaled = entries.any(|conflict| {
            is_in(&conflict.mine.fields) || conflict.theirs.as_ref().is_some_and(|theirs| is_in(&theirs.fields))
        });
        if !is_current && !is_journaled {
            let value = String::from_utf8_lossy(value);
            findings.report(format!("{key:?}: {value:?} was acknowledged, and is neither current nor in the journal"));
        }
        findings.coverage.count(if is_current { "values that stayed" } else { "values in the journal" });
    }
}

fn has(fields: &Fields, value: &[u8]) -> bool {
    fields.iter().any(|(_, other)| other == value)
}
