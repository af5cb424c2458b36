//! The ownership rules up to format 11. They apply only to log entries in those formats, and must never change.
//!
//! A move was one entry in the old home region's log, so a failover could miss it. There was no outbox: instead, a batch
//! was refused if one of its records might have replaced an unreconciled write.

use super::{Edition, HomeEpochs, State};
use crate::{
    command::Refusal,
    follow_user::left_too_late,
    ids::{Key, RegionId, Stamp},
    session::Record,
};

impl State {
    /// Why a batch with this record is refused. Copies of what is already here never are, since they change nothing.
    pub(super) fn legacy_refusal(
        &self,
        now: Stamp,
        sender: (RegionId, &HomeEpochs),
        (key, record): &(Key, Record),
    ) -> Option<Refusal> {
        let known = self.records.get(key);
        let known = known.as_deref();
        let refusal = self.refusal_for_record(sender, key, known, record)?;
        self.result_of_applying(now, sender.0, key, record).map(|_| refusal)
    }

    /// Whether a record of a page for `home` is applied. Records of other home regions that may not be accepted from this
    /// sender are skipped, unless they have replaced a session of this one. What this shard may have written for another
    /// home region stays, because it may have to be settled.
    pub(super) fn legacy_takes_held(
        &self,
        (region, believed): (RegionId, &HomeEpochs),
        home: RegionId,
        key: &Key,
        record: &Record,
    ) -> bool {
        let known = self.records.get(key);
        let known = known.as_deref();
        let is_replaced = |known: &Record| {
            (known.home, self.written_for(key, known)) == (home, home) && known.incarnation < record.incarnation
        };
        let replaces = self.edition >= Edition::Format8 && known.is_some_and(is_replaced);
        // What this shard wrote itself may be later than the copy that another region has of it.
        let is_own = |known: &Record| {
            known.home == record.home && !self.accepts_for(believed, known.home) && self.may_have_written(known)
        };
        let keeps_own = self.edition >= Edition::Format9 && known.is_some_and(is_own);
        !keeps_own && (replaces || self.refusal_for_record((region, believed), key, known, record).is_none())
    }

    /// Why a record from this sender must not be applied; `known` is the local record. `None` if it may be applied.
    ///
    /// Copies of what is already here are never refused, since they change nothing.
    fn refusal_for_record(
        &self,
        (region, believed): (RegionId, &HomeEpochs),
        key: &Key,
        known: Option<&Record>,
        record: &Record,
    ) -> Option<Refusal> {
        let outdone = known.and_then(|known| Some((known.home, self.acts_for(known.home)?, is_outdone(known, record))));
        if let Some((home, epoch, true)) = outdone
            && record.version.epoch > epoch
        {
            // Another region acts for the home region by now, and the sender knows that. This shard's own last writes
            // must be settled before they are replaced.
            return Some(Refusal::Fenced { home, epoch });
        }
        if let Some(refusal) = known.and_then(|known| self.refusal_for_given(believed, key, known, record)) {
            return Some(refusal);
        }
        let left = known.filter(|known| known.home != record.home && known.incarnation == record.incarnation);
        let decides = |known: &Record| {
            self.accepts_for(believed, known.home) || self.accepts_for(believed, self.written_for(key, known))
        };
        if left.is_some_and(decides) {
            // The region that acts for a home region may move its sessions to any other.
            return None;
        }
        if left.is_some_and(|known| self.leaves_late(known, record)) && self.accepts_for(believed, record.home) {
            return None;
        }
        // A stray only says where to ask. This shard is not told where the session goes on to, so it cannot judge what is too late.
        let [known, left] = [known, left].map(|record| record.filter(|record| self.may_hold(key, record)));
        if let Some(known) = left {
            let promised = self.promised(known.home);
            let ours = self.orders(key, known) || self.may_have_to_settle(known);
            let was_given_away = record.version.home_epoch > known.version.home_epoch && record.version > known.version;
            // If this region orders the session's writes, only it can move the session. A region that has moved it
            // acts after this one, whose last writes must be settled before the record is applied. It will then come
            // from the region that acts.
            if left_too_late(known, record, promised) || (ours && was_given_away) {
                return Some(Refusal::Fenced { home: known.home, epoch: promised });
            }
        }
        let replaces = |known: &Record| {
            known.home != record.home || self.edition >= Edition::Format11 && is_outdone(known, record)
        };
        let awaits = known.filter(|known| replaces(known) && self.may_have_to_settle(known));
        if let Some(known) = awaits.filter(|known| !self.accepts_for(believed, known.home)) {
            // The id belongs to another session by now, in another home region, or a region that acted later has written to it.
            // What this region wrote must be settled before it is replaced.
            return Some(Refusal::Fenced { home: known.home, epoch: self.promised(known.home) });
        }
        let Record { home, version, .. } = *record;
        let right = self.rights.get(&home)?;
        let former = version.epoch < right.epoch && right.may_have_been(region);
        // This also applies to this region's own sessions while others act for them: it has to settle its own writes
        // before it receives theirs.
        let ours = home == self.region && !right.acts;
        let barred = (former || ours) && !self.accepts_for(believed, home);
        barred.then_some(Refusal::Fenced { home, epoch: right.epoch })
    }

    /// Why a session that this shard gave to another home region must not be replaced yet: others act for the home region
    /// that it left, and may know neither of that nor of what was written here before. That has to be settled first. What
    /// the new home region wrote under earlier epochs came after it.
    fn refusal_for_given(&self, believed: &HomeEpochs, key: &Key, known: &Record, record: &Record) -> Option<Refusal> {
        let home = self.written_for(key, known);
        let is_unsettled = self.acts_for(home).is_none() && (home == self.region || self.lacks(home));
        let epoch = self.promised(home);
        let continues = (record.incarnation, record.home) == (known.incarnation, known.home);
        let is_next = continues && record.version.epoch < epoch;
        (home != known.home && is_unsettled && !is_next && !self.accepts_for(believed, home))
            .then_some(Refusal::Fenced { home, epoch })
    }

    /// Whether the local copy of a session may be this region's own write which the region acting for its home region
    /// does not know. Then it must not be replaced before it is settled.
    fn may_have_to_settle(&self, known: &Record) -> bool {
        let own = known.home == self.region && self.acts_for(known.home).is_none();
        own || self.lacks(known.home) && self.may_have_written(known)
    }

    /// Whether a session that was released to another home region has stayed: this shard acts for the old home region
    /// now, did not learn of the release in time, and has written to the session since.
    pub(super) fn has_stayed(&self, known: &Record, record: &Record) -> bool {
        self.is_released_late(known, record) && !self.leaves_late(known, record)
    }

    /// Whether such a session goes after all, because this shard has not written to it.
    pub(super) fn leaves_late(&self, known: &Record, record: &Record) -> bool {
        let is_untouched = self.acts_for(known.home).is_some_and(|epoch| known.version.epoch < epoch);
        self.edition >= Edition::Format4 && is_untouched && self.is_released_late(known, record)
    }

    fn is_released_late(&self, known: &Record, record: &Record) -> bool {
        self.acts_for(known.home).is_some_and(|epoch| left_too_late(known, record, epoch))
    }
}

/// Whether `record` was written under a later epoch than `known`, and belongs to the same session (if it has not
/// changed its home region since) or to the next one under its id.
fn is_outdone(known: &Record, record: &Record) -> bool {
    let stayed = record.version.home_epoch == known.version.home_epoch || record.incarnation == known.incarnation;
    record.home == known.home && stayed && record.version.epoch > known.version.epoch
}
