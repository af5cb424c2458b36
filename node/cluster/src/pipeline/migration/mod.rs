//! Requests for sessions that move between this world and another store.
//!
//! One node serves such a session at a time, so that what it does in two stores keeps one order: the leader of the session's
//! shard, in the primary of the region that has its old store. What it does there is up to a [`Mover`]. All other requests pass by.

mod forwarding;
pub mod primary;
mod relayed_outcomes;

use super::{context::Context, late_saves::note_shown, route::ShardRouter};
use crate::{
    backend::{
        Read, Results, Unavailable,
        moving::{FENCED_MIGRATION_SINCE, Mover, MovingAnswer, MovingRequest, migration, migration_of},
    },
    host::Host,
    routing::{ForwardScope, rollback_fence},
    rpc::local,
};
use bytes::Bytes;
use forwarding::{WAIT_MAX, given_up};
use futures::future::join;
use sojourn_core::{
    Answer, Command, Key, NamespaceId, NodeId, Op, Outcome, RegionId,
    migration::{Migration, NotedCommand, Phase, has_notes},
    policy::Namespace,
    region::RegionState,
};
use std::{
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};
use tokio::{
    sync::RwLock,
    time::{Instant, sleep},
};

/// How long a request waits for the region to adopt a phase from the cluster metadata, and how often it checks.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(2);
const ADOPTION_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The state of the detour for migrating namespaces.
pub struct MigrationRouter {
    host: Arc<Host>,
    route: Arc<ShardRouter>,
    /// Serves sessions that move between this cluster and another store.
    mover: OnceLock<Weak<dyn Mover>>,
    /// Shared by the writes that bypass the mover, while they are in flight.
    direct_writes: RwLock<()>,
}

impl MigrationRouter {
    /// Names the mover that serves migrating sessions at this node. Called once, before clients are let in.
    pub fn set_mover(&self, mover: Weak<dyn Mover>) {
        let _first = self.mover.set(mover);
    }

    /// Asks the mover of a node of this region; `None` if it does not answer.
    pub async fn ask_mover(&self, node: NodeId, question: &[u8], patience: Duration) -> Option<Bytes> {
        if node == self.host.options.node {
            return Some(self.mover()?.answer(Bytes::copy_from_slice(question)).await.into());
        }
        self.host.peers.call(local::MOVER, node, &Bytes::copy_from_slice(question), patience).await.ok()
    }

    /// Asks the mover of some node of another region.
    ///
    /// # Errors
    /// None answers in time.
    pub async fn ask_mover_in(
        &self,
        region: RegionId,
        question: Vec<u8>,
        patience: Duration,
    ) -> Result<Bytes, Unavailable> {
        self.host.region_client()?.ask_mover(region, question.into(), patience).await
    }

    /// Waits for the writes in flight that this node has let bypass the mover, as it does in phase 5.
    pub async fn drain_direct_writes(&self) {
        drop(self.direct_writes.write().await);
    }

    /// Enters the pipeline after the encode stage.
    pub(crate) async fn route_writes(&self, context: &Context, commands: Vec<Command>) -> Results<Outcome> {
        if self.takes_writes(&commands) {
            return Box::pin(self.write(context, commands)).await;
        }
        self.route.write(context, commands, None).await
    }

    /// The same for reads.
    pub(crate) async fn route_reads(&self, context: &Context, reads: Vec<Read>) -> Results<Answer> {
        if self.takes_reads(&reads) {
            return Box::pin(self.read(context, reads)).await;
        }
        self.route.read(context, reads.into(), false, None).await.into_vec()
    }

    pub(crate) fn new(host: Arc<Host>, route: Arc<ShardRouter>) -> Self {
        Self { host, route, mover: OnceLock::new(), direct_writes: RwLock::default() }
    }

    /// Whether these writes have to take the detour.
    pub fn takes_writes(&self, commands: &[Command]) -> bool {
        let region = self.host.region();
        commands.iter().any(|command| migration_of(&region, &command.key).is_some())
    }

    /// Whether these reads have to.
    pub fn takes_reads(&self, reads: &[Read]) -> bool {
        let region = self.host.region();
        let is_moving = |key| {
            migration_of(&region, key)
                .is_some_and(|it| it.phase != Phase::Alone || self.has_missed_rollback(&region, key))
        };
        reads.iter().filter_map(|read| read.query.key()).any(is_moving)
    }

    /// Ends a user's sessions in the other store too, if the namespace moves: a revocation reaches only this one.
    pub(crate) async fn log_out_elsewhere(&self, namespace: NamespaceId, user: Box<[u8]>) -> Result<u64, Unavailable> {
        let region = self.host.region();
        let moves = |namespace: &Namespace| namespace.policy.moving.migration.is_some();
        if !region.namespaces.get(&namespace).is_some_and(moves) {
            return Ok(0);
        }
        self.mover().ok_or(Unavailable::Loading)?.log_out(namespace, user).await
    }

    /// Whether a region carries out the migration of a session. What it reads here is for its mover, so the old store has no say.
    pub(crate) fn is_migrated_by(&self, region: RegionId, key: &Key) -> bool {
        migration_of(&self.host.region(), key).is_some_and(|migration| {
            // Such a region falls back to the old stores by itself. Before phase 4, it would ask only if it has missed a rollback.
            let falls_back_itself = migration.has_several_stores() && migration.phase >= Phase::Switched;
            falls_back_itself || migration.stores().any(|(home, _)| self.host.primary_region(home, key) == Some(region))
        })
    }

    fn has_missed_rollback(&self, region: &RegionState, key: &Key) -> bool {
        rollback_fence::has_missed_rollback(region, self.host.world().as_deref(), key)
    }

    /// Waits until the region has adopted the rollbacks that concern these sessions.
    async fn catch_up_with_rollbacks(&self, keys: Vec<&Key>) -> Result<(), Unavailable> {
        let began = Instant::now();
        while keys.iter().any(|key| self.has_missed_rollback(&self.host.region(), key)) {
            if began.elapsed() >= ADOPTION_TIMEOUT {
                return Err(Unavailable::Loading);
            }
            sleep(ADOPTION_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Writes commands, of which some are for a migrating namespace.
    pub(crate) async fn write(&self, context: &Context, mut commands: Vec<Command>) -> Results<Outcome> {
        if context.scope != ForwardScope::World {
            return self.write_by_phase(context, commands).await;
        }
        let (began, slots) = (Instant::now(), &self.host.region().slots);
        let _tickets = Vec::from_iter(commands.iter_mut().map(|command| {
            command.rules.bypasses_migration &= !is_from_client(command);
            self.route.request_ids.name(slots.shard(command.key.slot()), [command])
        }));
        let mut results = self.write_by_phase(context, commands.clone()).await;
        // Those that were routed by phase 5, and reached a leader that is in another one.
        loop {
            let postponed = Vec::from_iter((0..results.len()).filter(|at| results[*at] == Err(Unavailable::POSTPONED)));
            if postponed.is_empty() || began.elapsed() >= WAIT_MAX {
                return results
                    .into_iter()
                    .map(|result| result.map_err(|error| given_up(error, context.scope)))
                    .collect();
            }
            sleep(ADOPTION_POLL_INTERVAL).await;
            let again = self.write_by_phase(context, postponed.iter().map(|at| commands[*at].clone()).collect()).await;
            postponed.into_iter().zip(again).for_each(|(at, result)| results[at] = result);
        }
    }

    /// Writes each command by the phase that this node knows now.
    async fn write_by_phase(&self, context: &Context, commands: Vec<Command>) -> Results<Outcome> {
        if let Err(error) = self.catch_up_with_rollbacks(commands.iter().map(|command| &command.key).collect()).await {
            return vec![Err(error); commands.len()];
        }
        // Before the phase is read, so that whoever drains them after a change has seen all that go by an earlier one.
        let in_flight = self.direct_writes.read().await;
        let region = &self.host.region();
        let moving = |commands| self.write_at_mover(context, commands);
        let others = |commands| async move {
            let _in_flight = in_flight;
            self.write_directly(region, context, commands).await
        };
        let is_fenced = self.host.written().now() >= FENCED_MIGRATION_SINCE;
        apart(commands, |command| needs_mover(region, command, is_fenced), moving, others).await
    }

    /// Carries out writes that another region has sent to the primary of an old store's region. They need the mover even if this
    /// region is in phase 5 already: their sender has not looked for their sessions, which a third region may have.
    pub(crate) async fn write_for(&self, context: &Context, commands: Vec<Command>) -> Results<Outcome> {
        match self.catch_up_with_rollbacks(commands.iter().map(|command| &command.key).collect()).await {
            Ok(()) => self.write_at_mover(context, commands).await,
            Err(error) => vec![Err(error); commands.len()],
        }
    }

    async fn write_at_mover(&self, context: &Context, commands: Vec<Command>) -> Results<Outcome> {
        let requests = commands.into_iter().map(|command| MovingRequest::Write(Box::new(command))).collect();
        let written = |answer| match answer {
            MovingAnswer::Written(outcome) => Ok(outcome),
            MovingAnswer::Read(_) => Err(Unavailable::Loading),
        };
        self.serve_moving(context, requests).await.into_iter().map(|answer| answer.and_then(written)).collect()
    }

    /// Writes commands that need no mover. A logout in phase 5 leaves a note, by which it reaches the old store.
    async fn write_directly(
        &self,
        region: &RegionState,
        context: &Context,
        commands: Vec<Command>,
    ) -> Results<Outcome> {
        let is_deposed = |command: &Command| {
            let sent = command.rules.migration_home.zip(context.scope.caller());
            sent.filter(|(home, sender)| self.host.primary_region(*home, &command.key) != Some(*sender))
                .map(|(home, _)| home)
        };
        if let Some(home) = commands.iter().find_map(is_deposed) {
            return vec![Err(Unavailable::not_acting(home, self.host.world().as_deref())); commands.len()];
        }
        let with_notes = |mut command: Command| {
            if !is_from_client(&command) || migration_of(region, &command.key).is_none() {
                return (None, command);
            }
            command.rules.bypasses_migration = self.host.written().now() >= FENCED_MIGRATION_SINCE;
            if !ends(&command.op) {
                return (Some(NotedCommand::of(&command)), command);
            }
            let (noted, command) = NotedCommand::new(Vec::new(), command, self.host.env.random.next_u64(), true);
            (Some(noted), command)
        };
        let (noted, commands): (Vec<_>, Vec<_>) = commands.into_iter().map(with_notes).unzip();
        let own = |(noted, outcome): (Option<NotedCommand>, Result<Outcome, Unavailable>)| match noted {
            Some(noted) => Ok(noted.split(outcome?).0),
            None => outcome,
        };
        noted.into_iter().zip(self.route.write(context, commands, None).await).map(own).collect()
    }

    /// From phase 4 on, Sojourn answers if it has the session.
    pub(crate) async fn read(&self, context: &Context, reads: Vec<Read>) -> Results<Answer> {
        let keys = reads.iter().filter_map(|read| read.query.key()).collect();
        if let Err(error) = self.catch_up_with_rollbacks(keys).await {
            return vec![Err(error); reads.len()];
        }
        let region = &self.host.region();
        let is_elsewhere = |read: &Read| {
            migration(region, read.query.key()).is_some_and(|migration| migration.phase < Phase::Switched)
        };
        let here = |reads: Vec<Read>| async move {
            let mut answers = self.route.read(context, reads.iter().cloned().collect(), false, None).await.into_vec();
            let latest = self.host.region();
            // With several old stores, a lookup asks no other region once its shard's leader knows of a rollback.
            let may_be_rolled_back =
                |it: &Migration| it.has_several_stores() && it.phase.min(it.target) < Phase::Switched;
            let is_missing = |at: &usize| {
                let key = reads[*at].query.key();
                let falls_back = migration(region, key).is_some_and(|migration| migration.falls_back)
                    || migration(&latest, key).is_some_and(may_be_rolled_back);
                falls_back
                    && matches!(answers[*at], Ok(Answer::Record(None) | Answer::Seen { view: None, token: None, .. }))
            };
            let missing: Vec<usize> = (0..answers.len()).filter(is_missing).collect();
            if !missing.is_empty() {
                let again = missing.iter().map(|at| reads[*at].clone()).collect();
                for (at, answer) in missing.into_iter().zip(self.read_at_mover(context, again).await) {
                    answers[at] = answer;
                }
            }
            answers
        };
        apart(reads, is_elsewhere, |reads| self.read_at_mover(context, reads), here).await
    }

    async fn read_at_mover(&self, context: &Context, reads: Vec<Read>) -> Results<Answer> {
        let requests = reads.iter().map(|read| MovingRequest::Read(Box::new(read.query.clone()))).collect();
        let finish = |(read, answer): (&Read, Result<MovingAnswer, Unavailable>)| {
            let MovingAnswer::Read(answer) = answer? else { return Err(Unavailable::Loading) };
            // A returning region may still be in phase 3 while its successor answers from a later copy.
            note_shown(&self.host, &read.query, &answer);
            Ok(answer)
        };
        reads.iter().zip(self.serve_moving(context, requests).await).map(finish).collect()
    }
}

/// Whether a command is a client's, and has not been through a migration yet. Moves between regions and the reconciliation after a
/// failover concern only Sojourn's own records.
fn is_from_client(command: &Command) -> bool {
    let is_internal = command.op.is_of_shard()
        || command.op.destination().is_some()
        || matches!(command.op, Op::Settle { .. } | Op::LogoutVersion | Op::Run { .. });
    !is_internal && command.rules.migration_home.is_none() && !has_notes(&command.op)
}

/// Whether a write has to go through the mover. Before format 12, that includes logouts in phase 5. One that another region has let
/// bypass it is postponed instead, until that region knows the phase.
fn needs_mover(region: &RegionState, command: &Command, is_fenced: bool) -> bool {
    let is_served = |migration: &Migration| migration.phase != Phase::Alone || !is_fenced && ends(&command.op);
    let is_undecided = is_from_client(command) && !command.rules.bypasses_migration;
    is_undecided && migration_of(region, &command.key).is_some_and(is_served)
}

/// Whether an operation ends a session on purpose.
fn ends(op: &Op) -> bool {
    match op {
        Op::Exec { steps, .. } => steps.iter().any(|(_, op)| ends(op)),
        op => op.deletes(),
    }
}

/// Runs two kinds of items at the same time, each kind together, and puts the results back in order.
pub(super) async fn apart<I, O, A, B>(
    items: Vec<I>,
    is_first: impl Fn(&I) -> bool,
    first: impl FnOnce(Vec<I>) -> A,
    second: impl FnOnce(Vec<I>) -> B,
) -> Vec<O>
where
    A: Future<Output = Vec<O>>,
    B: Future<Output = Vec<O>>,
{
    let order: Vec<bool> = items.iter().map(&is_first).collect();
    let (firsts, seconds): (Vec<I>, Vec<I>) = items.into_iter().partition(is_first);
    let run_first = async { if firsts.is_empty() { Vec::new() } else { first(firsts).await } };
    let run_second = async { if seconds.is_empty() { Vec::new() } else { second(seconds).await } };
    let (firsts, seconds) = join(run_first, run_second).await;
    let (mut firsts, mut seconds) = (firsts.into_iter(), seconds.into_iter());
    order.into_iter().filter_map(|is_first| if is_first { firsts.next() } else { seconds.next() }).collect()
}
