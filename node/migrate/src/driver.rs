//! Takes the steps of a migration that are due by themselves.
//!
//! The leader of the system group does this, in the (first) primary of the migration's home region. It goes by agreed state and
//! saved progress alone, so the next leader or a successor goes on where the last one stopped.

use crate::{
    mover::SessionMover,
    questions::{Question, Reply, Report},
    store_tasks::StoreTask,
};
use sojourn_cluster::{
    backend::{Backend, Unavailable},
    controller::{Controller, Next, Schedule, StepResult},
    pipeline::migrating_rename::Resumer,
};
use sojourn_core::{
    NamespaceId, RegionId,
    migration::{Migration, Moving, NOTES, Phase, Reached},
    policy::Namespace,
    query::Filter,
    region::{RegionCommand, RegionOutcome},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{Interval, MissedTickBehavior};

/// How often it is looked what is due.
const LOOK_EVERY: Duration = Duration::from_millis(240);

/// How long sessions are copied before it is looked again.
const COPY_FOR: Duration = Duration::from_secs(1);

/// The pause after a page that could not be copied.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// How often interrupted renames are looked for. One is completed when it is found for the second time.
const RENAMES_EVERY: Duration = Duration::from_secs(5);

/// How long sessions live that say nothing else: what connect-redis does.
const IDLE_TIMEOUT_MS: u64 = 24 * 60 * 60_000;

/// How nodes see a migration, by their names.
pub(crate) type Reports = BTreeMap<String, Result<Report, String>>;

/// Whether all of these nodes have answered, and know the change `epoch`.
pub(crate) fn is_known_to_all(reports: &Reports, epoch: u64) -> bool {
    reports.values().all(|report| report.as_ref().is_ok_and(|report| report.epoch >= epoch))
}

/// What the migration's controllers report. The old store's own error may quote a session id, which metrics must not show.
pub(crate) const STEP_FAILED: &str = "a migration step failed; see `sojourn migrate status`";

/// Takes the steps that are due.
pub(crate) struct MigrationDriver {
    mover: Weak<SessionMover>,
    ticks: Interval,
}

impl MigrationDriver {
    pub fn new(mover: Weak<SessionMover>) -> Self {
        let mut ticks =
            tokio::time::interval_at(sojourn_storage::env::on_timer_grid(tokio::time::Instant::now()), LOOK_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { mover, ticks }
    }
}

impl Controller for MigrationDriver {
    const NAME: &'static str = "migration";

    fn schedule(&self) -> Schedule {
        Schedule::when_woken().on_coordinator().delayed().long_running()
    }

    async fn wake(&mut self) {
        self.ticks.tick().await;
    }

    async fn step(&mut self) -> StepResult {
        let Some(mover) = self.mover.upgrade() else { return Ok(Next::Done) };
        let mut result = Ok(Next::Scheduled);
        let region = mover.backend.region();
        for namespace in region.namespaces.values() {
            let migration = namespace.policy.moving.migration.as_ref();
            let drives = |it: &&Migration| mover.router.primary_regions(it.region).first() == Some(&region.region);
            let Some(migration) = migration.filter(drives) else { continue };
            if let Err(error) = mover.take_step(namespace, migration).await {
                tracing::debug!(%error, namespace = namespace.name, "migration step failed; will retry");
                mover.note_trouble(namespace.id, &error).await;
                tokio::time::sleep(RETRY_PAUSE).await;
                result = Err(STEP_FAILED.into());
            }
        }
        result
    }
}

/// Completes interrupted renames, also those that a finished migration has left.
pub(crate) struct MigrationRenames {
    mover: Weak<SessionMover>,
    resumer: Resumer,
    may_have_some: bool,
}

impl MigrationRenames {
    pub fn new(mover: Weak<SessionMover>) -> Self {
        Self { mover, resumer: Resumer::default(), may_have_some: false }
    }
}

impl Controller for MigrationRenames {
    const NAME: &'static str = "migration_renames";

    fn schedule(&self) -> Schedule {
        Schedule::every(RENAMES_EVERY).on_coordinator().delayed()
    }

    async fn step(&mut self) -> StepResult {
        let Some(mover) = self.mover.upgrade() else { return Ok(Next::Done) };
        let migrates = is_migrating(&mover);
        if migrates || self.may_have_some {
            self.may_have_some = true;
            self.may_have_some = self.resumer.pass(&mover.pipeline).await.map_err(|_| STEP_FAILED)? || migrates;
        }
        Ok(Next::Scheduled)
    }

    fn stand_by(&mut self) -> Next {
        let Some(mover) = self.mover.upgrade() else { return Next::Done };
        self.may_have_some |= is_migrating(&mover);
        Next::Scheduled
    }
}

fn is_migrating(mover: &SessionMover) -> bool {
    mover.backend.region().namespaces.values().any(|it| it.policy.moving.migration.is_some())
}

impl SessionMover {
    async fn take_step(self: &Arc<Self>, namespace: &Namespace, migration: &Migration) -> Result<(), Unavailable> {
        if migration.is_held {
            return self.release_if_abandoned(namespace).await;
        }
        let now = self.backend.now_ms();
        let copies = matches!(migration.phase, Phase::Copied | Phase::Switched) && !migration.is_copied;
        let best = Reached { is_known_everywhere: true, ..Reached::default() };
        let is_due = copies || migration.next(&best, now).is_some();
        let Some(served) = self.source(namespace.id, None)?.filter(|served| served.migration == *migration) else {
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
            // A successor may lack the last copies.
            let is_outdated = migration.phase == Phase::Copied
                && self.progress(namespace.id).await?.is_of_other_primary(self.primary_epoch(migration));
            return if is_outdated { self.begin_round(namespace, migration.clone(), false).await } else { Ok(()) };
        }
        let reached = self.reached(namespace).await?;
        let returns_now = migration.next(&Reached { behind: 0, ..reached }, now);
        if let Some(next) = returns_now.filter(|next| migration.changes_store(next)) {
            if self.at_all_stores(&served, StoreTask::FindLost).await?.contains(&true) {
                return self.begin_round(namespace, migration.clone(), false).await;
            }
            // Under load there is always some session that the old store lacks, but not while nobody writes.
            self.switch_store(namespace, next, false).await?;
            tracing::info!(target: "audit", namespace = namespace.name, phase = 3, "migration state advanced");
            return Ok(());
        }
        if let Some(next) = migration.next(&reached, now) {
            tracing::info!(target: "audit", namespace = namespace.name, phase = next.phase.number(), "migration state advanced");
            return self.change(namespace, Some(next)).await;
        }
        if !copies || migration.paused || !reached.is_known_everywhere {
            return Ok(());
        }
        if self.copy_some(namespace, &served, COPY_FOR).await? {
            return self.change(namespace, Some(Migration { is_copied: true, ..migration.clone() })).await;
        }
        Ok(())
    }

    /// Agrees on the next state of a namespace's migration, in which writes go on.
    ///
    /// # Errors
    /// Somebody else has changed it, or nobody can agree on anything now.
    pub(crate) async fn change(&self, namespace: &Namespace, migration: Option<Migration>) -> Result<(), Unavailable> {
        self.agree(namespace, migration.map(|migration| Migration { is_held: false, ..migration })).await.map(drop)
    }

    /// The same for any state. Returns it with its number.
    pub(crate) async fn agree(
        &self,
        namespace: &Namespace,
        migration: Option<Migration>,
    ) -> Result<Moving, Unavailable> {
        let (region, moving) = (self.backend.region(), namespace.policy.moving.changed(migration));
        // Other settings may have changed since the caller has read them.
        let mut policy = region.namespaces.get(&namespace.id).unwrap_or(namespace).policy.clone();
        policy.moving = moving.clone();
        let command = RegionCommand::SetNamespace { name: namespace.name.clone(), policy };
        match self.backend.change_region(command).await? {
            RegionOutcome::Refused(refusal) => Err(Unavailable::Refused(refusal.to_string())),
            _done => Ok(moving),
        }
    }

    /// A number that changes whenever the region of an old store gets another primary.
    pub(crate) fn primary_epoch(&self, migration: &Migration) -> Option<u32> {
        let world = self.backend.world()?;
        migration.stores().map(|(home, _)| Some(world.regions.get(&home)?.epoch)).sum()
    }

    /// What a namespace's migration has reached.
    pub(crate) async fn reached(&self, namespace: &Namespace) -> Result<Reached, Unavailable> {
        self.reached_by(namespace, &self.reports(namespace).await?).await
    }

    /// The same with `reports` that the caller has.
    pub(crate) async fn reached_by(&self, namespace: &Namespace, reports: &Reports) -> Result<Reached, Unavailable> {
        let progress = self.progress(namespace.id).await?;
        let since = namespace.policy.moving.migration.as_ref().map_or(0, |migration| migration.since);
        let idle_timeout_ms = match namespace.policy.idle_timeout_ms {
            0 => IDLE_TIMEOUT_MS,
            stated => stated,
        };
        Ok(Reached {
            is_known_everywhere: is_known_to_all(reports, namespace.policy.moving.epoch),
            behind: self.count(NOTES).await?,
            was_copied: progress.was_copied,
            compared: progress.compared,
            different: if progress.compared_at >= since { progress.different } else { 0 },
            last_fallback: self.last_fallback(namespace.id).await?,
            idle_timeout_ms,
        })
    }

    /// How the nodes see the migration that have to know a change before the next one. Other regions pass their writes on to the
    /// primary, so they matter only for a rollback: they must stop answering by themselves.
    pub(crate) async fn reports(&self, namespace: &Namespace) -> Result<Reports, Unavailable> {
        let Some(migration) = &namespace.policy.moving.migration else { return Ok(Reports::new()) };
        let mut regions = self.primaries(migration)?;
        if migration.returns() {
            regions.extend(self.router.serving_regions());
        }
        Ok(self.reports_of(regions, namespace.id).await)
    }

    pub(crate) async fn reports_of(&self, mut regions: BTreeSet<RegionId>, namespace: NamespaceId) -> Reports {
        if !self.is_fenced() {
            regions = [self.backend.region().region].into();
        }
        let report = |reply: Result<Reply, String>| match reply? {
            Reply::Report(report) => Ok(report),
            _other => Err("the node runs a different version".to_owned()),
        };
        let replies = self.ask_all(&regions, &Question::Report { namespace }).await;
        replies.into_iter().map(|(node, reply)| (node, report(reply))).collect()
    }

    /// How many sessions a namespace has here.
    pub(crate) async fn count(&self, namespace: NamespaceId) -> Result<u64, Unavailable> {
        Ok(self.backend.count_sessions(namespace, Filter::default()).await?.sessions)
    }

    async fn note_trouble(&self, namespace: NamespaceId, error: &Unavailable) {
        if let Ok(mut progress) = self.progress(namespace).await {
            progress.trouble = Some(error.to_string());
            // It is shown to operators, and noted again if it lasts.
            let _noted = self.save(namespace, &mut progress).await;
        }
    }
}
