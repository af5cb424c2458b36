//! What clients of a region see goes forward: what the region has written through whatever region, what it has read before, and what
//! anybody was told before a copy may be too old. At home, and everywhere in `strong`, what anybody was told.
//!
//! A session that only a region out of reach has may seem to be missing: see `missing`. And a region without a lease that a person has given
//! up goes on answering until it hears of that, which is why `--force` is for regions that are down.

use super::{
    super::{
        history::{Asked, Call, Moment},
        reference::{Change, Rank},
    },
    COPY_AGE_MAX, Evidence, Findings,
};
use crate::{exemptions, ledger::Told};
use sojourn_core::{Key, Outcome, View};
use std::collections::BTreeMap;

/// Something that somebody knew of a session.
struct Known {
    region: usize,
    since: Moment,
    rank: Rank,
    read: bool,
    /// Whether no failover may undo it.
    is_durable: bool,
}

/// Compares each read with all that was known before it.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let mut known: BTreeMap<&Key, Vec<Known>> = BTreeMap::new();
    for call in &evidence.calls {
        let (Some(since), region) = (call.ended, call.region) else { continue };
        let (key, rank, read, is_durable) = match &call.asked {
            Asked::Write { command, told: Told::Outcomes(outcomes) } => {
                let refused = matches!(outcomes.first(), Some(Outcome::Refused(_)));
                let rank = evidence.reference.acknowledged(command).and_then(|applied| applied.rank);
                (&command.key, rank.filter(|_| !refused), false, !evidence.may_be_lost(command))
            }
            Asked::Read { key, answer: Some(Some(view)), .. } => {
                (key, Some((view.incarnation, view.version)), true, false)
            }
            _ => continue,
        };
        if let Some(rank) = rank {
            known.entry(key).or_default().push(Known { region, since, rank, read, is_durable });
        }
    }
    for (number, call) in evidence.calls.iter().enumerate() {
        let Asked::Read { key, token, answer: Some(answer) } = &call.asked else { continue };
        let Some(known) = known.get(key) else { continue };
        let home = primary_during(evidence, key, call);
        // Sessions that several regions create at once are merged later, so each is compared only with itself.
        let is_contested = evidence.is_contested(key);
        let is_same = |known: &&Known| answer.as_ref().is_some_and(|view| view.incarnation == known.rank.0);
        let is_strong = evidence.is_strong(call);
        let binding = known.iter().filter(|known| !is_contested || is_same(known)).filter(|known| {
            let before = known.since.tick < call.invoked.tick;
            let old = known.since.at + COPY_AGE_MAX < call.invoked.at;
            // A copy that shows what a client has seen answers it, whatever others of its region know.
            let ours = known.region == call.region && token.is_none();
            before && (is_strong || ours || home == Some(call.region) || old)
        });
        let mut binding = binding.peekable();
        if binding.peek().is_none() {
            continue;
        }
        let missed = binding.filter(|known| evidence.reference.is_behind(key, answer.as_deref(), known.rank));
        let revived_over = answer.as_deref().and_then(|view| undone_logout(evidence, call, key, view));
        let (undone, missed): (Vec<_>, Vec<_>) = missed.partition(|known| {
            let reuses_id = revived_over.is_some_and(|logout| known.rank.0 > logout.0);
            reuses_id || !known.is_durable && evidence.is_undone(call, key, known.rank)
        });
        if !undone.is_empty() {
            findings.coverage.exempt(exemptions::UNRECONCILED_WRITE);
        }
        if let Some(floor) = missed.into_iter().max_by_key(|known| known.rank)
            && !evidence.excuses_old_read(call, key, answer.is_none(), findings)
        {
            let how = if floor.read { "seen" } else { "written" };
            findings.report(format!(
                "call {number} in region {} at {:?}: read {answer:?} of {key:?} (home {home:?}) after {:?} was {how} through \
                 region {} at {:?}",
                call.region, call.invoked.at, floor.rank, floor.region, floor.since.at
            ));
        }
        findings.coverage.add("reads abroad judged as strong", u64::from(is_strong && home != Some(call.region)));
        findings.coverage.count(if home == Some(call.region) { "reads at home judged" } else { "reads abroad judged" });
    }
}

/// The logout of the session that was read, if a failover had undone it then. That session hides a later one with its id, although
/// the later one may have another home region, which lost nothing.
fn undone_logout(evidence: &Evidence<'_>, call: &Call, key: &Key, view: &View) -> Option<Rank> {
    let ends_it = |change: &&Change| !change.lives() && change.base.is_some_and(|base| base.0 == view.incarnation);
    let mut logouts = evidence.reference.history(key).iter().filter(ends_it).map(Change::rank);
    logouts.find(|rank| !evidence.regions.plan.waits_for_others() && evidence.is_undone(call, key, *rank))
}

/// The region that was the session's primary from the beginning of a read to its end, if one was.
fn primary_during(evidence: &Evidence<'_>, key: &Key, call: &Call) -> Option<usize> {
    let ended = call.ended?.at;
    let changes = || evidence.reference.history(key).iter().filter(|change| change.by.at <= ended && !change.settled);
    let last = changes().rfind(|change| change.by.at < call.invoked.at)?;
    let is_fenced = evidence.reference.hands.fenced_at(&last.by).is_some_and(|fenced| fenced <= ended);
    let leaves = |change: &Change| change.releases() || change.record.is_frozen() || change.region != last.region;
    (!is_fenced && !changes().any(|change| change.rank() >= last.rank() && leaves(change))).then_some(last.region)
}
