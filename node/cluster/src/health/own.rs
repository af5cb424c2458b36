//! Whether this node can serve. `failover::self_check` keeps it up to date.

use parking_lot::Mutex;
use sojourn_core::{ShardId, timing::HICCUP};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// How long a quorum, a commit or a sync may take. Longer than an election, which must not cost a short lease.
const LOST_AFTER: Duration = Duration::from_secs(3);

/// A sync that takes this long is reported to the other regions, whose shared connections should not wait for it.
const SLOW_SYNC: Duration = Duration::from_millis(700);

/// For how long no sync may be slow before a stall is over. A disk that takes seconds for each does complete some.
const RECOVERED_AFTER: Duration = Duration::from_millis(1_200);

/// See the module's documentation.
#[derive(Default)]
pub struct OwnHealth(Mutex<State>);

#[derive(Default)]
struct State {
    /// When the first probe was sent that no shard has answered.
    unanswered_since: Option<Instant>,
    lacks_peers: bool,
    is_stalled: bool,
}

impl OwnHealth {
    /// Whether no shard answers, and most nodes of the region do not either. Other nodes may be better off.
    pub fn is_isolated(&self) -> bool {
        let state = self.0.lock();
        state.lacks_peers && state.unanswered_since.is_some_and(|since| since.elapsed() >= HICCUP)
    }

    /// Whether no shard has answered for so long that this node gives up its lease.
    pub fn is_quorum_lost(&self) -> bool {
        self.0.lock().unanswered_since.is_some_and(|since| since.elapsed() >= LOST_AFTER)
    }

    pub(crate) fn can_commit(&self) -> bool {
        !self.is_isolated() && !self.is_quorum_lost() && !self.0.lock().is_stalled
    }

    pub(crate) fn note_no_quorum(&self, since: Instant, lacks_peers: bool) {
        let mut state = self.0.lock();
        (state.unanswered_since, state.lacks_peers) = (Some(since), lacks_peers);
    }

    pub(crate) fn note_quorum(&self) {
        self.0.lock().unanswered_since = None;
    }

    pub(crate) fn set_stalled(&self, is_stalled: bool) {
        self.0.lock().is_stalled = is_stalled;
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DiskHealth {
    Fine,
    /// Known sooner than the reports of nodes arrive that slow down at the same time.
    Slowing,
    Slow,
    Stalled,
}

/// Notices work that does not complete. It writes nothing, so idle shards stay idle.
#[derive(Default)]
pub(crate) struct StallDetector {
    /// The shards with uncommitted entries, each with its commit index and since when it has had that.
    waiting: BTreeMap<(ShardId, Option<u64>), Instant>,
    /// When a stalled disk was last seen to be slow.
    stalled_at: Option<Instant>,
}

impl StallDetector {
    /// Takes the commit index of each shard with uncommitted entries. An overloaded shard still commits something.
    pub fn are_commits_stalled(&mut self, waiting: impl Iterator<Item = (ShardId, Option<u64>)>) -> bool {
        self.waiting = waiting.map(|at| (at, self.waiting.get(&at).copied().unwrap_or_else(Instant::now))).collect();
        self.waiting.values().any(|since| since.elapsed() >= LOST_AFTER)
    }

    /// Takes the time for which the current sync has run.
    pub fn disk(&mut self, sync: Duration) -> DiskHealth {
        if sync >= LOST_AFTER || sync >= SLOW_SYNC / 2 && self.stalled_at.is_some() {
            self.stalled_at = Some(Instant::now());
        }
        self.stalled_at.take_if(|at| at.elapsed() >= RECOVERED_AFTER);
        match self.stalled_at {
            Some(_) => DiskHealth::Stalled,
            None if sync >= SLOW_SYNC => DiskHealth::Slow,
            None if sync >= SLOW_SYNC / 2 => DiskHealth::Slowing,
            None => DiskHealth::Fine,
        }
    }
}
