//! Destroyed means destroyed, in every region: whoever destroys a session sees it no more, other regions show it no longer than a copy
//! may answer, and in the end nobody has it, nor another one that was created before under its id. What a region that was lost had destroyed is seen until it comes back, but not after that.
//! In `strong` no region shows it after the reply, and a confirmed logout survives a failover.

use super::{COPY_AGE_MAX, Evidence, Findings};
use crate::{
    exemptions,
    regions::{
        history::{Asked, Moment},
        reference::Applied,
    },
};
use sojourn_core::{Incarnation, Key, Life, Op, Outcome, Stamp};
use std::{collections::BTreeMap, time::Duration};

/// Looks for sessions that were destroyed and are seen again.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let mut gone: BTreeMap<(&Key, Incarnation), (usize, Moment)> = BTreeMap::new();
    // Destroys that a failover may have undone, with the time at which they were reconciled.
    let mut cut: BTreeMap<(&Key, Incarnation), Duration> = BTreeMap::new();
    let mut last: BTreeMap<&Key, Stamp> = BTreeMap::new();
    for (_, call, command, outcome) in evidence.told() {
        let (Op::Destroy, Outcome::Count(1), Some(ended)) = (&command.op, outcome, call.ended) else { continue };
        let applied = evidence.reference.acknowledged(command);
        let by = applied.and_then(|applied| applied.by.as_ref());
        if by.is_some_and(|by| evidence.is_lost_for_good(by)) && evidence.may_be_lost(command) {
            findings.coverage.exempt(exemptions::FORGOTTEN_LOGOUT);
            continue;
        }
        if let Some((incarnation, stamp)) =
            applied.and_then(|applied| destroyed_by(applied, evidence.reference.applied(command)))
        {
            let last = last.entry(&command.key).or_default();
            *last = stamp.max(*last);
            gone.entry((&command.key, incarnation)).or_insert((call.region, ended));
            if evidence.may_be_lost(command) {
                let reconciled = by.and_then(|by| evidence.reconciled_at(&command.key, by));
                cut.insert((&command.key, incarnation), reconciled.unwrap_or(Duration::MAX));
                findings.coverage.count("sessions destroyed beyond a cut");
            }
            findings.coverage.count("sessions destroyed");
        }
    }
    for (number, call) in evidence.calls.iter().enumerate() {
        let Asked::Read { key, answer: Some(Some(view)), .. } = &call.asked else { continue };
        let session = (key, view.incarnation);
        let Some((region, ended)) = gone.get(&session) else { continue };
        let known = (*region == call.region || evidence.is_strong(call)) && call.invoked.tick > ended.tick;
        if !known && call.invoked.at <= ended.at + COPY_AGE_MAX {
            continue;
        }
        if cut.get(&session).is_some_and(|reconciled| call.invoked.at <= reconciled.saturating_add(COPY_AGE_MAX)) {
            findings.coverage.exempt(exemptions::UNRECONCILED_LOGOUT);
        } else if !evidence.excuses_old_read(call, key, false, findings) {
            findings.report(format!(
                "call {number} in region {}: read {view:?}, which was destroyed through region {region} at {:?}",
                call.region, ended.at
            ));
        }
    }
    for (region, records) in evidence.records.iter().enumerate() {
        for (key, record) in records.iter().filter(|(_, record)| record.life == Life::Live) {
            let before = last.get(key).is_some_and(|destroyed| record.incarnation.stamp < *destroyed);
            if before || gone.contains_key(&(key, record.incarnation)) {
                findings.report(format!("region {region} has {record:?} of {key:?} in the end, which was destroyed"));
            }
        }
    }
}

/// The session that a request has destroyed, and when. A successor that only repeats the answer may find a later session there.
fn destroyed_by(effective: &Applied, all: &[Applied]) -> Option<(Incarnation, Stamp)> {
    let applied = std::iter::once(effective).chain(all).find(|applied| applied.has_changed).unwrap_or(effective);
    Some((applied.found?, applied.stamp))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::RegionId;

    #[test]
    fn a_repeated_answer_destroys_no_later_session() {
        let session = |stamp| Incarnation { stamp, region: RegionId(0) };
        let applied = |found, stamp, has_changed| Applied {
            region: 0,
            at: Duration::ZERO,
            outcome: Outcome::Count(1),
            found: Some(session(found)),
            has_changed,
            stamp,
            rank: None,
            by: None,
        };
        let repeated = [applied(1, 2, true), applied(3, 4, false)];
        assert_eq!(destroyed_by(&repeated[1], &repeated), Some((session(1), 2)));
        let applied_again = [applied(1, 2, true), applied(3, 4, true)];
        assert_eq!(destroyed_by(&applied_again[1], &applied_again), Some((session(3), 4)));
    }
}
