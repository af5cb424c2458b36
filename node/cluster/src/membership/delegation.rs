//! Chooses the nodes that represent this region in the control group, and replaces those that fail. The leader of the
//! region's system group does this, because it hears from every node.
//!
//! The *delegate* bootstraps the control group and registers the region. The region chooses it in its own log, so two
//! nodes never both bootstrap the group for one region. The *nominees* keep replicas of the group, and vote.

use crate::{host::Host, metadata::Metadata};
use sojourn_core::{
    NodeId,
    control::choose_nominees,
    region::{RegionCommand, RegionState},
};
use sojourn_storage::env::spawn;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::task::JoinHandle;

/// The format since which regions nominate several nodes.
const NOMINEES_SINCE: u8 = 12;

/// A node that has not answered for this long is replaced. A restart usually takes less.
const UNHEALTHY_AFTER: Duration = Duration::from_secs(5);

/// What the leader of the system group remembers between two rounds.
#[derive(Default)]
pub(crate) struct Delegation {
    /// Since when each silent node has been silent, on the boot clock.
    silent_since: BTreeMap<NodeId, Duration>,
    /// The last proposal of nominees. It runs apart because it takes seconds while the control group has no quorum.
    nominating: Option<JoinHandle<()>>,
}

impl Delegation {
    /// Does one round. Whatever fails is tried again in the next one.
    pub async fn look(&mut self, host: &Host, metadata: &Metadata, region: &RegionState) {
        let control = metadata.control();
        let Some(control) = control.filter(|_| host.system.raft().is_leader()) else {
            self.silent_since.clear();
            return;
        };
        let nominees = control.nominees();
        // Until the region has joined, a silent delegate may be in the middle of bootstrapping the control group.
        let unhealthy = if nominees.is_some() { self.unhealthy(host) } else { BTreeSet::new() };
        let delegate = region.delegate.map(|delegate| delegate.voter);
        if let Some(voter) = region.next_delegate(&nominees.clone().unwrap_or_default(), &unhealthy) {
            let mark = host.env.random.next_u128().max(1);
            let _done = metadata.change_once(&RegionCommand::Delegate { over: delegate, voter, mark }).await;
            return;
        }
        let is_idle = self.nominating.as_ref().is_none_or(JoinHandle::is_finished);
        if let Some((delegate, current)) = delegate.zip(nominees)
            && is_idle
            && host.written().now() >= NOMINEES_SINCE
        {
            let wanted = choose_nominees(delegate, &current, &region.able_nodes(), &unhealthy, &region.zones);
            if wanted != current && !wanted.is_empty() {
                self.nominating = Some(spawn(control.nominate(wanted)));
            }
        }
    }

    /// The nodes that have been silent for too long.
    fn unhealthy(&mut self, host: &Host) -> BTreeSet<NodeId> {
        let (followers, now) = (host.system.figures().followers, host.env.clock.boot());
        let silent = followers.iter().filter(|(_, follower)| !follower.lives());
        self.silent_since = silent.map(|(node, _)| (*node, *self.silent_since.get(node).unwrap_or(&now))).collect();
        let unhealthy = self.silent_since.iter().filter(|(_, since)| now.saturating_sub(**since) >= UNHEALTHY_AFTER);
        unhealthy.map(|(node, _)| *node).collect()
    }
}
