//! Gives an id that is used again its home in the client's region. The primary of its tombstone moves that there instead of applying
//! the forwarded write, and the sender then applies it itself.
//!
//! If the tombstone cannot move at the moment, the session is created where it is, unless residency forbids that.

use super::{ForwardScope, SessionRouter, areas::Target, colocation::Moved};
use crate::region::{node::Inner, shards::Shard};
use futures::future::try_join_all;
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{Command, Key, Life, Op, Outcome, Refusal, RegionId};
use std::{collections::BTreeSet, sync::Arc};

impl SessionRouter {
    /// The ids that a batch from region `caller` would use again.
    pub(super) fn reused_ids(&self, held: &Shard, caller: RegionId, batch: &WriteBatch) -> BTreeSet<Key> {
        let (Ok(now), sessions) = (held.proposer.lead(), held.group.machine()) else { return BTreeSet::new() };
        let has_ended = |key: &Key| sessions.record(key).is_some_and(|record| !record.is_live(now));
        if !batch.keys().iter().any(has_ended) {
            return BTreeSet::new();
        }
        let commands = batch.commands();
        let mut reused: BTreeSet<Key> = sessions
            .audit(|state| commands.iter().flat_map(|command| state.reused_ids(command, now)).cloned().collect());
        reused.retain(|key| self.moves_keys(key) && self.acting(caller, key) == Some(caller));
        reused
    }

    /// Where a command is written that must not be sent to `region`, its key's primary in another area: here, if the id has ended.
    pub(super) async fn reuse_from_abroad(
        &self,
        held: &Shard,
        command: &Command,
        region: RegionId,
    ) -> Result<Target, WriteError> {
        let (key, mut starts_session) = (&command.key, false);
        command.op.each_step(key, &mut |of, op| starts_session |= of == key && op.starts_session());
        let refused = Target::Refused(Refusal::Abroad { region });
        if !starts_session || !self.moves_keys(key) || self.acting(self.here, key) != Some(self.here) {
            return Ok(refused);
        }
        match self.begin_move(key, region, Op::MoveTombstone { to: self.here }).await? {
            Outcome::Refused(Refusal::Busy) => Ok(Target::Refused(Refusal::InUse { region })),
            Outcome::Refused(_) => Ok(refused),
            _moved => match self.arrive(held, key, self.here, None).await? {
                Moved::To(region, _) if region == self.here => Ok(Target::At(region)),
                _taken_again => Ok(refused),
            },
        }
    }
}

impl Inner {
    /// Moves the tombstones of `reused` ids to region `caller`, and writes the rest of its batch.
    pub(super) async fn write_reusing(
        self: &Arc<Self>,
        held: &Arc<Shard>,
        caller: RegionId,
        (commands, reused): (Vec<Command>, BTreeSet<Key>),
    ) -> Result<Vec<Outcome>, WriteError> {
        self.settle_senders(held, &commands).await?;
        let stayed = try_join_all(reused.iter().map(|key| self.move_tombstone(held, key, caller))).await?;
        let (here, residency) = (self.options.region, held.group.machine().residency());
        let is_pinned = |key: &Key| !residency.allows(caller, key.namespace(), here);
        let blocked = BTreeSet::from_iter(
            reused.iter().zip(stayed).filter(|(key, stays)| *stays && is_pinned(key)).map(|(key, _)| key),
        );
        // These are not logged, because their values must not reach the disks of another area.
        let refusal = |command: &Command| {
            let mut keys = Vec::new();
            command.push_keys(&mut keys);
            if keys.iter().any(|key| blocked.contains(key)) {
                return Some(Refusal::InUse { region: here });
            }
            let is_concerned = keys.iter().any(|key| reused.contains(key));
            is_concerned
                .then(|| held.group.machine().audit(|state| state.elsewhere(&command.key, &command.op)))
                .flatten()
        };
        let refusals = Vec::from_iter(commands.iter().map(refusal));
        let rest = commands.into_iter().zip(&refusals).filter(|(_, refusal)| refusal.is_none());
        let rest = Vec::from_iter(rest.map(|(command, _)| command));
        let mut written = match rest.is_empty() {
            true => Vec::new().into_iter(),
            false => self.write_now(held, ForwardScope::For(caller), WriteBatch::new(&rest)).await?.into_iter(),
        };
        let outcome = |refusal: Option<Refusal>| refusal.map(Outcome::Refused).or_else(|| written.next());
        refusals.into_iter().map(outcome).collect::<Option<_>>().ok_or(WriteError::Stopped)
    }

    /// Returns whether the id has ended and stays here nevertheless.
    async fn move_tombstone(self: &Arc<Self>, held: &Arc<Shard>, key: &Key, to: RegionId) -> Result<bool, WriteError> {
        let (now, sessions) = (held.proposer.lead()?, held.group.machine());
        if sessions.record(key).is_some_and(|record| record.life == Life::Live) {
            self.log_expiry(held, now, key).await?;
        }
        if sessions.audit(|state| state.is_tombstone_reserved(key, now)) {
            return Ok(true);
        }
        let batch = WriteBatch::new(&[Command::internal(key.clone(), Op::MoveTombstone { to })]);
        Ok(self.write_now(held, ForwardScope::For(to), batch).await? == [Outcome::Refused(Refusal::Busy)])
    }
}
