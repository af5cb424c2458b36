//! Detects that a shard's sessions may be changing without this node's replica learning of it.
//!
//! Signs of life prove nothing: a partitioned replica goes on naming its last leader, and a region without a quorum still answers.
//! So each step of a change's way is checked, from its primary's stream to this replica.

use super::{shard_report::follows_within, store::Store};
use sojourn_core::{RegionId, ShardId};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How far another region's stream may lag.
const LAG_MS_MAX: u64 = 2_000;

/// Long enough for a new leader to restart its streams.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

const RETRY_AFTER: Duration = Duration::from_millis(200);

impl Store {
    /// See [`Backend::is_isolated`](crate::backend::Backend::is_isolated).
    pub(super) async fn check_isolation(self, shard: ShardId) -> bool {
        let Some(replica) = self.host.shards.get(shard) else { return true };
        let caught_up = async {
            let index = loop {
                match self.up_to_date_index(shard).await {
                    Some(index) => break index,
                    None => sleep(RETRY_AFTER).await,
                }
            };
            // Unlike `applied`, the feed counts the empty entry of a new leader.
            while replica.group.machine().feed_end().index < index {
                sleep(RETRY_AFTER).await;
            }
        };
        timeout(CHECK_TIMEOUT, caught_up).await.is_err()
    }

    /// The leader's last log index, if a quorum confirms that leader and it has the recent changes of all other primaries.
    async fn up_to_date_index(&self, shard: ShardId) -> Option<u64> {
        let report = self.ask_report(shard).await.ok()?;
        let world = self.host.world();
        let is_primary = |region: &RegionId| {
            world.as_ref().is_none_or(|world| world.regions.values().any(|home| home.holders().contains(region)))
        };
        let mut primaries = self.host.other_regions().into_iter().filter(is_primary);
        // Without a lease, there may be primaries that this node does not know of.
        let has_lease = self.host.sessions(shard)?.vouches(&self.host.leases);
        (has_lease && primaries.all(|primary| follows_within(&report, primary, LAG_MS_MAX))).then_some(report.index)
    }
}
