//! Takes the requests that need a [`Mover`] to the node that serves their sessions, and retries them while that changes.

use super::{MigrationRouter, apart};
use crate::{
    backend::{
        RETRY_AFTER_MS, Results, Unavailable,
        moving::{FENCED_MIGRATION_SINCE, Mover, MovingAnswer, MovingRequest, migration_of},
        only,
    },
    pipeline::context::Context,
    pipeline::route::leader_cache::KnownLeader,
    routing::{ForwardScope, reads::as_asked},
    rpc::{Deadline, Handlers, Responder, STARTING, encoding::Raw, forwarding::WireResult, local},
};
use bytes::Bytes;
use futures::future::{join, join_all};
use sojourn_consensus::{
    shard::WriteError,
    trace::{Reason, waiting},
};
use sojourn_core::{
    Answer, Command, Key, Outcome, Query, RegionId, ShardId,
    migration::{Migration, Phase, named_sessions},
    region::RegionState,
};
use sojourn_storage::env::spawn;
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// How long the leader of a shard may take for requests that also concern another store.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a request waits for a phase change, a handover or a new leader: a little less than it may take.
pub(super) const WAIT_MAX: Duration = Duration::from_millis(4_500);

/// The same for one from another region, which asks again by itself.
const WAIT_FOR_OTHERS_MAX: Duration = Duration::from_millis(500);

/// The pause before it is tried again.
const PAUSE: Duration = Duration::from_millis(20);

/// Where a request is served.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    /// At the leader of this shard.
    Here(ShardId),
    /// In this other region. It belongs to the given shard here.
    Away(ShardId, RegionId),
    /// Nowhere at present: this home region has no primary.
    Nobody(RegionId),
}

impl Place {
    /// The other region that serves the request, if any; the home region if none does.
    fn primary(self) -> Option<RegionId> {
        match self {
            Self::Here(_) => None,
            Self::Away(_, region) | Self::Nobody(region) => Some(region),
        }
    }
}

impl MigrationRouter {
    /// Sends a client's write from the leader of its shard to the `primary` of the region whose old store has the session.
    ///
    /// # Errors
    /// This node no longer leads, or that region cannot carry it out.
    pub async fn forward_migrating(&self, primary: RegionId, command: Command) -> Result<Outcome, Unavailable> {
        let shard = self.host.region().slots.shard(command.key.slot());
        match only(self.forward_writes(shard, primary, vec![MovingRequest::Write(Box::new(command))]).await)? {
            MovingAnswer::Written(outcome) => Ok(outcome),
            MovingAnswer::Read(_) => Err(Unavailable::Loading),
        }
    }
}

/// With several old stores, the mover chooses the region. This tells it that another one has chosen, so that no write goes in circles.
fn mark_as_forwarded(region: &RegionState, request: &mut MovingRequest) {
    if let MovingRequest::Write(command) = request
        && migration_of(region, &command.key).is_some_and(Migration::has_several_stores)
    {
        command.rules.migration_home = Some(region.region);
    }
}

/// The error for a request that waits no longer.
pub(super) fn given_up(error: Unavailable, scope: ForwardScope) -> Unavailable {
    if error != Unavailable::POSTPONED || scope != ForwardScope::World {
        return error;
    }
    let reason = "the namespace's store migration is changing its phase or its primary".to_owned();
    Unavailable::OldStore { reason, retry_after_ms: RETRY_AFTER_MS }
}

impl MigrationRouter {
    /// Has requests served where their sessions are: in the primary of the migration's home region, at the leader of the shard.
    pub(super) async fn serve_moving(
        &self,
        &Context { scope, deadline, .. }: &Context,
        mut requests: Vec<MovingRequest>,
    ) -> Results<MovingAnswer> {
        let began = Instant::now();
        let slots = &self.host.region().slots;
        // Open until this returns, so that the shards remember their answers as long as a request may be repeated.
        let _tickets = Vec::from_iter(requests.iter_mut().filter_map(|request| match request {
            MovingRequest::Write(command) => {
                Some(self.route.request_ids.name(slots.shard(command.key.slot()), [&mut **command]))
            }
            MovingRequest::Read(_) => None,
        }));
        if scope != ForwardScope::World {
            requests.iter_mut().for_each(|request| mark_as_forwarded(&self.host.region(), request));
        }
        let wait_max = if scope == ForwardScope::World { WAIT_MAX } else { WAIT_FOR_OTHERS_MAX };
        let mut results: Results<MovingAnswer> = vec![Err(Unavailable::POSTPONED); requests.len()];
        let mut tried_in = vec![None; requests.len()];
        loop {
            let (region, mut places) = (self.host.region(), BTreeMap::<Place, Vec<usize>>::new());
            for (at, (request, result)) in requests.iter().zip(&results).enumerate() {
                let place = self.place_of(&region, request);
                // Another region would not know whether the first attempt was applied.
                let is_retried = matches!(result, Err(Unavailable::NoLeader { .. })) && place.primary() == tried_in[at];
                if is_retried || *result == Err(Unavailable::POSTPONED) {
                    places.entry(place).or_default().push(at);
                    tried_in[at] = place.primary();
                }
            }
            if places.is_empty() || began.elapsed() >= wait_max || !deadline.allows_write(&self.host.env) {
                return results.into_iter().map(|result| result.map_err(|error| given_up(error, scope))).collect();
            }
            let attempts = places.iter().map(|(place, part)| {
                self.serve_at(*place, (scope, began, deadline), part.iter().map(|at| requests[*at].clone()).collect())
            });
            let (answers, mut is_over) = (join_all(attempts).await.into_iter().flatten(), true);
            for (at, answer) in places.into_values().flatten().zip(answers) {
                is_over &= !matches!(answer, Err(Unavailable::NoLeader { .. } | Unavailable::Overloaded { .. }));
                if answer != Err(Unavailable::POSTPONED) {
                    results[at] = answer;
                }
            }
            if !is_over {
                sleep(PAUSE).await;
            }
        }
    }

    fn leads(&self, shard: ShardId) -> bool {
        self.route.own_lead(shard).is_some_and(|lead| lead.node == self.host.options.node)
    }

    pub(super) fn mover(&self) -> Option<Arc<dyn Mover>> {
        self.mover.get().and_then(Weak::upgrade)
    }

    fn place_of(&self, region: &RegionState, request: &MovingRequest) -> Place {
        let shard = region.slots.shard(request.key().map(Key::slot).unwrap_or_default());
        let only_home = |key| migration_of(region, key).filter(|it| !it.has_several_stores()).map(|it| it.region);
        let migrating = request.key().and_then(|key| Some((key, only_home(key)?)));
        let Some((key, home)) = migrating else { return Place::Here(shard) };
        match self.host.primary_region(home, key) {
            Some(primary) if primary == region.region => Place::Here(shard),
            Some(primary) => Place::Away(shard, primary),
            None => Place::Nobody(home),
        }
    }

    /// One attempt, with a result for each request.
    async fn serve_at(
        &self,
        place: Place,
        (scope, began, deadline): (ForwardScope, Instant, Deadline),
        requests: Vec<MovingRequest>,
    ) -> Results<MovingAnswer> {
        let is_write = matches!(requests.first(), Some(MovingRequest::Write(_)));
        let error = match place {
            // One of the two regions has yet to hear of a handover.
            Place::Away(..) if scope != ForwardScope::World => Unavailable::POSTPONED,
            Place::Away(_, region) if !is_write || self.host.written().now() < FENCED_MIGRATION_SINCE => {
                return self.serve_abroad(region, requests, deadline).await;
            }
            // The leader forwards writes, so that it knows which of its replicas are outdated.
            Place::Here(shard) | Place::Away(shard, _) => {
                let once = |lead, _| self.serve_once(shard, lead, &requests);
                match self.route.at_leader(shard, deadline, Some(0), once).await {
                    Ok(served) if served.len() == requests.len() => return served.into_iter().map(|it| it.0).collect(),
                    Ok(_) => Unavailable::Loading,
                    Err(error) => error,
                }
            }
            Place::Nobody(home) => match self.host.router.get() {
                Some(router) if router.pause_for_failback(home, began).await => Unavailable::POSTPONED,
                Some(_) | None => Unavailable::not_acting(home, self.host.world().as_deref()),
            },
        };
        vec![Err(error); requests.len()]
    }

    /// Writes go together, so that those of one session keep their order.
    async fn serve_abroad(
        &self,
        at: RegionId,
        requests: Vec<MovingRequest>,
        deadline: Deadline,
    ) -> Results<MovingAnswer> {
        let Ok(regions) = self.host.remote() else { return vec![Err(Unavailable::Loading); requests.len()] };
        let (mut commands, mut queries) = (Vec::new(), Vec::new());
        for request in requests {
            match request {
                MovingRequest::Write(command) => commands.push(*command),
                MovingRequest::Read(query) => queries.push(*query),
            }
        }
        let read = |query: Query| async move {
            let (Query::Get { key, projection } | Query::GetSince { key, projection, .. }) = &query else {
                return Ok(MovingAnswer::Read(Answer::Elsewhere(at)));
            };
            let answer = regions.read_migrating(at, key.clone(), projection.clone(), deadline).await?;
            as_asked(&query, answer).map(MovingAnswer::Read).map_err(|_| Unavailable::POSTPONED)
        };
        // A call has only one of the two kinds.
        let (written, read) =
            join(regions.write_migrating(at, commands, deadline), join_all(queries.into_iter().map(read))).await;
        written.into_iter().map(|outcome| outcome.map(MovingAnswer::Written)).chain(read).collect()
    }

    async fn serve_once(
        &self,
        shard: ShardId,
        lead: KnownLeader,
        requests: &[MovingRequest],
    ) -> Result<Vec<WireResult<MovingAnswer>>, WriteError> {
        if lead.node == self.host.options.node {
            return self.serve_here(shard, requests.to_vec()).await;
        }
        self.route.forward(local::MOVING, (shard, lead), &(shard, requests.to_vec()), ANSWER_TIMEOUT).await
    }

    async fn serve_here(
        &self,
        shard: ShardId,
        requests: Vec<MovingRequest>,
    ) -> Result<Vec<WireResult<MovingAnswer>>, WriteError> {
        let mover = self.mover().filter(|_| self.leads(shard)).ok_or(WriteError::NotLeader)?;
        let region = self.host.region();
        let place = |request: &MovingRequest| self.place_of(&region, request);
        let away = requests.iter().find_map(|request| match (request, place(request)) {
            (MovingRequest::Write(_), away @ Place::Away(_, primary)) => Some((away, primary)),
            _other => None,
        });
        // The mover postpones whatever is for yet another region. What it asks of this one is noted by itself.
        let here = |requests| waiting(Reason::OldStore, mover.serve(requests));
        let served = match away {
            Some((away, primary)) => {
                let is_away = |request: &MovingRequest| place(request) == away;
                apart(requests, is_away, |requests| self.forward_writes(shard, primary, requests), here).await
            }
            None => here(requests).await,
        };
        Ok(served.into_iter().map(WireResult).collect())
    }

    /// Sends writes from the leader of their shard to the `primary`, as the propose stage does with all others.
    async fn forward_writes(
        &self,
        shard: ShardId,
        primary: RegionId,
        requests: Vec<MovingRequest>,
    ) -> Results<MovingAnswer> {
        let keys = Vec::from_iter(requests.iter().flat_map(|request| match request {
            MovingRequest::Write(command) => named_sessions(command),
            MovingRequest::Read(_) => Vec::new(),
        }));
        // After a pause longer than the lease, their clients have given up and gone on elsewhere.
        let Some(held) = self.host.shards.get(shard).filter(|held| held.group.machine().vouches(&self.host.leases))
        else {
            return vec![Err(Unavailable::POSTPONED); requests.len()];
        };
        let served = self.serve_abroad(primary, requests, Deadline::of_attempt(&self.host.env)).await;
        if let Some(copies) = held.updated_staleness() {
            keys.iter().for_each(|key| copies.note_remote_write(key, primary, false));
        }
        // Another leader's replicas may answer without them.
        let region = self.host.region();
        let reads_replicas =
            keys.iter().any(|key| migration_of(&region, key).is_none_or(|it| it.phase >= Phase::Switched));
        if reads_replicas
            && !(held.reads.confirm().await && keys.iter().all(|key| held.group.machine().serves(key.slot())))
        {
            return vec![Err(Unavailable::NoLeader { shard: shard.0, retry_after_ms: RETRY_AFTER_MS }); served.len()];
        }
        served
    }

    pub(crate) fn serve(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.on(local::MOVER, self, Self::handle_mover);
        handlers.on(local::MOVING, self, |router, (shard, requests), reply| {
            let (router, served) = (router.clone(), reply.raw.served("old store"));
            drop(spawn(served.run(async move { reply.send(&router.serve_here(shard, requests).await) })));
        });
    }

    pub(crate) fn handle_mover(self: &Arc<Self>, question: Bytes, reply: Responder<Raw>) {
        match self.mover() {
            Some(mover) => reply.spawn(async move { Ok(mover.answer(question).await.into()) }),
            None => reply.refuse(STARTING),
        }
    }
}
