//! The sessions of a shard, and the one function that changes them.
//!
//! Start at [`State::apply`]: it handles time, tombstones and repeated requests, then passes the operation to an
//! `apply_context::ApplyContext`, whose few methods are the only code that changes records. Each family of operations
//! has its own file. `index` holds the secondary indexes, `deduplication` the remembered answers, `snapshot_meta`
//! converts the state for checkpoints and snapshots, `dirty_records` tracks what the engine has not stored yet, and
//! `cold_fields` decides which fields stay in memory.

mod apply_context;
mod bans;
mod buckets;
mod bulk;
mod catch_up;
mod changed_record;
mod changes;
mod cold_fields;
mod conflict_log;
pub mod cross_shard_rename;
mod cutoffs;
mod deadlines;
mod deduplication;
mod departed;
mod digests;
mod dirty_records;
mod edits;
mod emptied_collections;
mod extensions;
mod hashes;
mod home_listing;
mod index;
mod last_use;
mod late_saves;
mod legacy;
mod lifetimes;
mod listings;
mod lists;
mod logins;
mod migration;
mod number;
mod outbox;
mod packed_changes;
mod prepared;
mod read;
mod receipts;
mod recent_transactions;
mod records;
mod region_return;
mod renamed_logouts;
mod residency;
pub mod revocations;
mod rewrites;
mod seed;
mod session_move;
mod sessions;
mod sets;
mod slot_numbers;
mod slots;
mod snapshot_meta;
mod sorted;
mod stream_progress;
mod streams;
mod strings;
#[cfg(test)]
mod tests;
mod tombstone_collection;
mod tombstone_move;
mod torn_transactions;
mod touches;
mod transaction;
mod transient;
mod user_conflicts;
mod user_erasure;
mod write_rights;

pub use bulk::{Cleared, Clears, ENDED_PER_APPLY_MAX};
pub use changed_record::ChangedRecord;
pub use changes::{Change, Changes};
pub use cold_fields::{ColdSession, EVICTION_LOOKS_MAX};
pub use conflict_log::{CONFLICT_MS, Conflict, JOURNAL, Side, journaled_namespace};
pub use cross_shard_rename::{Arrival, Departure, Meanwhile, Moves};
pub use cutoffs::Cutoff;
pub use deduplication::{
    ANSWER_LEAP_MS_MAX, ANSWER_MS_MAX, Answers, HeldKeys, ON_THE_WAY_MS_MAX, REPEATED_MS_MAX, Remembered, SenderAnswers,
};
pub use edits::Edited;
pub use home_listing::HomePlace;
pub use index::Usage;
pub use lists::{list_of, list_place};
pub use outbox::Outbox;
pub use receipts::{Footprint, Rank, Receipt};
pub use recent_transactions::{LinkedKeys, Transaction};
pub use region_return::{ORPHANS_BYTES_PER_APPLY_MAX, ORPHANS_PER_APPLY_MAX};
pub use revocations::{Revocation, RevocationChanges, UserRevocation, UserRevocations};
pub use seed::ShardSeed;
pub use session_move::PendingMove;
pub use slots::{SlotAnswer, SlotMetadata, SlotPage};
pub use snapshot_meta::Meta;
pub use sorted::{Ranks, decode_score, encode_score, ordered, rank_range};
pub use stream_progress::Lacking;
pub use tombstone_collection::{COLLECTED_PER_APPLY_MAX, DUE_COUNTED_MAX, Tombs};
pub use user_erasure::ShardErasures;
pub use write_rights::{HomeEpochs, Right};

use crate::{
    Bug, PlantedBugs,
    change_stream::{Progress, Source},
    command::{Command, MintedIds, Op, Outcome, Refusal, Rules},
    ids::{Key, NamespaceId, RegionId, Slot, Stamp},
    query::{Projection, View},
    residency::Residency,
    session::{Life, Record},
    tombstones::Collectable,
};
use apply_context::ApplyContext;
use changed_record::ChangedRecords;
use cold_fields::FieldCache;
use deadlines::Entry;
use deduplication::{AnswerStore, Recall, needs_record};
use dirty_records::{DirtyRecords, Part};
use index::{Index, List};
use records::Records;
use revocations::Revocations;
use slot_numbers::SlotNumbers;
use slots::Slots;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

/// What happened to a session, for watchers, keyspace events and change streams. Named like Redis's events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    /// A string was set.
    Set,
    /// A string was set, and when it ends.
    SetExpiring,
    /// Its fields changed in another way; the text is the name of Redis's event.
    Changed(&'static str),
    /// Its deadline was changed.
    Expire,
    /// Its idle deadline was extended by use, and nothing else changed.
    Touched,
    /// Its idle deadline was removed.
    Persist,
    /// It was destroyed.
    Del,
    /// It ended because its last field was removed; the text is the name of Redis's event for the removal.
    Emptied(&'static str),
    /// It expired.
    Expired,
    /// It was renamed; this is the old id.
    RenameFrom,
    /// It was renamed; this is the new id.
    RenameTo,
}

/// One change that [`State::apply`] made.
#[derive(Clone, Debug)]
pub struct Effect {
    /// The session.
    pub key: Key,
    /// What happened.
    pub event: Event,
    /// The new record.
    pub record: ChangedRecord,
    /// Whether this region orders the session's writes, and therefore sends the change to its followers.
    pub told: bool,
    /// Whether the session is new under this key.
    pub created: bool,
    /// The session that was deleted under this key, if the change shows one.
    pub deleted: Option<crate::late_saves::Basis>,
    /// Which fields changed, if the session was large and still is, and most did not.
    pub edited: Option<Edited>,
}

/// A session that has ended. A tombstone says neither whose the session was nor when it was created, so whoever may be asked for
/// that later has to note it at once.
#[derive(Clone, Debug)]
pub struct Ended {
    /// Its key.
    pub key: Key,
    /// The session until then.
    pub before: Arc<Record>,
    /// Whether it ended because its user was revoked.
    pub is_revoked: bool,
}

/// The rules by which the commands of a log entry are applied.
///
/// Replicas replay a log from different places: what one has applied with the build before, another applies with this
/// one. They have to come to the same result. So a rule changes only for entries that are logged from then on, and a
/// command that was logged before keeps its meaning. Each rule names the format in which it began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edition {
    /// Those of the first release.
    Format3,
    /// Those of the formats 4 to 6.
    Format4,
    /// Those of format 7.
    Format7,
    /// Those of format 8.
    Format8,
    /// Those of format 9.
    Format9,
    /// Those of format 10.
    Format10,
    /// Those of format 11.
    Format11,
    /// Those of format 12.
    Format12,
    /// Those of format 13.
    Format13,
    /// Those of format 14.
    Format14,
    /// Those of this build.
    #[default]
    Format15,
}

/// How long tombstones are kept if [`Bug::TombstonesByWindow`] is planted, in ms.
const PLANTED_WINDOW_MS: u64 = 500;

/// The maximum size of a session's fields in bytes, whatever the namespace allows: the length limit of Redis strings.
pub const SESSION_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// The replicated state of a shard.
#[derive(Debug, Default)]
pub struct State {
    region: RegionId,
    /// The home regions that the shard acts for, and its promises about others.
    rights: BTreeMap<RegionId, Right>,
    /// The version of the failover mode that the shard follows.
    adopted: Option<u64>,
    /// Where sessions may be held.
    residency: Arc<Residency>,
    /// The version of the world's state that this is from.
    residency_as_of: u64,
    /// The tombstones that are known everywhere.
    swept: Collectable,
    /// The stamp of the entry that recorded this. Pages that were requested earlier may be older than these
    /// tombstones.
    swept_at: Stamp,
    last_stamp: Stamp,
    records: Records,
    /// The last version sequence used in each slot.
    sequences: SlotNumbers,
    /// How often users were revoked.
    revocations: Revocations,
    /// Users with revoked sessions that still have to be destroyed. Derived from the fields above.
    leftovers: BTreeSet<(NamespaceId, Box<[u8]>)>,
    answers: AnswerStore,
    /// Unfinished renames to and from other shards.
    moves: Moves,
    /// Sessions that this shard moved away, with the home region that each of them left: see `session_move`.
    given: BTreeMap<Key, RegionId>,
    /// This shard's unreconciled writes that other regions' records have replaced.
    outbox: Outbox,
    /// Those that other regions may lack, oldest first.
    transactions: VecDeque<Transaction>,
    /// Clears that sessions of lost regions may have missed.
    clears: Clears,
    /// By home region: when the latest record was written that a copy or a catch-up has brought. No cursor accounts for those.
    copied: BTreeMap<RegionId, Stamp>,
    /// How far this shard has followed the shards of other regions.
    followed: BTreeMap<Source, Progress>,
    /// By region: slots whose replicas of the region's sessions may lack changes, although cursors cover them,
    /// because the slots have been moved since.
    unfollowed: BTreeMap<RegionId, Lacking>,
    /// The state of the slots that were ever moved.
    slots: Slots,
    /// Derived from `records`, always.
    index: Index,
    /// The keys of tombstones that the last entry dropped. Not replicated, like all fields below.
    collected: Vec<Key>,
    ended: Vec<Ended>,
    unsaved: DirtyRecords,
    changed: ChangedRecords,
    warmth: FieldCache,
    /// Whether this is a state of [`State::transient`], which has values as clients know them.
    is_transient: bool,
    /// The rules for the entry that is applied.
    pub edition: Edition,
    /// Bugs planted by the simulation.
    pub plants: PlantedBugs,
    /// For [`Bug::RaftIndexAsVersion`]: the sequence that every version gets.
    pub planted_sequence: Option<u64>,
    /// For [`Bug::RevokesByWallClock`]: when each user was last revoked.
    pub planted_revocations: BTreeMap<(NamespaceId, Box<[u8]>), Stamp>,
}

impl State {
    /// A shard of `region` without sessions, which acts for its own region under `epoch`.
    pub fn new(region: RegionId, epoch: u32) -> Self {
        let rights = BTreeMap::from([(region, Right::acting(epoch))]);
        Self { region, rights, ..Self::default() }
    }

    /// Applies one command and adds the changes to `effects`.
    ///
    /// Time is `stamp`, or the latest stamp so far if that is later. A repeated request gets its first answer again
    /// and changes nothing. If the request was settled in the meantime, it is refused with [`Refusal::Gone`], since
    /// its sender received the answer long ago. No input causes a panic.
    pub fn apply(&mut self, stamp: Stamp, command: Command, effects: &mut Vec<Effect>) -> Outcome {
        let stamp = stamp.max(self.last_stamp);
        self.ended.clear();
        self.answers.pass(self.last_stamp, stamp);
        self.last_stamp = stamp;
        self.collect_tombstones(stamp);
        self.answers.sweep(self.edition < Edition::Format4 || self.plants.has(Bug::AnswersShareRoom));
        let Command { request, key, rules, touched, based_on, op } = command;
        if !op.is_extension() {
            self.records.focus(&key);
        }
        let recalled = self.answers.recall(request);
        if matches!(recalled, Recall::Known(_)) && self.answers.footprint(request).is_some() {
            // The result has travelled with the session. Only its primary knows which leases and regions a reply must wait for.
            if let Some(refusal) = self.elsewhere(&key, &op) {
                return Outcome::Refused(refusal);
            }
            self.announce_inherited(request, effects);
        }
        match recalled {
            Recall::Known(outcome) if needs_record(&outcome) => return Outcome::Refused(self.conflict(&key)),
            Recall::Known(outcome) => return outcome,
            Recall::Settled => return Outcome::Refused(Refusal::Gone),
            Recall::New => {}
        }
        // These refusals are not remembered: a retry, here or wherever the slot or the session is by then, is decided
        // anew.
        let refusal = self.not_served(&key, &op, request.origin != 0).or_else(|| self.settles_nothing(&op));
        let refusal = refusal.or_else(|| self.elsewhere(&key, &op)).or_else(|| self.fences_migration(&key, &rules));
        if let Some(refusal) = refusal {
            return Outcome::Refused(refusal);
        }
        let based_on = self.named_by_clock(&rules, &key, &op).unwrap_or(based_on);
        let rules = self.rules_if_late(rules, &based_on, &key, &op);
        let rules = if self.plants.has(Bug::OtherWaysRevive) { rules_that_revive(rules, &op) } else { rules };
        let mut context = ApplyContext { state: self, stamp, command_rules: rules, rules, is_save: false, effects };
        if let Some(deadline) = touched {
            context.extend(&key, None, deadline);
        }
        // A program whose keys have changed runs again under the same request id.
        let is_program =
            matches!(&op, Op::Exec { steps, .. } if matches!(steps.first(), Some((_, Op::Remember { .. }))));
        let mut named = Vec::new();
        op.push_keys(&mut named);
        let has_one_key = named.iter().all(|other| **other == key) && !op.concerns_no_session();
        let is_tracked = context.state.may_be_handed_over(&rules, &op);
        let several = (is_tracked && !has_one_key)
            .then(|| BTreeSet::from_iter(named.into_iter().chain([&key]).cloned()))
            .map(Vec::from_iter);
        let named = is_tracked.then(|| several.as_deref().unwrap_or(std::slice::from_ref(&key)));
        let (first, has_steps) = (context.effects.len(), matches!(op, Op::Exec { .. } | Op::Prepared { .. }));
        let checked = context.check_not_late(&based_on, &key, &op).and_then(|()| context.check_readable(&key, &op));
        let outcome = checked.and_then(|()| context.run(&key, op));
        let outcome = outcome.unwrap_or_else(Outcome::Refused);
        if is_tracked && has_steps {
            context.continue_rewritten(first);
        }
        named.iter().for_each(|named| self.note_transaction(named, &effects[first..]));
        if !is_program || outcome != Outcome::Nothing || self.edition < Edition::Format13 {
            let is_exact = has_one_key && self.edition >= Edition::Format13;
            let holds = if is_exact { HeldKeys::Hash(key.hash()) } else { HeldKeys::Slot };
            let footprint = named.map(|named| self.footprint(named, &effects[first..]));
            self.answers.remember(request, (key.slot(), holds, footprint), &outcome);
        }
        outcome
    }

    /// The answer to a repeated write that once was in conflict with the session, with the record of now.
    fn conflict(&self, key: &Key) -> Refusal {
        let Some(record) = self.record(key).filter(|record| record.life == Life::Live) else { return Refusal::Gone };
        match View::of(&record, &Projection::Whole, record.idle_deadline) {
            Ok(current) => Refusal::Conflict { current: Box::new(current) },
            Err(refusal) => refusal,
        }
    }

    /// The record under `key`: live, overdue or a tombstone. A small one is copied for each call.
    pub fn record(&self, key: &Key) -> Option<Arc<Record>> {
        self.records.get(key)
    }

    /// Loads these records into the processor's cache. The waits for memory then overlap, which those of single lookups cannot.
    pub fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k Key> + Clone) {
        self.records.prefetch(keys.map(Key::position));
    }

    /// The home region and the version of that record, without a copy of it.
    pub fn home_and_version(&self, key: &Key) -> Option<(RegionId, crate::Token)> {
        self.records.home_and_version(key)
    }

    /// Only its home region.
    pub fn home(&self, key: &Key) -> Option<RegionId> {
        self.home_and_version(key).map(|(home, _)| home)
    }

    /// All records in key order, starting after `after` or with the first.
    pub fn records(&self, after: Option<&Key>) -> impl Iterator<Item = (Key, Arc<Record>)> {
        use std::ops::Bound::{Excluded, Unbounded};
        self.records.range((after.map_or(Unbounded, Excluded), Unbounded))
    }

    /// The number of records, tombstones included.
    pub fn record_count(&self) -> usize {
        self.records.len()
    }

    /// The stamp of the last entry.
    pub fn last_stamp(&self) -> Stamp {
        self.last_stamp
    }

    /// The region of the shard.
    pub fn region(&self) -> RegionId {
        self.region
    }

    /// The keys whose tombstones the last [`State::apply`] dropped, at most [`COLLECTED_PER_APPLY_MAX`]. The engine
    /// deletes them, too.
    pub fn collected(&self) -> &[Key] {
        &self.collected
    }

    /// Takes the sessions that the last [`State::apply`] has ended.
    pub fn take_ended(&mut self) -> Vec<Ended> {
        std::mem::take(&mut self.ended)
    }

    /// Sessions that left for other shards before `left_before` and whose rename is not finished, at most `max`.
    pub fn departures(&self, left_before: Stamp, max: usize) -> Vec<(Key, Departure)> {
        let left = self.moves.departures.iter().filter(|(_, departure)| departure.since < left_before);
        left.take(max).map(|(key, departure)| (key.clone(), departure.clone())).collect()
    }

    /// Whether a session is being renamed to an id in another shard.
    pub fn is_leaving(&self, key: &Key) -> bool {
        self.moves.departures.get(key).is_some_and(|departure| departure.view.is_some())
    }

    /// Whether a request was answered here before, or its sender has settled it.
    pub fn has_answered(&self, request: crate::Request) -> bool {
        self.answers.knows(request)
    }

    /// The origins that may still retry requests on a key, as far as this shard knows: see
    /// [`crate::Refusal::Busy`].
    pub fn askers(&self, key: &Key) -> Vec<u64> {
        self.answers.askers(key).collect()
    }

    /// The number and size of a namespace's live sessions, including overdue ones whose expiry is not logged yet.
    pub fn usage(&self, namespace: NamespaceId) -> Usage {
        self.index.usage(namespace)
    }

    /// The namespaces with live sessions.
    pub fn namespaces(&self) -> impl Iterator<Item = (NamespaceId, Usage)> {
        self.index.usages().filter(|(namespace, _)| !namespace.is_reserved())
    }

    /// Live records whose logged deadline is at or before `now`, in home regions that this shard acts for; at most
    /// `max`. The leader knows which of them were used since: it proposes to extend those and to expire the others.
    pub fn due(&self, now: Stamp, max: usize) -> Vec<(Key, Arc<Record>)> {
        let homes = self.rights.iter().filter(|(_, right)| right.acts).map(|(home, _)| *home);
        let entries = homes.flat_map(|home| self.index.due(home, now).map(move |entry| (home, entry)));
        let due = entries.flat_map(|(home, entry)| self.at(entry, List::Living(home)));
        due.filter(|(key, record)| self.orders(key, record)).take(max).collect()
    }

    /// Removes a record completely.
    fn forget(&mut self, key: &Key) {
        if let Some(record) = self.records.remove(key) {
            self.given.remove(key);
            self.index.remove(key, &record);
            self.warmth.leave(&record);
            self.unsaved.note(key, Some(&record), None, Part::Body);
        }
    }

    /// The records of an index entry `(stamp, position)`: one, unless the hashes of ids collide.
    fn at(&self, (stamp, position): Entry, list: List) -> impl Iterator<Item = (Key, Arc<Record>)> {
        self.records.at(position).filter(move |(_, record)| index::is_at(record, list, stamp))
    }

    /// Like [`State::at`], for live records of any home region.
    fn living_at(&self, (stamp, position): Entry) -> impl Iterator<Item = (Key, Arc<Record>)> {
        self.records.at(position).filter(move |(_, record)| record.life == Life::Live && record.deadline() == stamp)
    }

    /// The next version sequence of a slot, higher than `above`.
    fn next_sequence(&mut self, slot: Slot, above: u64) -> u64 {
        if let Some(sequence) = self.planted_sequence {
            return sequence;
        }
        let last = self.sequences.get_mut(slot);
        *last = (*last).max(above).saturating_add(1);
        *last
    }
}

/// The rules of a command if [`Bug::OtherWaysRevive`] is planted.
fn rules_that_revive(rules: Rules, op: &Op) -> Rules {
    match op {
        Op::Exec { .. }
        | Op::Prepared { .. }
        | Op::Rename { .. }
        | Op::Login { .. }
        | Op::Copy { .. }
        | Op::CopyIn { .. }
        | Op::Move { .. }
        | Op::Restore { .. } => Rules { refuse_after_destroy: false, minted_ids: MintedIds::AsOthers, ..rules },
        _own_way => rules,
    }
}
