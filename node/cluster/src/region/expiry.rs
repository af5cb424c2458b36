//! Ends sessions whose deadline has passed. Only a shard's leader does so.

use super::{node::Inner, shards::Shard};
use sojourn_consensus::shard::{WriteBatch, WriteError, expire};
use sojourn_core::{Key, Outcome, Stamp};
use std::{sync::Weak, time::Duration};

/// How often a leader looks for sessions whose deadline has passed.
const EXPIRE_EVERY: Duration = Duration::from_millis(200);

/// Does the periodic work of the shards that this node leads: ends sessions whose deadline has passed, does whatever
/// else is due, commits moves, and starts new ones while this region is being drained.
pub(crate) async fn run_expiry(node: Weak<Inner>) {
    loop {
        tokio::time::sleep(EXPIRE_EVERY).await;
        let Some(inner) = node.upgrade() else { return };
        if let Some(router) = inner.router.get() {
            inner.shards.all().iter().for_each(|(_, shard)| router.tend_leases(shard));
        }
        for shard in inner.shards.all().into_iter().map(|(_, shard)| shard).filter(|shard| shard.leads()) {
            // What could not be proposed is still due in the next round.
            while let Ok(true) = shard.proposer.run_leader_tasks().await {}
            inner.start_move_commits(&shard);
            inner.start_drain(&shard);
        }
    }
}

impl Inner {
    /// Logs the end of a session that a read did not show because its deadline had passed. This comes before the read
    /// is answered, so that no later leader with a slower clock shows the session again. Returns whether the session
    /// was ended: a write that came before the deadline and was logged since may have extended it.
    pub(crate) async fn log_expiry(&self, shard: &Shard, now: Stamp, key: &Key) -> Result<bool, WriteError> {
        let Some(record) = shard.group.machine().record(key).filter(|record| record.deadline() <= now) else {
            return Ok(false);
        };
        let outcomes = shard.proposer.write(WriteBatch::new(&[expire(key.clone(), &record, now)])).await?;
        Ok(outcomes.first() == Some(&Outcome::Count(1)))
    }
}
