//! Ends sessions whose deadline has passed. Only a shard's leader does so.

use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    host::Host,
    relocation::drain::RegionDrain,
};
use sojourn_core::{RegionId, control::Region};
use std::{sync::Arc, time::Duration};

/// How often a leader looks for sessions whose deadline has passed.
const EXPIRE_EVERY: Duration = Duration::from_millis(200);

/// Does the periodic work of the shards that this node leads: ends sessions whose deadline has passed, does whatever
/// else is due, commits moves, and starts new ones while this region is being drained.
pub(crate) struct Expiry {
    pub host: Arc<Host>,
    pub drain: RegionDrain,
}

/// For how long after a failover its sessions expire only when they are used. Too many of them would hold up the expiry of others.
const SPARED_MS_MAX: u64 = 60_000;

/// The same if the former primary may still be serving them.
const SPARED_IN_ISOLATION_MS_MAX: u64 = 24 * 3_600_000;

impl Expiry {
    /// The home regions whose former primary may soon return with later deadlines. An expiry here would win over its saves.
    fn spared_homes(&self) -> Vec<RegionId> {
        let (Some(world), now) = (self.host.world(), self.host.now_ms()) else { return Vec::new() };
        let spared_ms = if world.failover.serves_in_isolation { SPARED_IN_ISOLATION_MS_MAX } else { SPARED_MS_MAX };
        let is_recent = |home: &&Region| home.cut.values().any(|gap| now.abs_diff(gap.fenced) < spared_ms);
        world.regions.values().filter(|home| !home.is_reconciled()).filter(is_recent).map(|home| home.id).collect()
    }
}

impl Controller for Expiry {
    const NAME: &'static str = "expiry";

    fn schedule(&self) -> Schedule {
        Schedule::every(EXPIRE_EVERY).delayed()
    }

    async fn step(&mut self) -> StepResult {
        let (mut result, spared) = (Ok(Next::Scheduled), self.spared_homes());
        if let Some(router) = self.host.router.get() {
            self.host.shards.all().iter().for_each(|(_, shard)| router.tend_leases(shard));
            if !router.is_reconciling() {
                self.host.shards.all().iter().for_each(|(_, shard)| shard.reconciled.lock().clear());
            }
        }
        for shard in self.host.shards.all().into_iter().map(|(_, shard)| shard).filter(|shard| shard.leads()) {
            // What could not be proposed is still due in the next round.
            while shard.proposer.run_leader_tasks(&spared).await.inspect_err(|error| result = Err(error.into()))
                == Ok(true)
            {}
            if let Some(router) = self.host.router.get() {
                router.start_move_commits(&shard);
            }
            self.drain.start_drain(&shard);
        }
        result
    }
}
