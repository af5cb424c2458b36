//! What a region had acknowledged and others did not have is not dropped silently, whether the sessions were its own or of a home that
//! it acted for: when it comes back, each session that it changed after the cut is settled once, the counts that are reported add up,
//! and where both sides wrote both values are in the journal.
//!
//! The cut is a bound, so not all that lies beyond it has to be settled. Not a tombstone that the region has dropped, which all regions
//! had. Nor a write that another region had after all when it began to act. Nor a session that it gave away, if another region went on
//! from there, or if it was settled for its new home. And a region that has not heard yet that its report was agreed on settles once
//! more; what has come to it meanwhile is not in the report. Nothing is settled of sessions that nobody else may hold.

use super::{Evidence, Findings};
use crate::regions::{
    hands::{By, Reconciled},
    reference::{Change, Rank, Settlement},
};
use sojourn_core::{Key, RegionId, reconciliation::Tally};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Compares what was changed after each cut with what was settled.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let conflicts = evidence.reference.conflicts();
    let conflicts: BTreeSet<_> =
        conflicts.map(|entry| (entry.key, (entry.mine.incarnation, entry.mine.version))).collect();
    for reconciled in &evidence.reference.hands.reconciled {
        check_return(evidence, findings, reconciled, &conflicts);
    }
}

fn check_return(
    evidence: &Evidence<'_>,
    findings: &mut Findings,
    reconciled: &Reconciled,
    conflicts: &BTreeSet<(Key, Rank)>,
) {
    let Reconciled { by, home, epoch, orphans: reported, .. } = reconciled;
    let settlements = evidence.reference.settlements.iter();
    let settled: BTreeMap<(u64, u64), &Settlement> = settlements
        .filter(|settlement| (settlement.by, settlement.home, settlement.epoch) == (*by, *home, *epoch))
        .filter(|settlement| settlement.at <= reconciled.at)
        .map(|settlement| (settlement.request, settlement))
        .collect();
    let sum = total(settled.values());
    // A second round may have begun before the report of the first was agreed on, and may have found more.
    let first_at = |request| {
        evidence.reference.settlements.iter().find(|settlement| settlement.request == request).map(|first| first.at)
    };
    let sum_until =
        |last: &Settlement| total(settled.values().filter(|it| first_at(it.request) <= first_at(last.request)));
    // An empty first round leaves no settlement. The second may then find only what the primary has already.
    let was_empty = *reported == Tally::default() && Tally { already_applied: 0, ..sum } == *reported;
    let is_first_round = was_empty || settled.values().any(|last| sum_until(last) == *reported);
    // A round that began under an earlier epoch has another origin, and its report is refused.
    let sum_of = |origin| total(settled.values().filter(|settlement| settlement.request.0 == origin));
    let last = settled.values().max_by_key(|settlement| settlement.at);
    let is_last_round = last.is_some_and(|last| sum_of(last.request.0) == *reported);
    // A request can have a move reconciled that the successor has committed too. If the new home region then sends that very record,
    // the round no longer finds it.
    let moves = settled.values().filter(|settlement| settlement.mine.iter().all(|(_, rank)| rank.1.home_epoch > 0));
    let known_moves: u64 = moves.map(|settlement| settlement.tally.already_applied).sum();
    let lacks_known_moves =
        (1..=known_moves).any(|known| Tally { already_applied: reported.already_applied + known, ..*reported } == sum);
    if sum != *reported && !is_first_round && !is_last_round && !lacks_known_moves {
        let (by, home) = (by.0, home.0);
        findings.report(format!(
            "region {by} reports {reported:?} of region {home} for epoch {epoch}, settled were {sum:?}"
        ));
    }
    // A region that left again before it took over has settled in several returns what it wrote when it last did.
    let acted = evidence.reference.hands.last_acted(*by, *home, *epoch).unwrap_or(0);
    let since_acted = evidence.reference.settlements.iter().filter(|settlement| {
        (settlement.by, settlement.home) == (*by, *home) && (acted + 1..=*epoch).contains(&settlement.epoch)
    });
    let mut looked_at: BTreeMap<&Key, BTreeSet<Rank>> = BTreeMap::new();
    for (key, rank) in since_acted.flat_map(|settlement| &settlement.mine) {
        looked_at.entry(key).or_default().insert(*rank);
    }
    let cut = written_after(evidence, reconciled);
    for (key, change) in &cut {
        // What it gave away may have come back before it was lost. Then that is settled, and has the earlier writes in it.
        let looked_at = looked_at.get(key).into_iter().flatten().copied();
        let looked_at =
            looked_at.chain(change.releases().then(|| taken_over(evidence, key, *by)).into_iter().flatten());
        let looked_at = looked_at.chain(held_by_others(evidence, key, *by));
        if !evidence.reference.leading_to(key, looked_at).contains(&change.rank()) {
            findings.report(format!(
                "{key:?}: {:?} wrote {:?}, which others did not have when they began to act, and nobody settled it",
                change.by,
                change.rank()
            ));
        }
    }
    for settlement in settled.values().filter(|settlement| settlement.tally.journaled > 0) {
        let is_logged = |write: &(Key, Rank)| conflicts.contains(write);
        let was_replicated = |(key, rank): &(Key, Rank)| {
            evidence.reference.leading_to(key, held_by_others(evidence, key, *by)).contains(rank)
        };
        for (key, rank) in missing_conflicts(settlement, is_logged, was_replicated) {
            findings.report(format!("{key:?}: {rank:?} lost, or made others lose, and is not in the journal"));
        }
    }
    let Tally { already_applied, merged, fast_forwarded, journaled } = *reported;
    findings.coverage.count(if by == home { "returns settled" } else { "writes for other homes settled" });
    findings.coverage.add("orphans applied already", already_applied);
    findings.coverage.add("orphans merged", merged);
    findings.coverage.add("orphans that went on", fast_forwarded);
    findings.coverage.add("orphans in the journal", journaled);
    findings.coverage.add("sessions changed beyond a cut", cut.len() as u64);
}

/// The writes of a settlement with a conflict that the conflict log lacks. Transactions link keys into one settlement. A write needs no
/// entry if the successor had it already, or if it applied: a delete always may, and others only if none of their group has lost.
fn missing_conflicts(
    Settlement { mine, applied, tally, .. }: &Settlement,
    is_logged: impl Fn(&(Key, Rank)) -> bool,
    was_replicated: impl Fn(&(Key, Rank)) -> bool,
) -> Vec<(Key, Rank)> {
    let mut missing = Vec::from_iter(mine.iter().filter(|write| !is_logged(write)).cloned());
    let has_won = mine.iter().all(|write| applied.contains_key(&write.0) || was_replicated(write));
    let may_apply = |(key, _): &(Key, Rank)| applied.get(key).is_some_and(|is_delete| has_won || *is_delete);
    if missing.iter().filter(|write| may_apply(write)).count() as u64 <= tally.merged + tally.fast_forwarded {
        missing.retain(|write| !may_apply(write));
    }
    if missing.len() as u64 <= tally.already_applied {
        missing.retain(|write| !was_replicated(write));
    }
    missing
}

/// The places of a session that others than `by` have written, or that it has settled for any home.
fn taken_over(evidence: &Evidence<'_>, key: &Key, by: RegionId) -> Vec<Rank> {
    let history = evidence.reference.history(key).iter();
    let written = history.filter(|change| change.by.region != by).map(Change::rank);
    let settled = evidence.reference.settlements.iter().filter(|settlement| settlement.by == by);
    let settled = settled.flat_map(|settlement| &settlement.mine).filter(|(of, _)| of == key);
    written.chain(settled.map(|(_, rank)| *rank)).collect()
}

/// The places of a session that others than `by` have begun to act with.
fn held_by_others<'a>(evidence: &'a Evidence<'_>, key: &'a Key, by: RegionId) -> impl Iterator<Item = Rank> + 'a {
    let others = evidence.reference.assumed.iter().filter(move |assumed| assumed.by.region != by);
    others.filter_map(|assumed| assumed.held.get(key)).map(|(rank, _)| *rank)
}

/// The last of what a region changed of each session after the cut and before it heard of it.
fn written_after<'a>(evidence: &'a Evidence<'_>, reconciled: &Reconciled) -> BTreeMap<&'a Key, &'a Change> {
    let mut last: BTreeMap<&Key, &Change> = BTreeMap::new();
    let Reconciled { by, home, epoch, .. } = *reconciled;
    let acted = evidence.reference.hands.last_acted(by, home, epoch);
    let mut openings = evidence.reference.hands.openings.iter();
    if openings.any(|opening| (opening.home, opening.epoch) == (home, epoch) && opening.is_closed()) {
        return last;
    }
    let is_orphan =
        |of: &By| (of.region, of.home, Some(of.epoch)) == (by, home, acted) && of.is_beyond(&reconciled.cut);
    // Until it had heard of its loss, it merged what several regions had created at once, as ever.
    let promised = evidence.reference.promised.range((by, home, acted.unwrap_or(0) + 1)..=(by, home, epoch)).next();
    let heard_at = promised.map_or(Duration::ZERO, |(_, at)| *at);
    for (key, history) in &evidence.reference.histories {
        let is_merged = |change: &Change| {
            let later = |other: &Change| other.record.incarnation > change.record.incarnation && other.by.home != home;
            history.iter().any(|other| later(other) && other.by.at < heard_at)
        };
        let own = history.iter().filter(|change| !change.settled && is_orphan(&change.by));
        let own = own.filter(|change| !is_merged(change));
        let last_own = own.max_by_key(|change| change.rank());
        let last_own =
            last_own.filter(|change| !evidence.reference.collected.contains(&(by, key.clone(), change.rank())));
        if let Some(change) = last_own {
            last.insert(key, change);
        }
    }
    last
}

fn total<'a>(settlements: impl Iterator<Item = &'a &'a Settlement>) -> Tally {
    settlements.map(|settlement| settlement.tally).fold(Tally::default(), |sum, more| Tally {
        already_applied: sum.already_applied + more.already_applied,
        merged: sum.merged + more.merged,
        fast_forwarded: sum.fast_forwarded + more.fast_forwarded,
        journaled: sum.journaled + more.journaled,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{Incarnation, NamespaceId, Version};

    /// How many of the writes `a` and `b` are reported.
    fn reported(tally: Tally, logged: &str, replicated: &str, applied: &[(&str, bool)]) -> usize {
        let rank = (Incarnation { stamp: 1, region: RegionId(0) }, Version::default());
        let key = |id: &str| Key::new(NamespaceId(0), id.as_bytes()).unwrap();
        let applied = applied.iter().map(|(id, is_delete)| (key(id), *is_delete)).collect();
        let (by, at, mine) = (RegionId(0), Duration::ZERO, ["a", "b"].map(|id| (key(id), rank)).into());
        let settlement = Settlement { by, home: by, epoch: 1, request: (1, 1), at, mine, applied, tally };
        let is_in = |ids: &str, key: &Key| ids.as_bytes().contains(&key.id()[0]);
        missing_conflicts(&settlement, |(key, _)| is_in(logged, key), |(key, _)| is_in(replicated, key)).len()
    }

    #[test]
    fn only_a_write_that_had_replicated_or_applied_whole_and_was_counted_so_needs_no_conflict_entry() {
        let tally =
            |(already_applied, merged, journaled)| Tally { already_applied, merged, journaled, fast_forwarded: 0 };
        let [known, merged, lost] = [(1, 0, 1), (0, 1, 1), (0, 0, 2)].map(tally);
        assert_eq!([("a", "b"), ("a", ""), ("", "ab")].map(|it| reported(known, it.0, it.1, &[])), [0, 1, 2]);
        assert_eq!(reported(lost, "a", "b", &[]), 1);
        let applied = [&[("a", false), ("b", false)][..], &[("b", true)], &[("b", false)], &[]];
        assert_eq!(applied.map(|it| reported(merged, "a", "", it)), [0, 0, 1, 1], "won, a delete, torn, dropped");
        assert_eq!(reported(lost, "a", "", applied[0]), 1);
    }
}
