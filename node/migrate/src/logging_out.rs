//! Ends all sessions of a user in both stores.
//!
//! A revocation ends what Sojourn has, without a word to the old store. So the sessions are destroyed one by one before, as if the
//! user had logged out of each. Until phase 4 there may be some that only the old store has: those are found by reading all of it.

use crate::{
    conversion,
    mover::{Served, SessionMover, away},
    store_tasks::StoreTask,
};
use sojourn_cluster::backend::{Backend, Unavailable, pages::Pages};
use sojourn_core::{Command, Key, NamespaceId, Op, Outcome, migration::Phase, policy::FieldsFormat, query::Filter};
use sojourn_stores::Found;
use std::sync::Arc;

/// How many sessions are read at a time.
const PAGE: usize = 1_000;

impl SessionMover {
    /// Ends the sessions of a user, and returns how many there were.
    pub(crate) async fn end_sessions_of(
        self: Arc<Self>,
        namespace: NamespaceId,
        user: Box<[u8]>,
    ) -> Result<u64, Unavailable> {
        let mut ended = 0;
        for served in &*self.sources(namespace)? {
            let mut from = None;
            loop {
                let task = StoreTask::LogOut { user: user.clone(), from };
                let (count, next): (u64, Option<String>) = self.at_store(served, task).await?;
                (ended, from) = (ended + count, next);
                if from.is_none() {
                    break;
                }
            }
        }
        Ok(ended)
    }

    /// Ends a user's sessions in a page of an old store, and with the first page those that Sojourn has. Returns how many there
    /// were, and where to go on.
    pub(crate) async fn log_out_page(
        &self,
        served: &Served,
        user: &[u8],
        from: Option<String>,
    ) -> Result<(u64, Option<String>), Unavailable> {
        let namespace = served.namespace;
        let ended = if from.is_none() { self.end_listed(namespace, user).await? } else { 0 };
        if served.migration.phase >= Phase::Switched || served.policy.fields == FieldsFormat::Opaque {
            return Ok((ended, None));
        }
        let (page, found) = served.store.read_page(from, PAGE).await.map_err(away)?;
        let keys = page.ids.iter().zip(&found).filter_map(|(id, found)| {
            let Found::Session(session) = found else { return None };
            let key = Key::new(namespace, &served.store.client_id(id)).ok()?;
            (*conversion::owner(key.id(), session, &served.policy)?.user == *user).then_some(key)
        });
        Ok((ended + self.end_all(namespace, keys.collect()).await?, page.next))
    }

    async fn end_listed(&self, namespace: NamespaceId, user: &[u8]) -> Result<u64, Unavailable> {
        let backend: Arc<dyn Backend> = Arc::new(self.backend.clone());
        let filter = Filter { user: Some(user.into()), ..Filter::default() };
        let failed = |error: sojourn_proto::sessions::Failure| Unavailable::Refused(error.to_string());
        let mut pages = Pages::of(backend, (namespace, filter), PAGE as u64, &[]).map_err(failed)?;
        let mut ended = 0;
        while let Some(page) = pages.next().await {
            let keys = page.map_err(failed)?.lines.into_iter().filter_map(|line| Key::new(namespace, &line.id).ok());
            ended += self.end_all(namespace, keys.collect()).await?;
        }
        Ok(ended)
    }

    async fn end_all(&self, namespace: NamespaceId, keys: Vec<Key>) -> Result<u64, Unavailable> {
        let region = self.backend.region();
        let Some(policy) = region.namespaces.get(&namespace).map(|namespace| &namespace.policy) else { return Ok(0) };
        let rules = policy.rules(false);
        let destroy = |key| Command::new(key, rules, Op::Destroy);
        let mut ended = 0;
        for outcome in self.backend.write(keys.into_iter().map(destroy).collect()).await {
            ended += u64::from(matches!(outcome?, Outcome::Count(1..)));
        }
        Ok(ended)
    }
}
