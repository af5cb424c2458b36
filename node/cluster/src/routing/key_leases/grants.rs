//! Grants leases to other regions, and recalls them before this region shows or acknowledges a newer version.

use super::consistency;
use crate::{
    routing::{SessionRouter, waits::WaitReason},
    shards::Shard,
};
use futures::future::join_all;
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Answer, Key, Life, Query, Record, RegionId, Stamp,
    key_leases::{Intent, Recall, is_absent, version_of},
    policy::Consistency,
    request_routing::OrderedBy,
};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{sleep, timeout};

/// The pause before a recall that failed is sent again.
const RECALL_PAUSE: Duration = Duration::from_millis(50);

/// What a query has done to the leases.
pub(crate) enum LeaseReply {
    /// Nothing. It is answered as any other.
    None,
    /// A read lease is granted. The session is read next.
    Granted,
    /// It needs no read. This is its answer.
    Complete(Answer),
}

impl LeaseReply {
    /// The answer for the region that asked.
    pub fn with(self, answer: Answer) -> Answer {
        match (self, answer) {
            (Self::Granted, Answer::Seen { view, token: token @ Some(_), .. }) => {
                Answer::Leased { view, token, rivals: BTreeSet::new() }
            }
            (_, answer) => answer,
        }
    }
}

impl SessionRouter {
    /// Grants or gives up a lease, if the query asks for that. The caller has confirmed that this node leads the shard.
    pub(crate) fn serve_lease(&self, held: &Shard, now: Stamp, query: &Query) -> Result<LeaseReply, WriteError> {
        match query {
            Query::GetLeased { key, by, intent: Intent::Read, .. } if self.is_misdirected(held, key, *by) => {
                Ok(LeaseReply::None)
            }
            Query::GetLeased { key, by, intent, .. } if self.reserves(key) => {
                self.grant(held, now, key, (*by, *intent))
            }
            Query::Recall { key } => self.with_leases(held, |table, state, _| {
                table.release(key.as_ref());
                LeaseReply::Complete(match key.as_ref().map(Key::slot).filter(|slot| !state.serves(*slot)) {
                    Some(slot) => Answer::SlotMoved { to: state.served_by(slot) },
                    None => Answer::Record(None),
                })
            }),
            _other => Ok(LeaseReply::None),
        }
    }

    /// Whether an unknown minted id leads neither here nor to the region that asks. That region may have missed a failover, and would
    /// take a lease on the id's absence for its primary's answer.
    fn is_misdirected(&self, held: &Shard, key: &Key, by: RegionId) -> bool {
        held.group.machine().audit(|state| state.home(key).is_none())
            && self.minted_in(key).is_some()
            && match self.place(held, key) {
                OrderedBy::Away(primary) => primary != by,
                place => matches!(place, OrderedBy::Nobody(_)),
            }
    }

    fn grant(
        &self,
        held: &Shard,
        now: Stamp,
        key: &Key,
        (to, intent): (RegionId, Intent),
    ) -> Result<LeaseReply, WriteError> {
        if intent == Intent::Create {
            // Only regions that race for a key ask this.
            let mut contention = self.shard_leases(held).contention.lock();
            [to, self.here].into_iter().for_each(|region| contention.note(key, region, self.leases.now_ms()));
        }
        let leases_reads = self.consistency(key) == Consistency::Strong;
        self.with_leases(held, |table, state, now_ms| {
            if !state.serves(key.slot()) {
                return LeaseReply::Complete(Answer::SlotMoved { to: state.served_by(key.slot()) });
            }
            // The primary of an ended session is asked too, and knows better.
            let has_ended_elsewhere = |record: &Record| {
                let has_ended = record.life != Life::Live || record.absolute_deadline <= now;
                has_ended && !state.is_primary_of(key, record) && !state.is_tombstone_in_transit(key)
            };
            let record = state.record(key);
            let record = record.as_deref().filter(|record| !has_ended_elsewhere(record));
            match record.filter(|record| !is_absent(Some(record), now)) {
                Some(record) => {
                    let is_replicated = state.orders(key, record) && state.residency().may_hold(to, key, record);
                    let is_granted =
                        leases_reads && is_replicated && table.grant(key, to, Some(version_of(record)), intent, now_ms);
                    if is_granted { LeaseReply::Granted } else { LeaseReply::None }
                }
                None => {
                    let rivals = table.rivals(key, now_ms);
                    if !table.grant(key, to, None, intent, now_ms) {
                        return LeaseReply::None;
                    }
                    LeaseReply::Complete(Answer::Leased { view: None, token: None, rivals })
                }
            }
        })
    }

    /// Waits until no other region can answer with an older version of these sessions than this one has. Call it after reading or
    /// writing them, before the answer leaves. If that goes to another region, the `caller` sees to its own leases.
    ///
    /// # Errors
    /// This node does not lead the shard.
    pub(crate) async fn recall_outdated(
        &self,
        held: &Shard,
        keys: &[&Key],
        caller: Option<RegionId>,
    ) -> Result<(), WriteError> {
        let recalls = self.outdated_leases(held, keys, caller)?;
        if !recalls.is_empty() {
            Box::pin(self.recall(held, recalls)).await;
        }
        Ok(())
    }

    /// The leases that this would recall.
    pub(in crate::routing) fn outdated_leases(
        &self,
        held: &Shard,
        keys: &[&Key],
        caller: Option<RegionId>,
    ) -> Result<BTreeSet<Recall>, WriteError> {
        let region = self.agreed.machine().now();
        let keys = crate::backend::Few::from_iter(
            keys.iter().copied().filter(|key| consistency(&region, key) == Consistency::Strong),
        );
        if keys.is_empty() {
            return Ok(BTreeSet::new());
        }
        self.with_leases(held, |table, state, now_ms| {
            table.recalls_before_reply(&keys, |key| state.home_and_version(key), caller, now_ms)
        })
    }

    /// Waits until each lease is given up or has ended.
    pub(in crate::routing) async fn recall(&self, held: &Shard, recalls: BTreeSet<Recall>) {
        if !recalls.is_empty() {
            self.waits.count(WaitReason::Recall);
        }
        // Recalls of all keys take turns, and the newest makes the others needless.
        join_all(recalls.iter().rev().map(|recall| self.recall_one(held, recall))).await;
    }

    async fn recall_one(&self, held: &Shard, recall: &Recall) {
        let leases = self.shard_leases(held);
        let _alone = match leases.recalling_all.get(&recall.region).filter(|_| recall.key.is_none()) {
            Some(turn) => Some(turn.lock().await),
            None => None,
        };
        loop {
            // Timers may run at another rate than the clock of the leases, so only that clock ends the wait.
            let now_ms = self.leases.now_ms();
            if !leases.table.lock().is_outstanding(recall, now_ms) {
                return;
            }
            let left = Duration::from_millis(recall.until_ms - now_ms);
            match timeout(left, self.regions.recall(recall.region, recall.key.clone())).await {
                Ok(Ok(())) => leases.table.lock().recalled(recall),
                Ok(Err(_)) => sleep(RECALL_PAUSE.min(left)).await,
                Err(_ended) => {}
            }
        }
    }
}
