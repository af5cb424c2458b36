//! Everything that a snapshot of a shard contains besides the records.

use super::{
    Answers, Clears, Lacking, Moves, Outbox, Right, SlotMetadata, State, Transaction,
    cold_fields::FieldCache,
    deduplication::AnswerStore,
    index::Index,
    revocations::{Revocations, UserRevocations},
    slots::Slots,
};
use crate::{
    change_stream::{Progress, Source},
    ids::{Key, RegionId, SLOTS, ShardId, Slot, Stamp},
    residency::Residency,
    session::Record,
    slot_move::SlotState,
    tombstones::Collectable,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The state of a shard without its records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Meta {
    /// The region of the shard.
    pub region: RegionId,
    /// The home regions that the shard acts for, and its promises about others.
    pub rights: BTreeMap<RegionId, Right>,
    /// The version of the failover mode that the shard follows.
    pub adopted: Option<u64>,
    /// The tombstones that are known everywhere.
    pub swept: Collectable,
    /// The stamp of the entry that recorded this.
    pub swept_at: Stamp,
    /// The stamp of the last entry.
    pub last_stamp: Stamp,
    /// The last version sequence used in each slot.
    pub sequences: BTreeMap<Slot, u64>,
    /// How often users were revoked; empty in what the engine stores, which has rows of their own for them.
    pub revocations: UserRevocations,
    /// The remembered answers.
    pub answers: Answers,
    /// Unfinished renames to and from other shards.
    pub moves: Moves,
    /// How far the shards of other regions have been followed.
    pub followed: BTreeMap<Source, Progress>,
    /// By region: slots whose replicas of the region's sessions may lack changes, although cursors cover them.
    pub unfollowed: BTreeMap<RegionId, Lacking>,
    /// The state of slots that were ever moved.
    pub holds: BTreeMap<Slot, SlotState>,
    /// What belongs to slots that are kept aside.
    pub belongings: BTreeMap<Slot, SlotMetadata>,
    /// Sessions that were given to other home regions, with the home region that each of them left.
    pub given: BTreeMap<Key, RegionId>,
    /// Where sessions may be held.
    pub residency: Residency,
    /// The version of the world's state that this is from.
    pub residency_as_of: u64,
    /// The shard's unreconciled writes that other regions' records have replaced.
    pub outbox: Outbox,
    /// Clears that sessions of lost regions may have missed.
    pub clears: Clears,
    /// By home region: when the latest record was written that a copy or a catch-up has brought.
    pub copied: BTreeMap<RegionId, Stamp>,
    /// The transactions that other regions may lack.
    pub transactions: Vec<Transaction>,
    /// The shards that have taken slots from this one.
    pub recipients: BTreeSet<ShardId>,
}

impl State {
    /// The state without the records.
    pub fn meta(&self) -> Meta {
        Meta { revocations: self.revocations.all(), ..self.meta_to_save() }
    }

    /// The same without the revocations, of which the engine stores only what has changed:
    /// [`State::take_unsaved_revocations`].
    pub fn meta_to_save(&self) -> Meta {
        Meta {
            region: self.region,
            rights: self.rights.clone(),
            adopted: self.adopted,
            swept: self.swept,
            swept_at: self.swept_at,
            last_stamp: self.last_stamp,
            sequences: self.sequences.range(0..=SLOTS - 1).collect(),
            revocations: UserRevocations::new(),
            answers: self.answers.known().clone(),
            moves: self.moves.clone(),
            followed: self.followed.clone(),
            unfollowed: self.unfollowed.clone(),
            holds: self.slots.holds.clone(),
            belongings: self.slots.belongings.clone(),
            given: self.given.clone(),
            residency: (*self.residency).clone(),
            residency_as_of: self.residency_as_of,
            outbox: self.outbox.clone(),
            clears: self.clears.clone(),
            copied: self.copied.clone(),
            transactions: self.transactions.iter().cloned().collect(),
            recipients: self.slots.recipients.clone(),
        }
    }

    /// Rebuilds the state from the results of [`State::meta`] and [`State::records`].
    pub fn restore(meta: Meta, records: impl IntoIterator<Item = (Key, Record)>) -> Self {
        let Meta {
            region,
            rights,
            adopted,
            swept,
            swept_at,
            last_stamp,
            sequences,
            revocations,
            answers,
            moves,
            followed,
            unfollowed,
            holds,
            belongings,
            given,
            residency,
            residency_as_of,
            outbox,
            clears,
            copied,
            transactions,
            recipients,
        } = meta;
        let mut warmth = FieldCache::default();
        let mut records = records.into_iter().inspect(|(_, record)| warmth.enter(record)).collect();
        let slots = Slots::restore(holds, belongings, recipients, &mut records);
        let index = Index::of(&records);
        let answers = AnswerStore::of(answers);
        let (revocations, sequences) = (Revocations::of(revocations), sequences.into_iter().collect());
        let mut state = Self {
            region,
            rights,
            adopted,
            residency: Arc::new(residency),
            residency_as_of,
            outbox,
            clears,
            copied,
            transactions: transactions.into(),
            swept,
            swept_at,
            last_stamp,
            records,
            sequences,
            revocations,
            answers,
            moves,
            given,
            followed,
            unfollowed,
            slots,
            index,
            warmth,
            ..Self::default()
        };
        state.leftovers = state.find_leftovers();
        state
    }
}
