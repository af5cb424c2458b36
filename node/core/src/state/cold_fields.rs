//! Tracks which sessions' fields are in memory, and which fields a command or query needs.
//!
//! Evicting and loading fields does not change replicated state: the record stays the same, only its fields have to
//! be loaded first. Eviction uses the CLOCK approximation of LRU: a hand goes round the records and skips those that
//! were used since it last passed them.

use super::State;
use crate::{
    command::{Command, Op},
    ids::Key,
    query::Query,
    request_routing::may_log_out,
    session::{Body, Fields, Incarnation, Record, Version},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound::{Excluded, Unbounded},
    sync::Arc,
};

/// How many records one eviction looks at. The shard is locked meanwhile.
pub const EVICTION_LOOKS_MAX: usize = 2_048;

/// How many records an eviction looks at in vain before it gives up, if the cache has not grown.
const FUTILE_LOOKS_MIN: usize = 16;

/// It looks at one more for so many bytes of growth. A record is evicted within two rounds of the hand, so giving up lets the cache
/// exceed its budget by at most twice this per record.
const GROWTH_BYTES_PER_LOOK: u64 = 16;

#[derive(Debug, Default)]
pub(super) struct FieldCache {
    hot_bytes: u64,
    /// The number of sessions whose fields are on disk only.
    pub cold: u64,
    /// The position of the clock hand: the last record that it looked at.
    hand: Option<Key>,
    /// Sessions whose fields must stay in memory, because they are about to be used.
    held: BTreeSet<Key>,
}

/// A session whose fields have to be loaded, as identified when that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColdSession {
    /// The session.
    pub key: Key,
    /// Identifies the session among those that have had this id.
    pub incarnation: Incarnation,
    /// The version of its body.
    pub version: Version,
}

impl FieldCache {
    pub(super) fn enter(&mut self, record: &Record) {
        self.hot_bytes += record.hot_bytes();
        self.cold += u64::from(record.is_cold());
    }

    pub(super) fn leave(&mut self, record: &Record) {
        self.hot_bytes = self.hot_bytes.saturating_sub(record.hot_bytes());
        self.cold = self.cold.saturating_sub(u64::from(record.is_cold()));
    }
}

impl State {
    /// The memory used by fields, in bytes.
    pub fn hot_bytes(&self) -> u64 {
        self.warmth.hot_bytes
    }

    /// Evicts up to `bytes` bytes of fields, after the cache has grown by `grown_bytes`. Gives up early if it finds nothing: while
    /// unsaved changes alone exceed the budget, every entry and every load would otherwise pay for a full search.
    pub fn evict_after_growth(&mut self, mut bytes: u64, grown_bytes: u64) {
        let earned = (grown_bytes / GROWTH_BYTES_PER_LOOK).min(EVICTION_LOOKS_MAX as u64) as usize;
        let looks = (FUTILE_LOOKS_MIN + earned).min(EVICTION_LOOKS_MAX);
        for _ in 0..EVICTION_LOOKS_MAX / looks {
            match self.evict_fields(bytes, looks) {
                0 => return,
                freed => bytes = bytes.saturating_sub(freed),
            }
        }
    }

    /// Evicts fields that the engine has stored, until `bytes` bytes are free or `looks_max` records were looked at.
    /// Skips records that were used recently. Returns the number of bytes that were freed.
    pub fn evict_fields(&mut self, bytes: u64, looks_max: usize) -> u64 {
        let (mut freed, mut looks) = (0, 0);
        while freed < bytes && looks < looks_max {
            let from = self.warmth.hand.take().map_or(Unbounded, Excluded);
            looks += 1;
            // At the end the hand starts over. This counts as a look, so that the loop ends in an empty shard.
            let Some((key, record)) = self.records.range((from, Unbounded)).next() else { continue };
            let hot_bytes = record.hot_bytes();
            drop(record);
            self.warmth.hand = Some(key.clone());
            if hot_bytes == 0 || self.warmth.held.contains(&key) {
                continue;
            }
            let may_evict = self.unsaved.has_saved(&key) && !self.records.is_borrowed(&key);
            let unused = self.records.get_with_use(&key).filter(|(_, last_use)| !last_use.take() && may_evict);
            let Some((record, last_use)) = unused else { continue };
            let (head, last_use) = (Arc::new(record.head()), last_use.clone());
            self.warmth.leave(&record);
            self.warmth.enter(&head);
            self.records.insert_with_use(&key, &head, last_use);
            freed += hot_bytes;
        }
        freed
    }

    /// Keeps the fields of these sessions in memory until [`State::unpin_fields`] is called, even if memory is short.
    pub fn pin_fields(&mut self, keys: impl IntoIterator<Item = Key>) {
        self.warmth.held.extend(keys);
    }

    /// Allows the held fields to be evicted again.
    pub fn unpin_fields(&mut self) {
        self.warmth.held.clear();
    }

    /// Puts loaded fields back into a session, if it is still the version that they were loaded for.
    pub fn restore_fields(&mut self, session: &ColdSession, fields: Fields) {
        if !self.is_still(session) {
            return;
        }
        let records = if self.records.contains_key(&session.key) { &mut self.records } else { &mut self.slots.aside };
        let Some((head, last_use)) = records.get_with_use(&session.key) else { return };
        let (record, last_use) = (Arc::new(head.with_body(Body::Hot(fields))), last_use.clone());
        last_use.set();
        self.warmth.leave(&head);
        self.warmth.enter(&record);
        records.insert_with_use(&session.key, &record, last_use);
    }

    /// Whether a session's fields are still on disk only and its version has not changed.
    pub fn is_still(&self, session: &ColdSession) -> bool {
        self.cold(&session.key).as_ref() == Some(session)
    }

    /// The sessions whose fields have to be loaded for `commands`.
    pub fn cold_for_commands<'a>(&self, commands: impl IntoIterator<Item = &'a Command>) -> Vec<ColdSession> {
        if self.warmth.cold == 0 {
            return Vec::new();
        }
        let mut found = BTreeMap::new();
        let mut need = |key: &Key| {
            if let Some(cold) = self.cold(key) {
                found.insert(key.clone(), cold);
            }
        };
        for command in commands {
            self.each_needed(&command.key, &command.op, &mut need);
            // A logout that leaves its session alive can overtake a backlog only with its fields.
            command.op.each_step(&command.key, &mut |key, op| {
                let logs_out = |record: Arc<Record>| may_log_out(op, &command.rules, &record, self.last_stamp);
                if !self.is_alone() && !op.deletes() && self.records.get(key).is_some_and(logs_out) {
                    need(key);
                }
            });
        }
        found.into_values().collect()
    }

    /// The sessions whose fields have to be loaded for `queries`.
    pub fn cold_for_queries<'a>(&self, queries: impl IntoIterator<Item = &'a Query>) -> Vec<ColdSession> {
        if self.warmth.cold == 0 {
            return Vec::new();
        }
        let sessions = queries.into_iter().filter_map(Query::session);
        let keys = sessions.filter(|(_, projection)| projection.needs_fields()).map(|(key, _)| key);
        let cold: BTreeMap<&Key, ColdSession> =
            keys.filter_map(|key| Some((key, cold_as(key, &*self.records.get(key)?)?))).collect();
        cold.into_values().collect()
    }

    /// Calls `need` for each session whose fields an operation reads.
    fn each_needed(&self, key: &Key, op: &Op, need: &mut impl FnMut(&Key)) {
        match op {
            Op::Exec { steps, .. } | Op::Prepared { steps, .. } => {
                steps.iter().for_each(|(key, op)| self.each_needed(key, op, need));
            }
            Op::Settle { orphans, .. } => orphans.iter().for_each(|orphan| need(&orphan.key)),
            Op::Absorb { absorbed } => {
                absorbed.piece.edits().for_each(|(key, _)| need(key));
                for (key, record) in absorbed.piece.records() {
                    // What the record replaces may go to the journal or to the outbox.
                    let is_kept = self.taken_away(key, record).is_some()
                        || self.may_be_rival(key, record)
                        || self.may_go_to_outbox(key, &absorbed.unreconciled);
                    if self.slots.aside.contains_key(key) || is_kept {
                        need(key);
                    }
                }
            }
            Op::ListMove { to, .. } => need(to),
            _own_session => {}
        }
        if op.needs_fields() {
            need(key);
        }
    }

    /// Also what is kept aside while its slot moves: an earlier command of the same entry may begin to serve it.
    fn cold(&self, key: &Key) -> Option<ColdSession> {
        self.record_or_aside(key).and_then(|record| cold_as(key, &record))
    }
}

fn cold_as(key: &Key, record: &Record) -> Option<ColdSession> {
    let Record { incarnation, version, .. } = *record;
    record.is_cold().then(|| ColdSession { key: key.clone(), incarnation, version })
}
