//! Holds requests at their shard's leader during a failback, where writes have no receipts: before format 14, and in store migrations.
//!
//! The next primary does not know what the last one has answered then. So a write waits only where it is certain that nothing was
//! written. Otherwise all requests wait at their client's node: see `pipeline/route/failover`.

use super::SessionRouter;
use crate::shards::Shard;
use sojourn_consensus::shard::WriteBatch;
use sojourn_core::{
    Bug, RegionId,
    control::{ControlState, Phase},
    timing::ATTEMPT,
};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long after the agreement it may take until all shards and regions act by it.
const TAIL: Duration = Duration::from_secs(3);

/// The pause before a request is tried again.
const PAUSE: Duration = Duration::from_millis(20);

impl SessionRouter {
    /// Whether a planned failover or a failback is in progress, or has just ended.
    pub(crate) fn is_handing_over(&self) -> bool {
        let is_recent = self.handover_heard.lock().is_some_and(|heard| heard.elapsed() < TAIL);
        let is_near = is_recent || self.world.borrow().as_ref().is_some_and(|world| self.is_planned(world));
        is_near && !self.plants.has(Bug::FailbacksRefuse)
    }

    pub(crate) fn is_planned(&self, world: &ControlState) -> bool {
        if self.has_receipts() { world.has_planned_handover() } else { world.is_failing_back() }
    }

    /// Whether leaders hold requests now.
    pub(crate) fn is_failing_back(&self) -> bool {
        self.is_handing_over() && self.may_hold_requests()
    }

    fn may_hold_requests(&self) -> bool {
        !self.has_receipts()
            || self.agreed.machine().now().namespaces.values().any(|it| it.policy.moving.migration.is_some())
    }

    /// Pauses if a request that `began` then and finds that nobody acts for `home` should be tried again, and returns whether it
    /// should. Others may have heard of a failback before this node.
    pub(crate) async fn pause_for_failback(&self, home: RegionId, began: Instant) -> bool {
        let is_returning = || {
            let world = self.world.borrow();
            let home = world.as_ref().and_then(|world| world.regions.get(&home));
            home.is_some_and(|home| matches!(home.phase, Phase::Returning(_))) && !self.plants.has(Bug::FailbacksRefuse)
        };
        let waits = began.elapsed() < ATTEMPT && self.may_hold_requests() && (self.is_handing_over() || is_returning());
        if waits {
            sleep(PAUSE).await;
        }
        waits
    }

    /// Whether a batch could be applied here during a failback and refused nevertheless: the shard is about to act, or has no
    /// lease yet.
    pub(crate) fn is_too_early(&self, held: &Shard, batch: &WriteBatch) -> bool {
        if !batch.needs_lease() || batch.settles().is_some() || !self.is_failing_back() {
            return false;
        }
        let sessions = held.group.machine();
        let is_about_to_act = |key| {
            let home = sessions.record(key).map_or(self.here, |record| record.home);
            home == self.here
                && !sessions.acts_for(home)
                && self.acting(home, key).is_none_or(|acting| acting == self.here)
        };
        batch.keys().iter().any(is_about_to_act)
            || !sessions.vouches(&self.leases)
            || self.uncovered(held, batch.keys()).is_some()
    }

    /// Waits until that is over.
    pub(crate) async fn until_in_time(&self, held: &Shard, batch: &WriteBatch) {
        let began = Instant::now();
        while self.is_too_early(held, batch) && self.pause_for_failback(self.here, began).await {}
    }

    /// Notes that a planned handover is in progress, or was until now.
    pub(crate) fn note_handover(&self) {
        *self.handover_heard.lock() = Some(Instant::now());
    }
}
