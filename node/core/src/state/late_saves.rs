//! Applies the rule of [`crate::late_saves`], and the one on clocks that entries of format 14 carry.

use super::{Edition, State, apply_context::ApplyContext};
use crate::{Command, Condition, Key, Life, Op, Record, Refusal, Rules, Stamp, ids::NEVER, late_saves::Basis};
use std::sync::Arc;

impl Record {
    /// Whether it was deleted after `time`. A session that has expired may start again.
    pub fn was_deleted_after(&self, time: Stamp) -> bool {
        matches!(self.life.get(), Life::Dead { at, expired: false, .. } if at > time)
    }
}

impl State {
    /// Whether a command would bring back a session that it names.
    pub fn has_late_save(&self, Command { key, rules, op, based_on, .. }: &Command) -> bool {
        self.has_late_step(based_on, rules, key, op)
    }

    /// Some clients save by deleting and writing again. Unless such a [rewrite](super::rewrites) keeps the session's identity, the
    /// session that has replaced the named one may be their earlier save.
    fn has_late_step(&self, based_on: &[Basis], rules: &Rules, key: &Key, op: &Op) -> bool {
        let (keeps_identity, mut rewritten, mut is_late) = (self.may_be_handed_over(rules, op), Vec::new(), false);
        op.each_step(key, &mut |key, step| {
            let is_live = |record: Arc<Record>| record.life == Life::Live && !self.is_revoked(key, &record);
            rewritten
                .extend((!keeps_identity && step.deletes() && self.record(key).is_some_and(is_live)).then_some(key));
            is_late |= !rewritten.contains(&key) && self.is_late(based_on, key, step);
        });
        is_late
    }

    /// The rules under which a single late save is refused. A ban answers it first, and without an error.
    pub(super) fn rules_if_late(&self, rules: Rules, based_on: &[Basis], key: &Key, op: &Op) -> Rules {
        let is_late = match rules.delayed_since {
            // Format 14 refused whichever step created a key, and applied the others.
            Some(since) if self.edition < Edition::Format15 => any_step(key, op, |key, _| {
                self.record(key).filter(|record| record.is_like_session()).is_some_and(|record| {
                    record.was_deleted_after(since) || record.life == Life::Live && self.is_revoked(key, &record)
                })
            }),
            _ => !based_on.is_empty() && self.is_late(based_on, key, op),
        };
        Rules { refuse_after_destroy: rules.refuse_after_destroy || is_late, ..rules }
    }

    /// The sessions that a request of a node in format 14 names, if the shard has moved on to format 15 meanwhile.
    pub(super) fn named_by_clock(&self, rules: &Rules, key: &Key, op: &Op) -> Option<Vec<Basis>> {
        let since = rules.delayed_since.filter(|_| self.edition >= Edition::Format15)?;
        let mut named = Vec::new();
        op.each_step(key, &mut |other, _| {
            let deadline = if rules.had_session && other == key { NEVER } else { 0 };
            named.push(Basis { deadline, ..Basis::since(other, since) });
        });
        Some(named)
    }

    /// Whether a step would bring back a session that it names, or overwrite the one that has replaced it.
    fn is_late(&self, based_on: &[Basis], key: &Key, step: &Op) -> bool {
        let mut named = based_on.iter().filter(|basis| basis.key_hash == key.hash()).peekable();
        let Some(record) = named.peek().filter(|_| step.writes_session()).and_then(|_| self.record(key)) else {
            return false;
        };
        let is_revoked = record.life == Life::Live && record.is_like_session() && self.is_revoked(key, &record);
        let needs_session =
            matches!(step, Op::Set { condition: Condition::IfPresent | Condition::IfExpired { .. }, .. });
        let writes = !needs_session || record.life == Life::Live && !is_revoked;
        writes && (is_revoked || named.any(|basis| basis.was_deleted(&record)))
    }

    /// Applies [`Rules::had_session`] of format 14.
    fn would_overwrite_replacement(&self, rules: &Rules, key: &Key, op: &Op) -> bool {
        let Some(since) = rules.delayed_since.filter(|_| rules.had_session && self.edition < Edition::Format15) else {
            return false;
        };
        let saves = |other: &Key, op: &Op| {
            other == key && matches!(op, Op::Set { .. } | Op::HashSet { .. } | Op::HashSetOwned { .. })
        };
        any_step(key, op, saves)
            && self.record(key).is_some_and(|record| record.life == Life::Live && record.incarnation.stamp > since)
    }
}

impl ApplyContext<'_> {
    /// Refuses a request with a late save among its steps, before the first one.
    pub(super) fn check_not_late(&mut self, based_on: &[Basis], key: &Key, op: &Op) -> Result<(), Refusal> {
        let state = &*self.state;
        let is_late = match op {
            _ if based_on.is_empty() => state.would_overwrite_replacement(&self.command_rules, key, op),
            // A client whose watched keys have changed gets its usual answer, and decides again.
            Op::Exec { watched, .. } | Op::Prepared { seen: watched, .. } => {
                state.has_late_step(based_on, &self.command_rules, key, op) && self.are_unchanged(watched)
            }
            // After a logout, PHP and Laravel keep an anonymous session under the same id. Other cases go by `rules_if_late`.
            op => {
                let is_replaced = |record: &Record| record.is_live(self.stamp) && !state.is_revoked(key, record);
                state.is_late(based_on, key, op) && state.record(key).is_some_and(|record| is_replaced(&record))
            }
        };
        if is_late { Err(Refusal::Destroyed) } else { Ok(()) }
    }
}

fn any_step(key: &Key, op: &Op, test: impl Fn(&Key, &Op) -> bool) -> bool {
    let mut is_found = false;
    op.each_step(key, &mut |key, step| is_found |= test(key, step));
    is_found
}
