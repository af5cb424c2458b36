//! Moves a tombstone to another home region, so that an id which is used again gets its home where that happens.
//!
//! While a tombstone exists, its primary decides about the id. Unlike a session, it moves in one step and without witnesses. If a
//! failover misses the move, two regions may create the id, as after any failover, and the loser goes to the conflict log.

use super::{Edition, Effect, Event, State, apply_context::ApplyContext};
use crate::{
    command::{Command, Outcome, Refusal},
    ids::{Key, RegionId, Stamp},
    key_leases::is_absent,
    session::{Life, Record},
};
use std::sync::Arc;

/// How long a tombstone that has moved is kept for the region that asked for it. Otherwise regions that race for an id could take it
/// from each other before any has used it.
const RESERVED_MS: u64 = 2_000;

impl State {
    /// The ids that a command would use again, and whose primary this shard is. None if it names a live session too, which holds it
    /// in this region.
    pub fn reused_ids<'a>(&self, command: &'a Command, now: Stamp) -> Vec<&'a Key> {
        let mut keys = Vec::new();
        command.push_keys(&mut keys);
        let mut records = keys.iter().filter_map(|key| Some((*key, self.records.get(key)?)));
        if self.answers.knows(command.request)
            || records.any(|(key, record)| record.is_live(now) || !self.orders(key, &record))
        {
            return Vec::new();
        }
        let mut is_reused = false;
        command.op.each_step(&command.key, &mut |key, op| {
            let is_allowed = || !command.rules.of(key.id(), now).refuse_after_destroy;
            is_reused |= op.starts_session() && self.records.contains_key(key) && is_allowed();
        });
        keys.retain(|key| is_reused && self.records.contains_key(key));
        keys
    }

    /// Whether the tombstone under `key` has just moved here.
    pub fn is_tombstone_reserved(&self, key: &Key, now: Stamp) -> bool {
        self.records
            .get(key)
            .is_some_and(|record| has_moved_since_its_end(&record) && now < record.written.saturating_add(RESERVED_MS))
    }

    /// Whether the tombstone under `key` has moved, so that its new primary may not have it yet. That one may have collected it if
    /// it is nearly due.
    pub fn is_tombstone_in_transit(&self, key: &Key) -> bool {
        self.records
            .get(key)
            .is_some_and(|record| has_moved_since_its_end(&record) && !is_absent(Some(&record), self.last_stamp))
    }
}

/// A move is the only write to a tombstone, and is stamped after its end.
pub(super) fn has_moved_since_its_end(record: &Record) -> bool {
    record.version.home_epoch > 0 && matches!(record.life.get(), Life::Dead { at, .. } if at < record.written)
}

impl ApplyContext<'_> {
    /// Tells followers that a tombstone has moved to `home`, if a successor is about to replace it with a session of its own. A region
    /// that is behind when the namespace is pinned never gets that session, and would take the old home's word for the id.
    pub(super) fn announce_new_home(&mut self, key: &Key, home: RegionId) {
        let is_of_other_home = |ended: &Arc<Record>| ended.home != home && ended.life != Life::Live;
        let ended = self.state.records.get(key).filter(is_of_other_home);
        let Some(ended) = ended.filter(|_| self.state.edition >= Edition::Format12) else { return };
        let record = Arc::new(Record { home, version: ended.version.moved(), ..(*ended).clone() });
        let (key, event) = (key.clone(), Event::Touched);
        self.effects.push(Effect {
            key,
            event,
            record: record.into(),
            told: true,
            created: false,
            deleted: None,
            edited: None,
        });
    }

    pub(super) fn move_tombstone(&mut self, key: &Key, to: RegionId) -> Result<Outcome, Refusal> {
        let ended = self.state.records.get(key).ok_or(Refusal::Missing)?;
        let Life::Dead { at, .. } = ended.life.get() else { return Err(Refusal::Exists) };
        if ended.home == to {
            return Ok(Outcome::Nothing);
        }
        // Retries and the last steps of a rename between shards find this shard by the tombstone.
        if self.state.answers.is_busy(key, !self.state.residency.allows(to, key.namespace(), self.state.region))
            || self.state.moves.departures.contains_key(key)
        {
            return Err(Refusal::Busy);
        }
        // From now on, the shard is not alone.
        self.state.rights.entry(to).or_default();
        let version = self.next_version(key, ended.home, ended.version).moved();
        let written = self.stamp.max(at.saturating_add(1));
        self.place_given(key, Record { home: to, version, written, ..(*ended).clone() }, Event::Touched, ended.home);
        Ok(Outcome::Done)
    }
}
