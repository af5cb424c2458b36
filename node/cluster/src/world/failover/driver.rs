//! Carries out the duties of a region that `plan` derives from the agreed state.

use super::background::BackgroundDuties;
use crate::{
    region::{
        RegionNode,
        backend::Backend,
        failover::{shard_report::ShardReport, unsettled_pages::CatchUpPage},
    },
    world::{
        control::{Control, NotAgreed},
        directory::RegionDirectory,
        rpc_messages::{self, CatchUpReply, CatchUpRequest, OUTBOX_SINCE},
        streams::{compression, followers::sources},
        undone::{Undone, log_all},
    },
};
use futures::{
    future::{BoxFuture, join_all},
    stream::{self, StreamExt, TryStreamExt},
};
use sojourn_consensus::peers::{Lane, Rpc};
use sojourn_core::{
    Bug, Command, Key, NamespaceId, Op, Outcome, Refusal, RegionId, ShardId, SlotSet, Stamp,
    change_stream::{Absorbed, Piece, Source, Span},
    control::{ControlCommand, ControlRefusal, ControlState, FailoverMode, Region, Step, WayBack},
    duties::{Believed, Duty, missing, plan, report},
    session::Edit,
    state::HomeEpochs,
    stream_admission::{cleared_homes, may_be_fenced, unreconciled_homes},
};
use sojourn_proto::wire::encode_in;
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{Instant, timeout};

/// How often a node checks whether it has become leader of its region's system group.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The pause before a failed duty is tried again.
const RETRY_AFTER: Duration = Duration::from_millis(250);

/// The pause before the next plan after something was done, so that the resulting control state can arrive.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// How often the shards are asked for reports when nothing seems to be left to do.
const IDLE_EVERY: Duration = Duration::from_secs(5);

/// How long another region may take to send a page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(3);

/// How often in a row a page that a shard has ignored is read again.
const PAGE_REPEATS_MAX: u32 = 4;

/// How many shards copy from another region at the same time.
const SHARDS_AT_ONCE: usize = 32;

/// The format since which [`Op::Assume`] includes [`Op::CaughtUp`].
const ASSUME_CATCHES_UP_SINCE: u8 = 12;

/// What a node needs to carry out its region's duties.
pub(crate) struct Driver {
    pub node: RegionNode,
    pub directory: Weak<RegionDirectory>,
    pub rpc: Rpc,
    pub control: Control,
}

/// The result of one round.
struct Round {
    /// Duties that take long and run in the background.
    background: Vec<Duty>,
    /// The reports of the shards at the beginning of the round.
    shards: BTreeMap<ShardId, ShardReport>,
    /// Whether any short duty was done, or why one failed.
    done: Result<bool, Undone>,
}

impl Driver {
    /// Carries out the duties whenever this node leads its region's system group, until the node is gone.
    pub async fn run(self) {
        let mut world = self.control.watch();
        let (mut due, mut background, mut rule) = (None, BackgroundDuties::default(), 0);
        while self.directory.strong_count() > 0 {
            let coordinates = self.node.is_coordinator();
            let is_due = due.is_none_or(|at| at <= Instant::now());
            let known = world.borrow_and_update().clone();
            match known {
                Some(known) if coordinates && is_due => {
                    // A copy that began under another rule of residency may lack sessions, and must not end after the new one is logged.
                    if std::mem::replace(&mut rule, known.residency.version) != rule {
                        background = BackgroundDuties::default();
                    }
                    let (round, ended) = background.beside(self.round(&known)).await;
                    let pause = match round {
                        // The plan may contain duties that have ended since: plan again before starting them.
                        Ok(_) if !ended.is_empty() => LOOK_AGAIN_AFTER,
                        Ok(Round { background: wanted, shards, done }) => {
                            background.replace_with(wanted, |duty| self.begin(duty, &known, &shards));
                            done.map_or(RETRY_AFTER, |any| if any { LOOK_AGAIN_AFTER } else { IDLE_EVERY })
                        }
                        Err(error) => {
                            tracing::debug!(reason = %error, "failover controller is blocked; will retry");
                            RETRY_AFTER
                        }
                    };
                    let failed = ended.iter().any(|(_, ended)| ended.is_err());
                    due = Some(Instant::now() + if failed { RETRY_AFTER } else { pause });
                }
                // A node that becomes leader makes a plan at once.
                Some(_) | None if !coordinates => (due, background) = (None, BackgroundDuties::default()),
                Some(_) | None => {}
            }
            let pause = due.map_or(LOOK_EVERY, |at| at.saturating_duration_since(Instant::now()).min(LOOK_EVERY));
            tokio::select! {
                biased;
                (_, ended) = background.next() => {
                    let pause = if ended.is_ok() { LOOK_AGAIN_AFTER } else { RETRY_AFTER };
                    let at = Instant::now() + pause;
                    due = Some(due.map_or(at, |due| due.min(at)));
                }
                woken = timeout(pause, world.changed()) => match woken {
                    Ok(Ok(())) => due = None,
                    Ok(Err(_gone)) => return,
                    Err(_elapsed) => {}
                },
            }
        }
    }

    /// Makes a plan and carries out its short duties.
    async fn round(&self, world: &ControlState) -> Result<Round, Undone> {
        let here = self.node.here();
        let shards = self.node.shard_reports().await?;
        let mut duties = plan(world, here, &shards);
        if self.node.env().planted_bugs.has(Bug::MissedFailbacksUnnoticed) {
            let is_missed = |home: &RegionId| world.regions.get(home).is_some_and(Region::is_at_rest);
            duties.retain(|duty| !matches!(duty, Duty::Promise { home, .. } if is_missed(home)));
        }
        let (background, brief): (Vec<_>, Vec<_>) = duties.into_iter().partition(Duty::takes_long);
        let mut done = Ok(!brief.is_empty());
        for duty in brief {
            // A failed duty for one home region must not delay the others.
            if let Err(error) = self.fulfil(&duty, world, &shards).await {
                tracing::debug!(?duty, reason = %error, "failover step failed; will retry");
                done = Err(error);
            }
        }
        Ok(Round { background, shards, done })
    }

    /// Starts a duty that takes long.
    fn begin<'a>(
        &'a self,
        duty: Duty,
        world: &Arc<ControlState>,
        shards: &BTreeMap<ShardId, ShardReport>,
    ) -> BoxFuture<'a, Result<(), Undone>> {
        let (world, shards) = (world.clone(), shards.clone());
        Box::pin(async move {
            let done = self.fulfil(&duty, &world, &shards).await;
            done.inspect_err(|error| tracing::debug!(?duty, reason = %error, "failover step failed; will retry"))
        })
    }

    async fn fulfil(
        &self,
        duty: &Duty,
        world: &ControlState,
        shards: &BTreeMap<ShardId, ShardReport>,
    ) -> Result<(), Undone> {
        let here = self.node.here();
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
                self.step(*home, *epoch, Step::Report { region: here, report }).await
            }
            Duty::CatchUp { home, epoch, reporters } => {
                self.catch_up((*home, *epoch), world, shards).await?;
                self.step(*home, *epoch, Step::Ready { region: here, reporters: reporters.clone() }).await
            }
            Duty::Assume { home, epoch } => {
                let needs_second_entry = self.node.written().now() < ASSUME_CATCHES_UP_SINCE;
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

    /// Copies what other regions hold beyond this one.
    async fn catch_up(
        &self,
        home: (RegionId, u32),
        world: &ControlState,
        shards: &BTreeMap<ShardId, ShardReport>,
    ) -> Result<(), Undone> {
        let here = self.node.here();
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
        let directory = self.directory.upgrade().ok_or(Undone::Unknown(from))?;
        let ShardReport { stamp: mut asked, residency, .. } = *standing;
        let location = directory.location(from).ok_or(Undone::Unknown(from))?;
        let slot_map = self.node.region().slots.clone();
        for (source, slots) in sources(&slot_map, shard, &location) {
            let (mut after, mut repeats, mut may_abridge) = (None, 0, true);
            loop {
                let span = Span { after: after.clone(), until: None, slots: SlotSet::of(slots.iter().copied()) };
                let wanted = CatchUpRequest { shard: source.shard, home, epoch, since, span, residency, may_abridge };
                let ((records, until), edits) = self.page(&directory, source, wanted).await?;
                let world = directory.control_state();
                if world.as_ref().is_some_and(|world| may_be_fenced(&standing.rights, world, &records)) {
                    return Err(Undone::Overtaken);
                }
                let (world, here) = (world.as_deref(), self.node.here());
                let parts = if self.node.written().now() >= OUTBOX_SINCE {
                    vec![(cleared_homes(world, here, from, HomeEpochs::new()), records)]
                } else {
                    believed.parts(home, records)
                };
                let ops = Vec::from_iter(parts.into_iter().map(|(believed, records)| {
                    let unreconciled = unreconciled_homes(&standing.rights, world, here);
                    let piece = Piece::Held { asked, home, epoch, records, edits: edits.clone() };
                    Op::Absorb { absorbed: Box::new(Absorbed { source, as_of: 0, believed, unreconciled, piece }) }
                }));
                match self.write_each(shard, ops).await {
                    // The shard has collected tombstones since `asked`. Only this page is read again: a copy that started over
                    // each time might never end.
                    Err(Undone::Refused(Outcome::Nothing))
                        if repeats < PAGE_REPEATS_MAX && self.node.region().slots == slot_map =>
                    {
                        asked = self.node.shard_reports().await?.get(&shard).ok_or(Undone::Overtaken)?.stamp;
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
        directory: &RegionDirectory,
        source: Source,
        wanted: CatchUpRequest,
    ) -> Result<(CatchUpPage, BTreeMap<Key, Edit>), Undone> {
        let first = wanted.span.slots.first().map(|(first, _)| *first).unwrap_or_default();
        let version = self.node.written().now();
        let (rpc, body) = (self.rpc.writing(version), encode_in(version, &wanted)?);
        let mut last = Undone::Unknown(source.region);
        for node in directory.nodes_for(source.region, first) {
            match rpc.call(node, Lane::Bulk, rpc_messages::CATCH_UP, &[&body], PAGE_TIMEOUT).await {
                Ok(bytes) => match compression::unpack(&bytes)? {
                    CatchUpReply::Page { records, until } => return Ok(((records, until), BTreeMap::new())),
                    CatchUpReply::Abridged { records, edits, until } => return Ok(((records, until), edits)),
                    CatchUpReply::NotYet => return Err(Undone::NotYet(source.region)),
                    CatchUpReply::NotLeader => last = Undone::NotYet(source.region),
                },
                Err(error) => last = error.into(),
            }
        }
        Err(last)
    }

    /// Makes all shards of this region log an operation.
    async fn log(&self, op: Op) -> Result<(), Undone> {
        let keys = self.node.shard_keys(NamespaceId(0)).into_values();
        let commands = keys.map(|key| Command::internal(key, op.clone())).collect();
        log_all(&self.node, commands).await.map(drop)
    }

    /// Makes one shard of this region log an operation, as often as `times` says. Returns how many sessions that concerned.
    pub(crate) async fn write(&self, shard: ShardId, op: Op, times: usize) -> Result<i64, Undone> {
        let key = self.node.shard_keys(NamespaceId(0)).remove(&shard).ok_or(Undone::Overtaken)?;
        log_all(&self.node, vec![Command::internal(key, op); times]).await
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
