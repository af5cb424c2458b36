//! Destroyed means destroyed: what a client knows to be gone is never seen again.

use super::{Evidence, Findings};
use sojourn_core::{Incarnation, Key, Op, Outcome};
use std::collections::BTreeMap;

/// Looks for reads of an incarnation that was seen, then destroyed, all before the read began.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let mut seen: BTreeMap<&Key, Vec<(u64, Incarnation)>> = BTreeMap::new();
    for (_, call, key, view) in evidence.found() {
        seen.entry(key).or_default().extend(call.ended.map(|ended| (ended, view.incarnation)));
    }
    let mut gone: BTreeMap<&Key, Vec<(u64, Incarnation)>> = BTreeMap::new();
    for (_, call, command, outcome) in evidence.told() {
        let destroyed = match command.op {
            Op::Destroy => *outcome == Outcome::Count(1),
            Op::GetDelete => matches!(outcome, Outcome::Bytes(_)),
            _ => false,
        };
        let before = seen.get(&command.key).into_iter().flatten().filter(|(seen, _)| *seen < call.invoked);
        if let (true, Some(ended), Some(last)) =
            (destroyed, call.ended, before.map(|(_, incarnation)| *incarnation).max())
        {
            gone.entry(&command.key).or_default().push((ended, last));
            findings.coverage.count("sessions seen and destroyed");
        }
    }
    for (number, call, key, view) in evidence.found() {
        let mut destroys = gone.get(key).into_iter().flatten();
        if let Some((_, last)) = destroys.find(|(ended, last)| *ended < call.invoked && view.incarnation <= *last) {
            findings.report(format!("call {number}: read {view:?} after {last:?} under this id was destroyed"));
        }
    }
}
