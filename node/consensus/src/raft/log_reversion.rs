//! Handles a follower that lacks entries which it has acknowledged.
//!
//! openraft must not see that unless it was allowed, and it is allowed only for a replica that got a
//! [`RebuildMark`](super::RebuildMark) in this term. Any other follower has a disk that lost synced data. The leader then reports it
//! and ends its term, because it has counted acknowledgements that no longer hold. The next leader sends the entries again.

use super::{
    leader_transfer::step_down,
    rpc_server::Group,
    types::{LogId, Vote},
};
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use sojourn_core::NodeId;
use sojourn_storage::{
    env::{spawn, tasks::is_simulated},
    log::GroupId,
};
use std::{
    collections::BTreeMap,
    sync::{OnceLock, Weak},
    time::Duration,
};

/// Shared by a replica and its links.
#[derive(Default)]
pub(super) struct LogReversions {
    pub group: OnceLock<Weak<dyn Group>>,
    /// The term in which each follower last got a mark.
    rebuilding: Mutex<BTreeMap<NodeId, u64>>,
}

impl LogReversions {
    pub fn allow(&self, follower: NodeId, term: u64) {
        self.rebuilding.lock().insert(follower, term);
    }

    /// Whether `follower` has acknowledged `entry` to the leader with this vote.
    pub fn is_acknowledged(&self, follower: NodeId, vote: Vote, entry: Option<LogId>) -> bool {
        let Some(group) = self.group.get().and_then(Weak::upgrade) else { return false };
        let metrics = group.raft().metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref().and_then(|all| *all.get(&follower.0)?);
        metrics.vote == vote && entry <= matched
    }

    /// Acts on a reversion, and returns whether openraft may see it.
    pub async fn accept(&self, id: GroupId, follower: NodeId, vote: Vote) -> bool {
        let Some(group) = self.group.get().and_then(Weak::upgrade) else { return false };
        let term = vote.leader_id().term;
        if self.rebuilding.lock().get(&follower) == Some(&term) {
            return matches!(group.raft().trigger().allow_next_revert(&follower.0, true).await, Ok(Ok(())));
        }
        // Simulated disks keep what was synced, so there it can only be a bug.
        debug_assert!(cfg!(test) || !is_simulated(), "node {} lost acknowledged entries of group {id}", follower.0);
        tracing::error!(group = id, node = follower.0, "a follower lost acknowledged log entries; check its disk");
        drop(spawn(step_down(group.raft().clone(), term, follower, Duration::ZERO)));
        false
    }
}
