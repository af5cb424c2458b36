//! Hashes: sessions with named fields, as changed by Redis clients.

use super::{
    Event,
    apply_context::{ApplyContext, Contents},
    number,
};
use crate::{
    command::{Expiry, Op, Outcome, Refusal},
    ids::Key,
    logins::user_of,
    session::{Fields, Kind, Owner, Record},
};
use std::sync::Arc;

/// The live session of a collection type under a key, if there is one.
pub(super) struct Held {
    record: Option<Arc<Record>>,
    none: Fields,
    /// The owner that a write gives it; `None` keeps the present one.
    owner: Option<Box<Owner>>,
}

impl Held {
    /// Its fields; none if there is no live session.
    pub fn fields(&self) -> Result<&Fields, Refusal> {
        self.record.as_deref().map_or(Ok(&self.none), ApplyContext::fields)
    }

    fn loses_user(&self) -> bool {
        self.owner.as_ref().is_some_and(|owner| owner.user.is_empty())
            && self.record.as_ref().is_some_and(|record| user_of(record.owner.as_deref()).is_some())
    }
}

impl ApplyContext<'_> {
    pub(super) fn hash_op(&mut self, key: &Key, op: Op) -> Result<Outcome, Refusal> {
        match op {
            Op::HashSet { fields, only_new } => {
                let held = self.held(key, Kind::Hash)?;
                self.set_fields(key, &held, fields, only_new)
            }
            Op::HashSetOwned { fields, only_new, user, labels } => {
                let held = self.held_with_owner(key, user, &labels)?;
                self.set_fields(key, &held, fields, only_new)
            }
            Op::HashRemoveOwned { names, user, labels } => {
                let held = self.held_with_owner(key, user, &labels)?;
                self.remove_held(key, Kind::Hash, &held, &names, "hdel")
            }
            Op::HashRemove { names } => self.remove_members(key, Kind::Hash, &names, "hdel"),
            Op::HashIncrement { name, by } => {
                let held = self.held(key, Kind::Hash)?;
                let old = held.fields()?.get(&name).map_or(Some(0), number::integer).ok_or(Refusal::HashNotInteger)?;
                let sum = old.checked_add(by).ok_or(Refusal::Overflow)?;
                self.set_member(key, &held, name, sum.to_string().into_bytes().into(), "hincrby")?;
                Ok(Outcome::Count(sum))
            }
            Op::HashIncrementFloat { name, by } => {
                let held = self.held(key, Kind::Hash)?;
                let old = held.fields()?.get(&name).map_or(Some(0.0), number::float).ok_or(Refusal::HashNotFloat)?;
                let text = number::sum(old, by, self.state.edition)?;
                self.set_member(key, &held, name, text.clone(), "hincrbyfloat")?;
                Ok(Outcome::Bytes(text))
            }
            _other => Err(Refusal::WrongKind),
        }
    }

    fn set_fields(&mut self, key: &Key, held: &Held, given: Fields, only_new: bool) -> Result<Outcome, Refusal> {
        let old = held.fields()?;
        let given = match only_new {
            true => given.without(given.iter().map(|(name, _)| name).filter(|name| old.get(name).is_some())),
            false => given,
        };
        let fields = old.with(&given);
        let new = (fields.len() - old.len()) as i64;
        if !only_new || new > 0 {
            self.write_held(key, Kind::Hash, held, fields, "hset")?;
        }
        Ok(Outcome::Count(new))
    }

    fn held_with_owner(&mut self, key: &Key, user: Option<Box<[u8]>>, labels: &Fields) -> Result<Held, Refusal> {
        let held = self.held(key, Kind::Hash)?;
        Ok(Held { owner: Some(self.changed_owner(key, held.record.as_deref(), user, labels)?), ..held })
    }

    fn set_member(
        &mut self,
        key: &Key,
        held: &Held,
        name: Box<[u8]>,
        value: Box<[u8]>,
        event: &'static str,
    ) -> Result<(), Refusal> {
        let fields = held.fields()?.with(&Fields::from_slices(vec![(&name, &value)]));
        self.write_held(key, Kind::Hash, held, fields, event)
    }

    /// The live session with this data type under `key`.
    pub(super) fn held(&mut self, key: &Key, kind: Kind) -> Result<Held, Refusal> {
        Ok(Held { record: self.live_kind(key, kind)?, none: Fields::new(), owner: None })
    }

    /// Writes the new fields, and creates or destroys the session as needed. The deadline stays.
    pub(super) fn write_held(
        &mut self,
        key: &Key,
        kind: Kind,
        held: &Held,
        fields: Fields,
        event: &'static str,
    ) -> Result<(), Refusal> {
        let record = held.record.as_deref();
        let times = self.times(Expiry::Keep, record);
        match (record, fields.is_empty()) {
            (Some(record), true) if record.field_count() == 1 && held.loses_user() => {
                self.end_without_user(key, Event::Emptied(event));
            }
            (Some(record), true) => self.end_emptied(key, record, Event::Emptied(event)),
            (Some(record), false) => {
                self.check_change(kind, held.fields()?, &fields)?;
                let contents = Contents { kind, fields, owner: held.owner.clone().or_else(|| record.owner.clone()) };
                self.rewrite(key, record, contents, times, Event::Changed(event));
            }
            (None, true) => {}
            (None, false) => {
                self.create(key, Contents { kind, fields, owner: held.owner.clone() }, times, Event::Changed(event))?;
            }
        }
        Ok(())
    }

    /// Removes members, and destroys the session if none is left. Answers the number of removed members.
    pub(super) fn remove_members(
        &mut self,
        key: &Key,
        kind: Kind,
        names: &[Box<[u8]>],
        event: &'static str,
    ) -> Result<Outcome, Refusal> {
        let held = self.held(key, kind)?;
        self.remove_held(key, kind, &held, names, event)
    }

    fn remove_held(
        &mut self,
        key: &Key,
        kind: Kind,
        held: &Held,
        names: &[Box<[u8]>],
        event: &'static str,
    ) -> Result<Outcome, Refusal> {
        let old = held.fields()?;
        let fields = old.without(names.iter().map(|name| &**name));
        let removed = old.len() - fields.len();
        if removed > 0 {
            self.write_held(key, kind, held, fields, event)?;
        }
        Ok(Outcome::Count(removed as i64))
    }
}
