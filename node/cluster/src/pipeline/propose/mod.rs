//! The propose stage runs at the leader of a shard. It queues writes for the log, and answers reads. If there are other regions, it
//! leaves the sessions that they order to [`routing`](crate::routing).

pub(crate) mod forwarded;
mod reads;
mod reused_ids;
mod settled_requests;
pub mod turns;

use super::route::request_ids::RequestIds;
use crate::{
    host::Host,
    routing::{ForwardScope, SessionRouter},
    rpc::request_age::RequestAge,
    shards::Shard,
};
use forwarded::Batcher;
use futures::future::{Either, ready};
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{Command, Key, Outcome, Refusal, request_routing::OrderedBy};
use std::sync::Arc;
use turns::Turns;

/// The state of the propose stage.
pub(crate) struct ShardLeader {
    host: Arc<Host>,
    request_ids: Arc<RequestIds>,
    /// Runs the requests of other nodes and regions.
    pub forwarded: Batcher,
    /// Who may change a session next of those who have to read it first.
    pub turns: Arc<Turns>,
}

impl ShardLeader {
    pub fn new(host: Arc<Host>, request_ids: Arc<RequestIds>) -> Self {
        Self { host, request_ids, forwarded: Batcher::default(), turns: Arc::default() }
    }

    /// Writes here what this region orders, and forwards the rest to other regions, if `scope` allows that. A batch
    /// that belongs here as a whole is queued before this function returns its future, except during a failback or if
    /// it uses an id again for another region.
    pub fn write(
        self: &Arc<Self>,
        held: &Arc<Shard>,
        scope: ForwardScope,
        batch: WriteBatch,
    ) -> impl Future<Output = Result<Vec<Outcome>, WriteError>> + Send + use<> {
        let reused = |router: &SessionRouter, held: &Shard, batch: &WriteBatch, scope: ForwardScope| {
            let caller = scope.caller()?;
            Some((caller, router.reused_ids(held, caller, batch))).filter(|(_, ids)| !ids.is_empty())
        };
        let waits = |router: &&Arc<SessionRouter>| {
            router.is_too_early(held, &batch) || reused(router, held, &batch, scope).is_some()
        };
        let Some(router) = self.host.router.get().filter(waits) else {
            return Either::Left(self.write_now(held, scope, batch));
        };
        let (leader, router, held) = (self.clone(), router.clone(), held.clone());
        Either::Right(Box::pin(async move {
            router.until_in_time(&held, &batch).await;
            match reused(&router, &held, &batch, scope) {
                Some((caller, ids)) => leader.write_reusing(&held, caller, (batch.commands(), ids)).await,
                None => leader.write_now(&held, scope, batch).await,
            }
        }))
    }

    fn write_now(
        self: &Arc<Self>,
        held: &Arc<Shard>,
        scope: ForwardScope,
        batch: WriteBatch,
    ) -> impl Future<Output = Result<Vec<Outcome>, WriteError>> + Send + use<> {
        let age = RequestAge::new(&self.host.env);
        let is_here = |router: &SessionRouter, key: &Key| router.place(held, key) == OrderedBy::Here;
        let router = match self.host.router() {
            Ok(router) => router,
            Err(error) => return Either::Left(Either::Left(ready(Err(error)))),
        };
        if let Some(Err(error)) = router.map(|router| router.check_migration_phase(&batch)) {
            return Either::Left(Either::Left(ready(Err(error))));
        }
        let uncovered = router.filter(|_| batch.needs_lease()).and_then(|router| router.uncovered(held, batch.keys()));
        if let Some(home) = uncovered {
            return Either::Left(Either::Left(ready(Err(WriteError::NotActing(home)))));
        }
        let router = router.filter(|_| scope == ForwardScope::World);
        if let Some(outcomes) = router.and_then(|_| slot_moved_outcomes(held, &batch)) {
            return Either::Left(Either::Left(ready(Ok(outcomes))));
        }
        let Some(router) = router.filter(|router| !batch.keys().iter().all(|key| is_here(router, key))) else {
            if let Err(error) = self.check_moves(held, &batch) {
                return Either::Left(Either::Left(ready(Err(error))));
            }
            let written = match self.host.router.get().filter(|router| router.is_coordinated(&batch)) {
                Some(router) => Either::Left(router.write_coordinated(held, batch.clone(), scope.caller())),
                None => Either::Right(held.write(&self.host.region(), batch.clone())),
            };
            if scope == ForwardScope::World {
                batch.keys().iter().for_each(|key| self.note_use(held, key));
            }
            let (leader, held) = (self.clone(), held.clone());
            return Either::Left(Either::Right(async move {
                leader.as_ordered(&held, scope, batch, written.await?, &age).await
            }));
        };
        let (router, held) = (router.clone(), held.clone());
        Either::Right(Box::pin(async move {
            let written = router.write(&held, batch.commands(), &age).await?;
            router.still_answers(&held, batch.keys()).await.map(|()| written)
        }))
    }

    /// Checks that the moves which a batch begins could be committed.
    fn check_moves(&self, held: &Shard, batch: &WriteBatch) -> Result<(), WriteError> {
        let Some(router) = self.host.router.get().filter(|_| batch.begins_move()) else { return Ok(()) };
        batch.keys().iter().try_for_each(|key| router.check_witnesses(held, key))
    }

    /// Completes writes that were proposed here. If a session had moved to another region by then, its command is
    /// repeated there. If a session could not be released because answers may still be asked for again, those that
    /// are no longer needed are forgotten first, and the release is tried once more.
    async fn as_ordered(
        &self,
        held: &Arc<Shard>,
        scope: ForwardScope,
        batch: WriteBatch,
        mut outcomes: Vec<Outcome>,
        age: &RequestAge,
    ) -> Result<Vec<Outcome>, WriteError> {
        if let [Outcome::Refused(Refusal::Busy)] = outcomes[..]
            && batch.begins_move()
        {
            Box::pin(self.settle(held, batch.keys())).await?;
            outcomes = match self.host.router.get().filter(|router| router.is_coordinated(&batch)) {
                Some(router) => router.write_coordinated(held, batch.clone(), scope.caller()).await?,
                None => Box::pin(held.write(&self.host.region(), batch.clone())).await?,
            };
        }
        if let Some(router) = self.host.router.get().filter(|_| batch.begins_move()) {
            router.start_move_commits(held);
        }
        let Some(router) = self.host.router.get().filter(|_| scope == ForwardScope::World) else { return Ok(outcomes) };
        let is_elsewhere =
            |outcome: &Outcome| matches!(outcome, Outcome::Refused(Refusal::Elsewhere { .. } | Refusal::Fenced { .. }));
        if !outcomes.iter().any(is_elsewhere) {
            return Ok(outcomes);
        }
        for (outcome, command) in outcomes.iter_mut().zip(batch.commands()) {
            if let Outcome::Refused(refusal @ (Refusal::Elsewhere { .. } | Refusal::Fenced { .. })) = outcome {
                *outcome = Box::pin(router.follow_up(held, refusal.clone(), command, age)).await?;
            }
        }
        Box::pin(router.still_answers(held, batch.keys())).await.map(|()| outcomes)
    }

    /// Counts a use of a session by a client of this region.
    fn note_use(&self, held: &Shard, key: &Key) {
        if let Some(router) = self.host.router.get() {
            router.note_use(|| self.host.now_ms(), held, router.here, key);
        }
    }
}

/// The outcomes of commands if the shard does not serve all of their slots: each is refused with the shard that does.
///
/// Nothing is logged to find that out. By the time that an entry is applied, the slot may have arrived without the
/// copy of a session that is still on its way from another region, and the shard would take that session for missing.
fn slot_moved_outcomes(held: &Shard, batch: &WriteBatch) -> Option<Vec<Outcome>> {
    held.group.machine().audit(|state| {
        let is_astray = batch.keys().iter().any(|key| !state.serves(key.slot()));
        let moved = |command: Command| Refusal::SlotMoved { to: state.served_by(command.key.slot()) };
        is_astray.then(|| batch.commands().into_iter().map(moved).map(Outcome::Refused).collect())
    })
}
