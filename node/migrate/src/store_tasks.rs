//! Work on an old store as a whole. With several stores it runs in each store's own region: others need not reach that store, and
//! may not have its sessions.

use crate::{
    dispatch::{Results, decoded, results},
    mover::{Served, SessionMover, away},
    questions::Question,
};
use sojourn_cluster::backend::{Backend, Unavailable};
use sojourn_proto::{
    wire::{Wire, encode},
    wire_enum,
};

/// What is asked. Each answers what the function that it names returns.
#[derive(Clone, Debug, PartialEq)]
pub enum StoreTask {
    /// [`crate::old_store::OldStore::ping`], as `true`.
    Ping,
    /// [`crate::old_store::OldStore::run_id`].
    RunId,
    /// [`sojourn_stores::SessionStore::count`].
    Count,
    /// [`SessionMover::compare_page`].
    ComparePage { lists_own: bool, cursor: Option<String>, limit: u64, write: bool },
    /// [`SessionMover::has_lost_some`].
    FindLost,
    /// [`SessionMover::unreadable_in`].
    Unreadable { from: Option<String> },
    /// [`SessionMover::log_out_page`].
    LogOut { user: Box<[u8]>, from: Option<String> },
}

wire_enum!(StoreTask {
    0 => Ping,
    1 => RunId,
    2 => Count,
    3 => ComparePage { lists_own, cursor, limit, write },
    4 => FindLost,
    5 => Unreadable { from },
    6 => LogOut { user, from },
});

impl SessionMover {
    /// Has a task carried out at an old store. `T` is what the task answers.
    pub(crate) async fn at_store<T: Wire>(&self, served: &Served, task: StoreTask) -> Result<T, Unavailable> {
        let (namespace, home, primaries) = (served.namespace, served.home, self.router.primary_regions(served.home));
        let done = if !served.migration.has_several_stores() || primaries.contains(&self.backend.region().region) {
            self.carry_out(served, task).await
        } else {
            let primary =
                primaries.first().ok_or_else(|| Unavailable::not_acting(home, self.backend.world().as_deref()))?;
            results(self.ask_abroad(*primary, &Question::AtStore { namespace, home, task }).await)
        };
        decoded(&done?)?.pop().ok_or(Unavailable::Loading)
    }

    /// The same at all old stores of a namespace, in their order.
    pub(crate) async fn at_all_stores<T: Wire>(&self, served: &Served, task: StoreTask) -> Result<Vec<T>, Unavailable> {
        let sources = self.sources(served.namespace)?;
        let asked = sources.iter().map(|served| self.at_store(served, task.clone()));
        futures::future::join_all(asked).await.into_iter().collect()
    }

    pub(crate) async fn carry_out(&self, served: &Served, task: StoreTask) -> Result<Results, Unavailable> {
        let result = match task {
            StoreTask::Ping => encode(&served.store.ping().await.map(|()| true).map_err(away)?),
            StoreTask::RunId => encode(&served.store.run_id().await.map_err(away)?),
            StoreTask::Count => encode(&served.store.call(|store| store.count()).await.map_err(away)?),
            StoreTask::ComparePage { lists_own, cursor, limit, write } => {
                encode(&self.compare_page(served, (lists_own, cursor), limit, write).await?)
            }
            StoreTask::FindLost => encode(&self.has_lost_some(served).await?),
            StoreTask::Unreadable { from } => encode(&self.unreadable_in(served, from).await?),
            StoreTask::LogOut { user, from } => encode(&self.log_out_page(served, &user, from).await?),
        };
        Ok(vec![result.into()])
    }
}
