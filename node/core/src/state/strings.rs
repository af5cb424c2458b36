//! Strings: sessions with the single field `""`.

use super::{
    Event, SESSION_BYTES_MAX,
    apply_context::{ApplyContext, Contents},
    number,
};
use crate::{
    command::{Condition, Expiry, Op, Outcome, Refusal},
    ids::Key,
    session::{Fields, Kind, Owner, Record},
};
use std::sync::Arc;

impl ApplyContext<'_> {
    pub(super) fn string_op(&mut self, key: &Key, op: Op) -> Result<Outcome, Refusal> {
        match op {
            Op::Set { value, expiry, condition, get, owner } => self.set(key, value, expiry, condition, get, owner),
            Op::Append { value } => self.edit(key, "append", |text| text.extend_from_slice(&value)),
            Op::SetRange { value, .. } if value.is_empty() => {
                let record = self.live_kind(key, Kind::String)?;
                Ok(Outcome::Count(record.map_or(0, |record| text_of(&record).len() as i64)))
            }
            Op::SetRange { offset, value } => {
                let bytes = offset.saturating_add(value.len() as u64);
                let bytes_max = self.rules.size_bytes_max.min(SESSION_BYTES_MAX);
                if bytes > bytes_max {
                    return Err(Refusal::TooLarge { bytes, bytes_max, largest: vec![(Box::default(), bytes)] });
                }
                self.edit(key, "setrange", |text| {
                    let (start, end) = (offset as usize, bytes as usize);
                    if text.len() < end {
                        text.resize(end, 0);
                    }
                    text[start..end].copy_from_slice(&value);
                })
            }
            Op::Increment { by } => {
                let current = self.live_kind(key, Kind::String)?;
                let old = current.as_deref().map_or(Some(0), |record| number::integer(text_of(record)));
                let sum = old.ok_or(Refusal::NotInteger)?.checked_add(by).ok_or(Refusal::Overflow)?;
                self.write_value(key, current.as_deref(), sum.to_string().into_bytes().into(), "incrby")?;
                Ok(Outcome::Count(sum))
            }
            Op::IncrementFloat { by } => {
                let current = self.live_kind(key, Kind::String)?;
                let old = current.as_deref().map_or(Some(0.0), |record| number::float(text_of(record)));
                let text = number::sum(old.ok_or(Refusal::NotFloat)?, by, self.state.edition)?;
                self.write_value(key, current.as_deref(), text.clone(), "incrbyfloat")?;
                Ok(Outcome::Bytes(text))
            }
            Op::GetDelete => {
                let Some(record) = self.live_kind(key, Kind::String)? else {
                    self.delete_missing(key);
                    return Ok(Outcome::Nothing);
                };
                self.end(key, false);
                Ok(Outcome::Bytes(text_of(&record).into()))
            }
            Op::GetExpire { expiry } => {
                let Some(record) = self.live_kind(key, Kind::String)? else { return Ok(Outcome::Nothing) };
                if expiry != Expiry::Keep {
                    self.expire_at(key, &record, expiry);
                }
                Ok(Outcome::Bytes(text_of(&record).into()))
            }
            Op::CompareDelete { value } => {
                let Some(record) = self.live_kind(key, Kind::String)? else { return Ok(Outcome::Count(0)) };
                let same = *text_of(&record) == *value;
                if same {
                    self.end(key, false);
                }
                Ok(Outcome::Count(i64::from(same)))
            }
            Op::CompareExpire { value, expiry } => {
                let Some(record) = self.live_kind(key, Kind::String)? else { return Ok(Outcome::Count(0)) };
                let same = *text_of(&record) == *value;
                if same && expiry != Expiry::Keep {
                    self.expire_at(key, &record, expiry);
                }
                Ok(Outcome::Count(i64::from(same)))
            }
            _other => Err(Refusal::WrongKind),
        }
    }

    fn set(
        &mut self,
        key: &Key,
        value: Box<[u8]>,
        expiry: Expiry,
        condition: Condition,
        get: bool,
        owner: Option<Box<Owner>>,
    ) -> Result<Outcome, Refusal> {
        let current = self.live(key);
        if get && current.as_ref().is_some_and(|record| record.kind != Kind::String) {
            return Err(Refusal::WrongKind);
        }
        let old = match (&current, get) {
            (Some(record), true) => Outcome::Bytes(text_of(record).into()),
            (None, true) => Outcome::Nothing,
            (_, false) => Outcome::Done,
        };
        let owner = self.owner_after_save(current.as_deref(), owner);
        // A banned save is answered like a failed condition. An error would fail the page of a user who is merely logged out.
        let is_allowed = match condition {
            Condition::Restart => true,
            Condition::IfExpired { idle_ms } => self.may_resume(key, idle_ms, owner.as_deref()),
            Condition::Always | Condition::IfAbsent | Condition::IfPresent => {
                let known = current.clone().or_else(|| self.state.records.get(key));
                !known.is_some_and(|known| self.is_banned(key, &known, owner.as_deref()))
            }
        };
        if !is_allowed || !condition.is_met(current.is_some()) {
            return Ok(if get { old } else { Outcome::Nothing });
        }
        let (fields, times) = (Fields::value(value), self.times(expiry, current.as_deref()));
        if times.idle_deadline <= self.stamp {
            if current.is_some() {
                self.end(key, false);
            }
            return Ok(old);
        }
        let contents = Contents { kind: Kind::String, fields, owner };
        let event = match expiry {
            Expiry::After { .. } | Expiry::At { .. } => Event::SetExpiring,
            Expiry::Keep | Expiry::Default | Expiry::Never => Event::Set,
        };
        if current.is_some() {
            self.check_owner(key, contents.owner.as_deref())?;
        }
        if condition == Condition::Restart {
            self.create_after(key, None, contents, times, event)?;
        } else {
            self.write(key, current.as_deref(), contents, times, event)?;
        }
        Ok(old)
    }

    /// Changes the value of a string, starting from an empty one if there is no live session. Answers its new length.
    fn edit(&mut self, key: &Key, event: &'static str, change: impl FnOnce(&mut Vec<u8>)) -> Result<Outcome, Refusal> {
        let record = self.live_kind(key, Kind::String)?;
        let mut text = record.as_deref().map(|record| text_of(record).to_vec()).unwrap_or_default();
        change(&mut text);
        self.check_made(&text)?;
        let length = text.len() as i64;
        self.write_value(key, record.as_deref(), text.into(), event)?;
        Ok(Outcome::Count(length))
    }

    /// Sets the value of the live session, or of a created one if there is none. Keeps the deadline.
    fn write_value(
        &mut self,
        key: &Key,
        current: Option<&Record>,
        value: Box<[u8]>,
        event: &'static str,
    ) -> Result<Arc<Record>, Refusal> {
        let (fields, times) = (Fields::value(value), self.times(Expiry::Keep, current));
        let owner = current.and_then(|record| record.owner.clone());
        self.write(key, current, Contents { kind: Kind::String, fields, owner }, times, Event::Changed(event))
    }
}

/// The value of a string; empty if it is not in memory, which does not happen because fields are loaded before a
/// command needs them.
fn text_of(record: &Record) -> &[u8] {
    ApplyContext::fields(record).ok().and_then(|fields| fields.get(b"")).unwrap_or_default()
}
