//! Operations on the end of sessions: deadlines stated by clients, `EXPIRE`, destroy, expiry, `RESTORE`.

use super::{
    Edition, Event,
    apply_context::{ApplyContext, Contents},
    sessions::written,
};
use crate::{
    Bug,
    command::{ExpireCondition, Expiry, Op, Outcome, Refusal},
    expiry::Times,
    ids::{Key, NEVER, Stamp},
    session::{Kind, Life, Record, Version},
};

impl ApplyContext<'_> {
    pub(super) fn life_op(&mut self, key: &Key, op: Op) -> Result<Outcome, Refusal> {
        match op {
            Op::Expire { version, deadline } => Ok(self.expire(key, version, deadline)),
            Op::Extend { version, deadline } => Ok(self.extend(key, Some(version), deadline)),
            Op::SetExpiry { expiry, condition } => Ok(self.set_expiry(key, expiry, condition)),
            Op::Restore { kind, fields, expiry, replace } => {
                let current = self.live(key);
                if current.is_some() && !replace {
                    return Err(Refusal::Busy);
                }
                let owner = self.owner_after_save(current.as_deref(), None);
                let (contents, times) = (Contents { kind, fields, owner }, self.times(expiry, None));
                let is_over = contents.fields.is_empty() && kind != Kind::String || times.idle_deadline <= self.stamp;
                // The id stays in use, so it does not matter whether it might be used again.
                let kept = current.as_deref().filter(|_| !is_over && self.state.edition >= Edition::Format4);
                if current.is_some() && kept.is_none() {
                    self.end(key, false);
                }
                if !is_over {
                    self.write(key, kept, contents, times, Event::Changed("restore"))?;
                }
                Ok(Outcome::Done)
            }
            _destroy => {
                let lived = self.live(key).is_some();
                if lived {
                    self.end(key, false);
                } else {
                    self.delete_missing(key);
                }
                Ok(Outcome::Count(i64::from(lived)))
            }
        }
    }

    pub(super) fn logout_version(&self, key: &Key) -> Outcome {
        let record = self.state.records.get(key).filter(|record| !record.is_brief());
        record.map_or(Outcome::Nothing, |record| written(&record))
    }

    /// Ends a session that the leader found overdue, unless it was written or got a later deadline since.
    fn expire(&mut self, key: &Key, version: Version, deadline: Stamp) -> Outcome {
        let due = self.state.records.get(key).is_some_and(|record| {
            let same = record.life == Life::Live && record.version == version;
            same && record.deadline() <= deadline && deadline <= self.stamp
        });
        if due {
            self.end(key, true);
        }
        Outcome::Count(i64::from(due))
    }

    /// Extends the idle deadline to what a leader has already confirmed, even if the stamp is past the old deadline:
    /// nobody was told yet that the session has ended, otherwise its end would be in the log.
    pub(super) fn extend(&mut self, key: &Key, version: Option<Version>, deadline: Stamp) -> Outcome {
        let Some(old) = self.state.records.get(key) else { return Outcome::Count(0) };
        let bound = if self.state.plants.has(Bug::TouchPastAbsolute) { Stamp::MAX } else { old.absolute_deadline };
        let idle_deadline = deadline.min(bound);
        let same = self.state.orders(key, &old)
            && old.life == Life::Live
            && version.is_none_or(|version| version == old.version);
        let later = same && old.idle_timeout_ms > 0 && idle_deadline > old.idle_deadline;
        if later {
            let Record { idle_timeout_ms, absolute_deadline, .. } = *old;
            self.touch(key, &old, Times { idle_timeout_ms, idle_deadline, absolute_deadline });
        }
        Outcome::Count(i64::from(later))
    }

    fn set_expiry(&mut self, key: &Key, expiry: Expiry, condition: ExpireCondition) -> Outcome {
        let Some(record) = self.live(key) else {
            if (Op::SetExpiry { expiry, condition }).logs_out(self.stamp) {
                self.delete_missing(key);
            }
            return Outcome::Count(0);
        };
        let is_timed = record.idle_timeout_ms > 0;
        let deadline = Some(record.idle_deadline).filter(|deadline| is_timed && *deadline != NEVER);
        let is_met = if expiry == Expiry::Never {
            is_timed
        } else {
            condition.is_met(deadline, self.times(expiry, Some(&record)).idle_deadline)
        };
        if is_met {
            self.expire_at(key, &record, expiry);
        }
        Outcome::Count(i64::from(is_met))
    }

    /// Gives a live session the deadline that a client states. One that has passed destroys it.
    pub(super) fn expire_at(&mut self, key: &Key, record: &Record, expiry: Expiry) {
        let times = self.times(expiry, Some(record));
        if times.idle_deadline <= self.stamp {
            self.end(key, false);
        } else {
            self.retime(key, record, times, if expiry == Expiry::Never { Event::Persist } else { Event::Expire });
        }
    }
}
