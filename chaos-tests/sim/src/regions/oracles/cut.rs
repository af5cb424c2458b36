//! The cut that is reported when others begin to act covers all that is missing: whatever a region had ordered up to there, those who
//! act next hold. Nothing is missing of those that answered, neither their own writes nor those that they had received.
//!
//! A session that has changed its home may also be missing by the cut of the other home: a region that acted for both may have answered
//! for one of them only. And it may come later if what is held of it has a home that another region acts for: requests go there, and
//! that region says where the session has gone. Nor is what stays in another area than that of whoever acts.

use super::{Evidence, Findings};
use crate::regions::{
    areas::area,
    hands::Opening,
    reference::{Assumed, Change},
};
use sojourn_core::{Key, Life};
use std::collections::BTreeMap;

/// Compares what whoever began to act held with what had been ordered before.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    for opening in evidence.reference.hands.openings.iter().filter(|opening| !opening.is_closed()) {
        let assumed = evidence.reference.assumed.iter();
        let assumed = assumed.filter(|assumed| (assumed.by.home, assumed.by.epoch) == (opening.home, opening.epoch));
        for assumed in assumed {
            check_shard(evidence, findings, opening, assumed);
        }
    }
}

fn check_shard(evidence: &Evidence<'_>, findings: &mut Findings, opening: &Opening, assumed: &Assumed) {
    let is_ours = |key: &Key| assumed.served.contains(key.slot());
    let mut missing = 0;
    for (key, history) in evidence.reference.histories.iter().filter(|(key, _)| is_ours(key)) {
        let theirs = history.iter().filter(|change| {
            let by = &change.by;
            !change.settled && by.home == opening.home && by.epoch < opening.epoch && by.region != assumed.by.region
        });
        let mut reported: BTreeMap<_, &Change> = BTreeMap::new();
        for change in theirs {
            let is_cut_elsewhere = |other: &Change| {
                let is_theirs = other.by.region == change.by.region && other.by.home != opening.home;
                is_theirs && other.rank() < change.rank() && evidence.reference.hands.is_cut(&other.by)
            };
            if (opening.may_lack(&change.by) && !is_at_reporter(evidence, opening, key, change))
                || (change.record.version.home_epoch > 0 && history.iter().any(is_cut_elsewhere))
            {
                missing += u64::from(lacks(assumed, key, change));
            } else {
                reported.insert(change.by.region, change);
            }
        }
        let has_left = |change: &Change| {
            let mut later =
                history.iter().filter(|later| later.rank() >= change.rank() && later.by.at <= assumed.by.at);
            opening.stays && later.any(|later| area(later.record.home) != area(opening.home))
        };
        let lacking = reported.values().find(|change| {
            lacks(assumed, key, change) && !has_left(change) && !may_be_gone(assumed, (key, history), change)
        });
        if let Some(change) = lacking {
            findings.report(format!(
                "{key:?}: {:?} began to act with {:?} and without {:?} ({:?}) of {:?}, which is no more than the cut {:?}",
                assumed.by,
                assumed.held.get(key),
                change.rank(),
                change.record.life,
                change.by,
                opening.cut.get(&(change.by.region, change.by.shard))
            ));
        }
    }
    findings.coverage.add("changes beyond a cut", missing);
}

/// Whether a region that answered had received a change by then. One of another area has evicted it, or never tells of it.
fn is_at_reporter(evidence: &Evidence<'_>, opening: &Opening, key: &Key, change: &Change) -> bool {
    let reference = &evidence.reference;
    let mut received = reference.received.get(&(key.clone(), change.rank())).into_iter().flatten();
    received.any(|(region, at)| {
        let promised = reference.promised.get(&(*region, opening.home, opening.epoch));
        let may_hold = !evidence.regions.plan.areas || area(*region) == area(opening.home);
        may_hold && opening.answered.contains(region) && promised.is_some_and(|promised| at < promised)
    })
}

fn lacks(assumed: &Assumed, key: &Key, change: &Change) -> bool {
    assumed.held.get(key).is_none_or(|(held, _)| *held < change.rank())
}

/// Whether the change need not be there: the session had ended, and its tombstone may have gone by then; or its absolute deadline has
/// passed, and it is not taken in any more; or it is held as a session of another home; or it only moves a tombstone.
fn may_be_gone(assumed: &Assumed, (key, history): (&Key, &[Change]), change: &Change) -> bool {
    let ends =
        |end: &Change| end.rank() >= change.rank() && end.record.life != Life::Live && end.by.at <= assumed.by.at;
    let is_forgotten = !assumed.held.contains_key(key) && history.iter().any(ends);
    let is_foreign = |(_, home): &(_, _)| *home != assumed.by.home && *home != assumed.by.region;
    let is_held_end = |end: &Change| {
        let is_held = assumed.held.get(key).is_some_and(|(held, _)| *held == end.rank());
        is_held && end.record.life != Life::Live && end.record.incarnation == change.record.incarnation
    };
    let is_tombstone_move = change.record.life != Life::Live && history.iter().any(is_held_end);
    is_forgotten
        || is_tombstone_move
        || assumed.held.get(key).is_some_and(is_foreign)
        || change.record.absolute_deadline <= assumed.by.stamp
}
