//! The writes that [share](super::sharing) their first attempt.

use super::{
    ShardRouter,
    leader_wait::LeaderWait,
    sharing::{Flush, Shared},
    writes::is_deferred,
};
use crate::{
    backend::caller::Delay,
    pipeline::context::Context,
    routing::{Deadline, ForwardScope},
    rpc::local,
};
use futures::future::FutureExt;
use sojourn_consensus::shard::WriteBatch;
use sojourn_core::{Command, Op, Outcome, Refusal, ShardId, State, touch::may_touch};
use std::sync::Arc;
use tokio::time::Instant;

/// A larger value shares no batch.
const SHARED_BYTES_MAX: usize = 8 << 10;

impl ShardRouter {
    /// Only a new, small save or touch that probably needs no other region has one: nothing about it can make a whole batch fail.
    pub(super) fn lane_of_writes(&self, context: &Context, commands: &[Command]) -> Option<(ShardId, bool)> {
        let [Command { key, op, rules, .. }] = commands else { return None };
        let is_small = match op {
            Op::Set { value, get, .. } => !get && value.len() <= SHARED_BYTES_MAX,
            op => matches!(op, Op::Touch | Op::SetExpiry { .. }),
        };
        let region = self.host.agreed()?;
        let shard = region.slots.shard(key.slot());
        let is_remote = |state: &State| state.home_elsewhere(key).is_some();
        let may_share = is_small
            && context.scope == ForwardScope::World
            && context.deadline.is_open()
            && context.delay != Some(Delay::Outage)
            && !self.waiting.has(key)
            && self.host.peers.supports(local::WRITE_IMMEDIATE)
            && region.namespaces.get(&key.namespace())?.policy.ack_regions == 0
            && self.host.router().ok()?.is_none_or(|router| {
                (rules.migration_home.is_none()
                    && !rules.bypasses_migration
                    && router.has_receipts()
                    && !router.is_handing_over())
                    && !self.host.shards.get(shard).is_some_and(|held| held.group.machine().audit(is_remote))
            });
        may_share.then(|| (shard, may_touch(op)))
    }

    /// Makes one attempt, unless it would have to wait or a pause has held the batch since it `began`.
    pub(super) async fn flush_writes(
        self: Arc<Self>,
        shard: ShardId,
        began: Instant,
        mut shared: Flush<Command, Outcome>,
    ) {
        let commands: Arc<[Command]> = shared.requests().await.into();
        let (batch, mut wait) = (WriteBatch::sharing(commands.clone()), LeaderWait::new(&self, shard));
        let scope = if self.host.router.get().is_some() { ForwardScope::Immediate } else { ForwardScope::World };
        let room = self.backpressure.room(shard, &commands, &batch, true).now_or_never().and_then(Result::ok);
        let (mut outcomes, mut failed) = (Vec::new().into_iter(), None);
        if let Some(room) = room.filter(|_| !commands.is_empty() && self.host.pauses.delay_since(began).is_none()) {
            let once = |lead, deadline| self.write_once((shard, lead), scope, &batch, deadline);
            match Box::pin(wait.attempt(&self, Deadline::open(&self.host.env), Some(batch.bytes().len()), once)).await {
                Ok(written) => (outcomes, ()) = (written.into_iter(), room.served()),
                Err(_) => failed = wait.was_sent.then_some(wait),
            }
        }
        let is_final = |outcome: &Outcome| {
            !is_deferred(outcome)
                && !matches!(outcome, Outcome::Refused(Refusal::SlotMoved { .. } | Refusal::Abroad { .. }))
        };
        shared.respond(commands.iter().map(|command| match outcomes.next().filter(is_final) {
            Some(outcome) => Shared::Served(outcome),
            None => Shared::HandedBack(command.clone(), failed.clone().map(Box::new)),
        }));
    }
}
