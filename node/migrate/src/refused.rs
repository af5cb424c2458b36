//! The sessions that the old store does not take, such as half an emoji in a `jsonb` column.
//!
//! They must not keep all others from going back. The old store is left without them, not with an earlier version, and
//! operators are told.

use crate::mover::SessionMover;
use sojourn_cluster::region::backend::{Backend, Unavailable};
use sojourn_core::{Fields, Key, NamespaceId, Op};
use std::collections::BTreeMap;

/// Where they are listed, as many as one session can hold.
const LIST: &str = "refused";

impl SessionMover {
    /// Those since the last round began, by the names that listings give them, with the reasons.
    pub(crate) async fn refused(&self, namespace: NamespaceId) -> Result<BTreeMap<String, String>, Unavailable> {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let fields = self.read_progress(LIST, namespace).await?;
        Ok(fields.iter().map(|(session, reason)| (text(session), text(reason))).collect())
    }

    pub(crate) async fn note_refused(&self, key: &Key, reason: &str) -> Result<(), Unavailable> {
        let session = self.node.region().mint_key.pseudonym(key.namespace(), key.id());
        tracing::warn!(session, reason, "the old store does not take a session, which ends if the migration goes back");
        let fields = Fields::from_slices(vec![(session.as_bytes(), reason.as_bytes())]);
        self.write_progress(LIST, key.namespace(), Op::HashSet { fields, only_new: false }).await
    }

    /// A round finds them all again.
    pub(crate) async fn forget_refused(&self, namespace: NamespaceId) -> Result<(), Unavailable> {
        self.write_progress(LIST, namespace, Op::Destroy).await
    }
}
