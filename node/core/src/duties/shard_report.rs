//! What the planners know about a shard.

use crate::{
    NamespaceId, RegionId, ShardId, Stamp, State,
    change_feed::{FeedCursor, FeedId},
    change_stream::{Progress, Source},
    state::{Right, Tombs},
};
use std::collections::{BTreeMap, BTreeSet};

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
    /// By home region: when the latest record was written that a copy or a catch-up has brought.
    pub copied: BTreeMap<RegionId, Stamp>,
    /// The index of the last entry that may have changed which slots the shard serves.
    pub slots_changed_at: u64,
    /// Whether some of its slots came from another shard, or went to one.
    pub has_moved: bool,
    /// See [`State::recipients`].
    pub recipients: BTreeSet<ShardId>,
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

impl ShardReport {
    /// Whether these are the reports of all shards that serve slots. The node that collected them may not have known an added one.
    pub fn are_complete(reports: &BTreeMap<ShardId, Self>) -> bool {
        reports.values().flat_map(|report| &report.recipients).all(|shard| reports.contains_key(shard))
    }

    /// The report of a shard with this state at `now`, whose change feed ends at `end`. The fields that come from the
    /// leader's memory have their defaults.
    pub fn of(state: &State, end: FeedCursor, now: Stamp) -> Self {
        Self {
            stamp: state.last_stamp(),
            index: end.index,
            feed: end.feed,
            rights: state.rights().clone(),
            adopted: state.adopted(),
            is_leased: false,
            followed: state.followed().clone(),
            copied: state.copied().clone(),
            slots_changed_at: 0,
            has_moved: !state.holds().is_empty(),
            recipients: state.recipients(),
            is_parted: state.is_parted(),
            lags_behind: state.incomplete_regions().collect(),
            logged_up_to: BTreeMap::new(),
            ages_ms: BTreeMap::new(),
            tombs: state.tombs(now),
            homes: state.homes(),
            residency: state.residency().version,
            strays: state.stray_count(),
        }
    }
}
