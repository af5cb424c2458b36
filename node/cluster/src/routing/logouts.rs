//! Makes deletes in `strong` and `local` namespaces survive the loss of their region: another region logs them before the reply.
//!
//! A region that forwards a delete is such a region itself. So it waits for its own replica, which saves the second round trip.

use super::{SessionRouter, key_leases::consistency, waits::WaitReason};
use crate::shards::{
    Shard,
    geo_acks::{RequiredAcks, WAIT_MAX},
};
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{Command, Key, Op, Outcome, RegionId, Slot, Token, policy::Consistency};
use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
};
use tokio::time::{Instant, timeout_at};

impl SessionRouter {
    /// The confirmations that the deletes in a batch need. A key that is deleted already counts too: the client may be retrying
    /// because the first delete was not confirmed.
    pub(super) fn logout_acks(&self, held: &Shard, batch: &WriteBatch) -> Vec<RequiredAcks> {
        let world = batch.deletes().then(|| self.world.borrow().clone()).flatten();
        // Without automatic failover, a region has to keep serving while it is partitioned.
        let Some(world) = world.filter(|world| world.is_leased(self.here)) else { return Vec::new() };
        let region = self.agreed.machine().now();
        let successors = |key: &Key| {
            let record =
                held.group.machine().record(key).filter(|_| consistency(&region, key) != Consistency::Bounded)?;
            Some(world.move_witnesses(self.here, record.home, key.namespace()))
                .filter(|all| !record.is_brief() && !all.is_empty())
        };
        let mut slots = BTreeMap::<BTreeSet<RegionId>, BTreeSet<Slot>>::new();
        let commands = batch.commands();
        let by_sender = commands.iter().filter(|command| command.op == Op::LogoutVersion).map(|command| &command.key);
        for key in deleted_keys(&commands).difference(&by_sender.collect()) {
            if let Some(successors) = successors(key) {
                slots.entry(successors).or_default().insert(key.slot());
            }
        }
        if !slots.is_empty() {
            self.waits.count(WaitReason::Logout);
        }
        slots.into_iter().map(|(successors, slots)| RequiredAcks::one_of(successors, slots)).collect()
    }

    /// The commands to send after `commands` to their `primary`, for the deletes that this region can make durable.
    pub(super) fn logout_probes(&self, primary: RegionId, commands: &[Command]) -> Vec<Command> {
        let mut keys = deleted_keys(commands);
        keys.retain(|key| self.consistency(key) != Consistency::Bounded);
        let world = self.world.borrow();
        let Some(world) = world.as_ref().filter(|world| world.is_leased(primary)) else { return Vec::new() };
        keys.retain(|key| world.move_witnesses(primary, primary, key.namespace()).contains(&self.here));
        keys.into_iter().map(|key| Command::internal(key.clone(), Op::LogoutVersion)).collect()
    }

    /// Waits until the local replicas have the versions that the `probes` were answered with.
    pub(super) async fn confirm_logouts(
        &self,
        held: &Shard,
        (commands, outcomes): (&[Command], &[Outcome]),
        (probes, versions): (&[Command], Vec<Outcome>),
    ) -> Result<(), WriteError> {
        let applied = commands.iter().zip(outcomes).filter(|(_, outcome)| !matches!(outcome, Outcome::Refused(_)));
        let deleted = deleted_keys(applied.map(|(command, _)| command));
        let (sessions, deadline) = (held.group.machine(), Instant::now() + WAIT_MAX);
        for (Command { key, .. }, outcome) in probes.iter().zip(versions) {
            let token = match outcome {
                _ if !deleted.contains(key) => continue,
                Outcome::Written { incarnation, version, .. } => Token { incarnation, version, ended: false },
                Outcome::Nothing => continue,
                _refused => return Err(WriteError::NotCopied { reached: 0 }),
            };
            loop {
                let mut fed = pin!(sessions.fed());
                fed.as_mut().enable();
                if sessions.record(key).is_some_and(|replica| token.is_reached_by(&replica)) {
                    break;
                }
                timeout_at(deadline, fed).await.map_err(|_| WriteError::NotCopied { reached: 0 })?;
            }
        }
        Ok(())
    }
}

fn deleted_keys<'a>(commands: impl IntoIterator<Item = &'a Command>) -> BTreeSet<&'a Key> {
    let mut keys = BTreeSet::new();
    for command in commands {
        command.op.each_step(&command.key, &mut |key, op| keys.extend(op.deletes().then_some(key)));
    }
    keys
}
