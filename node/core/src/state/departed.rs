//! What is done under an id while its session is on its way to an id in another shard.
//!
//! Until the rename is settled, this shard does not know whether the session lives on under its new id or comes back.
//! Whoever ends it under its old id must not hear that there is none: it could live on. So an operation that ends a
//! session ends this one, too. The note of the departure says so, and then the session neither comes back nor stays
//! under its new id, as if it had been destroyed before the rename. All other operations find no session, as after the
//! rename.

use super::{
    Edition,
    apply_context::ApplyContext,
    cross_shard_rename::{Departure, Meanwhile},
};
use crate::{
    Bug,
    command::{Expiry, Op, Outcome},
    ids::{Key, NamespaceId, Stamp},
    query::View,
    session::{Kind, Life},
};

impl ApplyContext<'_> {
    /// If `op` ends the session that has left `key`, notes that and returns the answer.
    pub(super) fn end_departed(&mut self, key: &Key, op: &Op) -> Option<Outcome> {
        let departure = self.state.moves.departures.get(key).filter(|departure| self.may_end(departure))?;
        if self.state.records.get(key).is_some_and(|record| record.life == Life::Live) {
            return None;
        }
        let view = departure.view.as_deref().filter(|view| self.stamp < view.deadline())?;
        let outcome = end(op, view, self.stamp)?;
        self.note_departed(key, Meanwhile::Destroyed);
        Some(outcome)
    }

    /// Another session under `key` ends. If one has left `key` before, the other had replaced it.
    pub(super) fn replace_departed(&mut self, key: &Key) {
        if self.state.moves.departures.get(key).is_some_and(|departure| self.may_end(departure)) {
            self.note_departed(key, Meanwhile::Replaced);
        }
    }

    /// Ends the sessions of a namespace that were created before `before` and are on their way.
    pub(super) fn clear_departed(&mut self, namespace: NamespaceId, before: Stamp) {
        let is_older = |view: &View| view.incarnation.stamp < before;
        let departures = self.state.moves.departures.iter().filter(|(key, departure)| {
            key.namespace() == namespace && self.may_end(departure) && departure.view.as_deref().is_some_and(is_older)
        });
        let older: Vec<Key> = departures.map(|(key, _)| key.clone()).collect();
        older.iter().for_each(|key| self.note_departed(key, Meanwhile::Destroyed));
    }

    /// Whether the session is still on its way, and this entry may end it there: those of the first release do not.
    fn may_end(&self, departure: &Departure) -> bool {
        let is_heeded = self.state.edition >= Edition::Format4 && !self.state.plants.has(Bug::DestroyMissesDepartures);
        is_heeded && departure.view.is_some() && departure.meanwhile == Meanwhile::Nothing
    }

    fn note_departed(&mut self, key: &Key, meanwhile: Meanwhile) {
        if let Some(departure) = self.state.moves.departures.get_mut(key) {
            departure.meanwhile = meanwhile;
        }
    }
}

/// The answer of an operation that ends this session; `None` if it does not.
fn end(op: &Op, view: &View, now: Stamp) -> Option<Outcome> {
    let value = (view.kind == Kind::String).then(|| view.fields.get(b"").unwrap_or_default());
    let is_past = |expiry: &Expiry| matches!(expiry, Expiry::At { ms } if *ms <= now);
    let deadline = (view.idle_timeout_ms > 0).then_some(view.idle_deadline);
    let ended = Some(Outcome::Count(1));
    match op {
        Op::Destroy => ended,
        Op::SetExpiry { expiry, condition } if is_past(expiry) && condition.is_met(deadline, now) => ended,
        Op::CompareDelete { value: expected } if value == Some(expected) => ended,
        Op::CompareExpire { value: expected, expiry } if value == Some(expected) && is_past(expiry) => ended,
        Op::GetDelete => value.map(|value| Outcome::Bytes(value.into())),
        Op::GetExpire { expiry } if is_past(expiry) => value.map(|value| Outcome::Bytes(value.into())),
        _lives_on => None,
    }
}
