//! The propose stage runs at the leader of a shard. It queues writes for the log, and answers reads. If there are other regions, it
//! leaves the sessions that they order to [`routing`](crate::routing).

pub(crate) mod forwarded;
mod immediate;
mod reads;
mod reused_ids;
mod settled_requests;
pub mod turns;

use super::route::request_ids::RequestIds;
use crate::{
    host::Host,
    routing::{
        Deadline, ForwardScope, LeaderView, SessionRouter, local_writes,
        writes::{Writes, is_redirect},
    },
    shards::Shard,
};
use forwarded::Batcher;
use futures::future::{BoxFuture, Either, FutureExt, ready};
use reused_ids::{note_writers, reused_ids};
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{
    Command, Key, Outcome, Refusal,
    request_routing::{Findings, WriteStep, ordered_prefix, plan_write},
};
use std::sync::Arc;
use turns::Turns;

type Writing = BoxFuture<'static, Result<Vec<Outcome>, WriteError>>;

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
        deadline: Deadline,
    ) -> impl Future<Output = Result<Vec<Outcome>, WriteError>> + Send + use<> {
        match self.host.router() {
            Ok(None) => {
                let region = self.host.region();
                Either::Left(held.write(&region, held.name_held_saves(&region, batch, deadline)))
            }
            Ok(Some(router)) if scope == ForwardScope::Immediate => {
                Either::Right(self.write_immediate(router, held, batch, deadline))
            }
            Ok(Some(router)) => Either::Right(self.write_routed(router, held, scope, batch, deadline)),
            Err(error) => Either::Right(ready(Err(error)).boxed()),
        }
    }

    fn write_routed(
        self: &Arc<Self>,
        router: &Arc<SessionRouter>,
        held: &Arc<Shard>,
        scope: ForwardScope,
        batch: WriteBatch,
        deadline: Deadline,
    ) -> Writing {
        note_writers(router, held, scope, &batch);
        // Before an id is given to the sender, which does not know that its call was held.
        let batch = match scope.caller() {
            Some(_) => held.name_held_saves(&self.host.region(), batch, deadline),
            None => batch,
        };
        if !router.is_too_early(held, &batch) && reused_ids(router, held, scope, &batch).is_none() {
            return self.write_now(router, held, scope, batch, deadline);
        }
        let (leader, router, held) = (self.clone(), router.clone(), held.clone());
        Box::pin(async move {
            router.until_in_time(&held, &batch).await;
            match reused_ids(&router, &held, scope, &batch) {
                Some((caller, ids)) => {
                    leader.write_reusing(&router, &held, caller, (&batch.commands(), ids), deadline).await
                }
                None => leader.write_now(&router, &held, scope, batch, deadline).await,
            }
        })
    }

    fn write_now(
        self: &Arc<Self>,
        router: &Arc<SessionRouter>,
        held: &Arc<Shard>,
        scope: ForwardScope,
        batch: WriteBatch,
        deadline: Deadline,
    ) -> Writing {
        let may_forward = scope == ForwardScope::World;
        if let Err(error) = check(router, held, &batch) {
            return ready(Err(error)).boxed();
        }
        if let Some(outcomes) = may_forward.then(|| slot_moved_outcomes(held, &batch)).flatten() {
            return ready(Ok(outcomes)).boxed();
        }
        let is_local = !may_forward || is_all_local(router, held, &batch, deadline);
        let queued = is_local.then(|| local_writes::write(router, held, batch.clone(), scope.caller(), deadline));
        if is_local && may_forward {
            batch.keys().iter().for_each(|key| self.note_use(held, key));
        }
        let (leader, router, held) = (self.clone(), router.clone(), held.clone());
        Box::pin(async move {
            let writes = || Writes::new(&router, &held, deadline, batch.commands().to_vec());
            let writes = match queued {
                None => writes(),
                Some(queued) => {
                    let mut outcomes = queued.await?;
                    if batch.begins_move() {
                        // Answers that nobody will ask for again hold a key in place until they are forgotten.
                        if outcomes == [Outcome::Refused(Refusal::Busy)] {
                            Box::pin(leader.settle(&held, batch.keys())).await?;
                            outcomes =
                                local_writes::write(&router, &held, batch.clone(), scope.caller(), deadline).await?;
                        }
                        router.start_move_commits(&held);
                    }
                    if !may_forward || !outcomes.iter().any(is_redirect) {
                        return Ok(outcomes);
                    }
                    writes().after(outcomes)
                }
            };
            let outcomes = Box::pin(writes.run()).await?;
            router.still_answers(&held, batch.keys()).await.map(|()| outcomes)
        })
    }

    /// Counts a use of a session by a client of this region.
    fn note_use(&self, held: &Shard, key: &Key) {
        if let Some(router) = self.host.router.get() {
            router.note_use(|| self.host.now_ms(), held, router.here, key);
        }
    }
}

/// Checks that a migration's phase and the last failover allow a batch, and that the moves which it begins could be committed.
fn check(router: &SessionRouter, held: &Shard, batch: &WriteBatch) -> Result<(), WriteError> {
    router.check_migration_phase(batch)?;
    if let Some(home) = router.uncovered(held, batch.keys()).filter(|_| batch.needs_lease()) {
        return Err(WriteError::NotActing(home));
    }
    let moves = batch.begins_move().then(|| batch.commands());
    moves.iter().flat_map(|moves| moves.iter()).try_for_each(|command| {
        command.op.destination().map_or(Ok(()), |to| router.check_witnesses(held, &command.key, to))
    })
}

/// Whether a client's batch can be logged here in one entry.
fn is_all_local(router: &Arc<SessionRouter>, held: &Arc<Shard>, batch: &WriteBatch, deadline: Deadline) -> bool {
    let (Ok(view), commands) = (LeaderView::new(router, held, deadline), batch.commands()) else { return false };
    let is_served = |command| plan_write(&view, command, &Findings::default()) == WriteStep::Serve;
    commands.iter().all(is_served) && ordered_prefix(&*commands) == commands.len()
}

/// The outcomes of commands if the shard does not serve all of their slots: each is refused with the shard that does.
///
/// Nothing is logged to find that out. By the time that an entry is applied, the slot may have arrived without the
/// copy of a session that is still on its way from another region, and the shard would take that session for missing.
fn slot_moved_outcomes(held: &Shard, batch: &WriteBatch) -> Option<Vec<Outcome>> {
    held.group.machine().audit(|state| {
        let is_astray = batch.keys().iter().any(|key| !state.serves(key.slot()));
        let moved = |command: &Command| Refusal::SlotMoved { to: state.served_by(command.key.slot()) };
        is_astray.then(|| batch.commands().iter().map(moved).map(Outcome::Refused).collect())
    })
}
