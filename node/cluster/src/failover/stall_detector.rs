//! Notices that a shard on this node has entries which it cannot commit. It writes nothing, so idle shards stay idle.

use crate::host::Host;
use sojourn_core::ShardId;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// Longer than an election or a slow sync. An overloaded shard still commits something.
const STALLED_AFTER: Duration = Duration::from_secs(3);

/// The shards with uncommitted entries, each with its commit index and since when it has had that.
#[derive(Default)]
pub(super) struct StallDetector(BTreeMap<(ShardId, Option<u64>), Instant>);

impl StallDetector {
    /// Looks at the local replicas, and returns whether one is stalled.
    pub fn check(&mut self, host: &Host) -> bool {
        let waiting = host.shards.all().into_iter().filter_map(|(id, shard)| {
            let figures = shard.group.figures();
            (figures.last > figures.committed).then_some((id, figures.committed))
        });
        self.0 = waiting.map(|at| (at, self.0.get(&at).copied().unwrap_or_else(Instant::now))).collect();
        self.0.values().any(|since| since.elapsed() >= STALLED_AFTER)
    }
}
