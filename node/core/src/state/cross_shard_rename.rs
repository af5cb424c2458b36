//! Renames between shards: a session leaves one shard and enters another, in steps that may be repeated.
//!
//! `Depart` ends the session under its old id and keeps its contents; `Arrive` creates it under its new id, only once
//! even if repeated; `Settle` drops the kept contents, or restores the session under its old id if it could not be
//! created; `Forget` and `Close` remove the notes on both sides. The old id's shard is responsible for the whole
//! procedure: as long as it has a note, its leader continues after a crash. The session is never live under both ids,
//! and its contents are always in one of the two logs.
//!
//! A session that is destroyed under its old id before `Settle` counts as destroyed before the rename: see `departed`.
//! If it has arrived by then, `Recall` ends it there.

use super::{
    ANSWER_MS_MAX, Edition, Event,
    apply_context::{ApplyContext, Contents},
};
use crate::{
    Bug,
    command::{Outcome, Refusal, Rules},
    expiry::Times,
    ids::{Key, Slot, Stamp},
    query::{Projection, View},
    session::{Incarnation, Version},
};
use std::collections::BTreeMap;

/// The maximum number of unfinished renames of one shard. If another shard does not respond, no more are started.
pub const DEPARTURES_MAX: usize = 1_024;

/// The steps of a rename between shards. All but the first may be repeated.
#[derive(Clone, Debug, PartialEq)]
pub enum MoveStep {
    /// Ends a session in its old shard and keeps its contents for the new one. Answers `Record`; [`Refusal::Missing`]
    /// if there is no session; [`Refusal::Busy`] if an earlier rename of this id is not finished, or too many are in
    /// progress.
    Depart {
        /// The new id, in another shard.
        to: Key,
        /// Whether a live session under the new id is overwritten.
        replace: bool,
    },
    /// Creates the session under its new id. Answers `Count(1)`, or `Count(0)` if a live session exists there that
    /// may not be overwritten. A repeated step returns the same answer and changes nothing.
    Arrive {
        /// The old id.
        from: Key,
        /// See [`MoveStep::Depart`].
        replace: bool,
        /// The session as it was in the old shard.
        view: Box<View>,
    },
    /// Drops the kept contents, or restores the session under its old id. Answers `Count`; [`Refusal::Gone`] if the
    /// session has arrived, but was destroyed under its old id before this step: then [`MoveStep::Recall`] has to
    /// follow.
    Settle {
        /// The version that was moved.
        version: Version,
        /// Whether the session was created under its new id.
        arrived: bool,
    },
    /// The old id's shard has settled the rename, so the new id's shard may drop its note of the arrival after a
    /// while. Answers `Done`.
    Forget {
        /// The old id.
        from: Key,
        /// The version that was moved.
        version: Version,
    },
    /// Ends the session under its new id, or keeps it from arriving there, because it was destroyed under its old id
    /// before the rename was settled. Answers `Count` of the ended sessions.
    Recall {
        /// The old id.
        from: Key,
        /// The version that was moved.
        version: Version,
    },
    /// Ends the session that got this id by a rename, or follows it to its next id: see [`Meanwhile::LoggedOutElsewhere`]. Answers
    /// `Count(0)` if the id is unknown, else `Count(1)`.
    LogOut {
        /// When it was renamed.
        renamed_at: Stamp,
    },
    /// The new id's shard will drop its note, so the old id's shard drops its own. Answers `Done`.
    Close {
        /// The version that was moved.
        version: Version,
    },
}

/// A session that is being renamed to an id in another shard.
#[derive(Clone, Debug, PartialEq)]
pub struct Departure {
    /// The new id.
    pub to: Key,
    /// Whether a live session under the new id is overwritten.
    pub replace: bool,
    /// The rules that apply to the rename.
    pub rules: Rules,
    /// The version that was moved; it identifies the rename.
    pub version: Version,
    /// When the session left.
    pub since: Stamp,
    /// The session's contents; `None` once the rename is settled.
    pub view: Option<Box<View>>,
    /// What has happened under the old id since, up to when the rename was settled.
    pub meanwhile: Meanwhile,
}

/// What happens under a session's old id while it is on its way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Meanwhile {
    /// Nothing that concerns the session.
    #[default]
    Nothing,
    /// Another session took the id, and has ended. The one that left does not come back.
    Replaced,
    /// The session was destroyed. It neither comes back nor lives under its new id.
    Destroyed,
    /// The rename is complete, but the other side of a partition has logged the session out under its old id. Only for
    /// renames of format 14.
    LoggedOutElsewhere,
}

/// The result of a rename from another shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// The version that was moved; it identifies the rename.
    pub version: Version,
    /// Whether the session was created under its new id.
    pub arrived: bool,
    /// The slot of the new id; the note moves with this slot.
    pub slot: Slot,
    /// Identifies the session that arrived among those that have had its new id.
    pub incarnation: Incarnation,
}

/// Unfinished renames in which a shard takes part.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Moves {
    /// By old id, in the old id's shard.
    pub departures: BTreeMap<Key, Departure>,
    /// By old id, in the new id's shard.
    pub arrivals: BTreeMap<Key, Arrival>,
    /// Arrivals to forget, by the time when they were closed. They are kept for a while because a delayed step must
    /// still find them.
    pub closed: BTreeMap<(Stamp, Key), Version>,
}

impl Moves {
    /// When the rename of this version was closed. Goes through all that were closed lately.
    pub(super) fn closed_at(&self, from: &Key, version: Version) -> Option<Stamp> {
        self.closed.iter().find_map(|((stamp, key), closed)| (key == from && *closed == version).then_some(*stamp))
    }
}

impl ApplyContext<'_> {
    pub(super) fn move_op(&mut self, key: &Key, step: MoveStep) -> Result<Outcome, Refusal> {
        self.forget_closed();
        match step {
            MoveStep::Depart { to, replace } => self.depart(key, to, replace),
            MoveStep::Arrive { from, view, .. } if self.is_overtaken(&from, view.version) => {
                Err(Refusal::AnswerForgotten)
            }
            MoveStep::Recall { from, version } if self.is_overtaken(&from, version) => Ok(Outcome::Count(0)),
            MoveStep::Arrive { from, replace, view } => self.arrive(key, from, replace, *view),
            MoveStep::Settle { version, arrived } => self.settle(key, version, arrived),
            MoveStep::Recall { from, version } => self.recall(key, from, version),
            MoveStep::LogOut { renamed_at } => Ok(self.log_out_renamed(key, renamed_at)),
            MoveStep::Forget { from, version } => {
                let is_release = self.state.edition < Edition::Format4;
                let closed = self.state.moves.closed.entry((self.stamp, from)).or_insert(version);
                // A repeated step of an earlier rename may come in the same millisecond, and must not keep the note of
                // the later one from being dropped.
                *closed = if is_release { version } else { version.max(*closed) };
                Ok(Outcome::Done)
            }
            MoveStep::Close { version } => {
                let departures = &mut self.state.moves.departures;
                if departures.get(key).is_some_and(|left| left.version == version && left.view.is_none()) {
                    departures.remove(key);
                }
                Ok(Outcome::Done)
            }
        }
    }

    /// Whether a rename is closed, and its note has given way to that of the next one from the same id. A step that was
    /// held up until then must neither create the session again nor replace that note.
    fn is_overtaken(&self, from: &Key, version: Version) -> bool {
        let moves = &self.state.moves;
        self.state.edition >= Edition::Format10
            && moves.arrivals.get(from).is_some_and(|known| known.version != version)
            && moves.closed_at(from, version).is_some()
    }

    fn depart(&mut self, key: &Key, to: Key, replace: bool) -> Result<Outcome, Refusal> {
        let record = self.live(key).ok_or(Refusal::Missing)?;
        let departures = &self.state.moves.departures;
        if departures.contains_key(key) || departures.len() >= DEPARTURES_MAX {
            return Err(Refusal::Busy);
        }
        let mut view = Box::new(View::of(&record, &Projection::Whole, record.idle_deadline)?);
        view.owner = self.owner_after_rename(key, &to, &record);
        if !self.state.plants.has(Bug::RenameKeepsBoth) {
            self.end_renamed(key, &to);
        }
        let (rules, version, since) = (self.command_rules, record.version, self.stamp);
        let (kept, meanwhile) = (Some(view.clone()), Meanwhile::Nothing);
        let departure = Departure { to, replace, rules, version, since, view: kept, meanwhile };
        self.state.moves.departures.insert(key.clone(), departure);
        Ok(Outcome::Record(Some(view)))
    }

    fn arrive(&mut self, key: &Key, from: Key, replace: bool, mut view: View) -> Result<Outcome, Refusal> {
        let version = view.version;
        if let Some(known) = self.state.moves.arrivals.get(&from).filter(|known| known.version == version) {
            return Ok(Outcome::Count(i64::from(known.arrived)));
        }
        let lives = self.live(key).is_some();
        let owner = self.owner_under(key, view.owner);
        let refused = !lives && self.check_unused(key).is_err() || (replace || !lives) && owner.is_err();
        view.owner = owner.unwrap_or_default();
        let arrived = !refused && (replace || !lives);
        self.home()?;
        // The first release did not note this, and replicas that have its notes must not differ from others.
        let is_noted = arrived && self.state.edition >= Edition::Format4;
        let incarnation = if is_noted { self.next_incarnation(key) } else { Incarnation::default() };
        self.state.moves.arrivals.insert(from, Arrival { version, arrived, slot: key.slot(), incarnation });
        let is_placed = arrived && self.revive(key, view, Event::RenameTo);
        if arrived && lives && !is_placed {
            self.end(key, false);
        }
        if refused { Err(Refusal::Destroyed) } else { Ok(Outcome::Count(i64::from(arrived))) }
    }

    fn settle(&mut self, key: &Key, version: Version, arrived: bool) -> Result<Outcome, Refusal> {
        self.home()?;
        let departure = self.state.moves.departures.get_mut(key).filter(|departure| departure.version == version);
        let Some(departure) = departure else { return Ok(Outcome::Count(0)) };
        let (view, meanwhile) = (departure.view.take(), departure.meanwhile);
        if arrived && meanwhile == Meanwhile::Destroyed {
            return Err(Refusal::Gone);
        }
        let Some(view) = view else { return Ok(Outcome::Count(0)) };
        if !arrived && meanwhile == Meanwhile::Nothing && self.live(key).is_none() {
            // The session is renamed back. If its old id is in use again, the session there counts as having
            // overwritten it.
            self.revive(key, *view, Event::RenameTo);
        }
        Ok(Outcome::Count(1))
    }

    fn recall(&mut self, key: &Key, from: Key, version: Version) -> Result<Outcome, Refusal> {
        self.home()?;
        let known = self.state.moves.arrivals.get(&from).filter(|known| known.version == version && known.arrived);
        let arrived = known.map(|known| known.incarnation);
        // A step that was held up must not create the session after this.
        let never = Arrival { version, arrived: false, slot: key.slot(), incarnation: Incarnation::default() };
        self.state.moves.arrivals.insert(from, never);
        let lives = self.live(key).is_some_and(|record| Some(record.incarnation) == arrived);
        if lives {
            self.end(key, false);
        }
        Ok(Outcome::Count(i64::from(lives)))
    }

    /// Writes the session of a view under `key`, unless it has expired or was revoked on the way. Returns whether it did.
    pub(super) fn revive(&mut self, key: &Key, view: View, event: Event) -> bool {
        let old = self.state.records.get(key).map(|old| old.version).unwrap_or_default();
        let home = self.home_of(key).unwrap_or(self.state.region);
        let next = self.next_version(key, home, old);
        let (incarnation, version) = if self.is_migration_update(key, &view) {
            (view.incarnation, next)
        } else {
            let epoch = self.epoch_after(home, view.version);
            (self.next_incarnation(key), Version { epoch, sequence: next.sequence, ..view.version })
        };
        let View { kind, idle_timeout_ms, idle_deadline, absolute_deadline, owner, fields, .. } = view;
        let times = Times { idle_timeout_ms, idle_deadline, absolute_deadline };
        let contents = Contents { kind, fields, owner };
        let record = self.limited(key, self.live_record(incarnation, version, home, contents, times));
        let lives = record.is_live(self.stamp) && !self.state.is_revoked(key, &record);
        if lives {
            self.place(key, record, event);
        }
        lives
    }

    fn forget_closed(&mut self) {
        let moves = &mut self.state.moves;
        while let Some(first) = moves.closed.first_entry() {
            if first.key().0.saturating_add(ANSWER_MS_MAX) > self.stamp {
                return;
            }
            let ((_, from), version) = first.remove_entry();
            if moves.arrivals.get(&from).is_some_and(|known| known.version == version) {
                moves.arrivals.remove(&from);
            }
        }
    }
}
