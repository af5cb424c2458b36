//! Gives an id that is used again its home in the client's region. The primary of its tombstone moves that there instead of applying
//! the forwarded write, and the sender then applies it itself.
//!
//! If the tombstone cannot move at the moment, the session is created where it is, unless residency forbids that.

use super::{SessionRouter, areas::Target, colocation::Moved};
use crate::shards::Shard;
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{Command, Key, Op, Outcome, Refusal, RegionId};
use std::collections::BTreeSet;

impl SessionRouter {
    /// The ids that a batch from region `caller` would use again.
    pub(crate) fn reused_ids(&self, held: &Shard, caller: RegionId, batch: &WriteBatch) -> BTreeSet<Key> {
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
