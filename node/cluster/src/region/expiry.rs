//! Ends sessions whose deadline has passed. Only a shard's leader does so.

use super::{node::WeakNode, shards::Shard};
use sojourn_consensus::shard::{WriteBatch, WriteError, expire};
use sojourn_core::{Key, Outcome, Stamp};
use std::time::Duration;

/// How often a leader looks for sessions whose deadline has passed.
const EXPIRE_EVERY: Duration = Duration::from_millis(200);

/// Does the periodic work of the shards that this node leads: ends sessions whose deadline has passed, does whatever
/// else is due, commits moves, and starts new ones while this region is being drained.
pub(crate) async fn run_expiry(node: WeakNode) {
    loop {
        tokio::time::sleep(EXPIRE_EVERY).await;
        let Some(node) = node.upgrade() else { return };
        if let Some(router) = node.host.router.get() {
            node.host.shards.all().iter().for_each(|(_, shard)| router.tend_leases(shard));
        }
        for shard in node.host.shards.all().into_iter().map(|(_, shard)| shard).filter(|shard| shard.leads()) {
            // What could not be proposed is still due in the next round.
            while let Ok(true) = shard.proposer.run_leader_tasks().await {}
            if let Some(router) = node.host.router.get() {
                router.start_move_commits(&shard);
            }
            node.start_drain(&shard);
        }
    }
}

impl Shard {
    /// Logs the end of a session that a read did not show because its deadline had passed. This comes before the read
    /// is answered, so that no later leader with a slower clock shows the session again. Returns whether the session
    /// was ended: a write that came before the deadline and was logged since may have extended it.
    pub(crate) async fn log_expiry(&self, now: Stamp, key: &Key) -> Result<bool, WriteError> {
        let Some(record) = self.group.machine().record(key).filter(|record| record.deadline() <= now) else {
            return Ok(false);
        };
        let outcomes = self.proposer.write(WriteBatch::new(&[expire(key.clone(), &record, now)])).await?;
        Ok(outcomes.first() == Some(&Outcome::Count(1)))
    }
}
