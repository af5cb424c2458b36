//! Moves a session to another home region, in two phases, so that no failover can miss the move.
//!
//! 1. The primary *freezes* the session: it writes a version that names the destination and keeps the old home region.
//!    No region serves a frozen session.
//! 2. The shard's leader *announces* the frozen version, and waits until enough regions have logged it that
//!    any successor would get it: see [`crate::request_routing::MoveQuorum`]. Then it *commits* the move. The
//!    destination serves the session once that record has reached it.
//!
//! So whichever region takes over has the frozen version if the move may have been committed, and does the second phase
//! again. The committed record follows from the frozen one alone, so it does not matter who commits, or how often. A
//! move is never aborted: a successor cannot know that it was not committed.
//!
//! After a forced failover, or in an area that is no majority, a successor may not have heard of the move. So a
//! committed record is still reconciled like any other write for the old home region, which the shard notes in `given`.

use super::{Conflict, Edition, Effect, Event, State, apply_context::ApplyContext, conflict_log::Side};
use crate::{
    Bug,
    command::{Outcome, Refusal},
    follow_user::{TravelRefusal, release},
    ids::{Key, RegionId},
    reconciliation::with_later_uses,
    session::{Life, Record, RecordLife, Version},
};
use std::sync::Arc;

/// The move of a frozen session, which this shard has to commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingMove {
    /// The home region that the session leaves.
    pub home: RegionId,
    /// The epoch under which the shard is its primary. Confirmations count for this epoch only.
    pub epoch: u32,
    /// The frozen version.
    pub version: Version,
}

impl State {
    /// The moves that this shard has to commit, in key order.
    pub fn pending_moves(&self) -> impl Iterator<Item = (&Key, PendingMove)> {
        self.index.frozen.iter().filter_map(|key| Some((key, self.pending_move(key)?)))
    }

    fn pending_move(&self, key: &Key) -> Option<PendingMove> {
        let record = self.records.get(key).filter(|record| record.is_frozen() && self.may_hold(key, record))?;
        Some(PendingMove { home: record.home, epoch: self.acts_for(record.home)?, version: record.version })
    }

    /// The home region for which this shard last wrote to a session: the one that the session has left, if this shard
    /// moved it and has not heard of it since.
    pub(crate) fn written_for(&self, key: &Key, record: &Record) -> RegionId {
        self.given.get(key).copied().unwrap_or(record.home)
    }

    /// Whether this shard moved a session away from a home region that has changed hands since, and has not caught up with
    /// its new primary.
    pub(crate) fn may_have_moved_too_late(&self, key: &Key, record: &Record) -> bool {
        let left = self.written_for(key, record);
        left != record.home && self.acts_for(left).is_none()
    }

    /// The local record that `record` would take away from this shard, if this shard is its primary until then.
    pub(super) fn taken_away(&self, key: &Key, record: &Record) -> Option<Arc<Record>> {
        self.home(key).filter(|home| *home != record.home)?;
        let known = self.records.get(key)?;
        (self.is_primary_of(key, &known) && !self.is_primary_of(key, record)).then_some(known)
    }

    /// Whether `record`, which takes a session away, follows from a move of the version that this shard has.
    fn continues(&self, known: &Record, record: &Record) -> bool {
        if self.edition < Edition::Format12 {
            return self.leaves_late(known, record);
        }
        let is_inherited = self.acts_for(known.home).is_some_and(|epoch| known.version.epoch < epoch);
        let has_moved = record.incarnation == known.incarnation && record.version.home_epoch > known.version.home_epoch;
        has_moved && (known.is_frozen() || is_inherited)
    }
}

impl ApplyContext<'_> {
    pub(super) fn release(&mut self, key: &Key, to: RegionId, leaves_area: bool) -> Result<Outcome, Refusal> {
        let record = self.live(key).ok_or(Refusal::Gone)?;
        if !leaves_area && self.state.residency.is_abroad(to, key, &record) {
            return Err(Refusal::Stays);
        }
        // The retry of a command that has brought the session here must not be kept from its answer.
        if record.home == to && self.state.edition >= Edition::Format13 {
            return Ok(Outcome::Nothing);
        }
        if self.state.answers.is_busy(key, self.state.residency.is_abroad(to, key, &record)) {
            return Err(Refusal::Busy);
        }
        let is_legacy = self.state.edition < Edition::Format12;
        // Up to format 11, the new home region refused a session with a lower epoch than its own.
        let epoch = self.epoch_after(record.home, record.version);
        let epoch = if is_legacy { epoch.max(self.state.promised(to)) } else { epoch };
        let sequence = self.state.next_sequence(key.slot(), record.version.sequence);
        let mut moved = match release(&record, to, epoch, sequence, self.stamp) {
            Ok(moved) => moved,
            Err(TravelRefusal::AtHome) => return Ok(Outcome::Nothing),
            Err(TravelRefusal::Ended) => return Err(Refusal::Gone),
        };
        // From now on, the shard is not alone.
        self.state.rights.entry(to).or_default();
        if !is_legacy {
            (moved.home, moved.version.home_epoch) = (record.home, record.version.home_epoch);
            moved.life = RecordLife::moving_to(to);
        }
        let (incarnation, version, deadline) = (moved.incarnation, moved.version, moved.deadline());
        self.place_given(key, moved, Event::Touched, record.home);
        Ok(Outcome::Written { incarnation, version, deadline })
    }

    pub(super) fn announce_move(&mut self, key: &Key, pending: PendingMove) -> Outcome {
        let Some(frozen) = self.frozen(key, pending) else { return Outcome::Nothing };
        self.place(key, frozen, Event::Touched);
        Outcome::Done
    }

    pub(super) fn commit_move(&mut self, key: &Key, pending: PendingMove) -> Outcome {
        let Some(frozen) = self.frozen(key, pending) else { return Outcome::Nothing };
        let home = frozen.next_home();
        let mut version = frozen.version.moved();
        if self.state.plants.has(Bug::EpochLoweredByTravel) {
            version.epoch = self.state.promised(home);
        }
        // The session may have been written at its destination already, so a successor must not raise the epoch.
        if self.state.plants.has(Bug::CommitsRaiseEpoch) {
            version.epoch = version.epoch.max(pending.epoch);
        }
        let moved = Record { home, version, life: Life::Live.into(), written: self.stamp, ..frozen };
        self.place_given(key, moved, Event::Touched, pending.home);
        Outcome::Done
    }

    fn frozen(&self, key: &Key, pending: PendingMove) -> Option<Record> {
        let record = self.state.records.get(key).filter(|_| self.state.pending_move(key) == Some(pending))?;
        Some(Record::clone(&record))
    }

    /// Stores and sends a record that this shard wrote for the home region `from`, and notes that if it has another.
    pub(super) fn place_given(&mut self, key: &Key, record: Record, event: Event, from: RegionId) {
        let goes = !self.state.is_primary_of(key, &record);
        self.place_and_send(key, record, event);
        if goes && self.state.edition >= Edition::Format4 {
            self.state.given.insert(key.clone(), from);
        }
    }

    /// Stores a record and sends it to followers, whichever region is the session's primary from now on.
    fn place_and_send(&mut self, key: &Key, record: Record, event: Event) -> Arc<Record> {
        let placed = self.place(key, record, event);
        if let Some(Effect { told, .. }) = self.effects.last_mut() {
            *told = true;
        }
        placed
    }

    /// Stores a record that another region has sent. If this shard was the session's primary until now, its followers
    /// learn from it where the session went. If it had written to the session without the others knowing, its value goes to
    /// the journal.
    pub(super) fn place_received(&mut self, key: &Key, record: Record, event: Event) {
        let lost = self.state.taken_away(key, &record).filter(|_| self.state.edition >= Edition::Format4);
        let Some(lost) = lost else {
            let state = &*self.state;
            let is_of_area = |known: &Arc<Record>| known.life == Life::Live && state.may_hold(key, known);
            if state.is_relayed(state.region, key, &record) && state.records.get(key).as_ref().is_some_and(is_of_area) {
                self.place_and_send(key, record, event);
            } else {
                self.place(key, record, event);
            }
            return;
        };
        let continues = self.state.continues(&lost, &record);
        let theirs = self.place_and_send(key, if continues { with_later_uses(record, &lost) } else { record }, event);
        if !continues && lost.incarnation == theirs.incarnation {
            self.journal_replaced(lost.home, key, &lost, &theirs);
        } else if self.state.edition >= Edition::Format12 {
            self.journal_race(lost.home, key, &lost, &theirs);
        }
    }

    /// Records in the journal that `theirs` has replaced a value that was written here for `home`, unless it is a destroy.
    pub(super) fn journal_replaced(&mut self, home: RegionId, key: &Key, lost: &Record, theirs: &Record) {
        if lost.life != Life::Live || matches!(theirs.life.get(), Life::Dead { expired: false, .. }) {
            return;
        }
        // The fields of the value that stays are in the session itself.
        let (mine, theirs) = (Side::of(lost), Side { fields: None, ..Side::of(theirs) });
        let epoch = theirs.version.epoch;
        self.journal(home, &Conflict { key: key.clone(), home, epoch, at: self.stamp, mine, theirs: Some(theirs) });
    }
}
