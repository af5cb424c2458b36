//! Decides what the next attempt of writes sends, and to which shard.
//!
//! A node routes by the slot table as it knows it. That may be old, and it does not show a slot that is being moved. The shards know
//! better: one that does not serve a slot changes nothing, and names the other shard as long as it can.

use super::{ShardRouter, backpressure::Room, part::Part};
use crate::{
    backend::{Unavailable, caller::Delay},
    pipeline::late_saves::name_sessions,
    routing::ForwardScope,
};
use sojourn_consensus::shard::{FRAGMENTS_SINCE, WriteBatch};
use sojourn_core::{Command, ShardId};
use std::sync::Arc;

/// The most that is written in one step, unless it moves whole sessions. A log with the usual segments has room for such an
/// entry even without fragments.
const WRITTEN_AT_ONCE_MIB_MAX: usize = 24;

/// The commands of the next attempt, with room for them in their shard.
pub(super) struct Planned<'a> {
    pub batch: WriteBatch,
    pub room: Room<'a>,
}

impl ShardRouter {
    /// Encodes the part's first `count` commands, or all, and waits for room. Saves that have waited by then name their sessions.
    pub(super) async fn plan_writes<'a, 'p>(
        &'a self,
        part: &mut Part<Command>,
        scope: ForwardScope,
        count: Option<usize>,
        planned: &'p mut Option<Planned<'a>>,
    ) -> Result<&'p Planned<'a>, Unavailable> {
        let encode = |commands: &Arc<[Command]>| {
            WriteBatch::sharing(count.map_or_else(|| commands.clone(), |count| commands[..count].into()))
        };
        let mut plan = match planned.take() {
            Some(plan) => plan,
            None => {
                let batch = encode(&part.requests);
                let (commands, is_windowed) =
                    (batch.commands(), part.context.caller.is_some() && self.needs_no_other_region(scope, part));
                self.check_size(&commands, &batch)?;
                let room = self.backpressure.room(part.shard, &commands, &batch, is_windowed).await?;
                if room.has_waited {
                    part.context.note_waiting(Delay::Queue);
                }
                Planned { batch, room }
            }
        };
        part.context.check_pauses(&self.host);
        if part.context.caller.is_some()
            && part.context.delay.is_some()
            && !std::mem::replace(&mut part.history.is_named, true)
        {
            let mut commands = part.requests.to_vec();
            commands.iter_mut().for_each(|command| name_sessions(&self.host, &part.context, command, |_| None));
            part.requests = commands.into();
            plan.batch = encode(&part.requests);
        }
        Ok(planned.insert(plan))
    }

    /// Only such writes count against a namespace's window, which has to follow the local log.
    fn needs_no_other_region(&self, scope: ForwardScope, part: &Part<Command>) -> bool {
        let needs_no_ack = |command: &Command| {
            self.host.region().namespaces.get(&command.key.namespace()).is_some_and(|it| it.policy.ack_regions == 0)
        };
        self.host.router.get().is_none()
            || scope == ForwardScope::Immediate && part.requests.first().is_some_and(needs_no_ack)
    }

    pub(super) fn check_size(&self, commands: &[Command], batch: &WriteBatch) -> Result<(), Unavailable> {
        let is_limited = || {
            self.host.written().now() < FRAGMENTS_SINCE || !commands.iter().all(|command| command.op.moves_sessions())
        };
        if batch.bytes().len() > WRITTEN_AT_ONCE_MIB_MAX << 20 && is_limited() {
            let text =
                format!("a single write to a shard cannot exceed {WRITTEN_AT_ONCE_MIB_MAX} MiB; split the write");
            return Err(Unavailable::Refused(text));
        }
        Ok(())
    }

    /// Whether the sessions of a command are in several shards. Each region divides the slots in its own way, so what
    /// another region sends as a command for one shard may concern several here.
    pub(super) fn is_apart(&self, command: &Command) -> bool {
        command.op.may_span_keys() && self.next_shard(command, None).is_none()
    }

    /// The shard that was `named` by the one that refused, or else the one in the slot table. `None` if the sessions of the command are
    /// in several shards by now.
    pub(super) fn next_shard(&self, command: &Command, named: Option<ShardId>) -> Option<ShardId> {
        let (region, keys, slot) = (self.host.region(), command.keys(), command.key.slot());
        let shard = region.slots.shard(slot);
        if keys.iter().all(|key| key.slot() == slot) {
            return Some(named.unwrap_or(shard));
        }
        keys.iter().all(|key| region.slots.shard(key.slot()) == shard).then_some(shard)
    }
}
