//! The shard leaders of other regions that have just announced themselves. Discovery would take seconds to find them, while their
//! logouts wait for a follower. An announcement is only a hint, and may be lost.

use parking_lot::Mutex;
use sojourn_core::{NodeId, change_stream::Source};
use std::{collections::BTreeMap, time::Duration};
use tokio::{sync::Notify, time::Instant};

/// By then discovery knows the same, or better.
const TRUSTED_FOR: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct NewLeaders {
    leaders: Mutex<BTreeMap<Source, (NodeId, Instant)>>,
    announced: Notify,
}

impl NewLeaders {
    pub fn note(&self, shard: Source, leader: NodeId) {
        self.leaders.lock().insert(shard, (leader, Instant::now()));
        self.announced.notify_waiters();
    }

    pub fn recent(&self, shard: Source) -> Option<NodeId> {
        self.latest(shard).filter(|(_, at)| at.elapsed() < TRUSTED_FOR).map(|(leader, _)| leader)
    }

    /// Completes at the shard's next announcement.
    pub async fn next(&self, shard: Source) -> NodeId {
        let known = self.latest(shard);
        loop {
            let announced = self.announced.notified();
            if let Some((leader, _)) = self.latest(shard).filter(|latest| Some(*latest) != known) {
                return leader;
            }
            announced.await;
        }
    }

    fn latest(&self, shard: Source) -> Option<(NodeId, Instant)> {
        self.leaders.lock().get(&shard).copied()
    }
}
