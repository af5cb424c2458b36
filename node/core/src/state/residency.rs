//! What a shard does about [`crate::residency`]: it logs the rule, takes in only what it has a use for, and drops its strays.

use super::{
    Edition, State,
    apply_context::ApplyContext,
    bulk::{bounded, count},
    deduplication::forget_contents,
    index::List,
    receipts::Footprint,
};
use crate::{
    Bug,
    command::{Command, Op, Outcome, Refusal},
    ids::{Key, NEVER, NamespaceId, RegionId},
    logins::Ban,
    residency::{Residency, aside, is_outline},
    session::{Body, Fields, Kind, Life, Record, Version},
    state::{Event, JOURNAL, Right},
};
use std::sync::Arc;

/// For how long a session that has left is kept at least. Others may have found it here a moment before, and a write that they
/// send would create another session if nothing pointed to its new home. No write is on its way for longer.
const POINTS_MS_MIN: u64 = 2 * super::ON_THE_WAY_MS_MAX;

impl State {
    /// The rule that the shard has logged.
    pub fn residency(&self) -> &Arc<Residency> {
        &self.residency
    }

    /// Whether this shard may hold a record. If not, it is a stray: it only says where to ask.
    pub fn may_hold(&self, key: &Key, record: &Record) -> bool {
        self.residency.may_hold(self.region, key, record)
    }

    /// Whether sessions of a namespace may exist of which this shard has no copy and expects none soon.
    pub fn is_partial(&self, namespace: NamespaceId) -> bool {
        let Residency { staying, pseudonymous, .. } = &*self.residency;
        staying.contains(&namespace) || pseudonymous.contains(&namespace) && !self.unfollowed.is_empty()
    }

    /// The outcome of a new request that finds none of its sessions and changes nothing, such as `SET XX` of an unknown id. Such a
    /// request need not be logged, and must not be if its value may be meant for a session of another area.
    pub fn outcome_of_miss(&self, command: &Command) -> Option<Outcome> {
        let mut keys = Vec::new();
        command.push_keys(&mut keys);
        let is_unknown =
            |key: &Key| self.serves(key.slot()) && !self.records.contains_key(key) && !self.is_leaving(key);
        let changes_shard = command.op.concerns_no_session() || matches!(command.op, Op::Move { .. });
        if !keys.into_iter().all(is_unknown) || self.answers.knows(command.request) || changes_shard {
            return None;
        }
        let (mut empty, mut effects) = (Self { edition: self.edition, ..Self::new(self.region, 1) }, Vec::new());
        let outcome = empty.apply(self.last_stamp, command.clone(), &mut effects);
        effects.is_empty().then_some(outcome)
    }

    /// Whether this shard sends a record to a region.
    pub fn tells(&self, to: RegionId, key: &Key, record: &Record) -> bool {
        self.residency.tells((self.region, to), key, record)
    }

    /// Whether a record is another area's tombstone that a region of this area has to have, if this one does. It may have ended a
    /// session here that reaches that region only later, from a former primary or through a move.
    pub(super) fn is_relayed(&self, region: RegionId, key: &Key, record: &Record) -> bool {
        let is_foreign_tombstone = record.life != Life::Live && self.residency.is_abroad(self.region, key, record);
        self.edition >= Edition::Format12 && is_foreign_tombstone && self.residency.is_same_area(self.region, region)
    }

    /// Whether this shard has a use for a record that region `from` sends.
    pub(super) fn takes(&self, from: RegionId, key: &Key, record: &Record) -> bool {
        if self.residency.version == 0 || self.plants.has(Bug::CopiesGoAbroad) || self.is_relayed(from, key, record) {
            return true;
        }
        if !self.residency.is_abroad(self.region, key, record) {
            return !is_outline(record);
        }
        let (known, has_travelled) = (self.records.get(key), record.version.home_epoch > 0);
        if record.life != Life::Live {
            // The news that a session has left this area may still be on its way here.
            return has_travelled || known.is_some();
        }
        let is_same = |known: &Arc<Record>| known.life == Life::Live && known.incarnation == record.incarnation;
        let has_left = known.is_some_and(|known| is_same(&known) && self.may_hold(key, &known));
        // An earlier copy may still come from a third region of this area, unless all have told what they had by then.
        has_travelled && (has_left || !is_outline(record) && record.written > self.swept.through)
    }

    /// How many live records this shard has that it may not hold.
    pub fn stray_count(&self) -> u64 {
        let of_list = |(home, namespace, all)| match namespace {
            JOURNAL => self.strays_of(home, namespace).count() as u64,
            _sessions => all,
        };
        self.lists_abroad().map(of_list).sum()
    }

    fn lists_abroad(&self) -> impl Iterator<Item = (RegionId, NamespaceId, u64)> {
        self.index.homes().filter(|(home, namespace, _)| !self.residency.allows(self.region, *namespace, *home))
    }

    fn strays_of(&self, home: RegionId, namespace: NamespaceId) -> impl Iterator<Item = (Key, Arc<Record>)> {
        let theirs = self.index.living_at_home(namespace, home).flat_map(move |at| self.at(at, List::Living(home)));
        theirs.filter(move |(key, record)| key.namespace() == namespace && !self.may_hold(key, record))
    }
}

impl ApplyContext<'_> {
    pub(super) fn confine(&mut self, as_of: u64, next: Residency) -> Outcome {
        let state = &mut *self.state;
        if as_of <= state.residency_as_of || next.version == state.residency.version {
            return Outcome::Done;
        }
        if state.residency.is_loosened_by(&next) {
            let before = state.residency.clone();
            let (here, is_rearranged) = (state.region, before.areas != next.areas);
            let was_abroad = |region| region != here && (is_rearranged || !before.is_same_area(here, region));
            state.copy_again(was_abroad);
            // What former holders wrote is taken only from the region that acts, and their pages are refused until it is here.
            for (_, right) in state.rights.iter_mut().filter(|(home, right)| was_abroad(**home) && !right.acts) {
                if right.has_changed_hands() {
                    right.missing_since = Some(0);
                }
            }
        }
        if next.tightened > state.residency.tightened {
            // Failovers, moves and receipts leave answers here about sessions of another area, which would outlast the erasure.
            let (has_failed_over, here) = (state.rights.values().any(Right::has_changed_hands), state.region);
            let has_left =
                |(key, _): &(Key, _)| state.records.get(key).is_some_and(|it| next.is_abroad(here, key, &it));
            let is_abroad = |it: &Footprint| !next.is_same_area(here, it.region) || it.keys.iter().any(has_left);
            let is_foreign = |footprint: Option<&Footprint>| has_failed_over || footprint.is_some_and(is_abroad);
            state.answers.forget_contents(is_foreign);
            let aside = state.slots.belongings.values_mut().flat_map(|slot| &mut slot.answers);
            aside
                .filter(|answer| is_foreign(answer.footprint.as_ref()))
                .for_each(|answer| forget_contents(&mut answer.outcome));
        }
        // A page that was asked for before lacks what may be held from now on.
        state.swept_at = self.stamp;
        (state.residency, state.residency_as_of) = (Arc::new(next), as_of);
        state.hide_revoked_users();
        Outcome::Done
    }

    /// Nobody is told: the sessions go on where they are at home.
    pub(super) fn drop_strays(&mut self, count_max: u64) -> Outcome {
        let state = &*self.state;
        let strays = state.lists_abroad().flat_map(|(home, namespace, _)| state.strays_of(home, namespace));
        let at_home = strays.filter(|(_, record)| record.written <= state.swept.through);
        let found: Vec<_> = at_home.take(bounded(count_max)).map(|(key, stray)| (key.clone(), stray.clone())).collect();
        for (key, stray) in &found {
            if stray.version.home_epoch == 0 || stray.written.saturating_add(POINTS_MS_MIN) <= self.stamp {
                self.state.forget(key);
            }
        }
        count(found.len())
    }

    /// Keeps the tombstone of a destroy that a session is about to replace, if another area may not have it yet. That is a write like
    /// any other, so that it is found when the right to act changes hands.
    pub(super) fn set_aside(&mut self, key: &Key) {
        let state = &*self.state;
        let is_news = |known: &Arc<Record>| state.orders(key, known) && !state.swept.covers(known);
        let Some(old) = state.records.get(key).filter(is_news) else { return };
        let Life::Dead { collect_at, expired: false, .. } = old.life.get() else { return };
        let (key, at) = (aside(key), self.stamp);
        if state.records.get(&key).is_none_or(|before| before.incarnation < old.incarnation) {
            let version = self.next_version(&key, old.home, old.version);
            let life = Life::Dead { at, collect_at, expired: false }.into();
            self.place(&key, Record { version, life, written: at, ..(*old).clone() }, Event::Del);
        }
    }

    pub(super) fn bury(&mut self, key: &Key) -> Result<Outcome, Refusal> {
        if let Some(known) = self.state.records.get(key) {
            self.renew_tombstone(key, &known);
            return Ok(Outcome::Done);
        }
        let (home, at) = (self.home()?, self.stamp);
        // The id may be that of a login which a lost region had not replicated.
        let ban = self.rules.logins.protects_logouts.then_some(Ban::Logins);
        let collect_at = at.saturating_add(self.rules.tombstone_ms.max(ban.map_or(0, Ban::duration_ms)));
        let tombstone = Record {
            incarnation: self.next_incarnation(key),
            version: self.next_version(key, home, Version::default()),
            home,
            kind: Kind::default(),
            life: Life::Dead { at, collect_at, expired: false }.into(),
            written: at,
            idle_timeout_ms: 0,
            idle_deadline: at,
            absolute_deadline: if ban.is_some() { NEVER } else { at.saturating_add(self.rules.absolute_ms) },
            ban,
            owner: None,
            body: Body::Hot(Fields::new()),
        };
        self.place(key, tombstone, Event::Del);
        Ok(Outcome::Done)
    }

    /// Makes a tombstone cover the sessions that other areas have created since it was written.
    fn renew_tombstone(&mut self, key: &Key, old: &Record) {
        let Life::Dead { at, collect_at, .. } = old.life.get() else { return };
        if self.state.edition < Edition::Format14 || !self.state.residency.staying.contains(&key.namespace()) {
            return;
        }
        let at = at.max(self.stamp);
        let collect_at = collect_at.max(at.saturating_add(self.rules.tombstone_ms));
        let renewed = Record {
            incarnation: old.incarnation.destroyed_at(at),
            version: self.next_version(key, old.home, old.version),
            life: Life::Dead { at, collect_at, expired: false }.into(),
            written: at,
            ..old.clone()
        };
        self.place(key, renewed, Event::Touched);
    }
}
