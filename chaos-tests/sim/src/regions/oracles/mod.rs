//! What must hold in a world of several regions: one promise a file.
//!
//! `agreement` and `recovery` are watched in each region while the run goes on, `converged` where it settles (see `settling`), the
//! others afterwards. None of them knows which bugs can be planted.

mod acknowledged;
mod acting;
mod anomalies;
mod cleared;
mod consistency;
mod converged;
mod counters;
mod cut;
mod destroyed;
mod dropped;
mod homes;
mod kept;
mod linearizable;
mod lost;
mod migrated;
mod missing;
mod moves;
mod orphans;
mod owners;
mod replicas;
mod residency;
pub mod revocations;
mod revoked;
mod seen;
mod tokens;
mod told;

use super::{
    Records, Regions,
    areas::area,
    hands::{By, Opening},
    history::{Asked, Call},
    reference::{self, Change, Rank, Reference},
    settling, story,
    workload::{Nature, Session},
};
use crate::{exemptions, ledger::Told, oracles::Findings, plan::Losses};
use sojourn_cluster::shards::staleness::STALE_MAX;
use sojourn_core::{Command, Key, NamespaceId, Op, Outcome, RegionId, State, minted_ids};
use std::{collections::BTreeMap, time::Duration};

/// How old a copy may be that answers. Clocks of nodes drift while it ages.
const COPY_AGE_MAX: Duration = STALE_MAX.saturating_add(Duration::from_millis(5));

/// How long a region may go on taking another one for lost that is back.
const NEWS_WITHIN: Duration = Duration::from_secs(2);

/// What the oracles look at when all is over.
pub struct Evidence<'a> {
    /// The regions, all their machines running.
    pub regions: &'a Regions,
    /// What clients asked and were told, in order.
    pub calls: Vec<Call>,
    /// What every region should be.
    pub reference: Reference,
    /// What every region has in the end.
    pub records: Vec<Records>,
    /// The sessions.
    pub sessions: BTreeMap<Key, Session>,
}

impl Evidence<'_> {
    /// The writes of which clients were told the outcome, each with its call and the number of that.
    pub fn told(&self) -> impl Iterator<Item = (usize, &Call, &Command, &Outcome)> {
        self.calls.iter().enumerate().filter_map(|(number, call)| match &call.asked {
            Asked::Write { command, told: Told::Outcomes(outcomes) } => {
                Some((number, call, &**command, outcomes.first()?))
            }
            _other => None,
        })
    }

    /// Whether what a client was told of a write may be missing where others act later. Not so where writes wait for other regions.
    pub fn may_be_lost(&self, command: &Command) -> bool {
        let Some(applied) = self.reference.acknowledged(command) else { return false };
        let is_logout = command.op == Op::Destroy && applied.outcome == Outcome::Count(1);
        // Reconciliation repeats the delete in another region, which has acknowledged nothing.
        let is_confirmed = |change: &Change| {
            !change.settled && Some(change.rank()) == applied.rank && self.confirms_logout(&command.key, change)
        };
        let is_durable = self.regions.plan.waits_for_others()
            || is_logout && self.reference.history(&command.key).iter().any(is_confirmed);
        !is_durable && applied.by.as_ref().is_some_and(|by| self.reference.hands.is_cut(by))
    }

    /// Whether a region ordered something that it never replicated or reconciled, because it was lost for good.
    pub fn is_lost_for_good(&self, by: &By) -> bool {
        let hands = &self.reference.hands;
        self.regions.is_gone(usize::from(by.region.0)) && hands.is_cut(by) && hands.reconciled_at(by).is_none()
    }

    /// Whether a session has reached its absolute deadline, and its primary was lost for good before it could log that.
    pub fn has_expired_unlogged(&self, change: &Change) -> bool {
        let now = self.reference.shards.values().map(State::last_stamp).max().unwrap_or(0);
        change.lives()
            && change.record.absolute_deadline <= now
            && self.regions.is_gone(usize::from(change.by.region.0))
    }

    /// When a write that a failover left behind was reconciled, if it ever was. A region reconciles only its last version of a key,
    /// with that version's home region: another one, if it has reused the id.
    pub fn reconciled_at(&self, key: &Key, by: &By) -> Option<Duration> {
        let hands = &self.reference.hands;
        let own = hands.reconciled_at(by)?;
        let is_reuse = |later: &&Change| {
            let is_before_reconciliation = later.by.region == by.region && (by.at..own).contains(&later.by.at);
            let is_new_session = later.record.incarnation.stamp >= by.stamp && later.by.home != by.home;
            is_before_reconciliation && is_new_session && !later.settled && hands.is_cut(&later.by)
        };
        let mut reuses = self.reference.history(key).iter().filter(is_reuse);
        reuses.try_fold(own, |at, later| Some(at.max(hands.reconciled_at(&later.by)?)))
    }

    /// Whether a version of a session may have been missing during a read: a failover had left it behind, and it was not reconciled
    /// yet. See "What a failover can undo" in `docs/guarantees.md`. A second failover can undo the reconciliation too.
    pub fn is_undone(&self, call: &Call, key: &Key, rank: Rank) -> bool {
        let hands = &self.reference.hands;
        let is_missing = |by: &By| {
            let is_fenced = hands.fenced_at(by).zip(call.ended).is_some_and(|(fenced, ended)| fenced <= ended.at);
            let is_reconciled = self.reconciled_at(key, by).is_some_and(|at| at + COPY_AGE_MAX < call.invoked.at);
            hands.is_cut(by) && is_fenced && !is_reconciled
        };
        let mut history = self.reference.history(key).iter();
        self.reference.is_change_cut(key, rank) && history.any(|change| change.rank() == rank && is_missing(&change.by))
    }

    /// Whether the guarantees allow a read to show less than was acknowledged before, or nothing. Counts each use.
    pub fn excuses_old_read(&self, call: &Call, key: &Key, is_missing: bool, findings: &mut Findings) -> bool {
        if is_missing && self.may_be_revoked(call, key) {
            findings.coverage.count("reads of revoked sessions");
            return true;
        }
        let exemption = if is_missing && self.is_out_of_reach(call, key) {
            exemptions::UNREACHABLE_REGION
        } else if is_missing && self.is_only_in_fenced_region(call, key) {
            exemptions::FENCED_CREATOR
        } else if is_missing && self.is_only_in_silent_region(call, key) {
            exemptions::SILENT_CREATOR
        } else if self.is_split_brain(call, key) {
            exemptions::SPLIT_BRAIN
        } else {
            return false;
        };
        findings.coverage.exempt(exemption);
        true
    }

    /// Whether the region that created a session was fenced by the end of a read, and no other had the session when it began. If
    /// that region is back before a successor is named, nothing is left behind, so [`Self::is_undone`] does not cover this.
    fn is_only_in_fenced_region(&self, call: &Call, key: &Key) -> bool {
        let fenced =
            self.reference.history(key).first().and_then(|created| self.reference.hands.fenced_at(&created.by));
        let mut arrivals =
            (0..self.regions.all.len()).filter_map(|region| self.reference.arrivals.get(&(region, key.clone())));
        !self.regions.plan.waits_for_others()
            && fenced.zip(call.ended).is_some_and(|(fenced, ended)| fenced <= ended.at)
            && arrivals.all(|arrived| call.invoked.at < *arrived)
    }

    /// Whether a read may have been answered from the data of a primary that was failed over by force, or kept serving, and did not know
    /// it yet: see "Split brain" in `docs/guarantees.md`. That ends once the reading region has logged the failover.
    fn is_split_brain(&self, call: &Call, key: &Key) -> bool {
        let (reference, here) = (&self.reference, self.regions.all[call.region].seat.region);
        let is_unaware = |region: RegionId, Opening { home, epoch, .. }: &Opening| {
            let heard = reference.promised.range((region, *home, *epoch)..=(region, *home, u32::MAX)).next();
            heard.is_none_or(|(_, heard)| call.invoked.at < *heard + COPY_AGE_MAX)
        };
        let concerns_key = |opening: &&Opening| {
            let mut history = reference.history(key).iter();
            // The former primary also answers for the ids that were minted for it.
            minted_ids::stated(key.id()).is_some_and(|minted| minted.region == opening.home)
                || history.any(|change| change.by.home == opening.home || change.record.home == opening.home)
        };
        let has_begun = |opening: &&Opening| call.ended.is_some_and(|ended| opening.at <= ended.at);
        let mut openings = reference.hands.openings.iter().filter(has_begun).filter(concerns_key);
        let needs_no_lease = |region: &&RegionId| {
            let since = call.invoked.at.saturating_sub(consistency::KEY_LEASE);
            let is_geo = self.regions.plan.waits_for_others() && key.namespace() == NamespaceId(0);
            self.regions.plan.losses() == Losses::Person
                || !is_geo && call.ended.is_some_and(|ended| self.was_isolated(**region, since, ended.at))
        };
        openings.any(|opening| {
            let mut given_up = opening.former.difference(&opening.answered).filter(needs_no_lease);
            is_unaware(here, opening) && given_up.any(|region| is_unaware(*region, opening))
        })
    }

    /// Whether a revocation that covers the session had been asked for when the read was answered.
    pub fn may_be_revoked(&self, call: &Call, key: &Key) -> bool {
        let Some(owner) = self.reference.history(key).iter().find_map(|change| change.record.owner.as_deref()) else {
            return false;
        };
        let mut earlier = self.calls.iter().filter(|other| call.ended.is_some_and(|ended| other.invoked < ended));
        earlier.any(|other| matches!(&other.asked, Asked::Revoke { user, epoch } if *user == owner.user && *epoch > owner.revocation_epoch))
    }

    /// Whether a read of an id that a client chose was answered while a region that ordered the session could not be asked.
    pub fn is_out_of_reach(&self, call: &Call, key: &Key) -> bool {
        let (Some(answered), here) = (call.ended, self.regions.all[call.region].seat.region) else { return false };
        if self.is_hidden(key, here, call.invoked.at, answered.at) {
            return true;
        }
        let (Some(Nature::Fresh) | None) = self.nature(key) else { return false };
        let changes = self.reference.history(key).iter();
        let mut regions = changes.flat_map(|change| [change.by.region, change.record.home]);
        regions.any(|there| there != here && self.regions.contacts.were_apart(here, there, answered.at))
    }

    /// Whether a session under an id that a client chose was at home in another area than that of `here`, in a region that could not
    /// be asked at some time from `from` to `to`. No copy shows then that the id is in use.
    fn is_hidden(&self, key: &Key, here: RegionId, from: Duration, to: Duration) -> bool {
        self.homes_in_other_areas(key, here, to).any(|home| self.is_unreachable(home, here, from, to))
    }

    /// The regions outside the area of `here` that have had a session under an id that a client chose, up to `to`.
    fn homes_in_other_areas(&self, key: &Key, here: RegionId, to: Duration) -> impl Iterator<Item = RegionId> {
        let applies = self.regions.plan.areas && !matches!(self.nature(key), Some(Nature::Minted | Nature::Owned));
        let changes = self.reference.history(key).iter().filter(move |change| applies && change.by.at <= to);
        let homes = changes.flat_map(|change| [change.record.home, change.by.region]);
        homes.filter(move |home| area(*home) != area(here))
    }

    /// Whether `here` could not ask for the pinned sessions of a home region at some time from `from` to `to`.
    pub fn is_unreachable(&self, home: RegionId, here: RegionId, from: Duration, to: Duration) -> bool {
        let regions = self.regions.all.iter().map(|world| world.seat.region);
        let is_closed =
            regions.filter(|region| area(*region) == area(home)).all(|region| self.is_failed_over(region, from, to));
        is_closed || self.regions.contacts.were_apart(here, home, to)
    }

    /// Whether a region was not its own primary at some time from `from` to `to`, while sessions were pinned.
    pub fn is_failed_over(&self, region: RegionId, from: Duration, to: Duration) -> bool {
        let mut absences = self.reference.hands.absences.iter().filter(|(of, since, _)| *of == region && *since <= to);
        absences.any(|(.., until)| until.is_none_or(|until| from < until + NEWS_WITHIN))
    }

    /// Whether several sessions may live under an id at once: regions create it at the same time, or one did so while the session
    /// that there was could not be found in its area.
    pub fn is_contested(&self, key: &Key) -> bool {
        let histories =
            self.reference.history(key).chunk_by(|one, next| one.record.incarnation == next.record.incarnation);
        let is_blind = |Change { by, record, settled, .. }: &Change| {
            // A creation that a failover missed appears in the history only where and when it was reconciled.
            let age = Duration::from_millis(by.stamp.saturating_sub(record.incarnation.stamp));
            let (creator, at) =
                if *settled { (record.incarnation.region, by.at.saturating_sub(age)) } else { (by.region, by.at) };
            let since = at.saturating_sub(NEWS_WITHIN);
            // A region that serves in isolation does not wait until the other areas count as lost.
            let is_isolated = !self.regions.plan.waits_for_others() && self.was_isolated(creator, since, at);
            self.is_hidden(key, creator, since, at)
                || is_isolated && self.homes_in_other_areas(key, creator, at).next().is_some()
        };
        matches!(self.nature(key), Some(Nature::Contested | Nature::Brief))
            || histories.skip(1).any(|of_one| is_blind(&of_one[0]))
    }

    /// What happens to a session.
    pub fn nature(&self, key: &Key) -> Option<Nature> {
        self.sessions.get(key).map(|session| session.nature)
    }
}

type Oracle = fn(&Evidence<'_>, &mut Findings);

const ALL: [(&str, Oracle); 24] = [
    ("converged", converged::check),
    ("replicas", replicas::check),
    ("acknowledged", acknowledged::check),
    ("acting", acting::check),
    ("cleared", cleared::check),
    ("counters", counters::check),
    ("cut", cut::check),
    ("destroyed", destroyed::check),
    ("dropped", dropped::check),
    ("homes", homes::check),
    ("kept", kept::check),
    ("linearizable", linearizable::check),
    ("lost", lost::check),
    ("migrated", migrated::check),
    ("missing", missing::check),
    ("moves", moves::check),
    ("orphans", orphans::check),
    ("owners", owners::check),
    ("residency", residency::check),
    ("revocations", revocations::check),
    ("revoked", revoked::check),
    ("seen", seen::check),
    ("told", told::check),
    ("tokens", tokens::check),
];

/// Asks all oracles.
pub fn audit(regions: &Regions) -> Findings {
    let reference = match reference::replay(regions) {
        Ok(reference) => reference,
        Err(what) => return Findings::of_disagreement(what),
    };
    let sessions = regions.catalog.all().into_iter().map(|session| (session.key.clone(), session)).collect();
    let records = regions.all.iter().map(|world| settling::records(world)).collect();
    let evidence = Evidence { regions, calls: regions.history.calls.lock().clone(), reference, records, sessions };
    let mut findings = Findings::default();
    for (oracle, check) in ALL {
        findings.oracle = oracle;
        check(&evidence, &mut findings);
    }
    story::print(regions, &findings.found);
    findings.coverage.merge(&evidence.reference.coverage);
    findings
}
