//! Keeps a save that an outage has delayed from undoing a logout that has overtaken it.
//!
//! Only saves are refused, and with them the whole request, before its first step.

use super::{Edition, State, apply_context::ApplyContext};
use crate::{Condition, Key, Kind, Life, Op, Record, Refusal, Rules, Stamp};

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

impl Rules {
    /// Whether the request was waiting at `time`.
    fn was_waiting_at(&self, time: Stamp) -> bool {
        let was_unsent = self.unsent.is_some_and(|(from, until)| (from..=until).contains(&time));
        self.delayed_since.is_some_and(|since| time > since) && !was_unsent
    }
}

impl State {
    /// The rules under which a single late save is refused. A ban answers it first, and without an error.
    pub(super) fn rules_after_delay(&self, rules: Rules, key: &Key, op: &Op) -> Rules {
        if rules.delayed_since.is_none() {
            return rules;
        }
        let is_late = match op {
            // Format 14 refused whichever step created a key, and applied the others.
            _ if self.edition < Edition::Format15 => any_step(key, op, |key, _| self.has_ended_meanwhile(&rules, key)),
            op => recreates_session(op) && self.has_ended_meanwhile(&rules, key),
        };
        Rules { refuse_after_destroy: rules.refuse_after_destroy || is_late, ..rules }
    }

    fn has_ended_meanwhile(&self, rules: &Rules, key: &Key) -> bool {
        self.record(key).filter(|record| record.is_like_session()).is_some_and(|record| match record.life.get() {
            Life::Dead { at, expired, .. } => !expired && rules.was_waiting_at(at),
            Life::Live => self.is_revoked(key, &record),
        })
    }

    /// Applies [`Rules::had_session`]. After a logout, PHP and Laravel keep an anonymous session under the same id.
    fn would_overwrite_replacement(&self, rules: &Rules, key: &Key, op: &Op) -> bool {
        let saves = |other: &Key, op: &Op| {
            other == key && matches!(op, Op::Set { .. } | Op::HashSet { .. } | Op::HashSetOwned { .. })
        };
        let is_replacement =
            |record: &Record| record.life == Life::Live && rules.was_waiting_at(record.incarnation.stamp);
        rules.had_session && any_step(key, op, saves) && self.record(key).is_some_and(|record| is_replacement(&record))
    }
}

impl ApplyContext<'_> {
    /// Refuses a request with a late save among its steps. It looks before the first one, since some clients save by deleting and
    /// writing again.
    pub(super) fn check_not_late(&mut self, key: &Key, op: &Op) -> Result<(), Refusal> {
        let (state, rules) = (&*self.state, &self.command_rules);
        if rules.delayed_since.is_none() {
            return Ok(());
        }
        let overwrites = state.would_overwrite_replacement(rules, key, op);
        let is_late = match op {
            Op::Exec { watched, .. } | Op::Prepared { seen: watched, .. } if state.edition >= Edition::Format15 => {
                let recreates = |key: &Key, step: &Op| recreates_session(step) && state.has_ended_meanwhile(rules, key);
                // A client whose watched keys have changed gets its usual answer, and decides again.
                (overwrites || any_step(key, op, recreates)) && self.are_unchanged(watched)
            }
            _ => overwrites,
        };
        if is_late { Err(Refusal::Destroyed) } else { Ok(()) }
    }
}

/// Whether a step writes a session where there is none. Counters, locks and collections do not.
fn recreates_session(op: &Op) -> bool {
    match op {
        Op::Set { condition, .. } => matches!(condition, Condition::Always | Condition::Restart),
        op => op.is_save() || matches!(op, Op::Restore { .. }),
    }
}

fn any_step(key: &Key, op: &Op, test: impl Fn(&Key, &Op) -> bool) -> bool {
    let mut is_found = false;
    op.each_step(key, &mut |key, step| is_found |= test(key, step));
    is_found
}
