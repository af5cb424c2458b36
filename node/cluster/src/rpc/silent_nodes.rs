//! Notices that one node of another region has stopped, as a frozen machine does, long before a call to it times out.
//!
//! A node is compared with the others of its region, so neither a slow link nor a partition singles one out.

use parking_lot::Mutex;
use sojourn_consensus::peers::RemoteRoster;
use sojourn_core::{NodeId, RegionId};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::{Instant, sleep_until};

/// How much longer than another node of its region a node may be silent: about one election there, and more than the
/// longest supported round trip.
const SILENCE_MAX: Duration = Duration::from_millis(900);

/// For how long the report of a stalled disk counts.
const STALL_COUNTS_FOR: Duration = Duration::from_millis(700);

const LOOK_EVERY: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(crate) struct SilentNodes(Mutex<Contacts>);

#[derive(Default)]
struct Contacts {
    heard: BTreeMap<NodeId, Instant>,
    /// The nodes that somebody has stopped waiting for, until they are heard again.
    silent: BTreeSet<NodeId>,
    /// When each node last reported a stalled disk, and when this node last had one.
    stalled: BTreeMap<NodeId, Instant>,
    own_stall: Option<Instant>,
}

impl SilentNodes {
    /// Records that a frame has arrived.
    pub fn note_heard(&self, node: NodeId) {
        let mut contacts = self.0.lock();
        contacts.heard.insert(node, Instant::now());
        contacts.silent.remove(&node);
    }

    pub fn note_stalled(&self, node: NodeId) {
        self.0.lock().stalled.insert(node, Instant::now());
    }

    pub fn note_own_stall(&self) {
        self.0.lock().own_stall = Some(Instant::now());
    }

    /// Whether a node's disk has stalled while this node's has not: a stall of all regions leads to no failover.
    pub fn is_stalled(&self, node: NodeId) -> bool {
        let contacts = self.0.lock();
        contacts.stalled.get(&node).is_some_and(|at| at.elapsed() < STALL_COUNTS_FOR)
            && contacts.own_stall.is_none_or(|at| at.elapsed() > 3 * STALL_COUNTS_FOR)
    }

    /// As [`Self::silence_of`], for one node.
    pub fn silence_of_node(&self, node: NodeId) -> Duration {
        let contacts = self.0.lock();
        contacts.heard.get(&node).zip(contacts.heard.values().max()).map_or(Duration::ZERO, |(own, last)| *last - *own)
    }

    pub fn is_silent(&self, node: NodeId) -> bool {
        self.0.lock().silent.contains(&node)
    }

    /// For how much longer than the last region to be heard all nodes of this one have been silent. A node that is cut off itself
    /// so takes nobody else for lost.
    pub fn silence_of(&self, region: RegionId) -> Duration {
        let contacts = self.0.lock();
        let own = contacts
            .heard
            .iter()
            .filter(|(node, _)| RemoteRoster::region_of(**node) == Some(region))
            .map(|(_, heard)| heard)
            .max();
        own.zip(contacts.heard.values().max()).map_or(Duration::ZERO, |(own, last)| *last - *own)
    }

    /// Whether any other region has been heard lately.
    pub fn hears_any(&self) -> bool {
        self.0.lock().heard.values().any(|heard| heard.elapsed() < SILENCE_MAX)
    }

    /// Completes when a node that should answer has sent nothing at all, while its region has.
    pub async fn until_silent(&self, node: NodeId) {
        let asked = Instant::now();
        let mut next = Some(asked + SILENCE_MAX);
        while let Some(at) = next {
            sleep_until(at).await;
            next = self.check(node, asked);
        }
    }

    /// Marks the node as silent, or returns when to check again.
    fn check(&self, node: NodeId, asked: Instant) -> Option<Instant> {
        let mut contacts = self.0.lock();
        let due = contacts.heard.get(&node).map_or(asked, |heard| asked.max(*heard)) + SILENCE_MAX;
        let is_sibling = |other: &NodeId| RemoteRoster::region_of(*other) == RemoteRoster::region_of(node);
        let is_silent = contacts.heard.iter().any(|(other, heard)| is_sibling(other) && *heard >= due);
        if is_silent {
            contacts.silent.insert(node);
        }
        (!is_silent).then(|| due.max(Instant::now() + LOOK_EVERY))
    }
}
