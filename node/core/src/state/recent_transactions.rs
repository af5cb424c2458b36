//! Remembers which keys were written together until all regions have them, so that they can be reconciled together.
//!
//! Only keys of one slot count as together: a successor may have any two slots in different shards.

use super::{Effect, ORPHANS_PER_APPLY_MAX, Rank, State, receipts::changed_by};
use crate::{Key, Slot, Stamp};
use std::collections::{BTreeMap, BTreeSet};

/// A shard forgets the oldest transaction beyond so many. They are part of each checkpoint.
const TRANSACTIONS_MAX: usize = 8_192;

/// A transaction with more keys is not remembered.
const KEYS_MAX: usize = 64;

/// The part of an atomic command that concerns one slot.
#[derive(Clone, Debug, PartialEq)]
pub struct Transaction {
    /// The slot.
    pub slot: Slot,
    /// When it was applied.
    pub stamp: Stamp,
    /// The keys that it changed, as it left them.
    pub written: Vec<(Key, Rank)>,
    /// The other keys that it named.
    pub read: Vec<Key>,
}

/// Keys that transactions have linked. A shard has only their last values, so it can undo none of them without the others.
#[derive(Debug, Default)]
pub struct LinkedKeys {
    /// The keys.
    pub keys: BTreeSet<Key>,
    /// The transactions that wrote them.
    pub transactions: Vec<Transaction>,
}

impl State {
    pub(super) fn note_transaction(&mut self, named: &[Key], effects: &[Effect]) {
        if !(2..=KEYS_MAX).contains(&named.len()) {
            return;
        }
        for written in changed_by(effects).chunk_by(|(one, _), (other, _)| one.slot() == other.slot()) {
            let slot = written[0].0.slot();
            let is_read = |key: &&Key| key.slot() == slot && written.iter().all(|(other, _)| other != *key);
            let read = Vec::from_iter(named.iter().filter(is_read).cloned());
            if written.len() + read.len() > 1 {
                self.transactions.push_back(Transaction {
                    slot,
                    stamp: self.last_stamp,
                    written: written.to_vec(),
                    read,
                });
            }
        }
        self.transactions.drain(..self.transactions.len().saturating_sub(TRANSACTIONS_MAX));
    }

    /// The slots of the transactions that are remembered.
    pub fn transaction_slots(&self) -> BTreeSet<Slot> {
        self.transactions.iter().map(|transaction| transaction.slot).collect()
    }

    /// The keys that were written by those transactions from `since` on that have only read `key`.
    pub fn written_after_reading(&self, key: &Key, since: Stamp) -> BTreeSet<Key> {
        let readers =
            self.transactions.iter().filter(|it| it.slot == key.slot() && it.stamp >= since && it.read.contains(key));
        readers.flat_map(|it| &it.written).map(|(written, _)| written.clone()).collect()
    }

    /// The groups that `keys` belong to by the transactions from `since` on, except those that one entry could not reconcile.
    pub fn linked_keys(&self, keys: &[&Key], since: Stamp) -> Vec<LinkedKeys> {
        let (slots, mut writers) =
            (BTreeSet::from_iter(keys.iter().map(|key| key.slot())), BTreeMap::<_, Vec<_>>::new());
        for (number, transaction) in self.transactions.iter().enumerate() {
            if transaction.stamp >= since && slots.contains(&transaction.slot) {
                transaction.written.iter().for_each(|(key, _)| writers.entry(key).or_default().push(number));
            }
        }
        let groups = keys.iter().map(|key| {
            let (mut group, mut numbers, mut pending) = (LinkedKeys::default(), BTreeSet::new(), vec![*key]);
            while let Some(key) = pending.pop() {
                group.keys.insert(key.clone());
                for number in writers.remove(key).into_iter().flatten().filter(|number| numbers.insert(*number)) {
                    pending.extend(self.transactions[number].written.iter().map(|(key, _)| key));
                }
            }
            group.transactions.extend(numbers.into_iter().map(|number| self.transactions[number].clone()));
            group
        });
        groups.filter(|group| !group.transactions.is_empty() && group.keys.len() <= ORPHANS_PER_APPLY_MAX).collect()
    }
}
