//! Notices that the old store has forgotten something while Sojourn answers.
//!
//! A Redis that is killed comes back with its last snapshot: without the latest logins, and with sessions that have ended since.
//! So in phase 4 the old store is believed only in the run in which it was last gone through, and gets everything anew in another.

use crate::{
    mover::{Served, SessionMover, away},
    store_tasks::StoreTask,
};
use sojourn_cluster::backend::{Backend, Unavailable};
use sojourn_core::{Key, migration::Migration, policy::Namespace};
use sojourn_stores::Found;

/// How many of the sessions that were copied first are looked for again.
const WITNESSES: usize = 200;

impl SessionMover {
    /// Takes the next step if an old store is in another run than was noted. Returns whether it is.
    pub(crate) async fn follow_run(&self, namespace: &Namespace, served: &Served) -> Result<bool, Unavailable> {
        let run_ids = self.at_all_stores(served, StoreTask::RunId).await?;
        let mut progress = self.progress(namespace.id).await?;
        let ended = progress.ended_runs(&run_ids);
        if ended.is_empty() {
            return Ok(false);
        }
        if ended.iter().any(Option::is_some) {
            // If phase 4 was forced before the copy was complete, there still are sessions that only the old store has.
            let falls_back = served.migration.falls_back && !progress.is_whole();
            let wanted = Migration { falls_back, is_copied: false, ..served.migration.clone() };
            if wanted != served.migration {
                tracing::warn!(
                    namespace = namespace.name,
                    "migration: the old store was restarted or flushed; resyncing all sessions to it"
                );
                return self.change(namespace, Some(wanted)).await.map(|()| true);
            }
            // A node that still falls back must not find the new run noted.
            if !self.reached(namespace).await?.is_known_everywhere {
                return Ok(true);
            }
            progress = progress.again();
            progress.forgot_at = Some(self.backend.now_ms());
        }
        progress.set_run_ids(run_ids);
        self.save(namespace.id, &mut progress).await.map(|()| true)
    }

    /// Whether an old store is in another run than was noted.
    pub(crate) async fn has_other_run(&self, served: &Served) -> Result<bool, Unavailable> {
        let run_ids = self.at_all_stores(served, StoreTask::RunId).await?;
        Ok(!self.progress(served.namespace).await?.ended_runs(&run_ids).is_empty())
    }

    /// Whether a session that only the old store has may be taken over in phase 4, and is none that has come back.
    pub(crate) async fn is_believed(&self, served: &Served) -> Result<bool, Unavailable> {
        let progress = self.progress(served.namespace).await?;
        let noted = progress.run_of(served.migration.stores().take_while(|(home, _)| *home != served.home).count());
        Ok(!progress.is_whole() || noted.is_none() || served.store.run_id().await.map_err(away)?.as_ref() == noted)
    }

    /// Whether the old store lacks sessions that it was given. Not every server tells that it was emptied.
    pub(crate) async fn has_lost_some(&self, served: &Served) -> Result<bool, Unavailable> {
        let (keys, _) = self.list_own(served, None).await?;
        let with_id = |key: Key| Some((served.store.id(&key)?, key));
        let (ids, keys): (Vec<_>, Vec<_>) = keys.into_iter().filter_map(with_id).take(WITNESSES).unzip();
        let found = served.store.get(&ids).await.map_err(away)?;
        let missing = keys.into_iter().zip(found).filter(|(_, found)| *found == Found::Nothing);
        // Their leaders know which of them are on their way, or cannot go there.
        let (tally, _) = self.reconcile_everywhere(served, &Vec::from_iter(missing.map(|(key, _)| key)), true).await?;
        Ok(tally.different > 0)
    }
}
