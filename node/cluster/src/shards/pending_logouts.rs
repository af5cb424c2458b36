//! The recent logouts of a shard, which streams send ahead of their backlog: see `replication/expedite.rs`.

use parking_lot::Mutex;
use sojourn_core::{Key, Record, RegionId, state::HomeEpochs};
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::Notify, time::Instant};

/// A command with more keys waits for the stream.
pub(crate) const KEYS_MAX: usize = 16;

/// So does one with more bytes, which would delay requests on the fast lane.
const BYTES_MAX: u64 = 16 << 10;

const LOGOUTS_MAX: usize = 4_096;

/// No request waits longer. A retry adds its logout again.
const KEPT_FOR: Duration = Duration::from_secs(10);

pub(crate) struct PendingLogout {
    /// Counts the logouts of the shard, from 1.
    pub number: u64,
    pub added: Instant,
    /// The entry that confirms it if a stream gets there first.
    pub index: u64,
    /// The epochs under which the shard was primary then.
    pub acts: HomeEpochs,
    /// All have the same home region.
    pub records: Vec<(Key, Arc<Record>)>,
    logged_by: Mutex<BTreeSet<RegionId>>,
    logged: Notify,
}

impl PendingLogout {
    pub fn note_logged(&self, region: RegionId) {
        self.logged_by.lock().insert(region);
        self.logged.notify_one();
    }

    /// Completes when enough regions that count have logged the records.
    pub async fn until_logged(&self, enough: usize, counts: impl Fn(RegionId) -> bool) {
        while self.logged_by.lock().iter().filter(|region| counts(**region)).count() < enough {
            self.logged.notified().await;
        }
    }
}

/// The last number, and the logouts in order.
#[derive(Default)]
pub(crate) struct PendingLogouts(Mutex<(u64, VecDeque<Arc<PendingLogout>>)>);

impl PendingLogouts {
    /// Adds a logout, unless its records have to take the stream.
    pub fn add(&self, index: u64, acts: HomeEpochs, records: Vec<(Key, Arc<Record>)>) -> Option<Arc<PendingLogout>> {
        let home = records.first()?.1.home;
        // The stream has edits of large sessions, which would not fit a later version.
        let fits = |record: &Record| record.home == home && record.fields().is_some() && !record.is_large();
        let bytes: u64 = records.iter().map(|(_, record)| record.body_bytes()).sum();
        if bytes > BYTES_MAX || !records.iter().all(|(_, record)| fits(record)) {
            return None;
        }
        let ((last, logouts), (logged_by, logged)) = (&mut *self.0.lock(), Default::default());
        *last += 1;
        let logout =
            Arc::new(PendingLogout { number: *last, added: Instant::now(), index, acts, records, logged_by, logged });
        if logouts.len() == LOGOUTS_MAX {
            logouts.pop_front();
        }
        logouts.push_back(logout.clone());
        Some(logout)
    }

    /// The first logout after the one with this number.
    pub fn after(&self, number: u64) -> Option<Arc<PendingLogout>> {
        let (_, logouts) = &mut *self.0.lock();
        while logouts.front().is_some_and(|oldest| oldest.added.elapsed() > KEPT_FOR) {
            logouts.pop_front();
        }
        logouts.get((number + 1).saturating_sub(logouts.front()?.number) as usize).cloned()
    }
}
