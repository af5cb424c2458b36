//! Reports on the shards of this region: for which home regions each may write, and how far it has followed other
//! regions. They come from the shards' leaders, so that one node can answer for the whole region.

use crate::region::{
    node::{Inner, RegionNode},
    rpc_messages,
    shards::Shard,
};
use futures::future::try_join_all;
use sojourn_consensus::shard::{Leases, WriteError};
use sojourn_core::{
    NamespaceId, RegionId, ShardId, Stamp,
    change_feed::{FeedCursor, FeedId},
    change_stream::{Progress, Source},
    state::{Right, Tombs},
};
use sojourn_proto::{wire::encode, wire_struct};
use std::{collections::BTreeMap, time::Duration};

/// How long a leader may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The state of a shard, as its leader reports it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShardReport {
    /// The stamp of its last entry.
    pub stamp: Stamp,
    /// The index of that entry.
    pub index: u64,
    /// The change feed that the index belongs to.
    pub feed: FeedId,
    /// By home region: whether the shard acts for it, and which epoch it has promised to respect.
    pub rights: BTreeMap<RegionId, Right>,
    /// The version of the failover mode that it has logged.
    pub adopted: Option<u64>,
    /// Whether its leader has a lease for every home region that it acts for.
    pub is_leased: bool,
    /// How far it has followed other regions' shards.
    pub followed: BTreeMap<Source, Progress>,
    /// The index of the last entry that may have changed which slots the shard serves.
    pub slots_changed_at: u64,
    /// Whether some of its slots came from another shard, or went to one.
    pub has_moved: bool,
    /// Whether some of its slots are being moved, so that another shard may have newer data.
    pub is_parted: bool,
    /// Regions whose changes this shard may lack, because some of its slots came from another shard, and the stamp up
    /// to which it has their changes nevertheless.
    pub lags_behind: BTreeMap<RegionId, Stamp>,
    /// By followed shard of another region: up to where everything is in this shard's log. From the leader's memory,
    /// since changes that bring nothing new are not logged.
    pub logged_up_to: BTreeMap<Source, FeedCursor>,
    /// By followed shard of another region: how old the local copies are, in ms. Everything that was committed there
    /// that long ago is here. Also from the leader's memory.
    pub ages_ms: BTreeMap<Source, u64>,
    /// Its tombstones.
    pub tombs: Tombs,
    /// How many live sessions are at home in each region, by namespace.
    pub homes: SessionsByHome,
    /// The version of the rule of residency that it has logged.
    pub residency: u64,
    /// How many live sessions it has that it may not hold by that rule.
    pub strays: u64,
}

/// The number of sessions at home in each region, by namespace.
pub type SessionsByHome = BTreeMap<RegionId, BTreeMap<NamespaceId, u64>>;

wire_struct!(ShardReport {
    stamp,
    index,
    feed,
    rights,
    adopted,
    @4 is_leased,
    followed,
    slots_changed_at,
    has_moved,
    is_parted,
    lags_behind,
    logged_up_to,
    ages_ms,
    tombs,
    homes,
    @11 residency,
    @11 strays,
});

impl Shard {
    fn report(&self, now: Stamp, leases: &Leases) -> ShardReport {
        // Read before the end of the feed. So whatever this shard had changed before it took those entries in lies
        // before that end.
        let (taken, ages_ms) =
            self.updated_staleness().map(|copies| (copies.taken(), copies.ages_ms())).unwrap_or_default();
        // Read before the state, which then includes at least what the feed has up to here: changes are applied
        // before they are in the feed.
        let FeedCursor { feed, index } = self.group.machine().feed_end();
        let turned = self.group.machine().turned();
        let is_leased = self.group.machine().holds_leases(leases);
        self.group.machine().audit(|state| ShardReport {
            stamp: state.last_stamp(),
            index,
            feed,
            rights: state.rights().clone(),
            adopted: state.adopted(),
            is_leased,
            followed: state.followed().clone(),
            slots_changed_at: turned,
            has_moved: !state.holds().is_empty(),
            is_parted: state.is_parted(),
            lags_behind: state.incomplete_regions().collect(),
            logged_up_to: taken,
            ages_ms,
            tombs: state.tombs(now),
            homes: state.homes(),
            residency: state.residency().version,
            strays: state.stray_count(),
        })
    }
}

impl RegionNode {
    /// The reports of all shards of the region.
    ///
    /// # Errors
    /// The leader of a shard does not answer.
    pub async fn shard_reports(&self) -> Result<BTreeMap<ShardId, ShardReport>, WriteError> {
        let region = self.inner.region();
        let shards: Vec<ShardId> = region.slots.ranges().into_iter().map(|(_, _, shard)| shard).collect();
        let asked = shards.into_iter().map(|shard| async move { Ok((shard, self.inner.ask_report(shard).await?)) });
        Ok(try_join_all(asked).await?.into_iter().collect())
    }

    /// Whether this node leads the system group, and so coordinates what its region does about other regions.
    pub fn is_coordinator(&self) -> bool {
        self.inner.system.leading_term().is_some()
    }
}

impl Inner {
    async fn ask_report(&self, shard: ShardId) -> Result<ShardReport, WriteError> {
        let lead = self.find_leader(shard).await.ok_or(WriteError::NotLeader)?;
        if lead.node == self.options.node {
            return self.report_here(shard).await;
        }
        let question = encode(&shard);
        self.forward((shard, lead), (rpc_messages::SHARD_REPORT, self.written().now(), &[&question]), ANSWER_TIMEOUT)
            .await
    }

    /// The report on a shard that this node leads. It includes everything that was acknowledged before the call.
    ///
    /// # Errors
    /// This node does not lead the shard.
    pub(crate) async fn report_here(&self, shard: ShardId) -> Result<ShardReport, WriteError> {
        let held = self.shards.confirmed(shard).await?;
        Ok(held.report(self.now_ms(), &self.leases))
    }
}
