//! The shard leaders of other regions that have just announced themselves. Discovery would take seconds to find them, while their
//! logouts wait for a follower. An announcement is only a hint, and may be lost.

use sojourn_core::{NodeId, change_stream::Source};
use std::{collections::BTreeMap, time::Duration};
use tokio::{sync::watch, time::Instant};

/// By then discovery knows the same, or better.
const TRUSTED_FOR: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct NewLeaders(watch::Sender<BTreeMap<Source, (NodeId, Instant)>>);

impl NewLeaders {
    pub fn note(&self, shard: Source, leader: NodeId) {
        self.0.send_modify(|leaders| {
            leaders.insert(shard, (leader, Instant::now()));
        });
    }

    pub fn recent(&self, shard: Source) -> Option<NodeId> {
        self.0.borrow().get(&shard).filter(|(_, at)| at.elapsed() < TRUSTED_FOR).map(|(leader, _)| *leader)
    }

    /// Completes at the shard's next announcement.
    pub async fn next(&self, shard: Source) -> NodeId {
        let mut leaders = self.0.subscribe();
        let known = leaders.borrow_and_update().get(&shard).copied();
        loop {
            let _sender_is_ours = leaders.changed().await;
            if let Some((leader, _)) = leaders.borrow().get(&shard).filter(|latest| Some(**latest) != known) {
                return *leader;
            }
        }
    }
}
