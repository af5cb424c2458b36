//! Takes writes to the leaders of their shards.

use super::{
    Report, ShardRouter,
    in_doubt::Baseline,
    leader_cache::KnownLeader,
    leader_wait::LEADER_CHECK_EVERY,
    outage_wait::OutageWait,
    part::{Fate, Part, Progress, run_all},
    retry::{Failure, Retry},
    sharing::Shared,
    waiting_room::Place,
    write_plan::Planned,
};
use crate::{
    backend::{RETRY_AFTER_MS, RETRY_PAUSE, Results, Unavailable, caller::Delay, only},
    pipeline::{Pipeline, context::Context, late_saves::note_reading_writes},
    routing::{
        Deadline, ForwardScope,
        writes::{HAS_RUN, is_redirect},
    },
    rpc::local,
};
use futures::future::{Either, ready};
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{
    Command, Op, Outcome, Refusal, ShardId,
    control::ControlState,
    timing::{CALL, RECONNECT},
};
use std::{
    iter::repeat_with,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};
use tokio::time::sleep;

impl ShardRouter {
    /// As [`Backend::write_reporting`](crate::backend::Backend::write_reporting). Writes of sessions that another region orders are
    /// forwarded there only in [`ForwardScope::World`], and refused otherwise.
    pub async fn write(
        self: &Arc<Self>,
        context: &Context,
        mut commands: Vec<Command>,
        early: Report<'_, Outcome>,
    ) -> Results<Outcome> {
        let Some(region) = self.host.agreed() else { return vec![Err(Unavailable::Loading); commands.len()] };
        let are_unnamed = commands.iter().all(|command| command.request.origin == 0);
        // Open until this returns, so that the shards remember their answers as long as a request may be repeated.
        let _ticket = self.request_ids.name_by(&mut commands, |command| region.slots.shard(command.key.slot()));
        let (in_flight, mut shared_attempt) = (self.shared_writes.enter(), None);
        if let Some(lane) = in_flight.should_join().then(|| self.lane_of_writes(context, &commands)).flatten() {
            let flush = |batch| self.clone().flush_writes(lane.0, context.deadline.began(), batch);
            match in_flight.join(lane, commands.remove(0), flush).await {
                Shared::Served(outcome) => return vec![Ok(outcome)],
                Shared::Lost => {
                    return vec![Err(Unavailable::NoLeader { shard: lane.0.0, retry_after_ms: RETRY_AFTER_MS })];
                }
                Shared::HandedBack(command, attempt) => {
                    commands.push(command);
                    shared_attempt = attempt;
                }
            }
        }
        // A clear or a revocation is ordered with the writes of all keys, and a migration relies on the order of its own.
        let has_first_pass = context.scope == ForwardScope::World
            && self.splits(commands.len())
            && self.host.peers.supports(local::WRITE_IMMEDIATE)
            && !commands.iter().any(is_ordered);
        // An open id keeps its key from moving, which a later command of this batch may need.
        let (count, ids) =
            (commands.len(), Vec::from_iter(commands.iter().filter(|_| are_unnamed).map(|command| command.request)));
        let report = |position: usize, result| {
            ids.get(position).into_iter().for_each(|id| self.request_ids.close(*id));
            early.into_iter().zip([result]).for_each(|(early, result)| early(position, result));
        };
        let mut parts =
            Part::by_shard(context, commands, has_first_pass, |_, command| region.slots.shard(command.key.slot()));
        parts.iter_mut().zip(shared_attempt).for_each(|(part, attempt)| part.history.shared_attempt = Some(*attempt));
        Box::pin(run_all(count, parts, Command::keys, Some(&report), |part| self.write_part(part))).await
    }

    /// The loop of writes.
    async fn write_part(&self, mut part: Part<Command>) -> (Part<Command>, Progress<Command, Outcome>) {
        let (place, world) = (self.waiting.place_of(&part.context, &part.requests), self.host.world());
        let outage = self.outage_wait(&part, &place);
        let (mut retry, mut progress) = (Retry::new(self, &mut part, outage), Progress::default());
        let result = async {
            retry.begin(&mut part).await?;
            let (mut baseline, mut planned) = (Baseline::if_needed(&retry, &part.context).await?, None);
            while !part.is_done() {
                let failure = match self.attempt_writes(&mut part, &mut retry, &place, &mut planned).await {
                    Ok(outcomes) => {
                        baseline.iter().for_each(|baseline| baseline.note_written(&retry, &part.requests, &outcomes));
                        self.settle_writes(&mut part, &mut retry, outcomes, &mut progress);
                        continue;
                    }
                    Err(failure) => failure,
                };
                let Err(error) = Box::pin(retry.wait_for_leader(&mut part.context, failure)).await else { continue };
                planned = None;
                if part.is_first_pass && self.may_split_after(&error, world.as_deref()) {
                    part.history.may_be_applied |= retry.leader.is_in_doubt;
                    part.settle(repeat_with(|| Fate::Deferred), &mut progress);
                } else {
                    Box::pin(retry.wait_for_outage(&mut part, error.clone())).await?;
                    if let Some(baseline) = &mut baseline {
                        let applied = Box::pin(baseline.until_resolved(&mut retry, &mut part, error)).await?;
                        self.settle_writes(&mut part, &mut retry, applied, &mut progress);
                    }
                }
            }
            Ok(())
        };
        if let Err(error) = result.await {
            let error = retry.error_of_writes(&part, error);
            part.fail(&error, &mut progress);
        }
        (part, progress)
    }

    /// How a part waits for outages, if it does. Compound writes have retries of their own.
    fn outage_wait<'a>(&'a self, part: &Part<Command>, place: &'a Place<'a>) -> Option<OutageWait<'a>> {
        let (context, commands) = (&part.context, &part.requests);
        let is_compound = |command: &Command| is_ordered(command) || self.is_apart(command);
        let waits = self.host.router.get().is_some() && context.scope == ForwardScope::World && !part.is_first_pass;
        let keys = (waits && !commands.iter().any(is_compound)).then(|| commands.iter().flat_map(Command::keys))?;
        Some(OutageWait::new(self, part.shard, context, keys)?.of_writes(context, commands, place))
    }

    /// Plans and sends the next attempt. Returns the outcomes of the part's first commands, which may be none.
    async fn attempt_writes<'a>(
        &'a self,
        part: &mut Part<Command>,
        retry: &mut Retry<'_>,
        place: &Place<'_>,
        planned: &mut Option<Planned<'a>>,
    ) -> Result<Vec<Outcome>, Failure> {
        let is_repeated = retry.leader.was_sent;
        if retry.has_failed || part.context.delay == Some(Delay::Outage) {
            place.take();
        }
        // Commands whose sessions are in several shards never reach one of them: it would take sessions of the others for missing.
        let apart = part.requests.iter().position(|command| self.is_apart(command));
        if part.is_first_pass && (apart.is_some() || place.is_behind()) {
            return Ok(vec![Outcome::Refused(Refusal::Deferred); part.requests.len()]);
        }
        if apart == Some(0) {
            let pipeline =
                Pipeline::within(self.codec.upgrade().ok_or(Failure::Other(Unavailable::Loading))?, &part.context);
            retry.leader.is_in_doubt = true;
            return Ok(vec![Box::pin(pipeline.write_apart(&part.requests[0])).await.map_err(Failure::Other)?]);
        }
        // Its turn is not worth the request's deadline.
        while place.is_behind() && part.context.deadline.age(&self.host.env) < RECONNECT - CALL {
            place.take();
            part.context.note_waiting(Delay::Queue);
            sleep(RETRY_PAUSE).await;
            retry.restart(&mut part.history);
        }
        let scope = if part.is_first_pass { ForwardScope::Immediate } else { part.context.scope };
        let Planned { batch, .. } = self.plan_writes(part, scope, apart, planned).await.map_err(Failure::Other)?;
        let (shard, bytes) = (part.shard, batch.bytes().len());
        let once = |lead, deadline| match self.refusal_in_failback(scope).filter(|_| is_repeated) {
            Some(error) => Either::Left(ready(Err(error))),
            None => Either::Right(self.write_once((shard, lead), scope, batch, deadline)),
        };
        let slow = async {
            // The leader may be dead, and later writes must not reach its successor first.
            sleep(LEADER_CHECK_EVERY).await;
            place.take();
            std::future::pending().await
        };
        let mut outcomes = tokio::select! {
            biased;
            outcomes = retry.attempt(&mut part.context, Some(bytes), once) => outcomes?,
            never = slow, if self.host.router.get().is_none() => never,
        };
        if outcomes.len() != batch.count() as usize {
            return Err(Failure::Other(Unavailable::Loading));
        }
        planned.take().into_iter().for_each(|planned| planned.room.served());
        // A program that has run at an earlier primary has left its reply, with which the shard answers another run.
        let has_run = |(command, outcome): &(&Command, &mut Outcome)| {
            matches!(command.op, Op::Run { .. }) && **outcome == HAS_RUN
        };
        for (program, outcome) in part.requests.iter().zip(&mut outcomes).filter(has_run) {
            retry.leader.is_in_doubt = true;
            let pipeline =
                Pipeline::within(self.codec.upgrade().ok_or(Failure::Other(Unavailable::Loading))?, &part.context);
            *outcome = only(Box::pin(pipeline.run_programs(self.host.here(), vec![program.clone()])).await)
                .map_err(Failure::Other)?;
        }
        Ok(outcomes)
    }

    /// An attempt that may have been applied must not be followed by one that waits for the next region to act.
    fn refusal_in_failback(&self, scope: ForwardScope) -> Option<WriteError> {
        let router = self.host.router.get().filter(|router| scope.is_of_client() && router.is_failing_back())?;
        Some(WriteError::NotActing(router.here))
    }

    /// Classifies the outcomes of the part's first commands.
    fn settle_writes(
        &self,
        part: &mut Part<Command>,
        retry: &mut Retry<'_>,
        outcomes: Vec<Outcome>,
        progress: &mut Progress<Command, Outcome>,
    ) {
        part.history.may_be_applied |= retry.leader.is_in_doubt;
        let commands = part.requests.clone();
        note_reading_writes(&self.host, &part.context, &commands, &outcomes);
        let fate = |(command, outcome): (&Command, Outcome)| match outcome {
            outcome if part.is_first_pass && is_deferred(&outcome) => Fate::Deferred,
            Outcome::Refused(Refusal::SlotMoved { .. }) if part.is_first_pass => Fate::Deferred,
            Outcome::Refused(Refusal::SlotMoved { to }) => {
                Fate::Moved(self.next_shard(command, to).unwrap_or(part.shard))
            }
            Outcome::Refused(Refusal::Abroad { region }) => Fate::Ended(Err(self.refused_abroad(region))),
            Outcome::Refused(Refusal::InUse { region }) if part.context.scope == ForwardScope::World => {
                Fate::Ended(Err(retry.error_of_writes(part, Unavailable::in_use(region, self.host.world().as_deref()))))
            }
            outcome => Fate::Ended(Ok(outcome)),
        };
        let fates = Vec::from_iter(commands.iter().zip(outcomes).map(fate));
        part.settle(fates, progress);
    }

    /// Whether the commands of a first pass that has failed go on in parts, which wait for outages. `before` is the state it began in.
    fn may_split_after(&self, error: &Unavailable, before: Option<&ControlState>) -> bool {
        let Some(router) = self.host.router.get().filter(|_| error.may_be_partition()) else { return false };
        let lacks_primary = matches!(error, Unavailable::NotActing { .. });
        // The same primary recognises their request ids.
        let has_same_primaries = self.host.world().zip(before).is_some_and(|(now, before)| {
            now.is_leased(router.here)
                && now.last_change_of_hands == before.last_change_of_hands
                && now.regions.values().all(|home| home.handover().is_none())
        });
        self.host.connectivity().is_cut_off()
            || router.has_receipts() && (lacks_primary || router.is_handing_over())
            || has_same_primaries && (lacks_primary || matches!(error, Unavailable::NotCopied { .. }))
    }

    /// Writes commands at one shard under the request ids that they have, as long as `check` accepts the leader before each attempt.
    pub async fn write_shard(
        &self,
        shard: ShardId,
        scope: ForwardScope,
        commands: &[Command],
        check: impl Fn(KnownLeader) -> Result<(), WriteError>,
    ) -> Result<Vec<Outcome>, Unavailable> {
        let (batch, deadline, was_sent) =
            (WriteBatch::new(commands), Deadline::open(&self.host.env), AtomicBool::new(false));
        self.check_size(commands, &batch)?;
        let _room = self.backpressure.room(shard, commands, &batch, false).await?;
        let once = |lead, deadline| {
            let refusal = self.refusal_in_failback(scope).filter(|_| was_sent.load(Relaxed));
            was_sent.store(true, Relaxed);
            match refusal.or_else(|| check(lead).err()) {
                Some(error) => Either::Left(ready(Err(error))),
                None => Either::Right(self.write_once((shard, lead), scope, &batch, deadline)),
            }
        };
        self.at_leader(shard, deadline, Some(batch.bytes().len()), once).await
    }

    /// One attempt.
    pub(super) async fn write_once(
        &self,
        to @ (shard, lead): (ShardId, KnownLeader),
        scope: ForwardScope,
        batch: &WriteBatch,
        deadline: Deadline,
    ) -> Result<Vec<Outcome>, WriteError> {
        if lead.node == self.host.options.node {
            let written = match self.host.shards.get(shard) {
                Some(held) => self.propose.write(&held, scope, batch.clone(), deadline).await,
                None => Err(WriteError::NotLeader),
            };
            return self.tried(shard, lead, written);
        }
        let writes = (shard, batch.clone());
        let call = match scope {
            ForwardScope::World => local::WRITE,
            ForwardScope::Immediate => local::WRITE_IMMEDIATE,
            ForwardScope::For(region) if self.host.peers.supports(local::WRITE_FOR) => {
                return self.forward_by(deadline, local::WRITE_FOR, to, &(region, writes)).await;
            }
            ForwardScope::Region | ForwardScope::For(_) => local::WRITE_AT_HOME,
        };
        self.forward_by(deadline, call, to, &writes).await
    }
}

fn is_ordered(command: &Command) -> bool {
    command.op.concerns_no_session() || command.rules.migration_home.is_some()
}

/// Whether a write with this outcome of [`ForwardScope::Immediate`] has to be sent again.
pub(super) fn is_deferred(outcome: &Outcome) -> bool {
    is_redirect(outcome) || *outcome == Outcome::Refused(Refusal::Deferred)
}
