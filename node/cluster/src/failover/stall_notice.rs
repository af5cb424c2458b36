//! Tells the other regions that this node's disk has stalled, seconds before that leads to a failover. They cannot tell it from an
//! election otherwise, and would let shared connections wait.

use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    rpc::{Peers, directory::RegionDirectory, remote},
};
use sojourn_storage::log::Log;
use std::{sync::Arc, time::Duration};

const CHECK_EVERY: Duration = Duration::from_millis(300);

/// How long one sync may take.
const STALLED_AFTER: Duration = Duration::from_millis(700);

pub(crate) struct StallNotice {
    pub log: Log,
    pub directory: Arc<RegionDirectory>,
    pub peers: Peers,
}

impl Controller for StallNotice {
    const NAME: &'static str = "stall_notice";

    fn schedule(&self) -> Schedule {
        Schedule::every(CHECK_EVERY)
    }

    async fn step(&mut self) -> StepResult {
        let waited = self.log.disk_wait();
        // Sooner than the notices of nodes that stall at the same time arrive.
        if waited >= STALLED_AFTER - CHECK_EVERY {
            self.directory.silent_nodes.note_own_stall();
        }
        if waited >= STALLED_AFTER && self.peers.supports(remote::DISK_STALLED) {
            self.directory.nodes().into_iter().for_each(|node| self.peers.notify(remote::DISK_STALLED, node, &()));
        }
        Ok(Next::Scheduled)
    }
}
