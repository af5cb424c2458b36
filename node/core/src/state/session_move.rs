//! Moving sessions to the region where they are used: the step in the old home region's log. The new home region
//! applies the record like any other change and orders the session's writes from that entry on, since the record
//! names its home region.
//!
//! If this region is lost right after that, the others may know neither of the move nor of what it had written before.
//! So the shard notes which home region a session has left. When the region returns, that tells it with whom the
//! session has to be settled, and until then nothing replaces it. The note goes when the session is written again, here
//! or at its new home, or when this shard has everything that was written for the old home region.
//!
//! The new home region may have heard of the move when the region that acts for the old one had not. Then both order the
//! session until they hear of each other. If the acting region has not written to it, it lets the session go. Otherwise
//! its value stays, and the new home region writes its own one to the journal when it learns that.

use super::{Conflict, Edition, Effect, Event, State, apply_context::ApplyContext, journal::Side};
use crate::{
    Bug,
    command::{Outcome, Refusal},
    follow_user::{TravelRefusal, left_too_late, release},
    ids::{Key, RegionId},
    reconciliation::with_later_uses,
    session::{Life, Record},
};
use std::sync::Arc;

impl State {
    /// The home region for which this shard last wrote to a session: the one that the session has left since, if the
    /// others may not know that.
    pub(super) fn written_for(&self, key: &Key, record: &Record) -> RegionId {
        self.given.get(key).copied().filter(|_| !self.plants.has(Bug::ReleasesHideOrphans)).unwrap_or(record.home)
    }

    /// Whether this shard moved a session away from a home region that has changed hands since, and has not caught up with
    /// its new primary.
    pub(crate) fn may_have_moved_too_late(&self, key: &Key, record: &Record) -> bool {
        let left = self.written_for(key, record);
        left != record.home && self.acts_for(left).is_none()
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

    /// The local record that `record` would take away from this shard, if this shard orders the session until then.
    pub(super) fn taken_away(&self, key: &Key, record: &Record) -> Option<&Arc<Record>> {
        let known = self.records.get(key).filter(|known| known.home != record.home)?;
        (self.orders(key, known) && !self.orders(key, record)).then_some(known)
    }
}

impl ApplyContext<'_> {
    pub(super) fn release(&mut self, key: &Key, to: RegionId, leaves_area: bool) -> Result<Outcome, Refusal> {
        let record = self.live(key).ok_or(Refusal::Gone)?;
        if !leaves_area && self.state.residency.is_abroad(to, key, &record) {
            return Err(Refusal::Stays);
        }
        // A retry would not find the session here, and the new home region does not have the remembered answer.
        if self.state.answers.may_be_asked(key.slot()) {
            return Err(Refusal::Busy);
        }
        // The epoch that was promised for the new home region counts, too; with a lower one the new home region would
        // refuse the session.
        let epoch = self.state.promised(to).max(self.state.acts_for(record.home).unwrap_or(0));
        let sequence = self.state.next_sequence(key.slot(), record.version.sequence);
        let released = match release(&record, to, epoch, sequence, self.stamp) {
            Ok(mut released) if self.state.plants.has(Bug::EpochLoweredByTravel) => {
                released.version.epoch = self.state.promised(to);
                released
            }
            Ok(released) => released,
            Err(TravelRefusal::AtHome) => return Ok(Outcome::Nothing),
            Err(TravelRefusal::Ended) => return Err(Refusal::Gone),
        };
        // From now on, another region orders the writes of a session.
        self.state.rights.entry(to).or_default();
        let (incarnation, version, deadline) = (released.incarnation, released.version, released.deadline());
        self.place_given(key, released, Event::Touched, record.home);
        Ok(Outcome::Written { incarnation, version, deadline })
    }

    /// Stores a record that this shard sends to followers, whichever region orders the session from now on. `from` is
    /// the home region for which it was written here.
    pub(super) fn place_given(&mut self, key: &Key, record: Record, event: Event, from: RegionId) {
        let goes = !self.state.orders(key, &record);
        self.place(key, record, event);
        self.tell_last();
        if goes && self.state.edition >= Edition::Format4 {
            self.state.given.insert(key.clone(), from);
        }
    }

    /// Stores a record that another region has sent. If this shard ordered the session until now, its followers learn
    /// from it where the session went. If it had written to the session, the others did not know of that, and its value
    /// goes to the journal.
    pub(super) fn place_received(&mut self, key: &Key, record: Record, event: Event) {
        let lost = self.state.taken_away(key, &record).filter(|_| self.state.edition >= Edition::Format4).cloned();
        let Some(lost) = lost else {
            self.place(key, record, event);
            return;
        };
        let leaves = self.state.leaves_late(&lost, &record);
        let theirs = self.place(key, if leaves { with_later_uses(record, &lost) } else { record }, event);
        self.tell_last();
        let is_destroyed = matches!(theirs.life.get(), Life::Dead { expired: false, .. });
        if leaves || is_destroyed || lost.life != Life::Live || lost.incarnation != theirs.incarnation {
            return;
        }
        // The fields of the value that stays are in the session itself.
        let (mine, theirs) = (Side::of(&lost), Side { fields: None, ..Side::of(&theirs) });
        let (home, epoch) = (lost.home, theirs.version.epoch);
        self.journal(home, &Conflict { key: key.clone(), home, epoch, at: self.stamp, mine, theirs: Some(theirs) });
    }

    /// Sends the last change to followers, too, if this shard does not order the session any more.
    fn tell_last(&mut self) {
        if let Some(Effect { told, .. }) = self.effects.last_mut() {
            *told = true;
        }
    }
}
