//! Operations on the end of sessions: destroy, expiry, `RESTORE`.

use super::{
    Edition, Event,
    apply_context::{ApplyContext, Contents},
    sessions::written,
};
use crate::{
    command::{Op, Outcome, Refusal},
    ids::{Key, Stamp},
    session::{Kind, Life, Version},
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
}
