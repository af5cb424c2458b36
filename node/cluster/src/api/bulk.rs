//! Calls that go to every shard: counting sessions, and clearing a namespace.

use super::{Api, NamespaceScope, clear::clear};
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
    /// As [`clear`].
    pub async fn clear(&self, scope: &NamespaceScope<'_>, _call: Nothing) -> Result<Cleared, Failure> {
        Ok(Cleared { destroyed: clear(&*self.backend, scope.id(), scope.rules(false)).await? })
    }
}
