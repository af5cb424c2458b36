//! Settles the writes that a returned region made while others acted for it. The shard that now acts for the home
//! region does this, one page at a time.
//!
//! [`crate::reconciliation`] decides how each session is settled. The result is logged by the shard that acts and
//! sent to followers from there, even if another region orders the session's writes by now: copies that are merged
//! again agree on it. If both sides have written, both values go to the journal. An entry answers how many orphans it
//! settled in which way. A retry with the same request id gets the same answer, so nothing is counted twice.
//!
//! A region that returns by copy then drops all that it has, a few sessions with each entry, and copies what the others
//! have: see [`crate::control::WayBack`].

use super::{
    ENDED_PER_APPLY_MAX, Edition, Event, Receipt, State, Transaction,
    apply_context::ApplyContext,
    conflict_log::{Conflict, JOURNAL, Side},
    streams::told_as,
};
use crate::{
    Bug,
    command::{Op, Outcome, Refusal},
    expiry::Times,
    ids::{Key, RegionId, Stamp},
    reconciliation::{
        Orphan, Orphaned, Settled, Tally, has_shortened, retire, settle, was_used_after, with_later_uses,
    },
    session::{Life, Record},
    tombstones::Return,
};
use std::sync::Arc;

/// The maximum number of orphans that one entry settles.
pub const ORPHANS_PER_APPLY_MAX: usize = 512;

/// One entry settles no more orphans after this many bytes of fields.
pub const ORPHANS_BYTES_PER_APPLY_MAX: u64 = 4 << 20;

/// The fields of [`Op::Settle`] that say how its orphans are judged.
#[derive(Clone, Copy)]
pub(super) struct Terms {
    pub home: RegionId,
    pub epoch: u32,
    pub how: Return,
    pub is_contested: bool,
    pub is_unacknowledged: bool,
}

impl State {
    /// Why this shard cannot settle a region's writes: it does not act for the home region, or not yet. The region
    /// retries until it does.
    pub(super) fn settles_nothing(&self, op: &Op) -> Option<Refusal> {
        let Op::Settle { home, epoch, .. } = *op else { return None };
        let acts = self.acts_for(home).is_some_and(|acting| acting >= epoch);
        (!acts).then(|| Refusal::Fenced { home, epoch: self.promised(home) })
    }
}

impl ApplyContext<'_> {
    pub(super) fn settle_orphans(
        &mut self,
        Terms { home, epoch, how, is_contested, is_unacknowledged }: Terms,
        (transactions, orphans): (&[Transaction], &[Orphaned]),
        receipts: &[Receipt],
    ) -> Result<Outcome, Refusal> {
        let orphans = &orphans[..count_within_bounds(orphans)];
        if orphans.iter().any(|orphan| self.state.records.get(&orphan.key).is_some_and(|record| record.is_cold())) {
            return Err(Refusal::NotHere);
        }
        let is_revised = self.state.edition >= Edition::Format4;
        // Each key of a group may last have been written under another epoch.
        let epoch_after = |mine: &Record| {
            if transactions.is_empty() { epoch } else { epoch.min(mine.version.epoch.saturating_add(1)) }
        };
        let loses = |orphan: &Orphaned| {
            let epoch = epoch_after(&orphan.mine);
            self.collection_replaced_by(orphan, is_unacknowledged).is_some_and(|it| it.version.epoch >= epoch)
                || orphan.mine.life == Life::Live
                    && matches!(self.decide(orphan, how, epoch), Settled::Journaled { loser, .. } if loser == orphan.mine)
        };
        let is_rejected = !transactions.is_empty() && self.would_tear((transactions, orphans), epoch, loses);
        let mut tally = Tally::default();
        for orphan @ Orphaned { key, mine, .. } in orphans {
            self.supersede_stale_expiry(key, mine);
            let (mut current, epoch) = (self.state.records.get(key), epoch_after(mine));
            if let Some(current) = &current {
                self.note_renamed_logout(key, mine, current, epoch);
            }
            let mut settled = self.decide(orphan, how, epoch);
            let collection = self.collection_replaced_by(orphan, is_unacknowledged);
            let kept = match collection.filter(|it| is_rejected || it.version.epoch >= epoch) {
                Some(collection) => Some(self.keep_collection(key, &collection, mine)),
                None if is_rejected => self.reject(key, &settled, current.as_deref()),
                None => None,
            };
            if let Some(kept) = kept {
                let event = told_as(&kept);
                self.place_given(key, kept.clone(), event, home);
                (current, settled) =
                    (self.state.records.get(key), Settled::Journaled { record: Some(kept), loser: mine.clone() });
            }
            let settled = self.keeping_user_change(key, settled);
            tally.count(&settled);
            if matches!(settled, Settled::Journaled { .. }) {
                let (mine, theirs) = (Side::of(mine), current.as_deref().map(Side::of));
                self.journal(home, &Conflict { key: key.clone(), home, epoch, at: self.stamp, mine, theirs });
            }
            if let Some(record) = settled.record().filter(|record| current.as_deref() != Some(*record)) {
                // What follows from a return by copy is news to all other regions.
                let is_news = how == Return::Copy && is_revised;
                let record = if is_news { made_known(record, self.stamp) } else { record.clone() };
                let event = told_as(&record);
                self.place_given(key, record, event, home);
            }
            // Of two that have redeemed one code, only the one that was answered here may succeed.
            let was_taken = mine.life != Life::Live
                && current.as_ref().is_some_and(|it| it.life != Life::Live && it.version.epoch >= epoch);
            if !is_rejected && !was_taken && current.as_ref().is_none_or(|it| it.rank() != mine.rank()) {
                let own = receipts.iter().filter(|it| it.footprint.keys.iter().any(|(other, _)| other == key));
                self.state.accept_receipts(own.cloned().collect(), &[(key.clone(), mine.rank())].into());
            }
            if current.is_none() {
                self.clear_late_arrival(key);
            }
            // A frozen version that this shard lacked was never committed, so its move is void.
            let is_void = mine.is_frozen() && matches!(settled, Settled::FastForwarded { .. });
            if is_void || is_contested && !mine.is_frozen() {
                self.adopt_write(key, mine);
            }
        }
        Ok(Outcome::Settled(tally))
    }

    fn decide(&self, Orphaned { key, mine, base }: &Orphaned, how: Return, epoch: u32) -> Settled {
        let (current, edition) = (self.state.records.get(key), self.state.edition);
        let (orphan, is_revised) =
            (Orphan { mine, base: base.as_ref(), current: current.as_deref(), edition }, edition >= Edition::Format4);
        let settled = match how {
            // Nobody destroys entries of the journal.
            Return::Copy if key.namespace() != JOURNAL || !is_revised => retire(orphan, epoch, self.stamp),
            Return::Merge | Return::Copy => settle(orphan, epoch, self.stamp),
        };
        if is_revised { amended(edition, key, settled, current.as_deref()) } else { settled }
    }

    /// Writes an orphan again under this shard's epoch, if it is the session's current version.
    fn adopt_write(&mut self, key: &Key, orphan: &Record) {
        let is_current = |current: &Arc<Record>| {
            let is_live = current.life == Life::Live && self.state.is_primary_of(key, current);
            is_live && (current.incarnation, current.version) == (orphan.incarnation, orphan.version)
        };
        let Some(current) = self.state.records.get(key).filter(is_current) else { return };
        if key.namespace() != JOURNAL && !self.state.plants.has(Bug::OrphansKeepEpoch) {
            let version = self.next_version(key, current.home, current.version);
            self.place(key, Record { version, life: Life::Live.into(), ..Record::clone(&current) }, Event::Touched);
        }
    }

    /// Keeps a session alive that was used here while a fenced region, which did not see that, expired its own copy.
    ///
    /// A write has this region's epoch, and so wins every merge with that expiry. A touch keeps the version that it found.
    /// So the session gets a new version now, which also replaces the expiry in the regions that have it.
    pub(super) fn supersede_stale_expiry(&mut self, key: &Key, incoming: &Record) {
        if self.state.edition < Edition::Format12 || !incoming.is_expiry() {
            return;
        }
        let Some(known) = self.state.records.get(key).filter(|known| self.state.orders(key, known)) else {
            return;
        };
        let is_fenced = self.state.acts_for(known.home).is_some_and(|epoch| incoming.version.epoch < epoch);
        let is_stale =
            was_used_after(&known, incoming, self.stamp) && !has_shortened(self.state.edition, incoming, &known);
        if is_fenced && known.version.epoch <= incoming.version.epoch && is_stale {
            let Record { idle_timeout_ms, idle_deadline, absolute_deadline, .. } = *known;
            self.retime(key, &known, Times { idle_timeout_ms, idle_deadline, absolute_deadline }, Event::Touched);
        }
    }

    /// Drops some of the sessions of a region that returns by copy.
    pub(super) fn start_over(&mut self) -> Result<Outcome, Refusal> {
        if let Some((home, epoch)) = self.state.acts().pop_first() {
            return Err(Refusal::Fenced { home, epoch });
        }
        self.state.followed.clear();
        self.state.unfollowed.clear();
        // A page that was asked for before may hold what is dropped now.
        self.state.swept_at = self.stamp;
        let gone = self.state.records.iter().take(ENDED_PER_APPLY_MAX as usize);
        let gone = gone.map(|(key, record)| (key.clone(), record.clone())).collect();
        Ok(Outcome::Count(self.drop_records(gone)))
    }
}

/// How an orphan is settled under the present rules.
fn amended(edition: Edition, key: &Key, settled: Settled, current: Option<&Record>) -> Settled {
    match (settled, current) {
        // Both regions have found the same conflict. One entry is enough, and is no conflict itself.
        (Settled::Journaled { record: Some(record), .. }, Some(current)) if key.namespace() == JOURNAL => {
            if record == *current { Settled::AlreadyApplied } else { Settled::Merged { record } }
        }
        (Settled::FastForwarded { record }, Some(current)) if !has_shortened(edition, &record, current) => {
            Settled::FastForwarded { record: with_later_uses(record, current) }
        }
        (settled, _) => settled,
    }
}

/// A record of a region that nobody waited for. A tombstone counts as made now: those that were made earlier may be
/// dropped, as the other regions have them all.
fn made_known(record: &Record, now: Stamp) -> Record {
    match record.life.get() {
        Life::Live => record.clone(),
        Life::Dead { at, collect_at, expired } => {
            Record { life: Life::Dead { at: at.max(now), collect_at, expired }.into(), ..record.clone() }
        }
    }
}

/// The number of orphans that one entry settles; at least one.
fn count_within_bounds(orphans: &[Orphaned]) -> usize {
    let mut bytes = 0;
    let within = orphans.iter().take(ORPHANS_PER_APPLY_MAX).take_while(|orphan| {
        let fits = bytes < ORPHANS_BYTES_PER_APPLY_MAX;
        bytes += orphan.mine.body_bytes();
        fits
    });
    within.count()
}
