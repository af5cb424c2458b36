//! Repairs the old store after its own failover or restart: the new server gets the latest writes again.

use crate::{
    conversion::has_same_contents,
    driver::STEP_FAILED,
    mover::{Served, SessionMover, away},
    reconciling::WRITES_AT_ONCE,
};
use futures::{
    future::join_all,
    stream::{StreamExt, iter},
};
use sojourn_cluster::{
    backend::Unavailable,
    controller::{Controller, Next, Schedule, StepResult},
    pipeline::migration::primary::MigrationPrimary,
};
use sojourn_core::{Key, migration::Phase};
use sojourn_stores::{Found, StoreError, StoredSession};
use std::{slice, sync::Weak, time::Duration};

/// How often each node asks which server it talks to.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Follows the servers of all old stores.
pub(crate) struct StoreFailover {
    pub mover: Weak<SessionMover>,
}

impl Controller for StoreFailover {
    const NAME: &'static str = "old_store_failover";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).delayed()
    }

    async fn step(&mut self) -> StepResult {
        let Some(mover) = self.mover.upgrade() else { return Ok(Next::Done) };
        let (served, mut result) = (mover.served_here(), Ok(Next::Scheduled));
        for error in join_all(served.iter().map(|it| mover.follow_server(it))).await.into_iter().filter_map(Result::err)
        {
            tracing::debug!(%error, "cannot check the old store for a failover; will retry");
            result = Err(STEP_FAILED.into());
        }
        result
    }
}

impl SessionMover {
    async fn follow_server(&self, served: &Served) -> Result<(), Unavailable> {
        self.observe_tenures(served);
        let Some(server) = served.store.call(|store| store.server_id()).await.map_err(away)? else { return Ok(()) };
        let missing = served.store.recent.lock().missing_on(&server);
        if !missing.is_empty() {
            tracing::warn!(
                sessions = missing.len(),
                "migration: the old store has a new server; repeating recent writes"
            );
        }
        let repeated = iter(missing).map(|key| self.write_again(served, key)).buffer_unordered(WRITES_AT_ONCE);
        repeated.collect::<Vec<_>>().await.into_iter().collect::<Result<(), _>>()?;
        served.store.recent.lock().confirm(server);
        Ok(())
    }

    async fn write_again(&self, served: &Served, key: Key) -> Result<(), Unavailable> {
        let keys = slice::from_ref(&key);
        let _locked = self.locks.lock(keys).await;
        let Some(served) =
            self.source(key.namespace(), Some(served.home))?.filter(|now| now.settings == served.settings)
        else {
            return Ok(());
        };
        let Ok(primary) = self.primary(&served, keys) else { return Ok(()) };
        match last_write(&primary, &served, &key) {
            Some(Some(session)) => served.store.save(&primary, &key, session).await?.map_err(away)?,
            Some(None) => served.store.destroy(&primary, keys).await?,
            None => return Ok(()),
        }
        // A comparison may have copied the new server's outdated value meanwhile.
        self.bring_in_line(&primary, &served, keys, true).await.map(drop)
    }
}

/// Reads sessions from the old store. Where a new server has yet to be given a write again, the result is that write.
pub(crate) async fn read_repaired(
    primary: &MigrationPrimary,
    served: &Served,
    keys: &[Key],
) -> Result<Vec<Found>, StoreError> {
    let ids = Vec::from_iter(keys.iter().map(|key| served.store.id(key).unwrap_or_default()));
    let last_writes = || keys.iter().map(|key| last_write(primary, served, key));
    let found = served.store.get(&ids).await?;
    let is_expected = |(last, found): (Option<Option<StoredSession>>, &Found)| match (last, found) {
        (Some(Some(last)), Found::Session(found)) => has_same_contents(&last, found),
        (Some(last), found) => last.is_none() && *found == Found::Nothing,
        (None, _) => true,
    };
    if last_writes().zip(&found).all(is_expected) {
        return Ok(found);
    }
    let server = served.store.call(|store| store.server_id()).await?;
    if !server.is_some_and(|server| served.store.recent.lock().is_new(&server)) {
        // Mostly the session has expired or is being written. But the repair may have ended just now.
        return served.store.get(&ids).await;
    }
    let repaired =
        |(last, found): (Option<Option<_>>, _)| last.map_or(found, |last| last.map_or(Found::Nothing, Found::Session));
    Ok(last_writes().zip(found).map(repaired).collect())
}

/// The write that a new server has to be given again, if any; `Some(None)` for a logout.
fn last_write(primary: &MigrationPrimary, served: &Served, key: &Key) -> Option<Option<StoredSession>> {
    let last = served.store.recent.lock().last(key, &primary.tenure).cloned();
    // In phase 1, instances of the application may still use the store directly, and may have ended the session since.
    last.filter(|last| last.is_none() || served.migration.phase > Phase::Relayed)
}
