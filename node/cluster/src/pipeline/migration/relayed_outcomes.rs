//! Deduplicates writes that a migration's old store carries out.
//!
//! That store knows no request ids. So the outcome is logged in the session's shard before the client gets it, and an earlier
//! attempt that arrives late does not replace the client's next write.

use super::MigrationRouter;
use crate::{backend::moving::FENCED_MIGRATION_SINCE, shards::Shard};
use sojourn_consensus::shard::WriteBatch;
use sojourn_core::{Command, Key, Op, Outcome, Request, migration::NotedCommand};
use std::sync::Arc;

impl MigrationRouter {
    /// The outcome of an earlier attempt of this command, if the shard that this node leads remembers one.
    pub fn earlier_outcome(&self, command: &Command) -> Option<Outcome> {
        let outcome = self.shard_of(&command.key)?.group.machine().audit(|state| state.remembered(command.request))?;
        Some(NotedCommand::of(command).split(outcome).0)
    }

    /// Logs the outcome of a request for a key. A failure is ignored, because the write has happened.
    pub async fn remember_outcome(&self, key: &Key, request: Request, outcome: &Outcome) {
        let is_possible = request.origin != 0 && self.host.written().now() >= FENCED_MIGRATION_SINCE;
        let Some(held) = self.shard_of(key).filter(|_| is_possible) else { return };
        let op = Op::Remember { outcome: Box::new(outcome.clone()) };
        let batch = WriteBatch::new(&[Command { request, ..Command::internal(key.clone(), op) }]);
        let _logged = held.write(&self.host.region(), batch).await;
    }

    fn shard_of(&self, key: &Key) -> Option<Arc<Shard>> {
        self.host.shards.get(self.host.region().slots.shard(key.slot()))
    }
}
