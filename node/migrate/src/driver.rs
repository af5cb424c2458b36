//! Takes the steps of a migration that are due by themselves.
//!
//! The leader of the region's system group does this. It goes by agreed state and saved progress alone, so the next leader goes on
//! where the last one stopped.

use crate::{
    mover::SessionMover,
    questions::{Question, Reply, Report},
};
use futures::future::{join_all, try_join};
use sojourn_cluster::region::backend::{Backend, Unavailable};
use sojourn_core::{
    NamespaceId, NodeId,
    migration::{Migration, NOTES, Phase, Reached},
    policy::Namespace,
    query::Filter,
    region::{RegionCommand, RegionOutcome},
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::MissedTickBehavior;

/// How often it is looked what is due.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// How long sessions are copied before it is looked again.
const COPY_FOR: Duration = Duration::from_secs(1);

/// The pause after a page that could not be copied.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// How long sessions live that say nothing else: what connect-redis does.
const IDLE_TIMEOUT_MS: u64 = 24 * 60 * 60_000;

impl SessionMover {
    /// Takes what is due until the mover is gone.
    pub(crate) async fn run_migrations(mover: Weak<Self>) {
        let mut looks = tokio::time::interval(LOOK_EVERY);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            looks.tick().await;
            let Some(mover) = mover.upgrade() else { return };
            if !mover.node.is_coordinator() {
                continue;
            }
            let region = mover.node.region();
            for namespace in region.namespaces.values() {
                let migration = namespace.policy.moving.migration.as_ref();
                let Some(migration) = migration.filter(|migration| migration.region == region.region) else { continue };
                if let Err(error) = mover.take_step(namespace, migration).await {
                    tracing::debug!(%error, namespace = namespace.name, "migration step failed; will retry");
                    mover.note_trouble(namespace.id, &error).await;
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    async fn take_step(self: &Arc<Self>, namespace: &Namespace, migration: &Migration) -> Result<(), Unavailable> {
        let now = self.node.now_ms();
        let copies = matches!(migration.phase, Phase::Copied | Phase::Switched) && !migration.is_copied;
        let best = Reached { is_known_everywhere: true, ..Reached::default() };
        let is_due = copies || migration.next(&best, now).is_some();
        let Some(served) = self.served(namespace.id)?.filter(|served| served.migration == *migration) else {
            return Ok(());
        };
        if migration.phase == Phase::Switched {
            match self.follow_run(namespace, &served).await {
                Ok(false) => {}
                Err(error) if is_due => return Err(error),
                // Each node reports a store that does not answer.
                Ok(true) | Err(_) => return Ok(()),
            }
        }
        if !is_due {
            return Ok(());
        }
        let mut reached = self.reached(namespace).await?;
        let returns_now = migration.next(&Reached { behind: 0, ..reached }, now);
        if returns_now.is_some_and(|next| migration.changes_store(&next)) {
            if self.has_lost_some(namespace.id, &served).await? {
                return self.begin_round(namespace, migration.clone(), false).await;
            }
            // Under load there is always some session that the old store lacks, but not while nobody writes.
            self.hold_everywhere(namespace.id, namespace.policy.moving.epoch).await?;
            let (behind, has_forgotten) = try_join(self.count(NOTES), self.follow_run(namespace, &served)).await?;
            if has_forgotten {
                return Ok(());
            }
            reached.behind = behind;
        }
        if let Some(next) = migration.next(&reached, now) {
            tracing::info!(target: "audit", namespace = namespace.name, phase = next.phase.number(), "migration state advanced");
            return self.change(namespace, Some(next)).await;
        }
        if !copies || migration.paused || !reached.is_known_everywhere {
            return Ok(());
        }
        if self.copy_some(namespace.id, &served, COPY_FOR).await? {
            return self.change(namespace, Some(Migration { is_copied: true, ..migration.clone() })).await;
        }
        Ok(())
    }

    /// Agrees on the next state of a namespace's migration.
    ///
    /// # Errors
    /// Somebody else has changed it, or nobody can agree on anything now.
    pub(crate) async fn change(&self, namespace: &Namespace, migration: Option<Migration>) -> Result<(), Unavailable> {
        let mut policy = namespace.policy.clone();
        let forward =
            |now: &Migration| migration.as_ref().is_some_and(|next| now.phase < next.phase && now.changes_store(next));
        if policy.moving.migration.as_ref().is_some_and(forward) {
            self.hold_everywhere(namespace.id, policy.moving.epoch).await?;
        }
        policy.moving = policy.moving.changed(migration);
        let command = RegionCommand::SetNamespace { name: namespace.name.clone(), policy };
        match self.node.change_region(command).await? {
            RegionOutcome::Refused(refusal) => Err(Unavailable::Refused(refusal.to_string())),
            _done => Ok(()),
        }
    }

    /// What a namespace's migration has reached.
    pub(crate) async fn reached(&self, namespace: &Namespace) -> Result<Reached, Unavailable> {
        let reports = self.reports(namespace.id).await;
        let epoch = namespace.policy.moving.epoch;
        let knows = |report: &Result<Report, String>| report.as_ref().is_ok_and(|report| report.epoch >= epoch);
        let progress = self.progress(namespace.id).await?;
        let since = namespace.policy.moving.migration.as_ref().map_or(0, |migration| migration.since);
        let idle_timeout_ms = match namespace.policy.idle_timeout_ms {
            0 => IDLE_TIMEOUT_MS,
            stated => stated,
        };
        Ok(Reached {
            is_known_everywhere: reports.values().all(knows),
            behind: self.count(NOTES).await?,
            was_copied: progress.was_copied,
            compared: progress.compared,
            different: if progress.compared_at >= since { progress.different } else { 0 },
            last_fallback: self.last_fallback(namespace.id).await?,
            idle_timeout_ms,
        })
    }

    /// How each node of the region sees the migration.
    pub(crate) async fn reports(&self, namespace: NamespaceId) -> BTreeMap<NodeId, Result<Report, String>> {
        let region = self.node.region();
        let asked = region.members.keys().map(|node| async move {
            let report = match self.ask(*node, &Question::Report { namespace }).await {
                Ok(Reply::Report(report)) => Ok(report),
                Ok(_other) => Err("the node runs a different version".to_owned()),
                Err(reason) => Err(reason),
            };
            (*node, report)
        });
        join_all(asked).await.into_iter().collect()
    }

    /// How many sessions a namespace has here.
    pub(crate) async fn count(&self, namespace: NamespaceId) -> Result<u64, Unavailable> {
        Ok(self.node.count_sessions(namespace, Filter::default()).await?.sessions)
    }

    async fn note_trouble(&self, namespace: NamespaceId, error: &Unavailable) {
        if let Ok(mut progress) = self.progress(namespace).await {
            progress.trouble = Some(error.to_string());
            // It is shown to operators, and noted again if it lasts.
            let _noted = self.save(namespace, &mut progress).await;
        }
    }
}
