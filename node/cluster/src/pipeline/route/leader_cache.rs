//! Who leads a shard, as far as this node knows: from its own replica or from other nodes, whichever names the later
//! term.
//!
//! A replica that was removed from its group while it lagged behind never learns of that. Its leader stops talking to
//! it, and it goes on naming that leader forever. So a node that denies being the leader is no longer taken for it,
//! whoever names it.

use parking_lot::Mutex;
use sojourn_core::{NodeId, ShardId};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// The leader of a shard in a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KnownLeader {
    pub term: u64,
    pub node: NodeId,
}

/// The shards' leaders, as other nodes reported them.
#[derive(Default)]
pub(crate) struct LeaderCache {
    /// The latest term that is known of each shard, and its leader; `None` if the node that was named for this term, or an earlier
    /// one, does not lead.
    heard: Mutex<BTreeMap<ShardId, (u64, Option<NodeId>)>>,
    /// When [`Self::may_ask`] last agreed.
    asked: Mutex<BTreeMap<ShardId, Instant>>,
}

impl LeaderCache {
    /// Who leads a shard, where `own` is the leader that this node's replica names, if it holds one.
    pub fn leader(&self, shard: ShardId, own: Option<KnownLeader>) -> Option<KnownLeader> {
        match self.heard.lock().get(&shard) {
            Some(&(term, node)) if own.is_none_or(|own| own.term <= term) => {
                node.map(|node| KnownLeader { term, node })
            }
            Some(_) | None => own,
        }
    }

    /// Records the leader that a replica of the shard has named. Ignored if a later term is known.
    pub fn hear(&self, shard: ShardId, lead: KnownLeader) {
        self.note(shard, lead.term, Some(lead.node));
    }

    /// Records that a node which was taken for the leader does not lead, or does not answer.
    pub fn refute(&self, shard: ShardId, lead: KnownLeader) {
        self.note(shard, lead.term, None);
    }

    /// Lets one caller per `interval` ask for a shard's leader, so that many waiting requests do not flood its replicas.
    pub fn may_ask(&self, shard: ShardId, now: Instant, interval: Duration) -> bool {
        let mut asked = self.asked.lock();
        let is_due = asked.get(&shard).is_none_or(|before| now >= *before + interval);
        if is_due {
            asked.insert(shard, now);
        }
        is_due
    }

    fn note(&self, shard: ShardId, term: u64, node: Option<NodeId>) {
        let mut heard = self.heard.lock();
        if heard.get(&shard).is_none_or(|(before, _)| *before <= term) {
            heard.insert(shard, (term, node));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARD: ShardId = ShardId(0);

    fn lead(term: u64, node: u64) -> KnownLeader {
        KnownLeader { term, node: NodeId(node) }
    }

    #[test]
    fn the_later_term_is_believed() {
        let leaders = LeaderCache::default();
        assert_eq!(leaders.leader(SHARD, None), None);
        assert_eq!(leaders.leader(SHARD, Some(lead(3, 1))), Some(lead(3, 1)));
        leaders.hear(SHARD, lead(5, 2));
        leaders.hear(SHARD, lead(4, 3));
        assert_eq!(leaders.leader(SHARD, Some(lead(3, 1))), Some(lead(5, 2)));
        assert_eq!(leaders.leader(SHARD, Some(lead(6, 1))), Some(lead(6, 1)));
    }

    #[test]
    fn one_caller_per_interval_may_ask_for_each_shard() {
        let (leaders, start, ms) = (LeaderCache::default(), Instant::now(), Duration::from_millis);
        let asks = [(0, 0), (0, 99), (1, 99), (0, 100), (0, 150)];
        let allowed = asks.map(|(shard, at)| leaders.may_ask(ShardId(shard), start + ms(at), ms(100)));
        assert_eq!(allowed, [true, false, true, true, false]);
    }

    #[test]
    fn a_leader_that_is_none_is_not_believed_until_it_is_named_again() {
        let leaders = LeaderCache::default();
        leaders.refute(SHARD, lead(3, 1));
        assert_eq!(leaders.leader(SHARD, Some(lead(3, 1))), None);
        leaders.hear(SHARD, lead(2, 1));
        assert_eq!(leaders.leader(SHARD, Some(lead(3, 1))), None);
        leaders.hear(SHARD, lead(3, 1));
        assert_eq!(leaders.leader(SHARD, None), Some(lead(3, 1)));
        leaders.refute(SHARD, lead(2, 2));
        assert_eq!(leaders.leader(SHARD, None), Some(lead(3, 1)));
    }
}
