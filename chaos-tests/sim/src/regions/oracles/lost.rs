//! Every write that was acknowledged is current, or replaced by a later one whose region knew of it, or was settled when its region
//! came back, which the journal shows where both sides had written.

use super::{Evidence, Findings};
use crate::{
    exemptions,
    regions::{
        areas::area,
        reference::{Change, Rank},
    },
};
use sojourn_core::{Key, Life, Op, Outcome, State, state::Conflict};
use std::collections::{BTreeMap, BTreeSet};

/// Follows each session back from what became of it.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let mut known: BTreeMap<&Key, BTreeSet<Rank>> = BTreeMap::new();
    // An entry also counts if it has expired since, or was lost with a forgotten region.
    let now = evidence.reference.shards.values().map(State::last_stamp).max().unwrap_or(0);
    let logged = evidence.reference.logged_conflicts.iter();
    let gone = logged.filter(|(region, deadline, _)| *deadline <= now || evidence.regions.is_gone(*region));
    let conflicts: Vec<Conflict> =
        evidence.reference.conflicts().chain(gone.map(|(.., entry)| entry.clone())).collect();
    for (number, _, command, outcome) in evidence.told() {
        let is_content = matches!(command.op, Op::Create { .. } | Op::Patch { .. } | Op::Set { .. });
        let is_written = matches!(outcome, Outcome::Written { .. } | Outcome::Done);
        if !is_content || !is_written || evidence.nature(&command.key).is_none() {
            continue;
        }
        let applied = evidence.reference.effective(command);
        let Some(rank) = applied.and_then(|applied| applied.rank) else { continue };
        let by = applied.and_then(|applied| applied.by.as_ref());
        if by.is_some_and(|by| evidence.is_lost_for_good(by)) && evidence.may_be_lost(command) {
            findings.coverage.exempt(exemptions::FORGOTTEN_WRITE);
            continue;
        }
        let known = known.entry(&command.key).or_insert_with(|| what_is_known(evidence, &command.key));
        if known.contains(&rank) {
            findings.coverage.count("acknowledged writes followed");
        } else if let Some(what) = lost_race(evidence, &conflicts, &command.key, rank) {
            findings.coverage.count(what);
        } else if lost_to_another_area(evidence, &command.key, rank) {
            findings.coverage.exempt(exemptions::RACE_BETWEEN_AREAS);
        } else {
            findings.report(format!(
                "call {number}: {:?} was acknowledged as {rank:?} of {:?}, which nobody knew who wrote later",
                command.op, command.key
            ));
        }
    }
}

/// What became of a write, if a region created or destroyed a later session under the id without having all of this one. The later
/// one wins: see "Exceptions" in `docs/reference/consistency.md`. A failover can start such a race for any id.
fn lost_race(evidence: &Evidence<'_>, conflicts: &[Conflict], key: &Key, rank: Rank) -> Option<&'static str> {
    let history = evidence.reference.history(key);
    let last = history.iter().rfind(|change| change.record.incarnation == rank.0)?;
    let later = || history.iter().filter(|change| change.record.incarnation > rank.0);
    later().find(|rival| rival.base < Some(last.rank()))?;
    let is_logged =
        |Conflict { key: of, mine, .. }: &Conflict| of == key && mine.incarnation == rank.0 && mine.version >= rank.1;
    if conflicts.iter().any(is_logged) {
        Some("losers of a race for an id in the conflict log")
    } else if later().any(|change| matches!(change.record.life.get(), Life::Dead { expired: false, .. })) {
        Some("losers of a race for an id that a later delete covers")
    } else {
        let replaced = evidence.reference.replaced.get(&(last.region, key.clone(), last.rank()))?;
        (last.record.deadline() <= *replaced).then_some("losers of a race for an id that had expired by then")
    }
}

/// Whether another area created a later session under the id without knowing of this write.
fn lost_to_another_area(evidence: &Evidence<'_>, key: &Key, rank: Rank) -> bool {
    let history = evidence.reference.history(key);
    let Some(last) = history.iter().rfind(|change| change.record.incarnation == rank.0) else { return false };
    let is_rival = |rival: &Change| {
        rival.record.incarnation > rank.0 && rival.base < Some(last.rank()) && area(rival.by.home) != area(last.by.home)
    };
    evidence.regions.plan.areas && evidence.is_contested(key) && history.iter().any(is_rival)
}

/// All writes of a session that are part of what became of it.
fn what_is_known(evidence: &Evidence<'_>, key: &Key) -> BTreeSet<Rank> {
    let history = evidence.reference.history(key).iter();
    let settled = evidence.reference.settlements.iter().flat_map(|settlement| &settlement.mine);
    let settled = settled.filter(|(of, _)| of == key).map(|(_, rank)| *rank);
    let overdue = evidence.reference.dropped.iter().filter(|dropped| dropped.is_overdue && dropped.key == *key);
    let overdue: Vec<_> = overdue.map(|dropped| dropped.incarnation).collect();
    // A successor does not store a version that is past its absolute deadline, and may end an earlier one instead.
    let is_outlived = |change: &Change| {
        let is_end = |end: &Change| end.record.incarnation == change.record.incarnation && !end.lives();
        let mut ends = evidence.reference.history(key).iter().filter(|end| is_end(end));
        ends.any(|end| change.record.absolute_deadline <= end.by.stamp) || evidence.has_expired_unlogged(change)
    };
    let ended = history
        .filter(|change| !change.lives() || overdue.contains(&change.record.incarnation) || is_outlived(change))
        .map(|change| change.rank());
    let last = evidence.records.iter().filter_map(|records| records.get(key));
    let last = last.map(|record| (record.incarnation, record.version));
    evidence.reference.leading_to(key, settled.chain(ended).chain(last))
}
