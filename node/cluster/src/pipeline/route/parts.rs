//! Gives each request of a batch its own result and deadline, in a cluster of several regions.
//!
//! The shard's leader first serves what needs no other region, which is mostly everything. The rest is sent in parts that share no
//! key, all at once and under the same request ids.

use super::{ShardRouter, TRY_TIMEOUT_MAX, leader_cache::KnownLeader, unanswered};
use crate::{
    backend::{Results, Unavailable, failover_wait::FailoverWait},
    routing::{ForwardScope, writes::is_redirect},
    rpc::{local, request_age::RequestAge},
};
use futures::{
    future::Either,
    stream::{FuturesUnordered, StreamExt},
};
use sojourn_core::{
    Answer, Bug, Command, Key, Outcome, Query, Refusal, ShardId, control::ControlState, request_routing::split_by_key,
};
use std::collections::BTreeMap;

/// See [`Early`](crate::backend::Early).
pub(crate) type Report<'a, T> = Option<&'a (dyn Fn(usize, Result<T, Unavailable>) + Sync)>;

/// Where requests are sent.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    router: &'a ShardRouter,
    shard: ShardId,
    age: &'a RequestAge,
}

pub(super) trait Request: Clone + Send + Sync {
    type Response: Clone + Send;

    fn keys(&self) -> Vec<&Key>;

    /// `None` for each request that was deferred.
    fn try_immediately(
        to: Target<'_>,
        all: &[Self],
    ) -> impl Future<Output = Result<Vec<Option<Self::Response>>, Unavailable>> + Send;

    fn send(to: Target<'_>, part: &[Self]) -> impl Future<Output = Results<Self::Response>> + Send;
}

impl ShardRouter {
    /// Whether the requests in a batch of this size may depend on different regions.
    pub(super) fn splits(&self, requests: usize) -> bool {
        requests > 1 && self.host.router.get().is_some() && !self.host.env.planted_bugs.has(Bug::BatchesFailTogether)
    }

    /// Whether failover is automatic, and no primary has changed since the state `before`.
    fn is_stable_since(&self, before: Option<&ControlState>) -> bool {
        self.host.world().zip(before).is_some_and(|(now, before)| {
            now.is_leased(self.host.here())
                && now.last_change_of_hands == before.last_change_of_hands
                && now.regions.values().all(|home| home.handover().is_none())
        })
    }

    /// `None` for each query that has to be sent again by itself.
    pub(super) async fn read_immediate(
        &self,
        shard: ShardId,
        all: &[Query],
    ) -> Result<Vec<Option<Answer>>, Unavailable> {
        let once = |lead: KnownLeader| async move {
            if lead.node == self.host.options.node {
                return self.tried(shard, lead, self.propose.read_immediate(shard, all, None).await);
            }
            let vote = self.host.shards.get(shard).and_then(|held| held.group.vote()).unwrap_or_default();
            self.forward(local::READ_IMMEDIATE, (shard, lead), &(shard, vote, all.to_vec()), TRY_TIMEOUT_MAX).await
        };
        let is_final = |answer: &Answer| !matches!(answer, Answer::SlotMoved { .. } | Answer::Withheld(_));
        let answers = match self.retry_at_leader(shard, (None, 0), once).await {
            Err(Unavailable::NotActing { .. }) => Vec::new(),
            answers => answers?,
        };
        Ok(answers.into_iter().map(|answer| answer.filter(is_final)).collect())
    }

    pub(super) async fn run_in_parts<R: Request>(
        &self,
        shards: Vec<ShardId>,
        requests: Vec<R>,
        early: Report<'_, R::Response>,
    ) -> Results<R::Response> {
        let (age, mut results) = (RequestAge::new(&self.host.env), Vec::from_iter(unanswered().take(requests.len())));
        let mut by_shard = BTreeMap::<ShardId, Part<R>>::new();
        for (position, (shard, request)) in shards.into_iter().zip(requests).enumerate() {
            let (positions, requests) = by_shard.entry(shard).or_default();
            positions.push(position);
            requests.push(request);
        }
        let first = |(shard, all)| Either::Left(first_pass(Target { router: self, shard, age: &age }, all));
        let (mut running, mut unreported, mut is_slow) =
            (FuturesUnordered::from_iter(by_shard.into_iter().map(first)), Vec::new(), false);
        while let Some(Progress { to, ended, deferred }) = running.next().await {
            is_slow |= !deferred.is_empty();
            running.extend(deferred.into_iter().map(|part| Either::Right(Box::pin(send(to, part)))));
            for (position, result) in ended {
                results[position] = result;
                unreported.push(position);
            }
            if let Some(early) = early.filter(|_| is_slow && !running.is_empty()) {
                unreported.drain(..).for_each(|position| early(position, results[position].clone()));
            }
        }
        results
    }
}

/// Requests with their positions in the batch.
type Part<R> = (Vec<usize>, Vec<R>);

struct Progress<'a, R: Request> {
    to: Target<'a>,
    ended: Vec<(usize, Result<R::Response, Unavailable>)>,
    deferred: Vec<Part<R>>,
}

async fn first_pass<R: Request>(to: Target<'_>, (positions, requests): Part<R>) -> Progress<'_, R> {
    let is_supported = to.router.host.peers.supports(local::WRITE_IMMEDIATE);
    let responses = if is_supported { R::try_immediately(to, &requests).await } else { Ok(Vec::new()) };
    let (mut responses, mut ended, mut rest) = (responses.map(Vec::into_iter), Vec::new(), Vec::new());
    for (position, request) in positions.into_iter().zip(requests) {
        match responses.as_mut().map(|responses| responses.next().flatten()) {
            Ok(Some(response)) => ended.push((position, Ok(response))),
            Ok(None) => rest.push((position, request)),
            Err(error) => ended.push((position, Err(error.clone()))),
        }
    }
    let parts = split_by_key(rest.iter().map(|(_, request)| request.keys()));
    Progress {
        to,
        ended,
        deferred: parts.into_iter().map(|part| part.into_iter().map(|at| rest[at].clone()).unzip()).collect(),
    }
}

async fn send<R: Request>(to: Target<'_>, (positions, requests): Part<R>) -> Progress<'_, R> {
    let results = R::send(to, &requests).await;
    Progress { to, ended: positions.into_iter().zip(results).collect(), deferred: Vec::new() }
}

/// Whether a write with this outcome of [`ForwardScope::Immediate`] need not be sent again.
pub(super) fn is_final(outcome: &Outcome) -> bool {
    !is_redirect(outcome) && !matches!(outcome, Outcome::Refused(Refusal::Deferred | Refusal::SlotMoved { .. }))
}

impl Request for Command {
    type Response = Outcome;

    fn keys(&self) -> Vec<&Key> {
        Self::keys(self)
    }

    async fn try_immediately(
        Target { router, shard, age }: Target<'_>,
        all: &[Self],
    ) -> Result<Vec<Option<Outcome>>, Unavailable> {
        if all.iter().any(|command| router.is_apart(command)) {
            return Ok(Vec::new());
        }
        let before = router.host.world();
        let outcomes = match router.write_named(shard, ForwardScope::Immediate, all, age).await {
            // The parts wait for the region to reconnect.
            Err(error) if error.may_be_partition() && router.host.connectivity().is_cut_off() => Vec::new(),
            Err(error)
                if error.may_be_partition()
                    && router.host.router.get().is_some_and(|it| it.has_receipts() && it.is_handing_over()) =>
            {
                Vec::new()
            }
            Err(Unavailable::NotActing { .. }) if router.host.router.get().is_some_and(|it| it.has_receipts()) => {
                Vec::new()
            }
            // The same primary recognises their request ids.
            Err(Unavailable::NotActing { .. } | Unavailable::NotCopied { .. })
                if router.is_stable_since(before.as_deref()) =>
            {
                Vec::new()
            }
            outcomes => outcomes?,
        };
        Ok(outcomes.into_iter().map(|outcome| Some(outcome).filter(is_final)).collect())
    }

    async fn send(Target { router, shard, age }: Target<'_>, part: &[Self]) -> Results<Outcome> {
        let results = router.write_part((shard, ForwardScope::World), part, age).await;
        // The first pass may have failed in doubt. Only Redis clients repeat a write without its request id.
        let has_no_id = FailoverWait::current().is_some();
        let of_part = |error: Unavailable| if has_no_id { error.after_attempt() } else { error }.of_part();
        results.into_iter().map(|result| result.map_err(of_part)).collect()
    }
}

impl Request for Query {
    type Response = Answer;

    fn keys(&self) -> Vec<&Key> {
        Vec::from_iter(self.key())
    }

    async fn try_immediately(
        Target { router, shard, .. }: Target<'_>,
        all: &[Self],
    ) -> Result<Vec<Option<Answer>>, Unavailable> {
        router.read_immediate(shard, all).await
    }

    async fn send(Target { router, shard, .. }: Target<'_>, part: &[Self]) -> Results<Answer> {
        router.read_batch(shard, part).await
    }
}
