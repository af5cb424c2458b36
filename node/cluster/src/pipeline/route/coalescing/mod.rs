//! Sends the single requests of many connections to a shard's leader as one batch. They then share routing, timers, locks and a
//! message, as the requests of a pipeline do.
//!
//! A request that would delay the others leaves the batch and goes alone. For reads the leader finds that out. Whether a write has
//! to recall another region's lease is known only after it is applied, so writes share a batch only without other regions.

mod queues;

use super::{Report, ShardRouter, backpressure::COMMANDS_UNDER_WAY_MAX, one_each, request_ids::Ticket};
use crate::{
    backend::{Read, Results, Unavailable, admit::scheduler::Occupancy},
    routing::ForwardScope,
    rpc::{local, request_age::RequestAge},
};
use queues::{Batch, Callers, Queues};
use sojourn_consensus::{
    shard::WriteBatch,
    trace::{Reason, waiting},
};
use sojourn_core::{Answer, Command, Op, Outcome, Query, Refusal, ShardId, touch::may_touch};
use std::{iter::repeat, sync::Arc};

/// A larger value goes alone.
const VALUE_BYTES_MAX: usize = 8 << 10;

/// A shard, and whether the writes may be mere touches. Those would be logged in a batch with others.
type WriteLane = (ShardId, bool);

#[derive(Default)]
pub(super) struct Coalescer {
    reads: Queues<ShardId, Query, Result<Answer, Unavailable>>,
    writes: Queues<WriteLane, Command, Written>,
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
        let in_flight = self.coalescer.reads.enter();
        if let [Read { shard: None, query: query @ (Query::Get { key, .. } | Query::GetSince { key, .. }) }] =
            &reads[..]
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
        let Some(lane @ (shard, _)) = in_flight.should_join().then(|| self.lane_of(&commands)).flatten() else {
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

    /// Only small saves and touches have one: nothing about one of them can make a whole batch fail.
    fn lane_of(&self, commands: &[Command]) -> Option<WriteLane> {
        let [Command { key, op, .. }] = commands else { return None };
        let is_small = match op {
            Op::Set { value, get, .. } => !get && value.len() <= VALUE_BYTES_MAX,
            op => matches!(op, Op::Touch | Op::SetExpiry { .. }),
        };
        if !is_small || !matches!(self.host.router(), Ok(None)) || !self.host.peers.supports(local::WRITE_IMMEDIATE) {
            return None;
        }
        let region = self.host.agreed()?;
        let is_local = region.namespaces.get(&key.namespace())?.policy.ack_regions == 0;
        is_local.then(|| (region.slots.shard(key.slot()), may_touch(op)))
    }

    async fn run_writes(self: Arc<Self>, (shard, _): WriteLane, (mut commands, callers): Batch<Command, Written>) {
        let open = Arc::new((self.request_ids.name(shard, &mut commands), RequestAge::new(&self.host.env)));
        let mut outcomes = match self.write_for(&callers, shard, &commands, &open.1).await {
            Ok((sent, outcomes)) => sent.into_iter().zip(outcomes).peekable(),
            Err(error) => return callers.respond(repeat(error).map(|error| Some(Written::Final(Err(error))))),
        };
        callers.respond(commands.into_iter().enumerate().map(|(position, command)| {
            Some(match outcomes.next_if(|(sent, _)| *sent == position)?.1 {
                Outcome::Refused(Refusal::SlotMoved { .. }) => Written::SlotMoved(Box::new(command), open.clone()),
                outcome => Written::Final(Ok(outcome)),
            })
        }));
    }

    /// Each attempt leaves out the commands whose callers have given up: they may have written something newer through another
    /// node. Returns the positions of the others, and their outcomes.
    async fn write_for(
        &self,
        callers: &Callers<Written>,
        shard: ShardId,
        commands: &[Command],
        age: &RequestAge,
    ) -> Result<(Vec<usize>, Vec<Outcome>), Unavailable> {
        let (all, pace) = (&WriteBatch::new(commands), self.backpressure.of(shard));
        let window = self.backpressure.occupy(shard, commands, all.bytes().len());
        let room = waiting(Reason::Room, pace.room(all.count(), all.bytes().len())).await;
        let _room = room.ok_or(Unavailable::Overloaded { requests_max: COMMANDS_UNDER_WAY_MAX.into() })?;
        let once = |lead| async move {
            let sent = callers.waiting();
            let batch = match sent.len() {
                0 => return Ok((sent, Vec::new())),
                count if count == commands.len() => all,
                _ => &WriteBatch::new(&Vec::from_iter(sent.iter().map(|position| commands[*position].clone()))),
            };
            self.write_once(shard, lead, (ForwardScope::World, batch)).await.map(|outcomes| (sent, outcomes))
        };
        let written = self.retry_at_leader(shard, (Some(age), all.bytes().len()), once).await?;
        window.into_iter().for_each(Occupancy::served);
        Ok(written)
    }
}
