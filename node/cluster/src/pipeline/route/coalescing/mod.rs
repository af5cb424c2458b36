//! Sends the single requests of many connections to a shard's leader as one batch. They then share routing, timers, locks and a
//! message, as the requests of a pipeline do.
//!
//! A request that would delay the others leaves the batch and goes alone. The leader finds that out, as it does for a pipeline.
//!
//! With other regions, a write shares only its first attempt. It keeps its own request id, and waits through a failover by itself.
//! Their lookups join the batches of reads here. They cross the WAN one by one, so that a slow one never delays another's answer.

mod queues;

use super::{
    Report, ShardRouter, backpressure::COMMANDS_UNDER_WAY_MAX, one_each, parts::is_final, request_ids::Ticket,
};
use crate::{
    backend::{RETRY_AFTER_MS, Read, Results, Unavailable, admit::scheduler::Occupancy},
    routing::ForwardScope,
    rpc::{Deadline, local, request_age::RequestAge},
};
use queues::{Batch, Callers, Queues};
use sojourn_consensus::{
    shard::WriteBatch,
    trace::{Reason, waiting},
};
use sojourn_core::{Answer, Command, Op, Outcome, Query, Refusal, ShardId, State, touch::may_touch};
use std::{iter::repeat, sync::Arc, time::Duration};

/// A larger value goes alone.
const VALUE_BYTES_MAX: usize = 8 << 10;

/// A batch has an age of its own, so an older write would be repeated for too long.
const JOINS_WITHIN: Duration = Duration::from_millis(20);

/// A shard, and whether the writes may be mere touches. Those would be logged in a batch with others.
type WriteLane = (ShardId, bool);

#[derive(Default)]
pub(super) struct Coalescer {
    reads: Queues<ShardId, Query, Result<Answer, Unavailable>>,
    writes: Queues<WriteLane, Command, Written>,
    first_attempts: Queues<WriteLane, Command, Result<Outcome, Unavailable>>,
}

enum Written {
    Final(Result<Outcome, Unavailable>),
    /// Its caller follows the slot, under the same request id.
    SlotMoved(Box<Command>, Arc<(Ticket, RequestAge)>),
}

impl ShardRouter {
    /// As [`Self::read_reporting`].
    pub async fn read_coalesced(
        self: &Arc<Self>,
        reads: Vec<Read>,
        is_atomic: bool,
        early: Report<'_, Answer>,
    ) -> Results<Answer> {
        if let Some(connection) = self.connection_after_pause() {
            return Box::pin(self.read_after_pause(&connection, reads, is_atomic, early)).await;
        }
        let in_flight = self.coalescer.reads.enter();
        if let [Read { shard: None, query }] = &reads[..]
            && let Query::Get { key, .. } | Query::GetSince { key, .. } | Query::GetLeased { key, .. } = query
            && in_flight.should_join()
            && self.host.peers.supports(local::READ_IMMEDIATE)
            && let Some(shard) = self.host.agreed().map(|region| region.slots.shard(key.slot()))
            && let Some(answer) = in_flight.join(shard, query.clone(), self, Self::run_reads).await
        {
            return vec![answer];
        }
        Box::pin(self.read_reporting(reads, is_atomic, early)).await
    }

    async fn run_reads(self: Arc<Self>, shard: ShardId, (queries, callers): Batch<Query, Result<Answer, Unavailable>>) {
        match self.read_immediate(shard, &queries).await {
            Ok(answers) => callers.respond(answers.into_iter().map(|answer| answer.map(Ok))),
            Err(error) => callers.respond(repeat(Some(Err(error)))),
        }
    }

    /// As [`Self::write_reporting`], for a client.
    pub async fn write_coalesced(
        self: &Arc<Self>,
        mut commands: Vec<Command>,
        early: Report<'_, Outcome>,
    ) -> Results<Outcome> {
        let in_flight = self.coalescer.writes.enter();
        let joins = in_flight.should_join() && matches!(self.host.router(), Ok(None));
        let Some(lane @ (shard, _)) = joins.then(|| self.lane_of(&commands)).flatten() else {
            return Box::pin(self.write_reporting(ForwardScope::World, commands, early)).await;
        };
        self.mark_delayed(&mut commands);
        match in_flight.join(lane, commands.remove(0), self, Self::run_writes).await {
            Some(Written::Final(outcome)) => vec![outcome],
            Some(Written::SlotMoved(command, open)) => {
                Box::pin(self.write_part((shard, ForwardScope::World), std::slice::from_ref(&command), &open.1)).await
            }
            None => one_each(Ok(Vec::new()), 1),
        }
    }

    /// As [`Self::write_whole`], for a client in a cluster of several regions.
    pub(super) async fn write_sharing(
        &self,
        shard: ShardId,
        commands: &[Command],
        age: &RequestAge,
    ) -> Result<Vec<Outcome>, Unavailable> {
        let (in_flight, mut was_sent) = (self.coalescer.first_attempts.enter(), false);
        if in_flight.should_join()
            && let Some(lane) = self.lane_of(commands).filter(|lane| lane.0 == shard)
            && self.may_share_attempt(shard, &commands[0], age)
            && let Some(this) = self.this.upgrade()
        {
            match in_flight.join(lane, commands[0].clone(), &this, Self::run_first_attempts).await {
                Some(outcome) => return outcome.map(|outcome| vec![outcome]),
                None => was_sent = true,
            }
        }
        Box::pin(self.write_whole(shard, ForwardScope::World, commands, age)).await.map_err(|error| match error {
            // These would say that nothing was written.
            Unavailable::DiskFull | Unavailable::Overloaded { requests_max: 1.. } if was_sent => {
                Unavailable::NoLeader { shard: shard.0, retry_after_ms: RETRY_AFTER_MS }
            }
            error => error,
        })
    }

    /// Whether a write is new, probably needs no other region, and could be repeated at any primary.
    fn may_share_attempt(&self, shard: ShardId, command: &Command, age: &RequestAge) -> bool {
        let is_remote = |state: &State| state.home_elsewhere(&command.key).is_some();
        command.rules.migration_home.is_none()
            && !command.rules.bypasses_migration
            && Deadline::current().is_none()
            && age.elapsed() < JOINS_WITHIN
            && self.host.router.get().is_some_and(|router| router.has_receipts() && !router.is_handing_over())
            && !self.host.shards.get(shard).is_some_and(|held| held.group.machine().audit(is_remote))
    }

    /// Callers that get no response go on alone.
    async fn run_first_attempts(
        self: Arc<Self>,
        (shard, _): WriteLane,
        (commands, callers): Batch<Command, Result<Outcome, Unavailable>>,
    ) {
        let age = RequestAge::new(&self.host.env);
        match self.write_for(&callers, (shard, ForwardScope::Immediate), &commands, &age).await {
            Ok(outcomes) => callers.respond(outcomes.into_iter().map(|outcome| outcome.filter(is_final).map(Ok))),
            Err(
                error @ (Unavailable::NoLeader { .. }
                | Unavailable::DiskFull
                | Unavailable::Overloaded { requests_max: 1.. }),
            ) => callers.respond(repeat(Some(Err(error)))),
            // It may concern only one of the keys.
            Err(_) => {}
        }
    }

    /// Only small saves and touches have one: nothing about one of them can make a whole batch fail.
    fn lane_of(&self, commands: &[Command]) -> Option<WriteLane> {
        let [Command { key, op, .. }] = commands else { return None };
        let is_small = match op {
            Op::Set { value, get, .. } => !get && value.len() <= VALUE_BYTES_MAX,
            op => matches!(op, Op::Touch | Op::SetExpiry { .. }),
        };
        if !is_small || !self.host.peers.supports(local::WRITE_IMMEDIATE) {
            return None;
        }
        let region = self.host.agreed()?;
        let is_local = region.namespaces.get(&key.namespace())?.policy.ack_regions == 0;
        is_local.then(|| (region.slots.shard(key.slot()), may_touch(op)))
    }

    async fn run_writes(self: Arc<Self>, (shard, _): WriteLane, (mut commands, callers): Batch<Command, Written>) {
        let open = Arc::new((self.request_ids.name(shard, &mut commands), RequestAge::new(&self.host.env)));
        let outcomes = match self.write_for(&callers, (shard, ForwardScope::World), &commands, &open.1).await {
            Ok(outcomes) => outcomes,
            Err(error) => return callers.respond(repeat(error).map(|error| Some(Written::Final(Err(error))))),
        };
        callers.respond(commands.into_iter().zip(outcomes).map(|(command, outcome)| {
            Some(match outcome? {
                Outcome::Refused(Refusal::SlotMoved { .. }) => Written::SlotMoved(Box::new(command), open.clone()),
                outcome => Written::Final(Ok(outcome)),
            })
        }));
    }

    /// Each attempt leaves out the commands whose callers have given up: they may have written something newer through another
    /// node. Those have no outcome.
    async fn write_for<A: Send>(
        &self,
        callers: &Callers<A>,
        (shard, scope): (ShardId, ForwardScope),
        commands: &[Command],
        age: &RequestAge,
    ) -> Result<Vec<Option<Outcome>>, Unavailable> {
        let (all, pace) = (&WriteBatch::new(commands), self.backpressure.of(shard));
        let window = self.backpressure.occupy(shard, commands, all.bytes().len());
        let room = waiting(Reason::Room, pace.room(all.count(), all.bytes().len())).await;
        let _room = room.ok_or(Unavailable::Overloaded { requests_max: COMMANDS_UNDER_WAY_MAX.into() })?;
        let once = |lead| async move {
            let sent = callers.waiting();
            let marked = self.batch_after_pause(scope, sent.iter().map(|position| &commands[*position]), age);
            let batch = match (sent.len(), &marked) {
                (0, _) => return Ok((sent, Vec::new())),
                (_, Some(marked)) => marked,
                (count, None) if count == commands.len() => all,
                _ => &WriteBatch::new(&Vec::from_iter(sent.iter().map(|position| commands[*position].clone()))),
            };
            self.write_once(shard, lead, (scope, batch)).await.map(|outcomes| (sent, outcomes))
        };
        let (sent, outcomes) = self.retry_at_leader(shard, (Some(age), all.bytes().len()), once).await?;
        window.into_iter().for_each(Occupancy::served);
        let mut outcomes = sent.into_iter().zip(outcomes).peekable();
        Ok((0..commands.len()).map(|position| Some(outcomes.next_if(|(sent, _)| *sent == position)?.1)).collect())
    }
}
