//! Carries out the duties of a region that `plan` derives from the agreed state.

use crate::{
    control::{
        Control, NotAgreed, WorldWatch,
        undone::{Undone, log_all},
    },
    host::Host,
    pipeline::{shard_report::ShardReport, store::Store},
    replication::followers::sources,
    rpc::{
        Peers, RpcError,
        directory::RegionDirectory,
        local::CatchUpPage,
        messages::replication::{CatchUpReply, CatchUpRequest, OUTBOX_SINCE},
        remote,
    },
};
use futures::{
    future::{BoxFuture, join_all},
    stream::{self, StreamExt, TryStreamExt},
};
use sojourn_core::{
    Bug, Command, Key, NamespaceId, Op, Outcome, Refusal, RegionId, ShardId, SlotSet, Stamp,
    change_stream::{Absorbed, Piece, Source, Span},
    control::{ControlCommand, ControlRefusal, ControlState, FailoverMode, Region, Step, WayBack},
    duties::{Believed, Duty, missing, plan, report},
    session::Edit,
    state::{HomeEpochs, Receipt},
    stream_admission::{cleared_homes, may_be_fenced, unreconciled_homes},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// How long another region may take to send a page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long after the leader's reply this node usually knows of a change.
const APPLIED_WITHIN: Duration = Duration::from_millis(500);

/// How soon after a partition has healed a former primary has usually reconciled its writes.
const RECONCILED_WITHIN: Duration = Duration::from_secs(10);

/// How often in a row a page that a shard has ignored is read again.
const PAGE_REPEATS_MAX: u32 = 4;

/// How many shards copy from another region at the same time.
const SHARDS_AT_ONCE: usize = 32;

/// The format since which [`Op::Assume`] includes [`Op::CaughtUp`].
const ASSUME_CATCHES_UP_SINCE: u8 = 12;

/// What a node needs to carry out its region's duties.
pub(crate) struct Driver {
    pub host: Arc<Host>,
    pub store: Store,
    pub directory: Arc<RegionDirectory>,
    pub peers: Peers,
    pub control: Control,
}

/// The result of one round.
pub(super) struct Round {
    /// Duties that take long and run in the background.
    pub background: Vec<Duty>,
    /// The reports of the shards at the beginning of the round.
    pub shards: BTreeMap<ShardId, ShardReport>,
    /// Whether all short duties were promises. The next ones follow from those without a new control state.
    pub has_only_promised: bool,
    /// Whether any short duty was done, or why one failed.
    pub done: Result<bool, Undone>,
}

impl Driver {
    /// Makes a plan and carries out its short duties.
    pub(super) async fn round(&self, world: &ControlState) -> Result<Round, Undone> {
        let here = self.host.here();
        let shards = self.store.shard_reports().await?;
        let mut duties = plan(world, here, &shards);
        if self.host.env().planted_bugs.has(Bug::MissedFailbacksUnnoticed) {
            let is_missed = |home: &RegionId| world.regions.get(home).is_some_and(Region::is_at_rest);
            duties.retain(|duty| !matches!(duty, Duty::Promise { home, .. } if is_missed(home)));
        }
        let (background, brief): (Vec<_>, Vec<_>) = duties.into_iter().partition(Duty::takes_long);
        let has_only_promised = !brief.is_empty() && brief.iter().all(|duty| matches!(duty, Duty::Promise { .. }));
        let mut done = Ok(!brief.is_empty());
        for duty in brief {
            // A failed duty for one home region must not delay the others.
            if let Err(error) = self.fulfil(&duty, world, &shards).await {
                tracing::debug!(?duty, reason = %error, "failover step failed; will retry");
                done = Err(error);
            }
        }
        Ok(Round { background, shards, has_only_promised, done })
    }

    /// Starts a duty that takes long.
    pub(super) fn begin(
        self: &Arc<Self>,
        duty: Duty,
        world: &Arc<ControlState>,
        shards: &BTreeMap<ShardId, ShardReport>,
    ) -> BoxFuture<'static, Result<(), Undone>> {
        let (driver, world, shards) = (self.clone(), world.clone(), shards.clone());
        Box::pin(async move {
            let done = driver.fulfil(&duty, &world, &shards).await;
            done.inspect_err(|error| tracing::debug!(?duty, reason = %error, "failover step failed; will retry"))
        })
    }

    async fn fulfil(
        &self,
        duty: &Duty,
        world: &ControlState,
        shards: &BTreeMap<ShardId, ShardReport>,
    ) -> Result<(), Undone> {
        let here = self.host.here();
        match duty {
            Duty::Confine => {
                self.log(Op::Confine { as_of: world.version, residency: Box::new(world.residency.clone()) }).await
            }
            Duty::Adopt { mode_version } => {
                // Once the mode is logged, shards answer only under a lease. So wait until all their leaders have one:
                // each node asks for its own.
                let needs = FailoverMode::of_version(*mode_version) == FailoverMode::Automatic;
                if needs && !shards.values().all(|shard| shard.is_leased) {
                    return Err(Undone::NotYet(here));
                }
                self.log(Op::Adopt { mode_version: *mode_version }).await?;
                self.propose(ControlCommand::Adopt { region: here, mode_version: *mode_version }).await
            }
            Duty::Promise { home, epoch, holders } => {
                tracing::info!(
                    home = home.0,
                    epoch,
                    "the primary for a home region is changing; fencing earlier epochs"
                );
                self.log(Op::Promise { home: *home, epoch: *epoch, holders: holders.clone() }).await
            }
            Duty::Report { home, epoch } => {
                let report = report(here, *home, shards);
                self.step(*home, *epoch, Step::Report { region: here, report }).await?;
                self.until_replanned(duty, shards).await;
                Ok(())
            }
            Duty::CatchUp { home, epoch, reporters } => {
                self.catch_up((*home, *epoch), world, shards).await?;
                self.step(*home, *epoch, Step::Ready { region: here, reporters: reporters.clone() }).await
            }
            Duty::Assume { home, epoch } => {
                let needs_second_entry = self.host.written().now() < ASSUME_CATCHES_UP_SINCE;
                self.log(Op::Assume { home: *home, epoch: *epoch }).await?;
                if needs_second_entry {
                    self.log(Op::CaughtUp { home: *home, epoch: *epoch }).await?;
                }
                tracing::info!(home = home.0, epoch, "this region is now the primary for a home region");
                Ok(())
            }
            Duty::Level { home, epoch, acting } => {
                self.level((*home, *epoch), *acting, shards, &Believed::to_level(world, here)).await
            }
            Duty::Absorb { home, epoch, from } => {
                self.let_primary_reconcile_first(*home, *from).await?;
                for (shard, standing) in shards.iter().filter(|_| *from != here) {
                    // From stamp 0 on, because it may hold writes that are older than all that the other regions
                    // reported.
                    self.pull((*home, *epoch), *from, (*shard, standing), 0, &Believed::default()).await?;
                }
                tracing::info!(
                    home = home.0,
                    from = from.0,
                    "recovered writes from a region that was unreachable during failover"
                );
                self.step(*home, *epoch, Step::Absorbed { from: *from }).await
            }
            Duty::Stray { home, epoch, under, acted } => {
                self.step(*home, *epoch, Step::Stray { by: here, under: *under, acted: *acted }).await
            }
            Duty::Return { epoch } => self.step(here, *epoch, Step::Return).await,
            Duty::Settle { home, acting } => {
                let (home, own) = world.regions.get(home).zip(world.regions.get(&here)).ok_or(Undone::Overtaken)?;
                self.settle((world, home), *acting, own.returns_by(), shards).await
            }
            Duty::Reconcile { acting, .. } => {
                let own = world.regions.get(&here).ok_or(Undone::Overtaken)?;
                match own.way_back {
                    WayBack::Merge | WayBack::Never { .. } => self.reconcile(own, *acting, shards).await,
                    WayBack::Copy { .. } => self.start_over(world, own, shards).await,
                    WayBack::Copying => self.finish_copy(world, own, shards).await,
                }
            }
        }
    }

    /// Waits briefly until this node's metadata shows that a duty is done. The leader's reply can overtake that, and doing it again
    /// would delay the next duty by two round trips.
    async fn until_replanned(&self, duty: &Duty, shards: &BTreeMap<ShardId, ShardReport>) {
        let mut world = WorldWatch::new(&self.control);
        let replanned = async {
            while world.latest().is_some_and(|world| plan(&world, self.host.here(), shards).contains(duty)) {
                world.changed().await;
            }
        };
        drop(tokio::time::timeout(APPLIED_WITHIN, replanned).await);
    }

    /// Gives a former primary that was cut off together with region `from` a moment to reconcile. That region's replicas of the same
    /// writes would be merged key by key.
    async fn let_primary_reconcile_first(&self, home: RegionId, from: RegionId) -> Result<(), Undone> {
        let mut watch = WorldWatch::new(&self.control);
        // Nothing is reconciled in a namespace that waits for these replicas.
        let is_pending = |world: Arc<ControlState>| {
            world.regions.get(&home).is_some_and(|home| {
                home.awaits_writes_of(home.id) && world.namespaces.keys().all(|id| world.is_covered(*id, home))
            })
        };
        if !self.directory.health.unanswered_for(from).is_zero() {
            return Err(Undone::NotYet(from));
        }
        let reconciled = async {
            while watch.latest().is_some_and(is_pending) {
                watch.changed().await;
            }
        };
        drop(tokio::time::timeout(RECONCILED_WITHIN, reconciled).await);
        Ok(())
    }

    /// Copies what other regions hold beyond this one.
    async fn catch_up(
        &self,
        home: (RegionId, u32),
        world: &ControlState,
        shards: &BTreeMap<ShardId, ShardReport>,
    ) -> Result<(), Undone> {
        let here = self.host.here();
        let handover = world.regions.get(&home.0).and_then(Region::handover).ok_or(Undone::Overtaken)?;
        let believed = &Believed::to_catch_up(world, here);
        for_each(shards, |shard, standing| async move {
            // All at once, because requests wait meanwhile. Records merge in any order.
            let missing = missing(here, standing, (home.0, handover, &world.residency)).into_iter();
            let pulls =
                join_all(missing.map(|(from, since)| self.pull(home, from, (shard, standing), since, believed)));
            pulls.await.into_iter().collect()
        })
        .await
    }

    /// Copies from the acting region what may be missing here.
    async fn level(
        &self,
        (home, epoch): (RegionId, u32),
        acting: RegionId,
        shards: &BTreeMap<ShardId, ShardReport>,
        believed: &Believed,
    ) -> Result<(), Undone> {
        for_each(shards, |shard, standing| async move {
            let Some(since) = standing.rights.get(&home).and_then(|right| right.missing_since) else { return Ok(()) };
            self.pull((home, epoch), acting, (shard, standing), since, believed).await?;
            self.write(shard, Op::CaughtUp { home, epoch }, 1).await.map(drop)
        })
        .await
    }

    /// Copies what region `from` holds for a home region, as far as it was written at `since` or later, into one of
    /// this region's shards. It has made this report before.
    pub(crate) async fn pull(
        &self,
        (home, epoch): (RegionId, u32),
        from: RegionId,
        (shard, standing): (ShardId, &ShardReport),
        since: Stamp,
        believed: &Believed,
    ) -> Result<(), Undone> {
        let directory = &self.directory;
        let ShardReport { stamp: mut asked, residency, .. } = *standing;
        let location = directory.location(from).ok_or(Undone::Unknown(from))?;
        let slot_map = self.host.region().slots.clone();
        for (source, slots) in sources(&slot_map, shard, &location) {
            let (mut after, mut repeats, mut may_abridge) = (None, 0, true);
            loop {
                let span = Span { after: after.clone(), until: None, slots: SlotSet::of(slots.iter().copied()) };
                let wanted = CatchUpRequest { shard: source.shard, home, epoch, since, span, residency, may_abridge };
                let ((records, until), edits, receipts) = self.page(source, wanted).await?;
                let world = directory.control_state();
                if world.as_ref().is_some_and(|world| may_be_fenced(&standing.rights, world, &records)) {
                    return Err(Undone::Overtaken);
                }
                let (world, here) = (world.as_deref(), self.host.here());
                let parts = if self.host.written().now() >= OUTBOX_SINCE {
                    vec![(cleared_homes(world, here, from, HomeEpochs::new()), records)]
                } else {
                    believed.parts(home, records)
                };
                let ops = Vec::from_iter(parts.into_iter().map(|(believed, records)| {
                    let unreconciled = unreconciled_homes(&standing.rights, world, here);
                    let piece = Piece::Held { asked, home, epoch, records, edits: edits.clone() };
                    Op::Absorb {
                        absorbed: Box::new(Absorbed {
                            source,
                            as_of: 0,
                            believed,
                            unreconciled,
                            piece,
                            receipts: receipts.clone(),
                        }),
                    }
                }));
                match self.write_each(shard, ops).await {
                    // The shard has collected tombstones since `asked`. Only this page is read again: a copy that started over
                    // each time might never end.
                    Err(Undone::Refused(Outcome::Nothing))
                        if repeats < PAGE_REPEATS_MAX && self.host.region().slots == slot_map =>
                    {
                        asked = self.store.shard_reports().await?.get(&shard).ok_or(Undone::Overtaken)?.stamp;
                        repeats += 1;
                    }
                    Err(Undone::Refused(Outcome::Refused(Refusal::MissingBase { .. }))) if may_abridge => {
                        may_abridge = false
                    }
                    Err(error) => return Err(error),
                    Ok(()) if until.is_none() => break,
                    Ok(()) => (after, repeats, may_abridge) = (until, 0, true),
                }
            }
        }
        Ok(())
    }

    async fn write_each(&self, shard: ShardId, ops: Vec<Op>) -> Result<(), Undone> {
        for op in ops {
            self.write(shard, op, 1).await?;
        }
        Ok(())
    }

    async fn page(
        &self,
        source: Source,
        wanted: CatchUpRequest,
    ) -> Result<(CatchUpPage, BTreeMap<Key, Edit>, Vec<Receipt>), Undone> {
        let first = wanted.span.slots.first().map(|(first, _)| *first).unwrap_or_default();
        let mut last = Undone::Unknown(source.region);
        for node in self.directory.nodes_for(source.region, first) {
            match self.peers.call(remote::CATCH_UP, node, &wanted, PAGE_TIMEOUT).await {
                Ok(reply) => match reply {
                    CatchUpReply::Page { records, until, receipts } => {
                        return Ok(((records, until), BTreeMap::new(), receipts));
                    }
                    CatchUpReply::Abridged { records, edits, until, receipts } => {
                        return Ok(((records, until), edits, receipts));
                    }
                    CatchUpReply::NotYet => return Err(Undone::NotYet(source.region)),
                    CatchUpReply::NotLeader => last = Undone::NotYet(source.region),
                },
                Err(error @ RpcError::Call(_)) => last = error.into(),
                Err(error) => return Err(error.into()),
            }
        }
        Err(last)
    }

    /// Makes all shards of this region log an operation.
    async fn log(&self, op: Op) -> Result<(), Undone> {
        let keys = self.store.shard_keys(NamespaceId(0)).into_values();
        let shards = keys.len();
        let commands = keys.map(|key| Command::internal(key, op.clone())).collect();
        log_all(&self.store, commands).await?;
        // An added shard that got its first slots meanwhile has not logged it.
        if self.store.shard_keys(NamespaceId(0)).len() == shards { Ok(()) } else { Err(Undone::Overtaken) }
    }

    /// Makes one shard of this region log an operation, as often as `times` says. Returns how many sessions that concerned.
    pub(crate) async fn write(&self, shard: ShardId, op: Op, times: usize) -> Result<i64, Undone> {
        let key = self.store.shard_keys(NamespaceId(0)).remove(&shard).ok_or(Undone::Overtaken)?;
        log_all(&self.store, vec![Command::internal(key, op); times]).await
    }

    pub(crate) async fn step(&self, home: RegionId, epoch: u32, step: Step) -> Result<(), Undone> {
        self.propose(ControlCommand::Handover { home, epoch, step }).await
    }

    pub(crate) async fn propose(&self, command: ControlCommand) -> Result<(), Undone> {
        match self.control.propose(command).await {
            // This step was agreed on before, or another one was. The next round shows which.
            Err(NotAgreed::Refused(ControlRefusal::Phase(_) | ControlRefusal::NotActing { .. })) => Ok(()),
            proposed => proposed.map(|_| ()).map_err(Undone::from),
        }
    }
}

/// Does the same for many shards at once: each waits for another region most of the time, and users may wait for all of them.
async fn for_each<'a, F>(
    shards: &'a BTreeMap<ShardId, ShardReport>,
    work: impl Fn(ShardId, &'a ShardReport) -> F,
) -> Result<(), Undone>
where
    F: Future<Output = Result<(), Undone>>,
{
    let all: Vec<F> = shards.iter().map(|(shard, standing)| work(*shard, standing)).collect();
    stream::iter(all).buffer_unordered(SHARDS_AT_ONCE).try_collect().await
}
