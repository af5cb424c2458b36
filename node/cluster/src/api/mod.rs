//! The calls that applications make about sessions, one level above single commands.
//!
//! The protocols decode requests into these calls and encode the answers. This module decides what neither they nor
//! the state machine can know: who may use a namespace, which id is minted, which revocation epoch a login carries,
//! on which shards a user is revoked, and how a listing goes through all shards.

pub(crate) mod bulk;
pub mod clear;
mod horizon;
pub(crate) mod listings;
mod moves;
pub(crate) mod namespace_scope;
mod other_devices;
pub mod passwords;
pub(crate) mod recent_changes;
pub(crate) mod revocation_epochs;
pub mod revocations;
pub mod user_lookup;
pub mod user_secrets;
pub mod user_sessions;
pub(crate) mod watch;
pub(crate) mod writes;

pub use horizon::Horizon;
pub use namespace_scope::{Caller, NamespaceScope};
pub use watch::Watcher;

use crate::{
    backend::{Backend, LOGIN_SINCE, Topology, Unavailable},
    geo::home_choice::HomeChooser,
};
use passwords::Passwords;
use sojourn_core::{Answer, Query, Token, View, region::RegionState};
use sojourn_proto::sessions::{
    Failure, Malformed,
    answers::{Got, Watched},
    calls,
};
use std::sync::Arc;
use watch::Watches;

/// The calls that a node offers to applications.
pub struct Api {
    backend: Arc<dyn Backend>,
    passwords: Passwords,
    watches: Arc<Watches>,
    home_chooser: Arc<HomeChooser>,
}

impl Api {
    /// Offers the sessions of `backend`; `home_chooser` chooses the home region of new sessions.
    pub fn new(backend: Arc<dyn Backend>, home_chooser: Arc<HomeChooser>) -> Self {
        let mut key = [0; 32];
        for chunk in key.chunks_mut(size_of::<u64>()) {
            chunk.copy_from_slice(&backend.random_u64().to_le_bytes());
        }
        let watches = Arc::new(Watches::new(Arc::clone(&backend)));
        Self { backend, passwords: Passwords::new(key), watches, home_chooser }
    }

    /// The present agreed state of the region.
    pub fn region(&self) -> Arc<RegionState> {
        self.backend.region()
    }

    /// Decides when calls start.
    pub fn scheduler(&self) -> &Arc<crate::backend::admit::scheduler::Scheduler> {
        &self.backend.admission().scheduler
    }

    /// The leaders of all shards, and the node's time.
    pub fn topology(&self) -> (Arc<Topology>, u64) {
        (self.backend.topology(), self.backend.now_ms())
    }

    /// Whether this region is briefly cut off, or has just been.
    pub fn is_reconnecting(&self) -> bool {
        self.backend.connectivity().is_reconnecting()
    }

    /// Advises a client to retry in this region meanwhile.
    pub fn with_retry_advice(&self, failure: Failure) -> Failure {
        let should_stay = self.is_reconnecting() && failure.detail().retryable;
        if should_stay { Failure::Reconnecting(Box::new(failure)) } else { failure }
    }

    /// Reads a session.
    ///
    /// # Errors
    /// The id or the token is invalid, or the region does not answer.
    pub async fn get(&self, scope: &NamespaceScope<'_>, call: calls::Get) -> Result<Got, Failure> {
        let calls::Get { id, projection, token, stale_ms } = call;
        let key = scope.key(&id)?.0;
        let token = token.map(|text| text.parse().map_err(|_| Failure::BadToken("session"))).transpose()?;
        if let Some(stale_ms) = stale_ms {
            let copy = Query::GetCopy { key: key.clone(), projection: projection.clone() };
            if let Some(got) = self.get_copy(scope, &id, copy, (token, stale_ms)).await {
                return Ok(got);
            }
        }
        match self.backend.read_one(None, Query::GetSince { key, projection, token }).await? {
            Answer::Seen { view, token, age_ms } => {
                Ok(Got { watched: self.watched(scope, view.as_deref()), id, view, token, age_ms })
            }
            _other => Err(Failure::Loading),
        }
    }

    /// This region's copy of a session, if it shows whatever the caller has seen and is not older than `stale_ms`.
    async fn get_copy(
        &self,
        scope: &NamespaceScope<'_>,
        id: &[u8],
        query: Query,
        (seen, stale_ms): (Option<Token>, u64),
    ) -> Option<Got> {
        if !self.may_use(scope, LOGIN_SINCE) {
            return None;
        }
        let Ok(Answer::Seen { view, token: Some(token), age_ms }) = self.backend.read_one(None, query).await else {
            return None;
        };
        let shows_all = seen.is_none_or(|seen| token.joined(seen) == token);
        let watched = self.watched(scope, view.as_deref());
        (age_ms <= stale_ms && shows_all).then(|| Got { id: id.into(), view, token: Some(token), age_ms, watched })
    }

    /// Where the changes of a session are told. Nobody keeps a copy of one that has ended.
    fn watched(&self, scope: &NamespaceScope<'_>, view: Option<&View>) -> Watched {
        match view.zip(Horizon::of(&*self.backend, scope.id())) {
            None => Watched::Everywhere,
            Some((view, horizon)) if horizon.includes(view.home) => Watched::Here(self.region().name.clone()),
            Some(_) => Watched::Abroad,
        }
    }

    /// Whether the region logs and understands what came with a format. Sessions that move from another store are served by
    /// what speaks of single sessions only.
    fn may_use(&self, scope: &NamespaceScope<'_>, since: u8) -> bool {
        self.backend.written_format() >= since && scope.policy().moving.migration.is_none()
    }
}

impl From<Unavailable> for Failure {
    fn from(unavailable: Unavailable) -> Self {
        match unavailable {
            Unavailable::NoLeader { shard, retry_after_ms } => Self::NoLeader { shard, retry_after_ms },
            Unavailable::NotCopied { reached, retry_after_ms } => Self::NotCopied { reached, retry_after_ms },
            Unavailable::HomeAway { retry_after_ms, .. }
            | Unavailable::NotActing { retry_after_ms, .. }
            | Unavailable::OldStore { retry_after_ms, .. }
            | Unavailable::InUse { retry_after_ms, .. } => {
                Self::Unavailable { cause: unavailable.to_string(), retry_after_ms }
            }
            Unavailable::WriteFailed { cause, .. } => Self::from(*cause.0),
            Unavailable::DiskFull => Self::DiskFull,
            Unavailable::Overloaded { requests_max } => Self::Overloaded { requests_max },
            Unavailable::Loading => Self::Loading,
            Unavailable::Undecided(text) | Unavailable::Refused(text) => Self::Malformed(Malformed(text)),
        }
    }
}

#[cfg(test)]
mod failure_tests {
    use super::*;

    #[test]
    fn a_failure_names_the_region_and_may_be_retried() {
        let failure = Failure::from(Unavailable::InUse { name: "apac".to_owned(), retry_after_ms: 500 });
        assert!(failure.to_string().contains("from region apac") && failure.detail().retryable, "{failure}");
    }
}
