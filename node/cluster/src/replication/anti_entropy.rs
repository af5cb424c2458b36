//! Anti-entropy: compares digests of remote replicas with their source, and repairs what differs.

use super::{
    digest_schedule::slots_at_once,
    follower::{CALL_TIMEOUT, Ended, Follower},
};
use crate::rpc::{
    messages::replication::{DigestRequest, Digests},
    remote,
};
use sojourn_core::{
    NodeId, Slot, SlotSet, State, change_feed::FeedCursor, change_stream::Source, digest::SlotDigest, state::HomeEpochs,
};
use std::{collections::BTreeSet, sync::atomic::Ordering};

/// The most slots that are repaired in one round; the others follow in the next one.
const REPAIRED_MAX: usize = 64;

impl Follower {
    /// Asks the source for digests of these slots; none if it does not answer or does not lead the shard.
    pub(crate) async fn digests(&self, node: NodeId, slots: Vec<(Slot, Slot)>) -> Option<Digests> {
        if slots.is_empty() {
            return None;
        }
        let request = DigestRequest { shard: self.source.shard, slots };
        self.peers.call(remote::DIGESTS, node, &request, CALL_TIMEOUT).await.ok()?
    }

    /// The slots in which the replicas here differ from the source. Call it only once everything is applied that the
    /// source had changed before it made the digests.
    pub(crate) async fn differing(&self, homes: &HomeEpochs, digests: &[SlotDigest]) -> BTreeSet<Slot> {
        let mut differing = BTreeSet::new();
        let (sessions, held) = (self.led.sessions(), self.host.region().slots.count(self.led.shard));
        for some in digests.chunks(slots_at_once(sessions.audit(State::record_count), held).into()) {
            differing.extend(sessions.differing((self.source.region, homes), some));
            tokio::task::yield_now().await;
        }
        differing
    }

    /// Copies these slots again, and counts what that changed.
    pub(crate) async fn repair(&self, node: NodeId, begin: FeedCursor, slots: BTreeSet<Slot>) -> Result<(), Ended> {
        let Source { region, shard } = self.source;
        for slot in slots.into_iter().take(REPAIRED_MAX) {
            let changed = self.copy(node, begin, (None, &SlotSet::of_slots([slot]))).await?;
            if changed > 0 {
                self.repaired.fetch_add(changed, Ordering::Relaxed);
                let (region, shard, slot) = (region.0, shard.0, slot.number());
                tracing::warn!(
                    region,
                    shard,
                    slot,
                    changed,
                    "repaired remote replicas that differed from their primary"
                );
            }
        }
        Ok(())
    }
}
