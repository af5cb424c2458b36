//! Brings this region in line with where sessions may be held, and tells the world how far it is: see [`Stage`].
//!
//! The shards have logged the rule by then, as the first of the duties in `failover`. The leader of the region's system group does the
//! rest. It has the shards drop their strays, but only once every region has received all that any had sent: a stray may be the only
//! copy of a session that is on its way. When all regions have done so, nobody can send such a copy any more, and the nodes erase
//! their files.

use super::tombstones::TombstoneCollector;
use crate::{
    backend::Backend,
    control::{
        Control, WorldWatch,
        undone::{Undone, log_all},
    },
    controller::{Controller, Next, Schedule, StepResult},
    host::storage::LocalStorage,
    pipeline::store::Store,
    rpc::messages::reports::Erasure,
};
use sojourn_core::{
    Command, NamespaceId, Op,
    control::{ControlCommand, ControlState, Stage},
    state::ENDED_PER_APPLY_MAX,
};
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// How often a region looks for sessions that have left its area.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The pause before something is tried again.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Drops and erases the sessions of other areas.
pub(crate) struct ResidencyEnforcement {
    store: Store,
    storage: Arc<LocalStorage>,
    control: Control,
    collector: TombstoneCollector,
    world: WorldWatch,
}

impl ResidencyEnforcement {
    pub fn new(store: Store, storage: Arc<LocalStorage>, control: Control, collector: TombstoneCollector) -> Self {
        let world = WorldWatch::new(&control);
        Self { store, storage, control, collector, world }
    }
}

impl Controller for ResidencyEnforcement {
    const NAME: &'static str = "residency";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).on_coordinator().backoff(RETRY_AFTER).long_running()
    }

    async fn wake(&mut self) {
        self.world.changed().await;
    }

    async fn step(&mut self) -> StepResult {
        let Some(known) = self.world_with_areas() else { return Ok(Next::WhenWoken) };
        self.comply(&known).await.inspect_err(|error| {
            tracing::debug!(reason = %error, "cannot drop and erase the sessions of other areas yet; will retry");
        })?;
        Ok(Next::Scheduled)
    }

    fn stand_by(&mut self) -> Next {
        if self.world_with_areas().is_some() { Next::Scheduled } else { Next::WhenWoken }
    }
}

impl ResidencyEnforcement {
    fn world_with_areas(&mut self) -> Option<Arc<ControlState>> {
        self.world.latest().filter(|known| known.residency.version > 0)
    }

    async fn comply(&self, world: &ControlState) -> Result<(), Undone> {
        let (region, version) = (self.store.host.here(), world.residency.version);
        let own = world.regions.get(&region).ok_or(Undone::NotInWorld(region))?;
        let stage = match world.stage(own) {
            Stage::Sorting => {
                self.drop_strays(world).await?;
                if own.compliance.erased < world.residency.tightened { Stage::Erasing } else { Stage::Done }
            }
            Stage::Erasing if world.world_stage() == Stage::Erasing => {
                self.erase(world.residency.tightened).await?;
                Stage::Done
            }
            Stage::Erasing | Stage::Done => {
                let has_strays = self.store.shard_reports().await?.values().any(|shard| shard.strays > 0);
                return if has_strays { self.drop_strays(world).await } else { Ok(()) };
            }
        };
        self.control.propose(ControlCommand::Comply { region, version, stage }).await?;
        // This node may hear of that later, and would begin the stage again.
        let has_heard = |now: &Option<Arc<ControlState>>| {
            now.as_ref().and_then(|now| now.regions.get(&region)).is_none_or(|now| now.compliance != own.compliance)
        };
        let _late = timeout(LOOK_EVERY, self.control.watch().wait_for(has_heard)).await;
        Ok(())
    }

    /// Drops all strays that were written before the call.
    async fn drop_strays(&self, world: &ControlState) -> Result<(), Undone> {
        // Whoever acts for a region that is away may not hold what is on its way there.
        if !world.is_settled() {
            return Err(Undone::NotSpread);
        }
        let moves = self.store.region().slot_moves.clone();
        let known = self.collector.find_all_known(world).await?;
        self.log(Op::Swept { known }).await?;
        loop {
            match self.log(Op::DropStrays { count_max: ENDED_PER_APPLY_MAX }).await?.unsigned_abs() {
                0 => break,
                1..ENDED_PER_APPLY_MAX => sleep(RETRY_AFTER).await,
                _ => {}
            }
        }
        // A slot may have taken strays to a shard that was done.
        let is_parted = self.store.shard_reports().await?.values().any(|shard| shard.is_parted);
        if is_parted || self.store.region().slot_moves != moves { Err(Undone::Overtaken) } else { Ok(()) }
    }

    async fn log(&self, op: Op) -> Result<i64, Undone> {
        let keys = self.store.shard_keys(NamespaceId(0)).into_values();
        log_all(&self.store, keys.map(|key| Command::internal(key, op.clone())).collect()).await
    }

    async fn erase(&self, version: u64) -> Result<(), Undone> {
        let before = self.store.region();
        let indexes = self.store.shard_reports().await?.into_iter().map(|(id, shard)| (id, shard.index)).collect();
        let erasure = Erasure { version, indexes };
        for node in before.members.keys() {
            self.storage.erase_at(*node, &erasure).await?;
        }
        // A node may have been given a replica by one that had not erased its files yet.
        let now = self.store.region();
        let is_same = now.placement == before.placement && now.members.keys().eq(before.members.keys());
        if is_same { Ok(()) } else { Err(Undone::Overtaken) }
    }
}
