//! Reports on the shards of this region: for which home regions each may write, and how far it has followed other
//! regions. They come from the shards' leaders, so that one node can answer for the whole region.

use super::store::Store;
use crate::{rpc::local, shards::Shard};
use futures::future::try_join_all;
use sojourn_consensus::shard::{Leases, WriteError};
use sojourn_core::{RegionId, ShardId, Stamp};
use std::{collections::BTreeMap, time::Duration};

pub use sojourn_core::duties::{SessionsByHome, ShardReport};

/// How long a leader may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a shard has all changes of another region, except those of the last `lag_ms`.
pub(crate) fn follows_within(shard: &ShardReport, primary: RegionId, lag_ms: u64) -> bool {
    let shared = shard.followed.iter().filter(|(source, progress)| source.region == primary && progress.shares_slots());
    let ages_ms = Vec::from_iter(shared.map(|(source, _)| shard.ages_ms.get(source)));
    !ages_ms.is_empty() && ages_ms.into_iter().all(|age_ms| age_ms.is_some_and(|ms| *ms <= lag_ms))
}

impl Shard {
    fn report(&self, now: Stamp, leases: &Leases) -> ShardReport {
        // Read before the end of the feed. So whatever this shard had changed before it took those entries in lies
        // before that end.
        let (taken, ages_ms) =
            self.updated_staleness().map(|copies| (copies.taken(), copies.ages_ms())).unwrap_or_default();
        // Read before the state, which then includes at least what the feed has up to here: changes are applied
        // before they are in the feed.
        let end = self.group.machine().feed_end();
        let turned = self.group.machine().turned();
        let is_leased = self.group.machine().holds_leases(leases);
        self.group.machine().audit(|state| ShardReport {
            is_leased,
            slots_changed_at: turned,
            logged_up_to: taken,
            ages_ms,
            ..ShardReport::of(state, end, now)
        })
    }
}

impl Store {
    /// The reports of all shards of the region.
    ///
    /// # Errors
    /// The leader of a shard does not answer.
    pub async fn shard_reports(&self) -> Result<BTreeMap<ShardId, ShardReport>, WriteError> {
        let region = self.host.region();
        let shards: Vec<ShardId> = region.slots.ranges().into_iter().map(|(_, _, shard)| shard).collect();
        let asked =
            shards.into_iter().map(|shard| async move { Ok::<_, WriteError>((shard, self.ask_report(shard).await?)) });
        Ok(try_join_all(asked).await?.into_iter().collect())
    }

    pub(super) async fn ask_report(&self, shard: ShardId) -> Result<ShardReport, WriteError> {
        let lead = self.route.find_leader(shard).await.ok_or(WriteError::NotLeader)?;
        if lead.node == self.host.options.node {
            return self.report_here(shard).await;
        }
        self.route.forward(local::SHARD_REPORT, (shard, lead), &shard, ANSWER_TIMEOUT).await
    }

    /// The report on a shard that this node leads. It includes everything that was acknowledged before the call.
    ///
    /// # Errors
    /// This node does not lead the shard.
    pub(crate) async fn report_here(&self, shard: ShardId) -> Result<ShardReport, WriteError> {
        let held = self.host.shards.confirmed(shard).await?;
        Ok(held.report(self.host.now_ms(), &self.host.leases))
    }
}
