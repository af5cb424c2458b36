//! Counts the sessions of a shard that begin and end. Every replica counts the same, so a node knows it of all shards that it
//! holds, whoever leads them.

use parking_lot::Mutex;
use sojourn_core::{Effect, Event, Life, NamespaceId, Stamp};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// How many sessions have begun and ended since the node started, of those whose writes this region orders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Turnover {
    /// Sessions that were created.
    pub created: u64,
    /// Sessions that a deadline ended.
    pub expired: u64,
    /// Sessions that were destroyed.
    pub destroyed: u64,
}

#[derive(Default)]
pub(super) struct TurnoverCounts {
    expired: AtomicU64,
    destroyed: AtomicU64,
    created_in: Mutex<BTreeMap<NamespaceId, u64>>,
}

impl TurnoverCounts {
    /// Adds what the log entry with this stamp changed.
    pub fn add(&self, stamp: Stamp, effects: &[Effect]) {
        let (mut new, mut last, mut created_in) = (Turnover::default(), None, Vec::new());
        for Effect { key, event, record, told, .. } in effects {
            let is_renamed = matches!(event, Event::RenameFrom | Event::RenameTo);
            if !told || is_renamed || key.namespace().is_reserved() {
                continue;
            }
            let record = record.header();
            match record.life.get() {
                // Clients often create a session and set its deadline right after, in the same entry.
                Life::Live if record.incarnation.stamp == stamp && last != Some(key) => {
                    last = Some(key);
                    created_in.push(key.namespace());
                }
                Life::Live => {}
                Life::Dead { expired: true, .. } => new.expired += 1,
                Life::Dead { expired: false, .. } => new.destroyed += 1,
            }
        }
        if !created_in.is_empty() {
            let mut all = self.created_in.lock();
            created_in.into_iter().for_each(|namespace| *all.entry(namespace).or_default() += 1);
        }
        self.expired.fetch_add(new.expired, Relaxed);
        self.destroyed.fetch_add(new.destroyed, Relaxed);
    }

    /// How many were created in each namespace.
    pub fn created_in(&self) -> BTreeMap<NamespaceId, u64> {
        self.created_in.lock().clone()
    }

    pub fn get(&self) -> Turnover {
        Turnover {
            created: self.created_in.lock().values().sum(),
            expired: self.expired.load(Relaxed),
            destroyed: self.destroyed.load(Relaxed),
        }
    }
}
