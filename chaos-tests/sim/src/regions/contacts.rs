//! When regions heard of each other, as the network between them has seen it.

use parking_lot::Mutex;
use sojourn_cluster::shards::staleness::LOST_AFTER;
use sojourn_core::RegionId;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::time::Instant;

/// Two regions are in touch if frames went both ways for so many seconds in a row. Nodes ask each other every two seconds.
const IN_TOUCH_SECONDS: u64 = 4;

/// The seconds of a run in which a frame of one region reached another. Cheap to clone.
#[derive(Clone)]
pub struct Contacts {
    start: Instant,
    heard: Arc<Mutex<BTreeSet<(u64, RegionId, RegionId)>>>,
}

impl Contacts {
    /// Those of a run that starts now.
    pub fn start() -> Self {
        Self { start: Instant::now(), heard: Arc::default() }
    }

    /// A frame has arrived.
    pub fn note(&self, from: RegionId, to: RegionId) {
        self.heard.lock().insert((self.start.elapsed().as_secs(), from, to));
    }

    /// Whether two regions were out of touch for so long before `at` that one may count as lost.
    pub fn were_apart(&self, one: RegionId, other: RegionId, at: Duration) -> bool {
        let Some(since) = at.checked_sub(LOST_AFTER) else { return false };
        let heard = self.heard.lock();
        let both_ways = |second| heard.contains(&(second, one, other)) && heard.contains(&(second, other, one));
        let mut firsts = since.as_secs() + 1..at.as_secs() - IN_TOUCH_SECONDS;
        !firsts.any(|first| (first..first + IN_TOUCH_SECONDS).all(both_ways))
    }
}
