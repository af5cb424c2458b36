//! Lists the sessions of a namespace.

use super::{Api, namespace_scope::NamespaceScope};
use crate::backend::pages::Pages;
use sojourn_proto::sessions::{Failure, calls::List};
use std::sync::Arc;

impl Api {
    /// Starts or resumes a listing.
    ///
    /// # Errors
    /// The page token is not from a node of this cluster.
    pub fn list(&self, scope: &NamespaceScope<'_>, call: List) -> Result<Pages, Failure> {
        let List { filter, page_size, page_token } = call;
        Pages::of(Arc::clone(&self.backend), (scope.id(), filter(self.backend.now_ms())), page_size, &page_token)
    }
}
