//! Calls that go to every shard: counting sessions, and clearing a namespace.

use super::{Api, NamespaceScope};
use crate::region::admin::bulk::{BulkOperation, BulkOutcome};
use sojourn_core::{Command, Key, Op, Outcome, Request, Slot, minted_ids::id_in, state::ENDED_PER_APPLY_MAX};
use sojourn_proto::sessions::{
    Failure,
    answers::{Cleared, Total},
    calls::{List, Nothing},
};

/// How far the clocks of shard leaders may be ahead of this node's. A clear adds this to the time of the call, so
/// that it covers every session created before.
const CLOCKS_APART_MS: u64 = 1_000;

impl Api {
    /// Counts the sessions of the namespace, and their bytes.
    ///
    /// # Errors
    /// A shard does not answer.
    pub async fn count(&self, scope: &NamespaceScope<'_>, call: List) -> Result<Total, Failure> {
        let filter = (call.filter)(self.backend.now_ms());
        let counted = self.backend.count_sessions(scope.id(), filter).await?;
        Ok(Total { sessions: counted.sessions, bytes: counted.bytes })
    }

    /// Ends all sessions of the namespace that were created before this call.
    ///
    /// # Errors
    /// A shard does not answer; some sessions may have been ended.
    pub async fn clear(&self, scope: &NamespaceScope<'_>, _call: Nothing) -> Result<Cleared, Failure> {
        let before = self.backend.now_ms().saturating_add(CLOCKS_APART_MS);
        let op = Op::Clear { namespace: scope.id(), before, count_max: ENDED_PER_APPLY_MAX };
        let mut destroyed = 0;
        loop {
            let changes = self.backend.region().slot_moves.changes;
            destroyed += self.clear_shards(scope, &op).await?;
            // A session that moved to another shard meanwhile may have been missed on both.
            if self.backend.region().slot_moves.changes == changes {
                break;
            }
        }
        for region in self.backend.other_regions() {
            let operation = BulkOperation { namespace: scope.id(), rules: scope.rules(false), op: op.clone() };
            if let BulkOutcome::Ended(ended) = self.backend.run_bulk_at(region, operation).await? {
                destroyed += ended;
            }
        }
        Ok(Cleared(destroyed))
    }

    async fn clear_shards(&self, scope: &NamespaceScope<'_>, op: &Op) -> Result<u64, Failure> {
        let mut pending = self.addresses(scope)?;
        let mut destroyed = 0;
        while !pending.is_empty() {
            let (request, rules) = (Request::default(), scope.rules(false));
            let command = |key: &Key| Command { request, key: key.clone(), rules, touched: None, op: op.clone() };
            let outcomes = self.backend.write(pending.iter().map(command).collect()).await;
            let mut left = Vec::new();
            for (address, outcome) in pending.into_iter().zip(outcomes) {
                let ended = count(&outcome?);
                destroyed += ended;
                if ended >= ENDED_PER_APPLY_MAX {
                    left.push(address);
                }
            }
            pending = left;
        }
        Ok(destroyed)
    }

    /// One key for each shard, in the first slot that it holds.
    fn addresses(&self, scope: &NamespaceScope<'_>) -> Result<Vec<Key>, Failure> {
        let slots = self.shards().into_values().filter_map(Slot::new);
        slots.map(|slot| Ok(Key::new(scope.id(), &id_in(slot))?)).collect()
    }
}

fn count(outcome: &Outcome) -> u64 {
    if let Outcome::Count(count) = outcome { u64::try_from(*count).unwrap_or(0) } else { 0 }
}
