//! One view of which nodes and regions can serve. It comes from background probes and from what nodes report of themselves, never
//! from users' requests. Leases and replica freshness are separate, because safety depends on them.
//!
//! `verdicts` judges the other regions, and `own` this node.

mod own;
#[cfg(test)]
mod tests;
mod verdicts;

pub use own::OwnHealth;
pub(crate) use own::{DiskHealth, StallDetector};
pub(crate) use verdicts::{Problem, RegionHealth};

use parking_lot::Mutex;
use sojourn_consensus::peers::RemoteRoster;
use sojourn_core::{NodeId, RegionId, lease::LEASE_MS_DEFAULT, timing::Timing};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};
use verdicts::{Evidence, Facts};

const CHECK_EVERY: Duration = Duration::from_millis(100);

/// The health of the other regions and their nodes.
pub(crate) struct Health {
    roster: Arc<RemoteRoster>,
    facts: Mutex<Facts>,
}

impl Health {
    pub fn new(roster: Arc<RemoteRoster>) -> Self {
        Self { roster, facts: Mutex::new(Facts { lease_ms: LEASE_MS_DEFAULT, ..Facts::default() }) }
    }

    pub fn set_lease(&self, lease_ms: u64) {
        self.facts.lock().lease_ms = lease_ms;
    }

    pub fn set_nodes(&self, region: RegionId, nodes: Vec<NodeId>) {
        self.facts.lock().regions.entry(region).or_default().nodes = nodes;
    }

    /// Records whether a region has answered discovery, the only probe of one whose nodes are unknown or too old for others.
    pub fn note_discovery(&self, region: RegionId, has_answered: bool) {
        self.facts.lock().regions.entry(region).or_default().note_discovery(has_answered);
    }

    /// Records what a node reports of itself, which it repeats while that lasts.
    pub fn note_problem(&self, node: NodeId, problem: Problem) {
        self.facts.lock().note_problem(node, problem);
    }

    /// Records that this node's disk is slow too. A stall of all regions leads to no failover.
    pub fn note_own_stall(&self) {
        self.facts.lock().own_stall = Some(Instant::now());
    }

    /// Records a node's heartbeat, and returns whether it counts. It does not if that node keeps sending, but receives nothing.
    pub fn accept_heartbeat(&self, node: NodeId) -> bool {
        let unanswered = self.roster.links.with(|links| links.get(&node)?.unanswered_since);
        let Some(since) = unanswered else { return true };
        let (limit, now) = (self.timing().one_way(), Instant::now());
        let mut facts = self.facts.lock();
        let (first, last) = facts.heartbeats.entry(node).or_insert((now, now));
        // The first heartbeat after a partition can overtake the first answer.
        if *first < since || now - *last >= limit {
            *first = now;
        }
        *last = now;
        now - *first < limit
    }

    pub fn timing(&self) -> Timing {
        self.judge(|evidence| evidence.timing)
    }

    /// A limit of [`sojourn_core::timing`], lengthened while links are slow.
    pub fn scale(&self, limit: Duration) -> Duration {
        self.roster.links.scale(limit)
    }

    pub fn region(&self, region: RegionId) -> RegionHealth {
        self.judge(|evidence| evidence.region(region))
    }

    /// For how long no node of a region has answered, whoever is at fault. Zero until that is unusual.
    pub fn unanswered_for(&self, region: RegionId) -> Duration {
        self.judge(|evidence| evidence.unanswered_for(region))
    }

    /// When any node of a region last answered.
    pub fn last_answer(&self, region: RegionId) -> Option<Instant> {
        self.judge(|evidence| evidence.last_answer(region))
    }

    /// Whether another node of its region should be asked instead.
    pub fn is_avoided(&self, node: NodeId) -> bool {
        self.judge(|evidence| evidence.is_avoided(node))
    }

    /// Completes when it is useless to wait for a node that has just been asked.
    pub async fn until_avoided(&self, node: NodeId) {
        sleep(self.timing().node_silence()).await;
        while !self.is_avoided(node) {
            sleep(CHECK_EVERY).await;
        }
    }

    /// The same once a relay would have answered too. A stream takes several round trips to start again, so it is not ended on suspicion.
    pub async fn until_down(&self, node: NodeId) {
        loop {
            self.until_avoided(node).await;
            sleep(self.timing().node_silence()).await;
            if self.is_avoided(node) {
                return;
            }
        }
    }

    fn judge<T>(&self, judge: impl FnOnce(Evidence<'_>) -> T) -> T {
        let (stretch, facts) = (self.scale(Duration::from_secs(1)).as_secs_f64(), self.facts.lock());
        self.roster.links.with(|links| judge(Evidence::new(links, &facts, stretch, Instant::now())))
    }
}
