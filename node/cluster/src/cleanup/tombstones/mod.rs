//! Finds out which tombstones every region has, so that this region's shards can delete them.
//!
//! The leader of the region's system group does this, and only if a tombstone is due; otherwise it asks no other
//! region and logs nothing. It asks all regions for reports on their shards, again and again, until every region has
//! received what any shard had sent when it began (`plan`, and [`TombstoneCollection`] in the core). Then this
//! region's shards log which tombstones that covers ([`Collectable`]). Every region finds this out by itself, so no
//! shard has to trust another one, or to know which other shards share its slots. As long as one region does not
//! answer, no other can finish.
//!
//! So while a region is away, tombstones are kept for it, up to a bound. Beyond that, this region finds out whether all
//! others have them, and then has the world agree that the absent region returns by copy: see
//! [`WayBack`](sojourn_core::control::WayBack). From then on nobody waits for it. What the others have is found out
//! first, because that also shows that no write which waited for another region is known to the absent one alone.
//!
//! The report of a shard whose last entry is older than the tombstones says nothing about them, so such a shard first
//! logs an entry that changes nothing.

pub(crate) mod plan;
#[cfg(test)]
mod tests;

use crate::{
    backend::Backend,
    control::{
        Control, NotAgreed,
        surveys::ask_for_survey,
        undone::{Undone, log_all},
    },
    controller::{Controller, Next, Schedule, StepResult},
    host::Host,
    pipeline::store::Store,
    rpc::{Handlers, Peers, directory::RegionDirectory, messages::replication::Survey, remote},
    status::CollectionCounts,
};
use futures::future::try_join_all;
use plan::{Surveys, Unfit, begin, feeds, progress};
use sojourn_core::{
    Command, NamespaceId, Op, RegionId, ShardId, Stamp,
    control::{ControlCommand, ControlRefusal, ControlState, Region, TOMBSTONES_MAX_DEFAULT},
    state::{COLLECTED_PER_APPLY_MAX, DUE_COUNTED_MAX},
    tombstones::{Collectable, Feed, TombstoneCollection},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::time::sleep;

/// The pause before all regions are asked again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(250);

/// How often all regions are asked before this attempt ends. The next one waits for the slow regions again.
const ASKED_MAX: usize = 60;

/// The most entries that a shard is given at once to delete tombstones.
const COLLECTING_MAX: u64 = 64;

/// How many times shards are given such entries, as long as tombstones are left.
const COLLECTED_MAX: usize = 64;

/// What a node needs to collect the tombstones of its region.
#[derive(Clone)]
pub(crate) struct TombstoneCollector {
    pub host: Arc<Host>,
    pub store: Store,
    pub counts: Arc<CollectionCounts>,
    pub directory: Arc<RegionDirectory>,
    pub peers: Peers,
    pub control: Control,
    /// The pause between two attempts.
    pub every: Duration,
}

impl Controller for TombstoneCollector {
    const NAME: &'static str = "tombstone_gc";

    fn schedule(&self) -> Schedule {
        Schedule::every(self.every).on_coordinator().long_running()
    }

    async fn step(&mut self) -> StepResult {
        self.look()
            .await
            .inspect_err(|error| tracing::debug!(reason = %error, "tombstone garbage collection deferred"))?;
        Ok(Next::Scheduled)
    }

    /// Regions start at different times, to spread the load.
    async fn start(&mut self) {
        let early = self.host.env.random.next_u64() as f64 / u64::MAX as f64;
        sleep(self.every.mul_f64(early)).await;
    }
}

impl From<Unfit> for Undone {
    fn from(unfit: Unfit) -> Self {
        Self::Unfit(unfit.to_string())
    }
}

impl TombstoneCollector {
    pub fn serve_remote(&self, handlers: &mut Handlers) {
        handlers.spawn(remote::SURVEY, &self.store, |store, past| async move { Ok(survey(&store, past).await?) });
    }

    async fn look(&self) -> Result<(), Undone> {
        self.collect().await?;
        let shards = self.store.shard_reports().await?;
        let kept = shards.values().map(|standing| standing.tombs.due).sum();
        // The rest was not counted.
        let may_be_more = shards.values().any(|standing| standing.tombs.due >= DUE_COUNTED_MAX as u64);
        let waiting: BTreeMap<ShardId, Stamp> =
            shards.into_iter().filter_map(|(shard, standing)| Some((shard, standing.tombs.waiting?))).collect();
        let Some(latest) = waiting.values().max() else { return Ok(()) };
        let swept = self.find_known(*latest, kept, may_be_more).await;
        let counts = &self.counts;
        let count = if swept.is_ok() { &counts.ended } else { &counts.left };
        count.fetch_add(1, Ordering::Relaxed);
        let known = swept?;
        tracing::debug!(epoch = known.epoch, through = known.through, "tombstones have replicated to all regions");
        write(&self.store, waiting.into_keys().map(|shard| (shard, 1)), known).await?;
        self.collect().await
    }

    /// Makes shards delete tombstones that are known to be everywhere. Where clients write, that happens along with
    /// their writes.
    async fn collect(&self) -> Result<(), Undone> {
        let mut before = u64::MAX;
        for _ in 0..COLLECTED_MAX {
            let shards = self.store.shard_reports().await?;
            let now: u64 = shards.values().map(|standing| standing.tombs.count).sum();
            let left = shards.into_iter().filter(|(_, standing)| standing.tombs.collectable > 0);
            let entries = |count: u64| count.div_ceil(COLLECTED_PER_APPLY_MAX as u64).min(COLLECTING_MAX);
            let left: BTreeMap<ShardId, u64> =
                left.map(|(shard, standing)| (shard, entries(standing.tombs.collectable))).collect();
            // Without progress, the rest stands behind tombstones that not every region has yet, and waits for those.
            if left.is_empty() || now >= before {
                return Ok(());
            }
            before = now;
            write(&self.store, left, Collectable::default()).await?;
        }
        Ok(())
    }

    /// Finds out which tombstones may be dropped: those that all regions have that are waited for; all that were made up
    /// to the stamp `latest`, if these regions answer. `kept` tombstones of this region are due.
    async fn find_known(&self, latest: Stamp, kept: u64, may_be_more: bool) -> Result<Collectable, Undone> {
        let (world, here) = (self.world()?, self.host.here());
        let left_out: BTreeSet<RegionId> =
            world.regions.values().filter(|region| !region.is_waited_for()).map(|region| region.id).collect();
        if left_out.contains(&here) {
            return Err(Undone::LeftOut);
        }
        if may_be_more || kept > world.failover.tombstones_max.unwrap_or(TOMBSTONES_MAX_DEFAULT) {
            self.stop_waiting(&world, &left_out, latest, kept).await?;
        }
        let known = self.find_collectable(&world, &left_out, latest).await?;
        if !left_out.is_empty() {
            self.confirm(&world).await?;
        }
        Ok(known)
    }

    /// Waits until every region has received all that any had logged before the call, under the rule of residency in `world`.
    pub(super) async fn find_all_known(&self, world: &ControlState) -> Result<Collectable, Undone> {
        let gone: BTreeSet<RegionId> =
            world.regions.values().filter(|one| one.is_forgotten()).map(|one| one.id).collect();
        let surveys = self.survey_all(&world.members().map(|region| region.id).collect(), 0).await?;
        begin(world, &gone, &surveys)?;
        let latest =
            surveys.values().flat_map(|survey| survey.shards.values()).map(|shard| shard.stamp).max().unwrap_or(0);
        loop {
            let known = self.find_collectable(world, &gone, latest + 1).await?;
            // Otherwise some clock is behind.
            if known.through >= latest {
                return Ok(known);
            }
            sleep(ASK_AGAIN_AFTER).await;
        }
    }

    /// Has the world agree not to wait any more for regions that are away and for which others act.
    ///
    /// # Errors
    /// It has agreed now. Nothing is dropped before the next attempt, when nobody follows these regions any more.
    async fn stop_waiting(
        &self,
        world: &ControlState,
        left_out: &BTreeSet<RegionId>,
        latest: Stamp,
        kept: u64,
    ) -> Result<(), Undone> {
        let away = world.regions.values().filter(|region| region.is_waited_for() && region.is_replaced());
        let away: Vec<&Region> = away.filter(|region| !world.is_only_holder(region.id)).collect();
        if away.is_empty() {
            return Ok(());
        }
        let without = away.iter().map(|region| region.id).chain(left_out.iter().copied()).collect();
        self.find_collectable(world, &without, latest).await?;
        for region in away {
            let (name, at) = (&region.name, self.host.now_ms());
            tracing::warn!(
                region = name,
                kept,
                "too many tombstones are retained for an absent region; it will need a full resync"
            );
            self.control.propose(ControlCommand::Outrun { region: region.id, tombstones: kept, at }).await?;
        }
        Err(Undone::NotSpread)
    }

    /// Makes sure that no region has begun to copy since this state of the world: it might have read what another one
    /// had before that knew of a tombstone.
    async fn confirm(&self, world: &ControlState) -> Result<(), Undone> {
        let here = self.host.here();
        let epoch = world.regions.get(&here).map_or(0, |own| own.epoch);
        match self.control.renew(here, epoch, world.version).await {
            // The answer is the same for a region that does not act: what counts is that the state is not too old.
            Ok(_) | Err(NotAgreed::Refused(ControlRefusal::NotActing { .. })) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Finds out which tombstones every region has except those in `without`.
    async fn find_collectable(
        &self,
        world: &ControlState,
        without: &BTreeSet<RegionId>,
        latest: Stamp,
    ) -> Result<Collectable, Undone> {
        let regions: BTreeSet<RegionId> =
            world.regions.keys().copied().filter(|region| !without.contains(region)).collect();
        let known = begin(world, without, &self.survey_all(&regions, latest).await?)?;
        let mut under_way: Option<(TombstoneCollection, BTreeMap<Feed, _>)> = None;
        for _ in 0..ASKED_MAX {
            // All shards have passed the stamp by now, so the tombstones are among the changes up to these positions.
            let surveys = self.survey_all(&regions, 0).await?;
            let (now, told) = (progress(&surveys), feeds(&surveys));
            let (sweep, of) =
                under_way.take().unwrap_or_else(|| (TombstoneCollection::begin(now.heads.clone()), told.clone()));
            if of != told || begin(&*self.world()?, without, &surveys)?.epoch != known.epoch {
                return Err(Unfit::Changed.into());
            }
            match sweep.advance(&regions, &now) {
                TombstoneCollection::Done => return Ok(known),
                going_on @ (TombstoneCollection::Spreading { .. } | TombstoneCollection::Flushing { .. }) => {
                    under_way = Some((going_on, of))
                }
            }
            sleep(ASK_AGAIN_AFTER).await;
        }
        Err(Undone::NotSpread)
    }

    /// The latest control state, if it contains all regions that this node knows.
    fn world(&self) -> Result<Arc<ControlState>, Undone> {
        let world = self.control.watch().borrow().clone().ok_or(Undone::NotFounded)?;
        let others = self.directory.others();
        match others.into_iter().chain([self.host.here()]).find(|region| !world.regions.contains_key(region)) {
            Some(region) => Err(Undone::NotInWorld(region)),
            None => Ok(world),
        }
    }

    /// Reports on all shards of these regions. Every shard has passed the stamp `past` by then, or has tried to.
    async fn survey_all(&self, regions: &BTreeSet<RegionId>, past: Stamp) -> Result<Surveys, Undone> {
        let surveys = regions.iter().map(async |region| Ok((*region, self.survey_of(*region, past).await?)));
        try_join_all(surveys).await.map(Surveys::from_iter)
    }

    async fn survey_of(&self, region: RegionId, past: Stamp) -> Result<Survey, Undone> {
        if region == self.host.here() {
            return survey(&self.store, past).await;
        }
        ask_for_survey(&self.peers, &self.directory, region, past).await
    }
}

/// A report on the shards of this region. Those that have not passed the stamp `past` log an entry first. It is
/// stamped by the clock of the shard's leader, so a shard whose clock is behind may still not have passed it.
pub(crate) async fn survey(store: &Store, past: Stamp) -> Result<Survey, Undone> {
    let slots = store.region().slots.clone();
    let mut shards = store.shard_reports().await?;
    let behind: Vec<ShardId> =
        shards.iter().filter(|(_, standing)| standing.stamp <= past).map(|(shard, _)| *shard).collect();
    if past > 0 && !behind.is_empty() {
        write(store, behind.into_iter().map(|shard| (shard, 1)), Collectable::default()).await?;
        shards = store.shard_reports().await?;
    }
    Ok(Survey { slots, shards })
}

/// Makes shards of this region log which tombstones every region has, each shard as often as given: every entry
/// deletes a few tombstones.
async fn write(
    store: &Store,
    shards: impl IntoIterator<Item = (ShardId, u64)>,
    known: Collectable,
) -> Result<(), Undone> {
    let keys = store.shard_keys(NamespaceId(0));
    let of_shard = |(shard, count): (ShardId, u64)| {
        let key = keys.get(&shard).cloned().into_iter();
        key.flat_map(move |key| (0..count).map(move |_| Command::internal(key.clone(), Op::Swept { known })))
    };
    let commands = shards.into_iter().flat_map(of_shard).collect();
    log_all(store, commands).await.map(drop)
}
