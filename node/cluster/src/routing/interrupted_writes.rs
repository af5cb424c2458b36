//! Completes a write that this region applied, but could not acknowledge before it was failed over, if it has no receipt.
//!
//! Reconciliation takes the write to the successor, but not its request id, so sending it there would apply it twice. This shard
//! still has its outcome, which holds unless the successor has written the same keys meanwhile.

use super::{Deadline, SessionRouter, lookups::token_of, not_proposed};
use crate::shards::Shard;
use sojourn_consensus::shard::WriteError;
use sojourn_core::{Answer, Command, Key, Op, Outcome, Projection, RegionId};

/// The outcome of an earlier attempt that this shard has applied.
pub(crate) fn applied_before(held: &Shard, command: &Command) -> Option<Outcome> {
    let outcome = held.group.machine().audit(|state| state.remembered(command.request));
    outcome.filter(|outcome| !matches!(outcome, Outcome::Refused(_)))
}

impl SessionRouter {
    /// The same if another region has taken over the command's key from this one.
    pub(super) fn interrupted_write(&self, held: &Shard, command: &Command) -> Option<Outcome> {
        let (outcome, home) = (applied_before(held, command)?, self.home_of(held, &command.key));
        held.group.machine().audit(|state| state.applied_by(command.request)).is_none().then_some(())?;
        let was_primary = self.world.borrow().as_ref()?.regions.get(&home)?.cut.keys().any(|(by, _)| *by == self.here);
        was_primary.then_some(outcome)
    }

    /// Reconciles such a write, and returns whether it has certainly taken effect at the successor.
    pub(crate) async fn complete_write(
        &self,
        held: &Shard,
        command: &Command,
        deadline: Deadline,
    ) -> Result<bool, WriteError> {
        for key in command.keys() {
            if !self.has_survived(held, key, &command.op, deadline).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn has_survived(&self, held: &Shard, key: &Key, op: &Op, deadline: Deadline) -> Result<bool, WriteError> {
        let (id, world) = (self.home_of(held, key), self.world.borrow().clone());
        let home = world.as_ref().and_then(|world| world.regions.get(&id));
        let Some((home, primary)) = home.and_then(|home| Some((home, home.acting(key.slot())?))) else {
            return Err(WriteError::NotActing(id));
        };
        self.reconcile_keys(held, &[key]).await?;
        // The read also waits for what a write would: the recall of read leases, and the namespace's `ack`.
        let answer = self.regions.read(primary, key.clone(), Projection::Summary, deadline).await;
        let answer = answer.map_err(|error| not_proposed(primary, &error))?;
        held.updated_staleness().iter().for_each(|copies| copies.note_remote_session(key, primary));
        let Some(current) = token_of(&answer) else {
            return Ok(matches!(answer, Answer::Seen { .. }) && held.group.machine().record(key).is_none());
        };
        // Whatever the first successor writes has its epoch.
        let is_first_successor = home.cut.keys().all(|(by, _)| *by == self.here) && !home.cut.is_empty();
        let is_unchanged = is_first_successor && current.version.epoch < home.epoch;
        // In a planned failover, later writes build on this one.
        let is_inherited = is_first_successor
            && home.cut.values().all(|gap| (gap.entries, gap.ms) == (0, 0))
            && held.required_acks(&self.agreed.machine().now(), std::slice::from_ref(key)).is_none();
        Ok(is_unchanged || is_inherited || *op == Op::Destroy && current.ended)
    }

    pub(super) fn home_of(&self, held: &Shard, key: &Key) -> RegionId {
        held.group.machine().record(key).map_or(self.here, |record| record.home)
    }
}
