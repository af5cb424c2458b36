//! Moves the tombstones of ids that a batch from another region uses again. See `routing/reused_ids.rs` for the sender's side.

use super::ShardLeader;
use crate::{routing::ForwardScope, shards::Shard};
use futures::future::try_join_all;
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{Command, Key, Life, Op, Outcome, Refusal, RegionId};
use std::{collections::BTreeSet, sync::Arc};

impl ShardLeader {
    /// Moves the tombstones of `reused` ids to region `caller`, and writes the rest of its batch.
    pub(super) async fn write_reusing(
        self: &Arc<Self>,
        held: &Arc<Shard>,
        caller: RegionId,
        (commands, reused): (Vec<Command>, BTreeSet<Key>),
    ) -> Result<Vec<Outcome>, WriteError> {
        self.settle_senders(held, &commands).await?;
        let stayed = try_join_all(reused.iter().map(|key| self.move_tombstone(held, key, caller))).await?;
        let (here, residency) = (self.host.options.region, held.group.machine().residency());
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
            held.log_expiry(now, key).await?;
        }
        if sessions.audit(|state| state.is_tombstone_reserved(key, now)) {
            return Ok(true);
        }
        let batch = WriteBatch::new(&[Command::internal(key.clone(), Op::MoveTombstone { to })]);
        Ok(self.write_now(held, ForwardScope::For(to), batch).await? == [Outcome::Refused(Refusal::Busy)])
    }
}
