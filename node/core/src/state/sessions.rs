//! Operations of applications that use sessions directly: create, put, patch, touch, rename, copy.

use super::{
    Edition, Event,
    apply_context::{ApplyContext, Contents},
};
use crate::{
    Bug,
    command::{Expiry, Op, Outcome, Refusal},
    expiry::Times,
    ids::{Key, Stamp},
    query::{Projection, View},
    session::{Fields, Kind, Owner, Record, Version},
};

pub(super) fn written(record: &Record) -> Outcome {
    Outcome::Written { incarnation: record.incarnation, version: record.version, deadline: record.deadline() }
}

pub(super) fn patched(old: &Fields, set: &Fields, remove: &[Box<[u8]>]) -> Fields {
    let fields = old.with(set);
    if remove.is_empty() { fields } else { fields.without(remove.iter().map(|name| &**name)) }
}

impl ApplyContext<'_> {
    pub(super) fn session_op(&mut self, key: &Key, op: Op) -> Result<Outcome, Refusal> {
        match op {
            Op::Create { kind, fields, expiry, absolute_deadline, owner } => {
                if self.live(key).is_some() {
                    return Err(Refusal::Exists);
                }
                self.check_minted_home(key, absolute_deadline)?;
                self.check_login(key, owner.as_deref())?;
                let mut times = self.times(expiry, None);
                // What the id itself states counts more.
                let stated = absolute_deadline.filter(|_| self.command_rules.minted(key.id()).is_none());
                times.absolute_deadline = stated.unwrap_or(times.absolute_deadline);
                times.idle_deadline = times.idle_deadline.min(times.absolute_deadline);
                let record = self.create(key, Contents { kind, fields, owner }, times, Event::Changed("create"))?;
                Ok(written(&record))
            }
            Op::Put { fields, if_version, expiry, owner } => {
                self.update(key, if_version, expiry, owner, "put", |_| fields)
            }
            Op::Patch { set, remove, if_version, expiry, owner } => {
                self.update(key, if_version, expiry, owner, "hset", |old| patched(old, &set, &remove))
            }
            Op::Touch => self.touch(key),
            Op::LateTouch { timeout_ms, age_ms } => self.touch_late(key, timeout_ms, age_ms),
            Op::Rename { to, replace } => self.rename(key, &to, replace),
            Op::Login { to, set, remove, if_version, expiry, owner } => {
                // What could refuse the new id is asked first, since an update cannot be taken back.
                if *key == to || !self.make_way(&to, false)? {
                    return Err(Refusal::Exists);
                }
                self.owner_under(&to, owner.clone().or_else(|| self.state.record(key)?.owner.clone()))?;
                self.update(key, if_version, expiry, owner, "hset", |old| patched(old, &set, &remove))?;
                self.rename(key, &to, false)?;
                self.state.record(&to).map(|record| written(&record)).ok_or(Refusal::Gone)
            }
            Op::Copy { to, replace } => self.copy(key, &to, replace),
            Op::CopyIn { view, replace } => self.copy_in(key, *view, replace),
            _other => Err(Refusal::WrongKind),
        }
    }

    /// Refuses a new minted id unless this shard is the primary of the region that it states. Nobody looks for it elsewhere until it
    /// is replicated, and a forwarded request may arrive after a handover.
    fn check_minted_home(&self, key: &Key, absolute_deadline: Option<Stamp>) -> Result<(), Refusal> {
        let minted = self.command_rules.minted(key.id()).filter(|it| Some(it.absolute_deadline) == absolute_deadline);
        match minted.map(|minted| minted.region) {
            Some(home) if self.state.edition >= Edition::Format12 && self.state.acts_for(home).is_none() => {
                Err(Refusal::Fenced { home, epoch: self.state.promised(home) })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Changes the fields of a live session; never creates one.
    fn update(
        &mut self,
        key: &Key,
        if_version: Option<Version>,
        expiry: Expiry,
        owner: Option<Box<Owner>>,
        event: &'static str,
        change: impl FnOnce(&Fields) -> Fields,
    ) -> Result<Outcome, Refusal> {
        let Some(record) = self.live(key) else {
            if self.state.plants.has(Bug::UpdateCreates) {
                let (fields, times) = (change(&Fields::new()), self.times(expiry, None));
                let contents = Contents { kind: Kind::Hash, fields, owner };
                return Ok(written(&*self.create(key, contents, times, Event::Changed(event))?));
            }
            return Err(Refusal::Gone);
        };
        if if_version.is_some_and(|version| version != record.version) {
            let current = Box::new(View::of(&record, &Projection::Whole, record.idle_deadline)?);
            return Err(Refusal::Conflict { current });
        }
        if !matches!(record.kind, Kind::Hash | Kind::String) {
            return Err(Refusal::WrongKind);
        }
        self.check_owner(key, owner.as_deref())?;
        let fields = change(Self::fields(&record)?);
        let times = Times::rolled(self.stamp, &self.rules, expiry, &record);
        let plain = fields.len() == 1 && fields.get(b"").is_some();
        let kind = if plain { record.kind } else { Kind::Hash };
        self.check_change(kind, Self::fields(&record)?, &fields)?;
        let contents = Contents { kind, fields, owner: owner.or_else(|| record.owner.clone()) };
        let record = self.rewrite(key, &record, contents, times, Event::Changed(event));
        Ok(written(&record))
    }

    /// Moves a session to a new id in the same shard, with a new incarnation that is later than any the new id had.
    fn rename(&mut self, key: &Key, to: &Key, replace: bool) -> Result<Outcome, Refusal> {
        let record = self.live(key).ok_or(Refusal::Missing)?;
        if key == to {
            return Ok(Outcome::Count(i64::from(replace)));
        }
        if !self.make_way(to, replace)? {
            return Ok(Outcome::Count(0));
        }
        let moved = self.under(to, &record, self.owner_after_rename(key, to, &record))?;
        self.end_renamed(key, to);
        self.place(to, moved, Event::RenameTo);
        Ok(Outcome::Count(1))
    }

    fn copy(&mut self, key: &Key, to: &Key, replace: bool) -> Result<Outcome, Refusal> {
        let Some(record) = self.live(key) else { return Ok(Outcome::Count(0)) };
        if key == to || !self.make_way(to, replace)? {
            return Ok(Outcome::Count(0));
        }
        let copied = self.under(to, &record, self.owner_of_copy(to, record.owner.clone()))?;
        self.place(to, copied, Event::Changed("copy_to"));
        Ok(Outcome::Count(1))
    }

    /// Copies a session of another shard.
    fn copy_in(&mut self, key: &Key, mut view: View, replace: bool) -> Result<Outcome, Refusal> {
        self.home_of(key)?;
        if !self.make_way(key, replace)? {
            return Ok(Outcome::Count(0));
        }
        view.owner = self.owner_under(key, self.owner_of_copy(key, view.owner))?;
        let lives = self.revive(key, view, Event::Changed("copy_to"));
        Ok(Outcome::Count(i64::from(lives)))
    }

    /// Whether a session may come under the id `to` from another id.
    fn make_way(&mut self, to: &Key, replace: bool) -> Result<bool, Refusal> {
        let lives = self.live(to).is_some();
        if !lives {
            self.check_unused(to)?;
        }
        Ok(replace || !lives)
    }

    /// The record as it is written under another id.
    fn under(&mut self, to: &Key, record: &Record, owner: Option<Box<Owner>>) -> Result<Record, Refusal> {
        let above = self.state.records.get(to).map_or(0, |old| old.version.sequence);
        let mut moved = record.clone();
        moved.owner = self.owner_under(to, owner)?;
        moved.incarnation = self.next_incarnation(to);
        moved.version.sequence = self.state.next_sequence(to.slot(), above);
        moved.version.epoch = self.epoch_after(moved.home, moved.version);
        moved.written = self.stamp;
        Ok(self.limited(to, moved))
    }
}
