//! Forgets that a namespace is indexed by user as soon as its settings change. They may change back before anybody looks, and the
//! sessions that were saved meanwhile have no user.

use super::RegionState;
use crate::{NamespaceId, policy::Namespace};
use std::collections::BTreeMap;

/// Begins the [indexed paths](RegionState::indexed_paths) of format 15. Those of earlier formats stay, as they do in earlier releases.
pub const VOLATILE_INDEX: char = '\0';

impl RegionState {
    /// Call it after the namespaces have changed.
    pub(super) fn forget_outdated_indexes(&mut self, before: &BTreeMap<NamespaceId, Namespace>) {
        self.indexed_paths.retain(|id, path| {
            let [old, new] = [before, &self.namespaces].map(|namespaces| {
                let policy = &namespaces.get(id)?.policy;
                Some((&policy.fields, &policy.user_path, &policy.guest_ids, &policy.session_keys))
            });
            !path.starts_with(VOLATILE_INDEX) || old == new
        });
    }
}
