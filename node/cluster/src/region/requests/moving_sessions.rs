//! Requests for sessions that move between this world and another store.
//!
//! One node serves such a session at a time, so that what it does in two stores keeps one order: the leader of the session's
//! shard, in the region that talks to the old store. What it does there is up to a [`Mover`]. All other requests pass by.

use super::{forward::scatter, leader_cache::KnownLeader, request_age::RequestAge};
use crate::region::{
    backend::{Read, Unavailable, only},
    moving::{Mover, MovingAnswer, MovingRequest},
    node::{Inner, RegionNode},
    remote::{ForwardScope, reads::as_asked},
    rpc_messages::{self, WireResult},
};
use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt, join, join_all};
use sojourn_consensus::{
    peers::{Lane, Reply},
    shard::WriteError,
    trace::{Reason, waiting},
};
use sojourn_core::{
    Answer, Command, Key, NamespaceId, NodeId, Op, Outcome, Query, RegionId, ShardId,
    migration::{Migration, Phase},
    policy::Namespace,
    region::RegionState,
};
use sojourn_proto::wire::encode_in;
use sojourn_storage::env::spawn;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

/// How long the leader of a shard may take for requests that also concern another store.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

type Results<T> = Vec<Result<T, Unavailable>>;

impl RegionNode {
    /// Names the mover that serves migrating sessions at this node. Called once, before clients are let in.
    pub fn set_mover(&self, mover: Weak<dyn Mover>) {
        let _first = self.inner.mover.set(mover);
    }

    /// Asks the mover of a node of this region; `None` if it does not answer.
    pub async fn ask_mover(&self, node: NodeId, question: &[u8], patience: Duration) -> Option<Bytes> {
        let inner = &self.inner;
        if node == inner.options.node {
            return Some(inner.mover()?.answer(Bytes::copy_from_slice(question)).await.into());
        }
        inner.rpc.call(node, Lane::Fast, rpc_messages::MOVER, &[question], patience).await.ok()
    }

    /// Ends a user's sessions in the other store too, if the namespace moves: a revocation reaches only this one.
    pub(crate) async fn log_out_elsewhere(self, namespace: NamespaceId, user: Box<[u8]>) -> Result<u64, Unavailable> {
        let region = self.inner.region();
        let moves = |namespace: &Namespace| namespace.policy.moving.migration.is_some();
        if !region.namespaces.get(&namespace).is_some_and(moves) {
            return Ok(0);
        }
        self.inner.mover().ok_or(Unavailable::Loading)?.log_out(namespace, user).await
    }

    /// Whether this node leads the shard of a session, as far as it knows.
    pub fn leads(&self, key: &Key) -> bool {
        self.inner.leads(self.inner.region().slots.shard(key.slot()))
    }

    /// As [`Self::write_within`], also for sessions that move.
    pub(crate) fn write_wherever(
        &self,
        scope: ForwardScope,
        commands: Vec<Command>,
    ) -> BoxFuture<'static, Results<Outcome>> {
        let region = self.inner.region();
        if commands.iter().any(|command| is_write_moving(&region, command)) {
            return Box::pin(self.clone().write_moving(scope, commands));
        }
        self.write_within(scope, commands)
    }

    /// As [`Self::read_directly`], also for sessions that move.
    pub(crate) fn read_wherever(&self, reads: Vec<Read>) -> BoxFuture<'static, Results<Answer>> {
        let region = self.inner.region();
        if reads.iter().any(|read| migration(&region, read.query.key()).is_some()) {
            return Box::pin(self.clone().read_moving(reads));
        }
        self.read_directly(reads)
    }

    async fn write_moving(self, scope: ForwardScope, commands: Vec<Command>) -> Results<Outcome> {
        let (node, region) = (&self, self.inner.region());
        let moving = |commands: Vec<Command>| async move {
            let requests = commands.into_iter().map(|command| MovingRequest::Write(Box::new(command))).collect();
            let written = |answer| match answer {
                MovingAnswer::Written(outcome) => Ok(outcome),
                MovingAnswer::Read(_) => Err(Unavailable::Loading),
            };
            node.serve_moving(scope, requests).await.into_iter().map(|answer| answer.and_then(written)).collect()
        };
        let others = |commands| self.write_within(scope, commands);
        apart(commands, |command| is_write_moving(&region, command), moving, others).await
    }

    /// From phase 4 on, Sojourn answers if it has the session.
    async fn read_moving(self, reads: Vec<Read>) -> Results<Answer> {
        let (node, region) = (&self, &self.inner.region());
        let is_elsewhere = |read: &Read| {
            migration(region, read.query.key()).is_some_and(|migration| migration.phase < Phase::Switched)
        };
        let here = |reads: Vec<Read>| async move {
            let mut answers = node.read_directly(reads.clone()).await;
            let is_missing = |at: &usize| {
                let falls_back =
                    migration(region, reads[*at].query.key()).is_some_and(|migration| migration.falls_back);
                falls_back
                    && matches!(answers[*at], Ok(Answer::Record(None) | Answer::Seen { view: None, token: None, .. }))
            };
            let missing: Vec<usize> = (0..answers.len()).filter(is_missing).collect();
            if !missing.is_empty() {
                let again = missing.iter().map(|at| reads[*at].clone()).collect();
                for (at, answer) in missing.into_iter().zip(node.read_at_mover(again).await) {
                    answers[at] = answer;
                }
            }
            answers
        };
        apart(reads, is_elsewhere, |reads| self.read_at_mover(reads), here).await
    }

    async fn read_at_mover(&self, reads: Vec<Read>) -> Results<Answer> {
        let requests = reads.into_iter().map(|read| MovingRequest::Read(Box::new(read.query))).collect();
        let read = |answer| match answer {
            MovingAnswer::Read(answer) => Ok(answer),
            MovingAnswer::Written(_) => Err(Unavailable::Loading),
        };
        self.serve_moving(ForwardScope::World, requests).await.into_iter().map(|answer| answer.and_then(read)).collect()
    }

    /// Has requests served where their sessions are: in the region that talks to the old store, at the leader of the shard.
    async fn serve_moving(&self, scope: ForwardScope, requests: Vec<MovingRequest>) -> Results<MovingAnswer> {
        let (inner, region) = (&self.inner, &self.inner.region());
        let away = &|request: &MovingRequest| inner.region_of(region, request).filter(|at| *at != region.region);
        let abroad = |requests: Vec<MovingRequest>| async move {
            let asked = requests.into_iter().map(|request| {
                let at = away(&request).unwrap_or(region.region);
                async move {
                    match scope {
                        ForwardScope::World => inner.serve_abroad(at, request).await,
                        ForwardScope::Region | ForwardScope::For(_) => {
                            Err(Unavailable::not_acting(at, inner.world().as_deref()))
                        }
                    }
                }
            });
            join_all(asked).await
        };
        let here = |requests: Vec<MovingRequest>| async move {
            let shard_of =
                |request: &MovingRequest| region.slots.shard(request.key().map(Key::slot).unwrap_or_default());
            let items = requests.into_iter().map(|request| (shard_of(&request), request)).collect();
            let served = scatter(items, |shard, requests| inner.serve_at_leader(shard, requests).boxed()).await;
            served.into_iter().map(|result| result?.0).collect()
        };
        apart(requests, |request| away(request).is_some(), abroad, here).await
    }
}

impl Inner {
    fn leads(&self, shard: ShardId) -> bool {
        self.own_lead(shard).is_some_and(|lead| lead.node == self.options.node)
    }

    fn mover(&self) -> Option<Arc<dyn Mover>> {
        self.mover.get().and_then(Weak::upgrade)
    }

    /// The region that serves a migrating session: the one that talks to the old store, or the one that acts for it.
    fn region_of(&self, region: &RegionState, request: &MovingRequest) -> Option<RegionId> {
        let key = request.key()?;
        let home = migration_of(region, key)?.region;
        Some(self.router.get().and_then(|router| router.acting(home, key)).unwrap_or(home))
    }

    async fn serve_abroad(&self, at: RegionId, request: MovingRequest) -> Result<MovingAnswer, Unavailable> {
        let regions = self.remote()?;
        match request {
            MovingRequest::Write(command) => only(regions.write(at, vec![*command]).await).map(MovingAnswer::Written),
            MovingRequest::Read(query) => {
                let (Query::Get { key, projection } | Query::GetSince { key, projection, .. }) = &*query else {
                    return Ok(MovingAnswer::Read(Answer::Elsewhere(at)));
                };
                let answer = regions.read(at, key.clone(), projection.clone()).await?;
                let away = Unavailable::home_away(at, self.world().as_deref());
                as_asked(&query, answer).map(MovingAnswer::Read).map_err(|_| away)
            }
        }
    }

    async fn serve_at_leader(
        self: &Arc<Self>,
        shard: ShardId,
        mut requests: Vec<MovingRequest>,
    ) -> Result<Vec<WireResult<MovingAnswer>>, Unavailable> {
        let writes = requests.iter_mut().filter_map(|request| match request {
            MovingRequest::Write(command) => Some(&mut **command),
            MovingRequest::Read(_) => None,
        });
        // Open until this returns, so that the shard remembers its answers as long as a request may be repeated.
        let _ticket = self.request_ids.name(shard, writes);
        let (age, pace) = (RequestAge::new(&self.env), self.backpressure.of(shard));
        self.retry_at_leader(shard, &pace, Some(&age), |lead| self.serve_once(shard, lead, &requests)).await
    }

    async fn serve_once(
        &self,
        shard: ShardId,
        lead: KnownLeader,
        requests: &Vec<MovingRequest>,
    ) -> Result<Vec<WireResult<MovingAnswer>>, WriteError> {
        if lead.node == self.options.node {
            return self.serve_here(shard, requests.clone()).await;
        }
        let version = self.written().now();
        let requests = encode_in(version, requests).map_err(|_| WriteError::NotYet)?;
        let parts: [&[u8]; 2] = [&rpc_messages::shard_head(shard), &requests];
        self.forward((shard, lead), (rpc_messages::MOVING, version, &parts), ANSWER_TIMEOUT).await
    }

    async fn serve_here(
        &self,
        shard: ShardId,
        requests: Vec<MovingRequest>,
    ) -> Result<Vec<WireResult<MovingAnswer>>, WriteError> {
        let mover = self.mover().filter(|_| self.leads(shard)).ok_or(WriteError::NotLeader)?;
        // What the mover asks of this region is noted by itself.
        Ok(waiting(Reason::OldStore, mover.serve(requests)).await.into_iter().map(WireResult).collect())
    }

    /// Answers [`rpc_messages::MOVING`].
    pub(crate) fn handle_moving(self: Arc<Self>, version: u8, mut body: Bytes, reply: Reply) {
        let Some(shard) = rpc_messages::take_u32(&mut body) else { return reply.refuse("truncated message") };
        rpc_messages::take(version, &body, reply, |requests, reply| {
            drop(spawn(reply.served("old store").run(async move {
                let answers = self.serve_here(ShardId(shard), requests).await;
                reply.send(&[&rpc_messages::encode_answer_in(version, &answers)]);
            })));
        });
    }

    /// Answers [`rpc_messages::MOVER`].
    pub(crate) fn handle_mover(&self, question: Bytes, reply: Reply) {
        match self.mover() {
            Some(mover) => drop(spawn(async move { reply.send(&[&mover.answer(question).await]) })),
            None => reply.refuse("the node is starting"),
        }
    }
}

/// The migration of a session's namespace.
fn migration_of<'a>(region: &'a RegionState, key: &Key) -> Option<&'a Migration> {
    region.namespaces.get(&key.namespace())?.policy.moving.migration.as_ref()
}

/// The same, if the old store still has a say in what is answered.
pub(crate) fn migration<'a>(region: &'a RegionState, key: Option<&Key>) -> Option<&'a Migration> {
    migration_of(region, key?).filter(|migration| migration.phase != Phase::Alone)
}

/// Whether a write concerns another store. In phase 5 those do that end a session.
fn is_write_moving(region: &RegionState, command: &Command) -> bool {
    let migration = migration_of(region, &command.key);
    !command.op.is_of_shard() && migration.is_some_and(|migration| migration.phase != Phase::Alone || ends(&command.op))
}

/// Whether an operation ends a session on purpose.
fn ends(op: &Op) -> bool {
    match op {
        Op::Exec { steps, .. } => steps.iter().any(|(_, op)| ends(op)),
        op => op.deletes(),
    }
}

/// Runs two kinds of items at the same time, each kind together, and puts the results back in order.
async fn apart<I, O, A, B>(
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
