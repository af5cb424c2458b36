//! What a Raft group is started with, and the openraft configuration made from its timeouts and limits.

use crate::peers::Rpc;
use openraft::{Config, SnapshotPolicy};
use sojourn_core::NodeId;
use sojourn_storage::{
    engine::Engine,
    env::{Env, millis},
    log::{GroupId, Log},
};
use std::{io, path::PathBuf, sync::Arc, time::Duration};

/// What [`RunningGroup::start`](super::RunningGroup::start) needs.
pub struct GroupParts {
    /// This node.
    pub node: NodeId,
    /// The number of the group.
    pub group: GroupId,
    /// The node's log.
    pub log: Log,
    /// Makes calls to other nodes.
    pub rpc: Rpc,
    /// Clock, disk, tasks and randomness.
    pub env: Env,
    /// The storage engine for the group's state.
    pub engine: Arc<dyn Engine>,
    /// The directory for snapshots that are being sent or received.
    pub snapshots: PathBuf,
    /// Timeouts and limits.
    pub options: GroupOptions,
}

/// Timeouts and limits of Raft groups.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// How often a leader sends heartbeats.
    pub heartbeat: Duration,
    /// The shortest time without a heartbeat after which a follower starts an election.
    pub election_min: Duration,
    /// The longest such time; each follower chooses at random.
    pub election_max: Duration,
    /// After this many entries their changes are written to the engine and the log is purged. A restart applies at
    /// most about this many entries again.
    pub snapshot_entries: u64,
    /// How many entries are kept beyond that for followers that are slightly behind.
    pub keep_entries: u64,
    /// When the log of all groups exceeds this many bytes, no entries are kept for slow followers, because a restart
    /// has to read the whole log.
    pub keep_log_bytes_max: u64,
    /// Changes are written to the engine once they amount to this many bytes.
    pub unsaved_bytes_max: u64,
    /// Changes are written to the engine after this time at the latest, unless the group is large.
    pub unsaved_age_max: Duration,
    /// A large group waits that time once for each so many bytes of its uncompressed rows, up to ten times.
    pub stored_bytes_per_age: u64,
    /// An append is refused if less than this much log space would be left after its entries.
    pub log_room_bytes_min: u64,
    /// How long a replica may take to answer whether it still votes for the leader. Must be longer than a round trip.
    pub confirm_timeout: Duration,
    /// How long a report of a new commit index waits for entries that can carry it. In an idle group, followers apply
    /// entries later than the leader by at most this time.
    pub commit_news_delay: Duration,
}

impl Default for GroupOptions {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(600),
            snapshot_entries: 50_000,
            keep_entries: 10_000,
            keep_log_bytes_max: 256 << 20,
            unsaved_bytes_max: 16 << 20,
            unsaved_age_max: Duration::from_secs(30),
            stored_bytes_per_age: 32 << 20,
            log_room_bytes_min: 4 << 20,
            confirm_timeout: Duration::from_millis(200),
            commit_news_delay: Duration::from_millis(5),
        }
    }
}

/// The longest heartbeat interval of groups whose voters are near each other.
const NEAR_HEARTBEAT_MAX: Duration = Duration::from_millis(250);

/// How long a nearby follower may take to answer an append. It is longer than a slow disk sync, so that a busy disk is
/// not taken for a dead peer.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);

impl GroupOptions {
    /// How long a follower may take to answer an append. The confirmation of a vote takes one round trip too, and no
    /// disk sync.
    pub(super) fn append_timeout(&self) -> Duration {
        APPEND_TIMEOUT.max(self.confirm_timeout * 2)
    }

    /// How long the last heartbeat that a distant follower has answered may lie back although all is well: the next one
    /// is still on its way. Next to nothing if followers are near.
    pub(super) fn usual_silence(&self) -> Duration {
        self.heartbeat.saturating_sub(NEAR_HEARTBEAT_MAX) * 2
    }

    pub(super) fn config(&self, group: GroupId, may_lead: bool) -> io::Result<Arc<Config>> {
        let config = Config {
            cluster_name: format!("group {group}"),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: millis(self.election_min),
            election_timeout_max: millis(self.election_max),
            install_snapshot_timeout: 60_000,
            snapshot_policy: SnapshotPolicy::Never,
            // `RunningGroup::save` decides when the log is purged; openraft must never do it by its own rules.
            max_in_snapshot_log_to_keep: u64::MAX,
            enable_pre_vote: Some(true),
            // After a restart a leader must not continue in its old term. It sends entries to followers before they
            // are on its own disk, so after a crash it could assign an index that followers already have to a
            // different entry.
            enable_leader_restore: Some(false),
            // `LogReversions` allows it for a rebuild.
            allow_log_reversion: Some(false),
            enable_elect: may_lead,
            // This timer only sends heartbeats, which `heartbeats` does for all groups at once.
            enable_tick: false,
            backoff: Some("50ms".to_owned()),
            ..Config::default()
        };
        config.validate().map(Arc::new).map_err(io::Error::other)
    }
}
