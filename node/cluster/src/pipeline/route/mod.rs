//! The route stage: takes requests to the leader of their shard, on this node or another one, and retries until one answers.
//! A write that is retried is applied once.
//!
//! What few requests need is boxed. A future has room for all that it may wait for, and each request would allocate and copy that.

pub(crate) mod backpressure;
mod coalescing;
mod failover;
pub(crate) mod leader_cache;
pub(crate) mod leaders;
mod parts;
pub(crate) mod request_ids;
mod retry;
mod slot_redirect;
mod topology;

use super::{encode::Codec, propose::ShardLeader};
use crate::{
    backend::{
        Read, Results, Topology, Unavailable, admit::scheduler::Occupancy, failover_wait::FailoverWait, region_name,
    },
    host::Host,
    routing::{ForwardScope, SessionRouter, ShardWriter},
    rpc::{local, request_age::RequestAge},
};
use backpressure::{Backpressure, COMMANDS_UNDER_WAY_MAX};
use futures::future::{BoxFuture, Either, FutureExt, join_all, ready};
use leader_cache::{KnownLeader, LeaderCache};
use parking_lot::Mutex;
pub(crate) use parts::Report;
use request_ids::RequestIds;
use slot_redirect::slot_of;
use sojourn_consensus::{
    shard::{FRAGMENTS_SINCE, WriteBatch, WriteError},
    trace::{Reason, waiting},
};
use sojourn_core::{Answer, Command, Outcome, Query, Refusal, RegionId, ShardId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::time::Instant;

/// The most that is written in one step, unless it moves whole sessions. A log with the usual segments has room for such an
/// entry even without fragments.
const WRITTEN_AT_ONCE_MIB_MAX: usize = 24;

/// How long one attempt may take at a leader that goes on answering other requests. Some request has to be the last
/// that it answers.
const TRY_TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// The state of the route stage.
pub(crate) struct ShardRouter {
    /// For the tasks that run batches.
    this: Weak<Self>,
    host: Arc<Host>,
    propose: Arc<ShardLeader>,
    /// A rename between shards enters the pipeline again, as several requests.
    pub codec: Weak<Codec>,
    pub request_ids: Arc<RequestIds>,
    /// Limits the requests that this node has in flight in each shard.
    pub backpressure: Backpressure,
    coalescer: coalescing::Coalescer,
    waiting: failover::WaitingRoom,
    /// The shards' leaders, as other nodes reported them.
    pub leaders: LeaderCache,
    /// The last [`Topology`] that was handed out, and when it was made, on the boot clock.
    topology: Mutex<Option<(Duration, Arc<Topology>)>>,
}

impl ShardRouter {
    pub fn new(
        host: Arc<Host>,
        propose: Arc<ShardLeader>,
        request_ids: Arc<RequestIds>,
        codec: Weak<Codec>,
    ) -> Arc<Self> {
        let (backpressure, coalescer, waiting, leaders, topology) = Default::default();
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            host,
            propose,
            codec,
            request_ids,
            backpressure,
            coalescer,
            waiting,
            leaders,
            topology,
        })
    }

    /// As [`Backend::write`](crate::backend::Backend::write). Writes of sessions that another region orders are forwarded
    /// there only with [`ForwardScope::World`], and refused otherwise.
    pub async fn write(&self, scope: ForwardScope, commands: Vec<Command>) -> Results<Outcome> {
        self.write_reporting(scope, commands, None).await
    }

    /// See [`Backend::write_reporting`](crate::backend::Backend::write_reporting).
    pub async fn write_reporting(
        &self,
        scope: ForwardScope,
        mut commands: Vec<Command>,
        early: Report<'_, Outcome>,
    ) -> Results<Outcome> {
        let Some(region) = self.host.agreed() else { return vec![Err(Unavailable::Loading); commands.len()] };
        if scope == ForwardScope::World {
            self.mark_delayed(&mut commands);
        }
        let shards = Vec::from_iter(commands.iter().map(|command| region.slots.shard(command.key.slot())));
        // A clear or a revocation is ordered with the writes of all keys, and a migration relies on the order of its own.
        let is_ordered = |command: &Command| command.op.concerns_no_session() || command.rules.migration_home.is_some();
        if scope != ForwardScope::World || !self.splits(commands.len()) || commands.iter().any(is_ordered) {
            return scatter(shards, commands, |shard, commands| self.write_batch(shard, scope, commands)).await;
        }
        let are_unnamed = commands.iter().all(|command| command.request.origin == 0);
        let _tickets = Vec::from_iter(BTreeSet::from_iter(&shards).into_iter().map(|shard| {
            let own = commands.iter_mut().zip(&shards).filter(|(_, of)| *of == shard);
            self.request_ids.name(*shard, own.map(|(command, _)| command))
        }));
        // An open id keeps its key from moving, which a later command of this batch may need.
        let requests = Vec::from_iter(commands.iter().map(|command| command.request));
        let report = |position: usize, result| {
            if are_unnamed {
                self.request_ids.close(requests[position]);
            }
            if let Some(early) = early {
                early(position, result);
            }
        };
        Box::pin(self.run_in_parts(shards, commands, Some(&report))).await
    }

    /// As [`Backend::read`](crate::backend::Backend::read).
    pub async fn read(&self, reads: Vec<Read>) -> Results<Answer> {
        self.read_reporting(reads, false, None).await
    }

    /// The same. The reads of one shard stay together if they have to be atomic.
    pub async fn read_reporting(
        &self,
        reads: Vec<Read>,
        is_atomic: bool,
        early: Report<'_, Answer>,
    ) -> Results<Answer> {
        let Some(region) = self.host.agreed() else { return vec![Err(Unavailable::Loading); reads.len()] };
        let shard_of = |read: &Read| read.shard.or_else(|| slot_of(&read.query).map(|slot| region.slots.shard(slot)));
        let shards = reads.iter().map(|read| shard_of(read).unwrap_or(ShardId(0))).collect();
        let queries = Vec::from_iter(reads.into_iter().map(|read| read.query));
        if !is_atomic && self.splits(queries.len()) && queries.iter().any(|query| query.key().is_some()) {
            return Box::pin(self.run_in_parts(shards, queries, early)).await;
        }
        scatter(shards, queries, |shard, queries| async move { self.read_batch(shard, &queries).await }).await
    }

    async fn write_batch(&self, shard: ShardId, scope: ForwardScope, mut commands: Vec<Command>) -> Results<Outcome> {
        // Open until this returns, so that the shard remembers its answers as long as a request may be repeated.
        let _ticket = self.request_ids.name(shard, &mut commands);
        self.write_part((shard, scope), &commands, &RequestAge::new(&self.host.env)).await
    }

    async fn write_part(
        &self,
        (shard, scope): (ShardId, ForwardScope),
        commands: &[Command],
        age: &RequestAge,
    ) -> Results<Outcome> {
        let written = match scope == ForwardScope::World && self.host.router.get().is_some() {
            true => Box::pin(self.write_through_failover(shard, commands, age)).await,
            false => self.write_served((shard, scope), commands, age).await,
        };
        let mut written = one_each(written, commands.len());
        for outcome in &mut written {
            *outcome = match outcome {
                Ok(Outcome::Refused(Refusal::Abroad { region })) => Err(self.refused_abroad(*region)),
                Ok(Outcome::Refused(Refusal::InUse { region })) if scope == ForwardScope::World => {
                    Err(Unavailable::in_use(*region, self.host.world().as_deref()))
                }
                _other => continue,
            };
        }
        written
    }

    async fn read_batch(&self, shard: ShardId, queries: &[Query]) -> Results<Answer> {
        let read = match self.host.router.get() {
            Some(_) => Box::pin(self.read_through_failover(shard, queries)).await,
            None => self.read_served(shard, queries).await,
        };
        let mut read = one_each(read, queries.len());
        for answer in &mut read {
            if let Ok(Answer::Withheld(region)) = answer {
                *answer = Err(self.refused_abroad(*region));
            }
        }
        read
    }

    /// Writes commands under the request ids that they have, at the shards that serve their slots.
    async fn write_served(
        &self,
        (shard, scope): (ShardId, ForwardScope),
        commands: &[Command],
        age: &RequestAge,
    ) -> Result<Vec<Outcome>, Unavailable> {
        let mut outcomes = match scope == ForwardScope::World && self.host.router.get().is_some() {
            true => self.write_sharing(shard, commands, age).await?,
            false => Box::pin(self.write_whole(shard, scope, commands, age)).await?,
        };
        if outcomes.iter().any(|outcome| matches!(outcome, Outcome::Refused(Refusal::SlotMoved { .. }))) {
            Box::pin(self.redirect_write((shard, scope), commands, age, &mut outcomes)).await?;
        }
        Ok(outcomes)
    }

    /// Writes commands under the request ids that they have. Does not redirect those whose slot the shard does not
    /// serve.
    pub async fn write_named(
        &self,
        shard: ShardId,
        scope: ForwardScope,
        commands: &[Command],
        age: &RequestAge,
    ) -> Result<Vec<Outcome>, Unavailable> {
        self.write_if((shard, scope), commands, age, |_| Ok(())).await
    }

    /// As [`Self::write_named`], as long as `check` accepts the leader before each attempt.
    pub async fn write_if(
        &self,
        (shard, scope): (ShardId, ForwardScope),
        commands: &[Command],
        age: &RequestAge,
        check: impl Fn(KnownLeader) -> Result<(), WriteError>,
    ) -> Result<Vec<Outcome>, Unavailable> {
        let batch = WriteBatch::new(commands);
        let is_limited = || {
            self.host.written().now() < FRAGMENTS_SINCE || !commands.iter().all(|command| command.op.moves_sessions())
        };
        if batch.bytes().len() > WRITTEN_AT_ONCE_MIB_MAX << 20 && is_limited() {
            let text =
                format!("a single write to a shard cannot exceed {WRITTEN_AT_ONCE_MIB_MAX} MiB; split the write");
            return Err(Unavailable::Refused(text));
        }
        let needs_no_ack = |command: &Command| {
            self.host.region().namespaces.get(&command.key.namespace()).is_some_and(|it| it.policy.ack_regions == 0)
        };
        let is_local = self.host.router.get().is_none()
            || scope == ForwardScope::Immediate && commands.first().is_some_and(needs_no_ack);
        let window = (is_local && FailoverWait::current().is_some())
            .then(|| self.backpressure.occupy(shard, commands, batch.bytes().len()));
        let pace = self.backpressure.of(shard);
        let Some(_room) = waiting(Reason::Room, pace.room(batch.count(), batch.bytes().len())).await else {
            return Err(Unavailable::Overloaded { requests_max: COMMANDS_UNDER_WAY_MAX.into() });
        };
        // An attempt that may have been applied must not be followed by one that waits for the next region to act.
        let attempts = AtomicUsize::new(0);
        let once = |lead| {
            let is_again = attempts.fetch_add(1, Ordering::Relaxed) > 0 && scope.is_of_client();
            let failback = self.host.router.get().filter(|router| is_again && router.is_failing_back());
            match failback.map(|router| WriteError::NotActing(router.here)).or_else(|| check(lead).err()) {
                Some(error) => Either::Left(ready(Err(error))),
                None => {
                    let (batch, marked) = (&batch, self.batch_after_pause(scope, commands.iter(), age));
                    Either::Right(async move {
                        self.write_once(shard, lead, (scope, marked.as_ref().unwrap_or(batch))).await
                    })
                }
            }
        };
        let outcomes = self.retry_at_leader(shard, (Some(age), batch.bytes().len()), once).await?;
        window.into_iter().flatten().for_each(Occupancy::served);
        Ok(outcomes)
    }

    pub async fn read_shard(&self, shard: ShardId, queries: &[Query]) -> Result<Vec<Answer>, Unavailable> {
        // What another region has sent here waits there.
        let is_own = !queries.iter().any(|query| matches!(query, Query::GetAtHome { .. } | Query::GetLeased { .. }));
        let (router, began) = (self.host.router.get().filter(|_| is_own), Instant::now());
        loop {
            let read = self.retry_at_leader(shard, (None, 0), |lead| self.read_once(shard, lead, queries)).await;
            match (&read, router) {
                (Err(Unavailable::NotActing { region, .. }), Some(router))
                    if router.pause_for_failback(RegionId(*region), began).await => {}
                _ => return read,
            }
        }
    }

    /// As [`Self::read_shard`]. Queries for slots that this shard does not serve are answered by the shards that do.
    async fn read_served(&self, shard: ShardId, queries: &[Query]) -> Result<Vec<Answer>, Unavailable> {
        let mut answers = self.read_shard(shard, queries).await?;
        if answers.iter().any(|answer| matches!(answer, Answer::SlotMoved { .. })) {
            Box::pin(self.redirect_read(shard, queries, &mut answers)).await?;
        }
        Ok(answers)
    }

    async fn write_once(
        &self,
        shard: ShardId,
        lead: KnownLeader,
        (scope, batch): (ForwardScope, &WriteBatch),
    ) -> Result<Vec<Outcome>, WriteError> {
        if lead.node == self.host.options.node {
            let written = match self.host.shards.get(shard) {
                Some(held) => self.propose.write(&held, scope, batch.clone()).await,
                None => Err(WriteError::NotLeader),
            };
            return self.tried(shard, lead, written);
        }
        let writes = (shard, batch.clone());
        let call = match scope {
            ForwardScope::World => local::WRITE,
            ForwardScope::Immediate => local::WRITE_IMMEDIATE,
            ForwardScope::For(region) if self.host.peers.supports(local::WRITE_FOR) => {
                return self.forward(local::WRITE_FOR, (shard, lead), &(region, writes), TRY_TIMEOUT_MAX).await;
            }
            ForwardScope::Region | ForwardScope::For(_) => local::WRITE_AT_HOME,
        };
        self.forward(call, (shard, lead), &writes, TRY_TIMEOUT_MAX).await
    }

    async fn read_once(&self, shard: ShardId, lead: KnownLeader, queries: &[Query]) -> Result<Vec<Answer>, WriteError> {
        if lead.node == self.host.options.node {
            let read = self.propose.read(shard, queries, None).await;
            return self.tried(shard, lead, read);
        }
        // The vote is looked up now, after the reads came in: an older one could not confirm them.
        let vote = self.host.shards.get(shard).and_then(|held| held.group.vote()).unwrap_or_default();
        self.forward(local::READ, (shard, lead), &(shard, vote, queries.to_vec()), TRY_TIMEOUT_MAX).await
    }

    /// Tells a client where to ask for a session of another area.
    fn refused_abroad(&self, region: RegionId) -> Unavailable {
        let name = region_name(region, self.host.world().as_deref());
        Unavailable::Refused(format!(
            "the session is pinned to another area, and its namespace rejects out-of-area requests: send the request \
             to region {name}"
        ))
    }
}

impl ShardWriter for ShardRouter {
    fn write_within(
        self: Arc<Self>,
        scope: ForwardScope,
        commands: Vec<Command>,
    ) -> BoxFuture<'static, Results<Outcome>> {
        Box::pin(async move { self.write(scope, commands).await })
    }

    fn session_router(&self) -> Option<Arc<SessionRouter>> {
        self.host.router.get().cloned()
    }
}

/// The result of a batch of `count` requests, as one result for each.
fn one_each<T>(result: Result<Vec<T>, Unavailable>, count: usize) -> Results<T> {
    match result {
        Ok(values) => values.into_iter().map(Ok).chain(unanswered()).take(count).collect(),
        Err(error) => std::iter::repeat_n(error, count).map(Err).collect(),
    }
}

fn unanswered<T>() -> impl Iterator<Item = Result<T, Unavailable>> {
    std::iter::repeat_with(|| Err(Unavailable::Loading))
}

/// Runs the parts of a request that go to different shards in parallel, and puts the results back in order.
async fn scatter<I, O, F: Future<Output = Results<O>>>(
    shards: Vec<ShardId>,
    items: Vec<I>,
    run: impl Fn(ShardId, Vec<I>) -> F,
) -> Vec<Result<O, Unavailable>> {
    let count = items.len();
    if let Some(&shard) = shards.first()
        && shards.iter().all(|other| *other == shard)
    {
        return run(shard, items).await;
    }
    let mut parts: BTreeMap<ShardId, (Vec<usize>, Vec<I>)> = BTreeMap::new();
    for (position, (shard, item)) in shards.into_iter().zip(items).enumerate() {
        let (positions, part) = parts.entry(shard).or_default();
        positions.push(position);
        part.push(item);
    }
    let running =
        parts.into_iter().map(|(shard, (positions, part))| run(shard, part).map(move |done| (positions, done)));
    let mut results: Vec<_> = unanswered().take(count).collect();
    for (positions, done) in join_all(running).await {
        positions.into_iter().zip(done).for_each(|(position, result)| results[position] = result);
    }
    results
}
