//! The context in which one operation is applied: the few methods that change records.
//!
//! Records are shared with readers of earlier results, so a write creates a new record. Only [extensions](super::extensions)
//! change one in place.

use super::{
    Edited, Edition, Effect, Ended, Event, SESSION_BYTES_MAX, State, bans::LOGIN_BAN_MS, dirty_records::Part, edits,
    list_place, region_return::Terms,
};
use crate::{
    Bug,
    command::{Expiry, Op, Outcome, Refusal, Rules},
    expiry::Times,
    ids::{Key, NEVER, RegionId, Stamp},
    logins::{Ban, user_of},
    migration::NOTES,
    operations::Family,
    policy::TOMBSTONE_MS_MIN,
    session::{Body, Fields, Incarnation, Kind, Life, Owner, Record, Version},
    stored_form,
};
use std::sync::Arc;

pub(super) struct ApplyContext<'a> {
    pub state: &'a mut State,
    pub stamp: Stamp,
    /// The rules of the command, which may name several sessions.
    pub command_rules: Rules,
    /// The rules for the session that the present operation is about.
    pub rules: Rules,
    /// Whether the present operation [saves a session](Op::is_save).
    pub is_save: bool,
    pub effects: &'a mut Vec<Effect>,
}

/// The contents of a session without its times.
pub(super) struct Contents {
    pub kind: Kind,
    pub fields: Fields,
    pub owner: Option<Box<Owner>>,
}

/// How a session ends.
#[derive(Clone, Copy)]
enum Ending<'a> {
    Expired,
    Deleted,
    /// It has lost its last member. Unlike a delete, that says nothing about other sessions under its id.
    Emptied,
    RenamedTo(&'a Key),
}

/// The number of fields listed when a session is refused for its size.
const LARGEST_NAMED_MAX: usize = 5;

impl ApplyContext<'_> {
    /// Applies one operation, or one step of a transaction.
    pub fn run(&mut self, key: &Key, op: Op) -> Result<Outcome, Refusal> {
        (self.rules, self.is_save) = (self.rules_of(key), op.is_save());
        if let Some(outcome) = self.end_departed(key, &op) {
            return Ok(outcome);
        }
        match op.family() {
            Family::Session => self.session_op(key, op),
            Family::Life => self.life_op(key, op),
            Family::String => self.string_op(key, op),
            Family::Hash => self.hash_op(key, op),
            Family::Set => self.set_op(key, op),
            Family::Sorted => self.sorted_op(key, op),
            Family::List => self.list_op(key, op),
            Family::Own => self.own_op(key, op),
        }
    }

    fn own_op(&mut self, key: &Key, op: Op) -> Result<Outcome, Refusal> {
        match op {
            Op::Read { projection } => self.read(key, &projection),
            Op::Exec { watched, steps } => Ok(self.exec(&watched, steps)),
            Op::Prepared { seen, steps } => self.prepared(&seen, steps),
            Op::Edit { kind, set, remove } => self.edit_fields(key, kind, &set, &remove),
            Op::Recast { fields } => self.recast(key, &fields),
            Op::NameUser { user, labels } => self.name_user(key, user, &labels),
            Op::SetOwner { version, owner } => self.set_owner(key, version, owner),
            Op::Revoke { user, epoch, count_max } => Ok(self.revoke(key.namespace(), &user, epoch, count_max)),
            Op::Move { step } => self.move_op(key, step),
            Op::LearnRevocations { known, count_max } => self.learn_revocations(&known, count_max),
            Op::ForgetRevocations { digest, count_max } => Ok(self.forget_revocations(digest, count_max)),
            Op::Clear { homes, count_max, .. } if !self.state.may_clear(&homes, count_max == 0) => Ok(Outcome::Nothing),
            Op::Clear { namespace, before, count_max, homes: _ } => {
                self.clear_departed(namespace, before);
                Ok(self.clear(namespace, before, count_max))
            }
            Op::Absorb { absorbed } => self.absorb(*absorbed),
            Op::Promise { home, epoch, holders } => Ok(self.promise(home, epoch, &holders)),
            Op::Assume { home, epoch } => self.assume(home, epoch),
            Op::CaughtUp { home, epoch } => Ok(self.caught_up(home, epoch)),
            Op::Settle {
                by: _,
                home,
                epoch,
                how,
                orphans,
                is_contested,
                is_unacknowledged,
                transactions,
                receipts,
            } => {
                let terms = Terms { home, epoch, how, is_contested, is_unacknowledged };
                self.settle_orphans(terms, (&transactions, &orphans), &receipts)
            }
            Op::ForgetTransactions { slots, before } => {
                self.state.transactions.retain(|it| it.stamp >= before || !slots.contains(it.slot));
                Ok(Outcome::Done)
            }
            Op::Release { to, leaves_area } => self.release(key, to, leaves_area),
            Op::ReleaseIf { version, .. } if self.live(key).is_some_and(|record| record.version != version) => {
                Ok(Outcome::Count(0))
            }
            Op::ReleaseIf { to, .. } => self.release(key, to, false),
            Op::MoveTombstone { to } => self.move_tombstone(key, to),
            Op::Note { token } => self.note(key, token),
            Op::Remember { outcome } => Ok(*outcome),
            Op::LogoutVersion => Ok(self.logout_version(key)),
            Op::EndRequests { origin, open } => {
                self.state.answers.end_requests(origin, &open);
                Ok(Outcome::Nothing)
            }
            Op::AnnounceMove { pending } => Ok(self.announce_move(key, pending)),
            Op::CommitMove { pending } => Ok(self.commit_move(key, pending)),
            Op::Confine { as_of, residency } => Ok(self.confine(as_of, *residency)),
            Op::DropStrays { count_max } => Ok(self.drop_strays(count_max)),
            Op::Bury => self.bury(key),
            Op::Swept { known } => Ok(self.swept(known)),
            Op::StartOver => self.start_over(),
            Op::Adopt { mode_version } => Ok(self.adopt(mode_version)),
            Op::Slot { slot, step } => self.slot_step(slot, step),
            Op::Seed { seed } => Ok(self.take_seed(*seed)),
            Op::TakeSlots { number, page } => self.take_slots(number, *page),
            _other => Err(Refusal::WrongKind),
        }
    }

    /// The rules for the session under `key`, whichever the command is about.
    pub fn rules_of(&self, key: &Key) -> Rules {
        self.command_rules.of(key.id(), self.stamp)
    }

    /// Refuses an id without a live session if it must not be used again.
    pub fn check_unused(&self, key: &Key) -> Result<(), Refusal> {
        // The note about a session comes and goes, and is written by the rules of that session.
        if key.namespace() == NOTES {
            return Ok(());
        }
        let has_tombstone = self.state.records.contains_key(key);
        let is_refused = has_tombstone && self.rules_of(key).refuse_after_destroy;
        if is_refused || self.command_rules.is_used_up(key.id(), self.stamp) { Err(Refusal::Destroyed) } else { Ok(()) }
    }

    /// The record under `key`, if it is live at this stamp. If its deadline has passed, or its user was revoked, it
    /// is ended here.
    pub fn live(&mut self, key: &Key) -> Option<Arc<Record>> {
        let (record, last_use) = self.state.records.get_with_use(key)?;
        if record.life != Life::Live {
            return None;
        }
        let overdue = !record.is_live(self.stamp);
        if overdue || self.state.is_revoked(key, &record) {
            self.end(key, overdue);
            return None;
        }
        last_use.set();
        Some(record)
    }

    /// The fields of a live record.
    pub fn fields(record: &Record) -> Result<&Fields, Refusal> {
        match &record.body {
            Body::Hot(fields) => Ok(fields),
            // Fields are loaded before a command needs them. A command for which that did not happen changes nothing.
            Body::Cold { .. } => Err(Refusal::NotHere),
        }
    }

    /// The live record under `key`, if there is one; refused if it has another data type.
    pub fn live_kind(&mut self, key: &Key, kind: Kind) -> Result<Option<Arc<Record>>, Refusal> {
        match self.live(key) {
            Some(record) if record.kind != kind => Err(Refusal::WrongKind),
            other => Ok(other),
        }
    }

    /// The times of a session after a write with `expiry`.
    pub fn times(&self, expiry: Expiry, current: Option<&Record>) -> Times {
        Times::after(self.stamp, &self.rules, expiry, current)
    }

    /// Ends the session under `key`.
    pub fn end(&mut self, key: &Key, expired: bool) {
        self.leave_tombstone(key, if expired { Ending::Expired } else { Ending::Deleted }, |ban| ban);
    }

    /// Ends a user's session whose record does not show the user.
    pub fn end_logged_out(&mut self, key: &Key) {
        let at_least = self.rules.logins.protects_logouts.then_some(Ban::Logins);
        self.leave_tombstone(key, Ending::Deleted, |ban| ban.or(at_least));
    }

    fn leave_tombstone(&mut self, key: &Key, ending: Ending<'_>, adjust_ban: impl FnOnce(Option<Ban>) -> Option<Ban>) {
        let Some(old) = self.state.records.get(key) else { return };
        self.replace_departed(key);
        let (rules, expired) = (self.rules_of(key), matches!(ending, Ending::Expired));
        // The tombstone also outlives an incarnation that is ahead of the clock, so that the next incarnation is
        // still higher.
        let stands_ms = if self.state.plants.has(Bug::TombstonesByWindow) {
            super::PLANTED_WINDOW_MS
        } else if expired && self.command_rules.minted(key.id()).is_some() {
            // Most sessions end like this, and a minted id shows by itself that it was used.
            TOMBSTONE_MS_MIN
        } else {
            rules.tombstone_ms
        };
        let ban = adjust_ban(self.ban_after(key, &old, expired));
        let may_be_saved_late = self.has_tracked_login(&old) && self.command_rules.minted(key.id()).is_none();
        let stands_ms = stands_ms.max(if may_be_saved_late { LOGIN_BAN_MS } else { ban.map_or(0, Ban::duration_ms) });
        let collect_at = self.stamp.max(old.incarnation.stamp).saturating_add(stands_ms);
        // Until other regions learn of the end, they may extend the deadline of a foreign id by up to this much.
        let moved_ms = if rules.absolute_moves { rules.absolute_ms } else { 0 };
        let absolute_deadline = match ban {
            Some(_) => NEVER,
            None if self.state.edition >= Edition::Format14 && old.login().created_at.is_some() => {
                old.absolute_deadline
            }
            None => old.absolute_deadline.max(self.stamp.saturating_add(moved_ms)),
        };
        let destroyed = old.incarnation.destroyed_at(self.stamp);
        let (incarnation, idle_deadline, owner) = match ending {
            Ending::Expired => (old.incarnation, old.idle_deadline, None),
            Ending::Emptied => (old.incarnation, Record::EMPTIED, None),
            Ending::Deleted if old.is_emptied() => (destroyed, self.stamp, None),
            Ending::Deleted => (destroyed, old.idle_deadline, self.note_of_cause(key, &old)),
            Ending::RenamedTo(to) => (destroyed, Record::RENAMED, self.link_to(key, &old, to)),
        };
        let ended = Record {
            incarnation,
            life: Life::Dead { at: self.stamp, collect_at, expired }.into(),
            version: self.next_version(key, old.home, old.version),
            written: self.stamp,
            idle_deadline,
            absolute_deadline,
            ban: ban.or(old.ban),
            owner,
            ..old.with_body(Body::Hot(Fields::new()))
        };
        let is_revoked = !expired && self.state.is_revoked(key, &old);
        self.place(key, ended, if expired { Event::Expired } else { Event::Del });
        if old.life == Life::Live {
            self.state.ended.push(Ended { key: key.clone(), before: old, is_revoked });
        }
    }

    /// Ends the live session `old`, whose last field is removed. For a user's session that is a logout.
    pub fn end_emptied(&mut self, key: &Key, old: &Record, event: Event) {
        let may_conflict = self.state.edition >= Edition::Format15 && !self.state.is_alone();
        let is_write = may_conflict && user_of(old.owner.as_deref()).is_none();
        self.leave_tombstone(key, if is_write { Ending::Emptied } else { Ending::Deleted }, |ban| ban);
        self.report_as(event);
    }

    /// Ends the live session under `key`, which gets the id `to`.
    pub fn end_renamed(&mut self, key: &Key, to: &Key) {
        let ending = if self.state.edition >= Edition::Format13 { Ending::RenamedTo(to) } else { Ending::Deleted };
        self.leave_tombstone(key, ending, |ban| ban);
        self.report_as(Event::RenameFrom);
    }

    /// Destroys a hash that has lost its only field, the user. As if it had more fields, the user may log in again.
    pub fn end_without_user(&mut self, key: &Key, event: Event) {
        self.leave_tombstone(key, Ending::Deleted, |ban| ban.filter(|ban| *ban == Ban::All));
        self.report_as(event);
    }

    fn report_as(&mut self, event: Event) {
        if let Some(effect) = self.effects.last_mut() {
            effect.event = event;
        }
    }

    /// The incarnation of a session that is created under `key` or renamed to it: later than all earlier ones. Other
    /// regions may still have a tombstone that was dropped here, and it must not end a newer session.
    pub fn next_incarnation(&self, key: &Key) -> Incarnation {
        let after = self.state.records.get(key).map_or(0, |old| old.incarnation.stamp.saturating_add(1));
        Incarnation { stamp: self.stamp.max(after), region: self.state.region }
    }

    /// The version after `old` under `key`, for a session with this home region.
    pub fn next_version(&mut self, key: &Key, home: RegionId, old: Version) -> Version {
        let sequence = self.state.next_sequence(key.slot(), old.sequence);
        Version { epoch: self.epoch_after(home, old), home_epoch: old.home_epoch, sequence }
    }

    /// The epoch of a write for `home` after `old`: never lower than one under which the session was written before.
    pub fn epoch_after(&self, home: RegionId, old: Version) -> u32 {
        old.epoch.max(self.state.acts_for(home).unwrap_or(0))
    }

    /// The home region of sessions created here; refused while another region may act for it.
    pub fn home(&self) -> Result<RegionId, Refusal> {
        let home = self.state.region;
        let fenced = Refusal::Fenced { home, epoch: self.state.promised(home) };
        self.state.acts_for(home).map(|_| home).ok_or(fenced)
    }

    /// The home region of a session that is created under `key`: see [`Rules::migration_home`].
    ///
    /// A key that an acting primary creates again keeps its home, as it would without the failover. Otherwise a region's locks and
    /// caches would stay abroad after its failback, for as long as they are reused.
    pub fn home_of(&self, key: &Key) -> Result<RegionId, Refusal> {
        let former = self.state.records.get(key).map(|record| record.home);
        let Some(migrating) = self.command_rules.migration_home else {
            let state = &self.state;
            let is_kept = |home: &RegionId| {
                state.edition >= Edition::Format15
                    && state.acts_for(*home).is_some()
                    && state.residency.allows(state.region, key.namespace(), *home)
            };
            return former.filter(is_kept).map_or_else(|| self.home(), Ok);
        };
        let home = former.unwrap_or(migrating);
        self.state.acts_for(home).map(|_| home).ok_or(Refusal::Fenced { home, epoch: self.state.promised(home) })
    }

    /// Creates a session where no live one exists.
    pub fn create(
        &mut self,
        key: &Key,
        contents: Contents,
        times: Times,
        event: Event,
    ) -> Result<Arc<Record>, Refusal> {
        let ended = self.state.records.get(key);
        if ended.as_ref().is_some_and(|ended| self.is_banned(key, ended, contents.owner.as_deref())) {
            return Err(Refusal::Destroyed);
        }
        self.create_after(key, ended.as_deref(), contents, times, event)
    }

    /// The same without a check for bans. The session inherits what it must from the tombstone `ended`.
    pub fn create_after(
        &mut self,
        key: &Key,
        ended: Option<&Record>,
        contents: Contents,
        times: Times,
        event: Event,
    ) -> Result<Arc<Record>, Refusal> {
        let home = self.home_of(key)?;
        self.check_owner(key, contents.owner.as_deref())?;
        self.check_size(contents.kind, &contents.fields)?;
        let old = self.state.records.get(key).map(|old| old.version);
        self.check_unused(key)?;
        let incarnation = self.next_incarnation(key);
        let version = self.next_version(key, home, old.unwrap_or_default());
        self.announce_new_home(key, home);
        Ok(self.place(
            key,
            self.with_login(key, ended, self.live_record(incarnation, version, home, contents, times)),
            event,
        ))
    }

    /// The record of a live session that is written now.
    pub fn live_record(
        &self,
        incarnation: Incarnation,
        version: Version,
        home: RegionId,
        contents: Contents,
        times: Times,
    ) -> Record {
        Record {
            incarnation,
            version,
            home,
            kind: contents.kind,
            life: Life::Live.into(),
            written: self.stamp,
            idle_timeout_ms: times.idle_timeout_ms,
            idle_deadline: times.idle_deadline,
            absolute_deadline: times.absolute_deadline,
            ban: None,
            owner: contents.owner,
            body: Body::Hot(contents.fields),
        }
    }

    /// Stores a record under `key`, replacing any other.
    pub fn place(&mut self, key: &Key, record: Record, event: Event) -> Arc<Record> {
        if record.life == Life::Live && self.state.residency.staying.contains(&key.namespace()) {
            self.set_aside(key);
        }
        let record = Arc::new(record);
        let told = self.state.is_primary_of(key, &record);
        let State { records, given, index, unsaved, warmth, edition, region, .. } = &mut *self.state;
        given.remove(key);
        warmth.enter(&record);
        let before = records.insert(key, record.clone());
        match &before {
            Some(before) => {
                warmth.leave(before);
                index.change(key, before, &record);
            }
            None => index.insert(key, &record),
        }
        let is_unchanged = before.as_ref().is_some_and(|before| edits::is_unchanged(*edition, before, &record));
        let part = if is_unchanged { Part::Head } else { Part::of(event) };
        unsaved.note_write(records, key, (before.as_ref(), &record), part);
        let is_other = before.as_ref().is_none_or(|before| before.incarnation != record.incarnation);
        let deleted = crate::late_saves::Basis::deleted_by(key, before.as_deref(), &record, self.stamp);
        let edited = before.and_then(|before| Edited::between(*region, &before, &record, is_unchanged));
        let created = is_other && record.life == Life::Live;
        let changed = record.clone().into();
        self.effects.push(Effect { key: key.clone(), event, record: changed, told, created, deleted, edited });
        record
    }

    /// Replaces the contents of the live session, or creates one if there is none.
    pub fn write(
        &mut self,
        key: &Key,
        current: Option<&Record>,
        contents: Contents,
        times: Times,
        event: Event,
    ) -> Result<Arc<Record>, Refusal> {
        let Some(old) = current else { return self.create(key, contents, times, event) };
        self.check_size(contents.kind, &contents.fields)?;
        Ok(self.rewrite(key, old, contents, times, event))
    }

    /// Replaces the contents of a live session with others, whose size has been checked.
    pub fn rewrite(&mut self, key: &Key, old: &Record, contents: Contents, times: Times, event: Event) -> Arc<Record> {
        let version = self.next_version(key, old.home, old.version);
        self.place(
            key,
            self.with_login(key, Some(old), self.live_record(old.incarnation, version, old.home, contents, times)),
            event,
        )
    }

    /// A record that comes under `key` from another id: it ends when its new id states, at the latest.
    pub fn limited(&self, key: &Key, record: Record) -> Record {
        let Some(minted) = self.command_rules.minted(key.id()) else { return record };
        Record { absolute_deadline: record.absolute_deadline.min(minted.absolute_deadline), ..record }
    }

    /// The size of fields as limits count it.
    fn size(&self, fields: &Fields) -> u64 {
        if self.may_be_stored() { stored_form::plain_bytes(fields) } else { fields.bytes() }
    }

    /// Refuses a change that leaves a session too large, unless it makes it smaller: the limit may be lower by now than what the
    /// session had.
    pub fn check_change(&self, kind: Kind, old: &Fields, new: &Fields) -> Result<(), Refusal> {
        let is_smaller = self.state.edition >= Edition::Format7 && self.size(new) < self.size(old);
        if is_smaller { Ok(()) } else { self.check_size(kind, new) }
    }

    pub fn check_size(&self, kind: Kind, fields: &Fields) -> Result<(), Refusal> {
        let bytes = self.size(fields);
        let bytes_max = self.rules.size_bytes_max.min(SESSION_BYTES_MAX);
        if bytes <= bytes_max {
            return Ok(());
        }
        // Members are contents, and in an index they are other users' session ids.
        if matches!(kind, Kind::Set | Kind::SortedSet) && self.state.edition >= Edition::Format12 {
            return Err(Refusal::TooLarge { bytes, bytes_max, largest: Vec::new() });
        }
        let mut largest: Vec<(&[u8], u64)> =
            fields.iter().map(|(name, value)| (name, name.len() as u64 + stored_form::plain_length(value))).collect();
        // The sort is stable, so fields of one size stay in name order.
        largest.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
        largest.truncate(LARGEST_NAMED_MAX);
        let shown = |name: &[u8]| -> Box<[u8]> {
            if kind == Kind::List { list_place(name).to_string().into_bytes().into() } else { name.into() }
        };
        let largest = largest.into_iter().map(|(name, bytes)| (shown(name), bytes)).collect();
        Err(Refusal::TooLarge { bytes, bytes_max, largest })
    }
}
