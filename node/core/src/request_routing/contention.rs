//! Notices keys that several regions write, such as shared locks. Their tombstones stay where they are: each move would send the other
//! regions' requests after them.

use crate::{Key, RegionId};
use std::collections::BTreeMap;

/// For how long a write counts.
const WINDOW_MS: u64 = 5_000;

/// The most keys that are observed.
const KEYS_MAX: usize = 16_384;

/// When each region last wrote a key, by the boot clock of the shard's leader.
#[derive(Debug, Default)]
pub struct Contention(BTreeMap<Key, Vec<(RegionId, u64)>>);

impl Contention {
    /// Notes a write by a client of `region`.
    pub fn note(&mut self, key: &Key, region: RegionId, now_ms: u64) {
        if self.0.len() < KEYS_MAX || self.0.contains_key(key) {
            let writers = self.0.entry(key.clone()).or_default();
            writers.retain(|(writer, _)| *writer != region);
            writers.push((region, now_ms));
        }
    }

    /// Whether another region than this one has written the key lately.
    pub fn has_rival(&self, key: &Key, region: RegionId, now_ms: u64) -> bool {
        self.0.get(key).into_iter().flatten().any(|(writer, at_ms)| *writer != region && now_ms < at_ms + WINDOW_MS)
    }

    /// Forgets the keys that nobody has written lately.
    pub fn prune(&mut self, now_ms: u64) {
        self.0.retain(|_, writers| writers.iter().any(|(_, at_ms)| now_ms < at_ms + WINDOW_MS));
    }
}
