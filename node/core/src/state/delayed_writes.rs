//! Keeps a save that an outage has delayed from undoing a logout that has overtaken it.

use super::State;
use crate::{Key, Kind, Life, Op, Record, Refusal, Rules, Stamp};

impl Record {
    /// Whether this is probably a user's session. Locks and indexes come and go.
    pub fn is_like_session(&self) -> bool {
        matches!(self.kind, Kind::String | Kind::Hash) && !self.is_brief()
    }

    /// Whether it was deleted after `time`. A session that has expired may start again.
    pub fn was_deleted_after(&self, time: Stamp) -> bool {
        matches!(self.life.get(), Life::Dead { at, expired: false, .. } if at > time)
    }
}

impl State {
    /// Applies [`Rules::had_session`]. After a logout, PHP and Laravel keep an anonymous session under the same id.
    pub(super) fn check_not_replaced(&self, rules: &Rules, key: &Key, op: &Op) -> Result<(), Refusal> {
        let Some(since) = rules.delayed_since.filter(|_| rules.had_session) else { return Ok(()) };
        let mut saves = false;
        op.each_step(key, &mut |other, op| {
            saves |= other == key && matches!(op, Op::Set { .. } | Op::HashSet { .. } | Op::HashSetOwned { .. });
        });
        let is_replaced =
            self.record(key).is_some_and(|record| record.life == Life::Live && record.incarnation.stamp > since);
        if saves && is_replaced { Err(Refusal::Destroyed) } else { Ok(()) }
    }

    /// Applies [`Rules::delayed_since`]. It looks before the first step, since some clients save by deleting and writing again.
    pub(super) fn rules_after_delay(&self, rules: Rules, key: &Key, op: &Op) -> Rules {
        let Some(since) = rules.delayed_since else { return rules };
        let mut is_overtaken = false;
        op.each_step(key, &mut |key, _| {
            is_overtaken |= self.record(key).filter(|record| record.is_like_session()).is_some_and(|record| {
                record.was_deleted_after(since) || record.life == Life::Live && self.is_revoked(key, &record)
            });
        });
        Rules { refuse_after_destroy: rules.refuse_after_destroy || is_overtaken, ..rules }
    }
}
