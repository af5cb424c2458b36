//! Gives an id that is used again its home in the client's region. The primary of its tombstone moves that there instead of applying
//! the forwarded write, and the sender then applies it itself.
//!
//! If the tombstone cannot move at the moment or would wait behind a backlog, or other regions use the key too, the session is created
//! where it is, unless residency forbids that. A late save is refused where it is.

use super::ShardLeader;
use crate::{
    routing::{Deadline, ForwardScope, SessionRouter},
    shards::Shard,
};
use futures::future::try_join_all;
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{Command, Key, Life, Op, Outcome, Refusal, RegionId};
use std::{collections::BTreeSet, sync::Arc};

/// Notes who writes keys that another region sends, or that have moved before.
pub(super) fn note_writers(router: &SessionRouter, held: &Shard, scope: ForwardScope, batch: &WriteBatch) {
    let has_moved = |key| {
        held.group.machine().audit(|state| state.home_and_version(key)).is_some_and(|(_, it)| it.version.home_epoch > 0)
    };
    for key in batch.keys().iter().filter(|key| scope.caller().is_some() || scope.is_of_client() && has_moved(key)) {
        let writer = scope.caller().unwrap_or(router.here);
        router.shard_leases(held).contention.lock().note(key, writer, router.leases.now_ms());
    }
}

/// The region that has sent a batch, and the tombstones that move to it, if there are any.
pub(super) fn reused_ids(
    router: &SessionRouter,
    held: &Shard,
    scope: ForwardScope,
    batch: &WriteBatch,
) -> Option<(RegionId, BTreeSet<Key>)> {
    let (caller, now, sessions) = (scope.caller()?, held.proposer.lead().ok()?, held.group.machine());
    batch.keys().iter().find(|key| sessions.record(key).is_some_and(|record| !record.is_live(now)))?;
    let may_stay = |key: &Key| sessions.residency().allows(caller, key.namespace(), router.here);
    let is_shared = |key: &Key| {
        may_stay(key) && router.shard_leases(held).contention.lock().has_rival(key, caller, router.leases.now_ms())
    };
    let all = batch.commands();
    let in_time = all.iter().filter(|command| !sessions.audit(|state| state.has_late_save(command)));
    let commands = Vec::from_iter(in_time.filter(|command| command.replaces() || !is_shared(&command.key)));
    let mut reused: BTreeSet<Key> =
        sessions.audit(|state| commands.iter().flat_map(|command| state.reused_ids(command, now)).cloned().collect());
    reused.retain(|key| router.moves_keys(key) && router.acting(caller, key) == Some(caller));
    // No region can serve an id while its tombstone is in transit.
    reused.retain(|key| !(held.geo_acks.has_backlog() && may_stay(key)));
    (!reused.is_empty()).then_some((caller, reused))
}

impl ShardLeader {
    /// Moves the tombstones of `reused` ids to region `caller`, and writes the rest of its batch.
    pub(super) async fn write_reusing(
        self: &Arc<Self>,
        router: &Arc<SessionRouter>,
        held: &Arc<Shard>,
        caller: RegionId,
        (commands, reused): (&[Command], BTreeSet<Key>),
        deadline: Deadline,
    ) -> Result<Vec<Outcome>, WriteError> {
        self.settle_senders(held, commands).await?;
        let stayed =
            try_join_all(reused.iter().map(|key| self.move_tombstone(router, held, key, caller, deadline))).await?;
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
        let rest = commands.iter().zip(&refusals).filter(|(_, refusal)| refusal.is_none());
        let rest = Vec::from_iter(rest.map(|(command, _)| command.clone()));
        let mut written = match rest.is_empty() {
            true => Vec::new().into_iter(),
            false => self
                .write_now(router, held, ForwardScope::For(caller), WriteBatch::sharing(rest.into()), deadline)
                .await?
                .into_iter(),
        };
        let outcome = |refusal: Option<Refusal>| refusal.map(Outcome::Refused).or_else(|| written.next());
        refusals.into_iter().map(outcome).collect::<Option<_>>().ok_or(WriteError::Stopped)
    }

    /// Returns whether the id has ended and stays here nevertheless.
    async fn move_tombstone(
        self: &Arc<Self>,
        router: &Arc<SessionRouter>,
        held: &Arc<Shard>,
        key: &Key,
        to: RegionId,
        deadline: Deadline,
    ) -> Result<bool, WriteError> {
        let (now, sessions) = (held.proposer.lead()?, held.group.machine());
        if sessions.record(key).is_some_and(|record| record.life == Life::Live) {
            held.log_expiry(now, key).await?;
        }
        if sessions.audit(|state| state.is_tombstone_reserved(key, now)) {
            return Ok(true);
        }
        let batch = WriteBatch::new(&[Command::internal(key.clone(), Op::MoveTombstone { to })]);
        Ok(self.write_now(router, held, ForwardScope::For(to), batch, deadline).await?
            == [Outcome::Refused(Refusal::Busy)])
    }
}
