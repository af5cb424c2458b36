//! Keeps transactions atomic for readers in other regions: before one of their writes is shown, the leases on all their keys are
//! recalled. So are those of earlier transactions that they have seen.

use super::{KeyLeases, Recall};
use crate::{Bug, Key, RegionId, Token};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Transactions {
    /// By key: the keys of each transaction in flight that names it.
    proposed: BTreeMap<Key, Vec<Arc<[Key]>>>,
    /// By key: the leased keys that it was written with, and when those leases end.
    applied: BTreeMap<Key, (Arc<[Key]>, u64)>,
}

impl Transactions {
    pub fn prune(&mut self, now_ms: u64) {
        self.applied.retain(|_, (_, until_ms)| now_ms < *until_ms);
    }

    /// The keys that transactions link to one of `keys`, directly or not.
    fn linked<'a>(&'a self, keys: &[&'a Key], now_ms: u64) -> BTreeSet<&'a Key> {
        if self.proposed.is_empty() && self.applied.is_empty() {
            return BTreeSet::new();
        }
        let (mut linked, mut open, mut visited) = (BTreeSet::new(), keys.to_vec(), BTreeSet::new());
        while let Some(key) = open.pop() {
            let applied = self.applied.get(key).filter(|(_, until_ms)| now_ms < *until_ms).map(|(group, _)| group);
            let groups = self.proposed.get(key).into_iter().flatten().chain(applied);
            for group in groups.filter(|group| visited.insert(group.as_ptr())) {
                open.extend(group.iter().filter(|other| linked.insert(*other)));
            }
        }
        linked
    }
}

impl KeyLeases {
    /// Notes that a command on these distinct keys is proposed.
    pub fn begin_transaction(&mut self, keys: &Arc<[Key]>) {
        for key in keys.iter() {
            self.transactions.proposed.entry(key.clone()).or_default().push(keys.clone());
        }
    }

    /// Notes that it has been applied, or never will be.
    pub fn end_transaction(&mut self, keys: &Arc<[Key]>, now_ms: u64) {
        let (mut leased, mut until_ms) = (Vec::new(), 0);
        if !self.granted.is_empty() {
            for key in self.transactions.linked(&Vec::from_iter(keys.iter()), now_ms) {
                let Some(end_ms) = self.read_leases_until(key, now_ms) else { continue };
                leased.push(key.clone());
                until_ms = until_ms.max(end_ms);
            }
        }
        let (Transactions { proposed, applied }, leased) = (&mut self.transactions, Arc::<[Key]>::from(leased));
        for key in keys.iter() {
            let Some(groups) = proposed.get_mut(key) else { continue };
            groups.retain(|group| !Arc::ptr_eq(group, keys));
            if groups.is_empty() {
                proposed.remove(key);
            }
            if !leased.is_empty() {
                applied.insert(key.clone(), (leased.clone(), until_ms));
            }
        }
    }

    /// All that must be recalled before these keys are shown to a client, or to the region `caller`. `current` returns a key's home
    /// region and version.
    pub fn recalls_before_reply(
        &self,
        keys: &[&Key],
        current: impl Fn(&Key) -> Option<(RegionId, Token)>,
        caller: Option<RegionId>,
        now_ms: u64,
    ) -> BTreeSet<Recall> {
        let mut linked = self.transactions.linked(keys, now_ms);
        for key in keys {
            linked.remove(key);
        }
        if self.plants.has(Bug::TransactionsAreRecalledByKey) {
            linked.clear();
        }
        // The caller gives up only its leases on the keys that it has named.
        let all = keys.iter().map(|key| (*key, caller)).chain(linked.into_iter().map(|key| (key, None)));
        let outdated = all.filter_map(|(key, caller)| Some(self.outdated(key, current(key)?, caller, now_ms)));
        outdated.flatten().chain(self.inherited(None, now_ms)).collect()
    }
}
