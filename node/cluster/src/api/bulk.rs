//! Calls that go to every shard: counting sessions, and clearing a namespace.

use super::{Api, NamespaceScope};
use crate::region::admin::bulk::{BulkOperation, BulkOutcome, CLOCKS_APART_MS};
use sojourn_proto::sessions::{
    Failure,
    answers::{Cleared, Total},
    calls::{List, Nothing},
};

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
        let clearing = BulkOperation::clearing(scope.id(), scope.rules(false), before);
        let mut destroyed = clearing.write(&*self.backend).await?.ended;
        for region in self.backend.other_regions() {
            if let BulkOutcome::Ended(ended) = self.backend.run_bulk_at(region, clearing.clone()).await? {
                destroyed += ended;
            }
        }
        Ok(Cleared { destroyed })
    }
}
