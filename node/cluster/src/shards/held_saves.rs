//! Guards the saves that were held after their node had sent them: by a link, or by a frozen or busy node on their way.
//!
//! Their node can no longer amend them, so the leader that logs them names their sessions: those that it had when they were sent.

use super::Shard;
use crate::rpc::Deadline;
use sojourn_consensus::shard::WriteBatch;
use sojourn_core::{Command, Key, late_saves::Basis, region::RegionState};
use sojourn_storage::env::millis;

impl Shard {
    /// Names the sessions of a batch, if the attempt with this `deadline` was held.
    pub fn name_held_saves(&self, region: &RegionState, batch: WriteBatch, deadline: Deadline) -> WriteBatch {
        let Some(sent) = deadline.held_since() else { return batch };
        // A migration has written the other store already.
        let is_guarded = |command: &Command| command.rules.is_guarded && command.rules.migration_home.is_none();
        let (commands, sessions) = (batch.commands(), self.group.machine());
        if !commands.iter().any(is_guarded) {
            return batch;
        }
        let now = self.proposer.lead().unwrap_or_else(|_| sessions.last_stamp());
        let meant = |key: &Key| -> Option<Basis> {
            let known = region.is_session(key).then(|| sessions.known_at(sent, key))?;
            known.session(key, now.saturating_sub(millis(sent.elapsed())))
        };
        let mut commands = commands.to_vec();
        commands.iter_mut().filter(|command| is_guarded(command)).for_each(|command| command.name_sessions(meant));
        WriteBatch::sharing(commands.into())
    }
}
