//! Ends sessions whose deadline has passed. Only a shard's leader does so.

use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    host::Host,
    relocation::drain::RegionDrain,
};
use std::{sync::Arc, time::Duration};

/// How often a leader looks for sessions whose deadline has passed.
const EXPIRE_EVERY: Duration = Duration::from_millis(200);

/// Does the periodic work of the shards that this node leads: ends sessions whose deadline has passed, does whatever
/// else is due, commits moves, and starts new ones while this region is being drained.
pub(crate) struct Expiry {
    pub host: Arc<Host>,
    pub drain: RegionDrain,
}

impl Controller for Expiry {
    const NAME: &'static str = "expiry";

    fn schedule(&self) -> Schedule {
        Schedule::every(EXPIRE_EVERY).delayed()
    }

    async fn step(&mut self) -> StepResult {
        let mut result = Ok(Next::Scheduled);
        if let Some(router) = self.host.router.get() {
            self.host.shards.all().iter().for_each(|(_, shard)| router.tend_leases(shard));
            if !router.is_reconciling() {
                self.host.shards.all().iter().for_each(|(_, shard)| shard.reconciled.lock().clear());
            }
        }
        for shard in self.host.shards.all().into_iter().map(|(_, shard)| shard).filter(|shard| shard.leads()) {
            // What could not be proposed is still due in the next round.
            while shard.proposer.run_leader_tasks().await.inspect_err(|error| result = Err(error.into())) == Ok(true) {}
            if let Some(router) = self.host.router.get() {
                router.start_move_commits(&shard);
            }
            self.drain.start_drain(&shard);
        }
        result
    }
}
