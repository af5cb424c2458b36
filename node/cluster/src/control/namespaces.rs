//! Keeps the namespaces and users of this region in line with those that the world agrees on.
//!
//! The leader of the region's system group does this. It adds the namespaces that only this region had to the
//! world's, adopts the world's namespaces, and destroys the sessions of those that the world has dropped. All of it
//! follows from agreed state, so the next leader can continue at any point.
//!
//! The region logs the world's namespaces in its own state instead of reading them from the control group's. Gateways
//! then use one state, a region that is cut off continues with what it has, and namespaces from before the region
//! joined have a place.

use super::{Control, WorldWatch, undone::Undone};
use crate::{
    backend::{Backend, bulk::BulkOperation},
    controller::{Controller, Next, Schedule, StepResult},
    pipeline::store::Store,
};
use sojourn_core::{
    NamespaceId, RegionId,
    control::{ControlState, Region},
    ids::NEVER,
    policy::Policy,
    region::{Contradiction, RegionCommand, RegionState},
};
use std::{sync::Arc, time::Duration};

/// How often a node checks whether it has become the leader that does this, when no new control state wakes it.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Runs a round whenever the region's or the cluster's metadata has changed.
pub(crate) struct NamespaceSync {
    store: Store,
    control: Control,
    world: WorldWatch,
    /// The states for which nothing was left to do.
    done: Option<(Arc<RegionState>, Arc<ControlState>)>,
    logged: Vec<Contradiction>,
}

impl NamespaceSync {
    pub fn new(store: Store, control: Control) -> Self {
        let world = WorldWatch::new(&control);
        Self { store, control, world, done: None, logged: Vec::new() }
    }
}

impl Controller for NamespaceSync {
    const NAME: &'static str = "namespace_sync";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).on_coordinator().long_running()
    }

    async fn wake(&mut self) {
        self.world.changed().await;
    }

    async fn step(&mut self) -> StepResult {
        let (Some(known), region) = (self.world.latest(), self.store.region()) else { return Ok(Next::Scheduled) };
        if self.done.as_ref().is_some_and(|(then, of)| Arc::ptr_eq(then, &region) && Arc::ptr_eq(of, &known)) {
            return Ok(Next::Scheduled);
        }
        self.done = None;
        let has_changed = round(&self.store, &self.control, &region, &known).await.inspect_err(|error| {
            tracing::debug!(reason = %error, "cannot synchronize namespaces with the cluster metadata; will retry");
        })?;
        if !has_changed {
            complain(&mut self.logged, region.contradictions(&known));
            self.done = Some((region, known));
        }
        Ok(Next::Scheduled)
    }

    fn stand_by(&mut self) -> Next {
        self.done = None;
        Next::Scheduled
    }
}

/// Does what is due now. Returns whether there was anything.
async fn round(store: &Store, control: &Control, region: &RegionState, world: &ControlState) -> Result<bool, Undone> {
    // Before adopting: settings that are already adopted from the world count as a contradiction, and this region's
    // own ones would not be brought in any more.
    if let Some(command) = region.next_to_bring(world) {
        // The command is not logged: it may contain the hash of a password.
        tracing::info!("adding this region's existing namespace settings to the cluster metadata");
        control.propose(command).await?;
        return Ok(true);
    }
    if let Some(command) = region.next_user_to_bring(world) {
        tracing::info!("adding a user of this region to the cluster metadata");
        control.propose(command).await?;
        return Ok(true);
    }
    // Otherwise the first sessions of a namespace that stays would be copied everywhere.
    let version = world.residency.version;
    if version > 0 && store.shard_reports().await?.values().any(|shard| shard.residency != version) {
        return Err(Undone::NotYet(region.region));
    }
    let mut any = false;
    for (command, what) in [(region.next_adoption(world), "namespaces"), (region.next_users_to_adopt(world), "users")] {
        let Some(command) = command else { continue };
        any = true;
        store.change_region(command).await?;
        tracing::info!(version = world.version, "applied the {what} from the cluster metadata");
    }
    // Only the primary destroys a home region's sessions. This region may be about to become one, or to be one again.
    let is_primary = |home: &&Region| home.holders().contains(&region.region);
    let homes: Vec<(RegionId, u32)> =
        world.regions.values().filter(is_primary).map(|home| (home.id, home.epoch)).collect();
    let is_stable = world.regions.values().all(|home| home.handover().is_none());
    if is_stable && homes.iter().any(|(home, _)| *home == region.region) {
        for id in store.region().adopted.dropped.clone() {
            any = true;
            destroy(store, id, homes.clone()).await?;
        }
    }
    Ok(any)
}

/// Destroys the sessions of `homes` in a dropped namespace, then forgets the namespace.
async fn destroy(store: &Store, namespace: NamespaceId, homes: Vec<(RegionId, u32)>) -> Result<(), Undone> {
    let swept =
        store.run_bulk(BulkOperation::clearing(namespace, Policy::default().rules(false), NEVER, homes)).await?;
    tracing::info!(namespace = namespace.0, ?swept, "deleted the sessions of a dropped namespace");
    store.change_region(RegionCommand::ForgetNamespace { id: namespace }).await?;
    Ok(())
}

/// Logs what an operator has to decide, each contradiction once.
fn complain(said: &mut Vec<Contradiction>, now: Vec<Contradiction>) {
    for contradiction in now.iter().filter(|contradiction| !said.contains(contradiction)) {
        tracing::error!(reason = %contradiction, "a namespace of this region conflicts with the cluster metadata");
    }
    *said = now;
}
