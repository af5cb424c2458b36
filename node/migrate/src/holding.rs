//! Changes which store answers. Nobody writes meanwhile: see [`Migration::is_held`].

use crate::{
    mover::{Served, SessionMover},
    questions::{Question, all_done},
    store_tasks::StoreTask,
};
use futures::future::try_join;
use sojourn_cluster::backend::{Backend, Unavailable};
use sojourn_core::{
    NamespaceId, RegionId,
    migration::{Migration, NOTES, Phase},
    policy::Namespace,
};
use sojourn_storage::env::spawn;
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{sleep, timeout};

/// How long a node waits for the writes that are under way.
const GATHER_TIMEOUT: Duration = Duration::from_secs(3);

/// How long writes are held if nothing comes of the change.
const HOLD_MAX: Duration = Duration::from_secs(4);

/// How often a node looks whether it knows a change.
const LOOK_EVERY: Duration = Duration::from_millis(5);

impl SessionMover {
    /// Whether writes wait. Those of all migrations do, because notes are counted together.
    pub(crate) fn is_held(&self) -> bool {
        let region = self.backend.region();
        region
            .namespaces
            .values()
            .filter_map(|it| it.policy.moving.migration.as_ref())
            .any(|migration| migration.is_held)
    }

    /// Goes from phase 3 to 4, or back. If `is_forced`, neither the old store nor other regions are needed for that.
    ///
    /// # Errors
    /// A node does not answer, or the old store lacks writes. The phase stays, and writes go on.
    pub(crate) async fn switch_store(
        &self,
        namespace: &Namespace,
        next: Migration,
        is_forced: bool,
    ) -> Result<(), Unavailable> {
        let served = self.source(namespace.id, None)?.ok_or(Unavailable::Loading)?;
        if !is_forced {
            // One that is down must not keep anybody from writing.
            self.at_all_stores::<bool>(&served, StoreTask::Ping).await?;
            if next.phase == Phase::Switched {
                self.replicate_copies(namespace.id, &served.migration).await?;
            }
        }
        let mut held = namespace.clone();
        if self.is_fenced() {
            let migration = namespace.policy.moving.migration.clone().map(|now| Migration { is_held: true, ..now });
            held.policy.moving = self.agree(namespace, migration).await?;
        }
        let mut switched = self.settle(&held, &served, next.phase < Phase::Switched, is_forced).await;
        if switched.is_ok() {
            switched = self.change(&held, Some(next)).await;
        }
        if switched.is_err() && self.is_fenced() {
            // If this fails too, the driver does it.
            let _released = self.change(&held, held.policy.moving.migration.clone()).await;
        }
        switched
    }

    /// Waits until the store that is to answer has every acknowledged write.
    async fn settle(
        &self,
        held: &Namespace,
        served: &Served,
        returns: bool,
        is_forced: bool,
    ) -> Result<(), Unavailable> {
        let (namespace, epoch) = (held.id, held.policy.moving.epoch);
        // A primary that is appointed later knows that writes are held.
        let is_known = || self.router.agreed_migration_epoch(namespace).is_none_or(|agreed| agreed >= epoch);
        timeout(GATHER_TIMEOUT, until(is_known)).await.map_err(|_| Unavailable::Loading)?;
        let primaries = self.primaries(&served.migration)?;
        let ask = async |question| all_done(self.ask_all(&primaries, &question).await);
        // Sessions and notes of other home regions are logged there, or are on their way to a successor.
        let replicates = returns && self.has_other_regions();
        if replicates {
            ask(Question::Drain { namespace, epoch, follows_up: false }).await?;
            ask(Question::CatchUp).await?;
        }
        ask(match self.is_fenced() {
            true => Question::Drain { namespace, epoch, follows_up: !is_forced },
            false => Question::Hold { namespace, epoch },
        })
        .await?;
        if !returns {
            return if is_forced { Ok(()) } else { self.replicate_copies(namespace, &served.migration).await };
        }
        if replicates && self.count(NOTES).await? > 0 {
            ask(Question::CatchUp).await?;
        }
        let (behind, has_forgotten) = try_join(self.count(NOTES), self.has_other_run(served)).await?;
        if behind > 0 || has_forgotten {
            let reason = "the old store does not have the latest writes yet".to_owned();
            return Err(Unavailable::OldStore { reason, retry_after_ms: 1_000 });
        }
        Ok(())
    }

    /// Waits until every region that could take over in phase 4 has the copies of phase 3.
    async fn replicate_copies(&self, namespace: NamespaceId, migration: &Migration) -> Result<(), Unavailable> {
        if !self.has_other_regions() {
            return Ok(());
        }
        all_done(self.ask_all(&self.router.serving_regions(), &Question::CatchUp).await)?;
        if self.progress(namespace).await?.is_of_other_primary(self.primary_epoch(migration)) {
            let reason = "a failover or failback has happened since the sessions were compared".to_owned();
            return Err(Unavailable::OldStore { reason, retry_after_ms: 1_000 });
        }
        Ok(())
    }

    fn has_other_regions(&self) -> bool {
        self.is_fenced() && self.backend.world().is_some_and(|world| world.regions.len() > 1)
    }

    /// The regions that serve a migration's writes.
    ///
    /// # Errors
    /// An old store's region has none, as during a handover.
    pub(crate) fn primaries(&self, migration: &Migration) -> Result<BTreeSet<RegionId>, Unavailable> {
        migration.stores().try_fold(BTreeSet::new(), |all, (home, _)| match self.router.primary_regions(home) {
            none if none.is_empty() => Err(Unavailable::not_acting(home, self.backend.world().as_deref())),
            primaries => Ok(&all | &primaries),
        })
    }

    /// Lets writes go on if whoever holds them does not: that node may have crashed.
    pub(crate) async fn release_if_abandoned(&self, namespace: &Namespace) -> Result<(), Unavailable> {
        let has_changed = || self.migration_epoch(namespace.id) > namespace.policy.moving.epoch;
        if timeout(HOLD_MAX, until(has_changed)).await.is_ok() {
            return Ok(());
        }
        self.change(namespace, namespace.policy.moving.migration.clone()).await
    }

    /// Answers [`Question::Drain`].
    pub(crate) async fn drain(&self, namespace: NamespaceId, epoch: u64, follows_up: bool) -> Result<(), Unavailable> {
        until(|| self.migration_epoch(namespace) >= epoch).await;
        self.router.drain_direct_writes().await;
        drop(self.gate.write().await);
        if follows_up { self.follow_up_all(true).await } else { Ok(()) }
    }

    /// Answers [`Question::Hold`].
    pub(crate) async fn hold(&self, namespace: NamespaceId, epoch: u64) -> Result<(), Unavailable> {
        let busy = || Unavailable::OldStore {
            reason: "timed out waiting for in-flight requests to the old store".to_owned(),
            retry_after_ms: 1_000,
        };
        let held = timeout(GATHER_TIMEOUT, self.gate.clone().write_owned()).await.map_err(|_| busy())?;
        // If this fails, the others go on at once.
        timeout(GATHER_TIMEOUT, self.follow_up_all(true)).await.map_err(|_| busy())??;
        let backend = self.backend.clone();
        drop(spawn(async move {
            let knows =
                || backend.region().namespaces.get(&namespace).is_none_or(|known| known.policy.moving.epoch > epoch);
            let _known_or_given_up = timeout(HOLD_MAX, until(knows)).await;
            drop(held);
        }));
        Ok(())
    }
}

async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        sleep(LOOK_EVERY).await;
    }
}
