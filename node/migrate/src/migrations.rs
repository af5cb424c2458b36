//! What operators may ask about migrations.

mod start;

pub use start::Start;

use crate::{
    driver::{MigrationDriver, MigrationRenames, is_known_to_all},
    mover::SessionMover,
    old_store::rate,
    progress::{DONE, Progress},
    questions::Report,
    reconciling::WriteBack,
    store_failover::StoreFailover,
    unreadable::UnreadablePage,
};
use serde::{Deserialize, Serialize};
use sojourn_cluster::backend::{Backend, Unavailable};
use sojourn_core::{
    Stamp,
    migration::{Blocker, Migration, Phase, Reached},
    policy::Namespace,
    region::RegionRefusal,
};
use sojourn_stores::StoreError;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;

/// Why a migration did not do what was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MigrationError {
    /// There is no such namespace.
    #[error(transparent)]
    Namespace(#[from] RegionRefusal),
    /// The namespace does not move.
    #[error("namespace {0} has no migration in progress; start one with `sojourn migrate start {0} --url URL`")]
    None(String),
    /// The namespace moves already.
    #[error(
        "namespace {0} already has a migration in progress; see `sojourn migrate status {0}`. To add the store of \
         another region, use --add with a node of that region"
    )]
    Begun(String),
    /// The namespace has sessions that its clients would no longer see.
    #[error(
        "namespace {name} is not empty: it has {sessions} sessions. Use another namespace, or run FLUSHALL if they are \
         left over from a rolled-back migration. To migrate from Sojourn to that store, start with --phase 5 and roll \
         back"
    )]
    NotEmpty {
        /// Its name.
        name: String,
        /// How many sessions it has.
        sessions: u64,
    },
    /// A setting of the old store is missing or not understood.
    #[error("{0}")]
    Setting(StoreError),
    /// A node cannot use the old store.
    #[error("node {node} cannot use the old store: {reason}")]
    Store {
        /// The node's name.
        node: String,
        /// What is wrong, and what to do.
        reason: String,
    },
    /// Users would be logged out, or could not log in.
    #[error("migration not started. {} (Use --force to start anyway.)", .0.join(" "))]
    Obstacles(Vec<String>),
    /// The next phase cannot begin yet.
    #[error("cannot advance to the next phase yet: {0}")]
    Blocked(String),
    /// There is no such phase, or the migration cannot go there.
    #[error("{0}")]
    Phase(String),
    /// The region does not answer, or somebody else was quicker.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// The migration of a namespace from or to another store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Migration"))]
pub struct MigrationStatus {
    /// Namespace name.
    pub namespace: String,
    /// Phase, 1 to 5.
    #[serde(rename = "currentPhase")]
    pub current_phase: u8,
    /// Percentage of sessions written to both stores.
    pub percentage: u8,
    /// Name of the phase.
    #[cfg_attr(feature = "schema", schemars(with = "sojourn_gateway::schemas::MigrationMode"))]
    pub mode: String,
    /// The phase, explained as text.
    pub meaning: String,
    /// When the phase began.
    #[cfg_attr(feature = "schema", schemars(with = "sojourn_gateway::schemas::UnixMs"))]
    pub since: Stamp,
    /// The target phase of a rollback in progress.
    pub returns_to: Option<u8>,
    /// What prevents the next phase; empty if nothing does.
    pub blocked_by: Vec<String>,
    /// Whether copying is paused.
    pub paused: bool,
    /// Whether all sessions have been copied.
    pub is_copied: bool,
    /// The settings of the old store. They hold no passwords.
    #[cfg_attr(feature = "schema", schemars(with = "sojourn_gateway::schemas::Store"))]
    pub store: BTreeMap<String, String>,
    /// All old stores by region, if there are several.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, sojourn_gateway::schemas::Store>"))]
    pub stores: BTreeMap<String, BTreeMap<String, String>>,
    /// Problems with the old store, by node name.
    pub trouble: BTreeMap<String, String>,
    /// Why client requests fail because of the old store.
    #[serde(default)]
    pub failing: Option<String>,
    /// Sessions still to be written to the other store.
    pub behind: u64,
    /// Sessions that the old store rejected, with reasons. They are lost if it becomes authoritative again.
    #[serde(default)]
    pub refused: BTreeMap<String, String>,
    /// How far the copying is, and what the last comparison found.
    pub progress: Progress,
}

impl MigrationStatus {
    /// Whether a round through all sessions is under way or paused.
    pub fn is_copying(&self) -> bool {
        [3, 4].contains(&self.current_phase) && !self.is_copied
    }

    /// Whether Sojourn has all sessions of the namespace.
    pub fn is_all_here(&self) -> bool {
        self.current_phase == 5 || self.current_phase >= 3 && (self.is_copied || self.progress.is_whole())
    }
}

const OVERTAKEN: &str = "the phase was changed concurrently: check `sojourn migrate status`, then try again";

/// For how long a request waits for a comparison of all sessions, which goes on afterwards: in all if it is in a hurry, otherwise
/// while that makes no progress.
const COMPARISON_WAIT: Duration = Duration::from_secs(7);

/// For how long after its end the comparison counts that phase 4 has waited for.
const COMPARISON_COUNTS_MS: u64 = 60_000;

/// For how long a request waits until all nodes know its change.
const KNOWN_WAIT: Duration = Duration::from_secs(2);

/// How often a request looks whether it has to wait on.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// What operators may ask for. Cheap to clone.
#[derive(Clone)]
pub struct Migrations(Arc<SessionMover>);

impl Migrations {
    /// Begins to carry out what is agreed on. It ends when the last clone is dropped.
    pub fn start(mover: Arc<SessionMover>) -> Self {
        let (controllers, weak) = (&mover.controllers, Arc::downgrade(&mover));
        controllers.spawn(WriteBack { mover: weak.clone() });
        controllers.spawn(MigrationDriver::new(weak.clone()));
        controllers.spawn(StoreFailover { mover: weak.clone() });
        controllers.spawn(MigrationRenames::new(weak));
        Self(mover)
    }

    /// The state of all migrations.
    ///
    /// # Errors
    /// The region does not answer.
    pub async fn list(&self) -> Result<Vec<MigrationStatus>, MigrationError> {
        let region = self.0.backend.region();
        let moving = region.namespaces.values().filter(|namespace| namespace.policy.moving.migration.is_some());
        let mut all = Vec::new();
        for namespace in moving {
            all.push(self.status(&namespace.name).await?);
        }
        Ok(all)
    }

    /// The state of a migration.
    ///
    /// # Errors
    /// The namespace does not move, or the region does not answer.
    pub async fn status(&self, name: &str) -> Result<MigrationStatus, MigrationError> {
        let (namespace, migration) = self.migration(name)?;
        let reports = self.0.reports(&namespace).await?;
        let reached = self.0.reached_by(&namespace, &reports).await?;
        let progress = self.0.progress(namespace.id).await?;
        let failing = reports.values().flatten().find_map(|report| report.trouble.clone());
        let trouble = reports.into_iter().filter_map(|(node, report)| {
            let trouble = report.map_or_else(Some, |report| report.trouble)?;
            Some((node, trouble))
        });
        let blockers = reached.blockers(&migration, self.0.backend.now_ms());
        let stores = migration.stores().filter(|_| migration.has_several_stores());
        let stores = stores.map(|(home, store)| (self.0.region_name(home), store.clone())).collect();
        Ok(MigrationStatus {
            namespace: name.to_owned(),
            current_phase: migration.phase.number(),
            percentage: match migration.phase {
                Phase::Relayed => 0,
                Phase::Sampled => migration.percent,
                Phase::Copied | Phase::Switched | Phase::Alone => 100,
            },
            mode: migration.phase.mode().to_owned(),
            meaning: migration.phase.meaning().to_owned(),
            since: migration.since,
            returns_to: migration.returns().then(|| migration.target.number()),
            blocked_by: blockers.iter().map(Blocker::to_string).collect(),
            paused: migration.paused,
            is_copied: migration.is_copied,
            trouble: trouble.collect(),
            failing: failing.filter(|_| migration.phase < Phase::Switched),
            behind: reached.behind,
            refused: self.0.refused(namespace.id).await?,
            store: migration.store,
            stores,
            progress,
        })
    }

    /// Begins the next phase; with a share, changes that of phase 2 instead if the migration is there. Phase 4 begins only after
    /// all sessions were compared, since a forgotten instance of the application may have written to any. With `force`, it begins
    /// although something still speaks against it, unless that is a node that does not know. Unless the caller `waits`, a comparison
    /// that takes more than a few seconds counts as something that does.
    ///
    /// # Errors
    /// Something speaks against it.
    pub async fn advance(
        &self,
        name: &str,
        share: Option<u8>,
        force: bool,
        waits: bool,
    ) -> Result<MigrationStatus, MigrationError> {
        let (namespace, migration) = self.migration(name)?;
        if let Some(percent) = share.filter(|_| migration.phase == Phase::Sampled) {
            self.change(&namespace, Some(Migration { percent: percent.min(100), ..migration })).await?;
            return self.status(name).await;
        }
        if migration.phase == Phase::Copied && !migration.returns() && !force {
            self.compare_for_switch(&namespace, &migration, waits).await?;
        }
        let (phase, now) = (migration.phase, self.0.backend.now_ms());
        let (mut namespace, migration) = self.migration(name)?;
        if migration.phase != phase {
            return Err(MigrationError::Blocked(OVERTAKEN.to_owned()));
        }
        let reached: Reached = self.0.reached(&namespace).await?;
        let blockers = reached.blockers(&migration, now);
        let is_firm =
            |blocker: &Blocker| matches!(blocker, Blocker::NotKnown | Blocker::Last | Blocker::Returns { .. });
        let against = |blocker: &&Blocker| !force || is_firm(blocker);
        let reasons: Vec<String> = blockers.iter().filter(against).map(Blocker::to_string).collect();
        if !reasons.is_empty() {
            return Err(MigrationError::Blocked(reasons.join("; ")));
        }
        let step =
            |from: &Migration| from.advanced(now).ok_or_else(|| MigrationError::Blocked(Blocker::Last.to_string()));
        let mut next = step(&migration)?;
        if next.phase == phase {
            namespace.policy.moving = self.0.agree(&namespace, Some(next.clone())).await?;
            self.require_known(&namespace).await?;
            next = step(&next)?;
        }
        if next.phase == Phase::Copied {
            // Sojourn has not been given all sessions since it was last here.
            self.0.save(namespace.id, &mut Progress::default()).await?;
        }
        let percent = share.unwrap_or(next.percent).min(100);
        if migration.changes_store(&next) {
            self.0.switch_store(&namespace, Migration { percent, ..next }, force).await?;
            self.until_known(&namespace).await;
        } else {
            self.change(&namespace, Some(Migration { percent, ..next })).await?;
        }
        self.status(name).await
    }

    /// Has all sessions compared, unless that has just been done for an earlier request, and waits a while for the result.
    async fn compare_for_switch(
        &self,
        namespace: &Namespace,
        migration: &Migration,
        waits: bool,
    ) -> Result<(), MigrationError> {
        let progress = self.0.progress(namespace.id).await?;
        let is_fresh = progress.is_awaited && self.0.backend.now_ms() < progress.compared_at + COMPARISON_COUNTS_MS;
        if migration.is_copied && !is_fresh {
            self.0.begin_round(namespace, migration.clone(), true).await?;
        } else if !progress.is_whole() {
            return Ok(());
        }
        self.wait_for_round(&namespace.name, waits).await?;
        let progress = self.0.progress(namespace.id).await?;
        if progress.stage == DONE && progress.is_awaited {
            // This request tells the result, and the next one needs another.
            self.0.save(namespace.id, &mut Progress { is_awaited: false, ..progress }).await?;
        }
        Ok(())
    }

    /// Waits a while until the round has ended, and all nodes know that.
    async fn wait_for_round(&self, name: &str, waits: bool) -> Result<(), MigrationError> {
        let (mut since, mut seen) = (Instant::now(), 0);
        while since.elapsed() < COMPARISON_WAIT {
            // This node may not know yet that the round has begun.
            tokio::time::sleep(LOOK_EVERY).await;
            let (namespace, migration) = self.migration(name)?;
            let progress = self.0.progress(namespace.id).await?;
            let is_done = migration.is_copied && progress.stage == DONE;
            if migration.paused || is_done && self.0.reached(&namespace).await?.is_known_everywhere {
                break;
            }
            // With a low `--rate`, the pause after a page is no standstill.
            let is_limited = migration.stores().any(|(_, store)| rate(store).is_some());
            let goes_on = progress.seen != seen || !is_done && is_limited && progress.trouble.is_none();
            if waits && goes_on {
                (since, seen) = (Instant::now(), progress.seen);
            }
        }
        Ok(())
    }

    /// Returns to an earlier phase, by default to the one before. It goes there step by step, as soon as the old store was
    /// shown to have everything. Until then it can stay after all, by the name of the present phase.
    ///
    /// # Errors
    /// The phase is not an earlier one.
    pub async fn roll_back(&self, name: &str, to: Option<Phase>) -> Result<MigrationStatus, MigrationError> {
        self.insist(name, |namespace, migration| async move {
            let phase = migration.phase.number();
            let returning = to.or_else(|| Phase::of(phase - 1)).and_then(|target| migration.returning(target));
            let no_such = || {
                MigrationError::Phase(format!(
                    "the migration is in phase {phase} and can only roll back to an earlier phase"
                ))
            };
            let returning = returning.ok_or_else(no_such)?;
            if migration.phase == Phase::Alone && returning.returns() {
                self.check_way_back(&namespace)?;
            }
            if migration.phase == Phase::Switched && !migration.returns() {
                // It was given everything, but nobody has looked whether it has kept it.
                return Ok(self.0.begin_round(&namespace, returning, false).await?);
            }
            Ok(self.change(&namespace, Some(returning)).await?)
        })
        .await
    }

    /// Pauses or resumes copying. Requests of clients go on as before.
    ///
    /// # Errors
    /// The namespace does not move, or nobody can agree on anything now.
    pub async fn pause(&self, name: &str, paused: bool) -> Result<MigrationStatus, MigrationError> {
        self.insist(name, |namespace, migration| async move {
            Ok(self.change(&namespace, Some(Migration { paused, ..migration })).await?)
        })
        .await
    }

    /// Compares up to `count` sessions in both stores, from the beginning of each listing. Ids are random, so these are a fair sample.
    /// With `u64::MAX` a round compares all and mends what differs; the answer may come before its end.
    ///
    /// # Errors
    /// A store does not answer, or there is nothing to compare in this phase.
    pub async fn verify(&self, name: &str, count: u64) -> Result<MigrationStatus, MigrationError> {
        let (namespace, migration) = self.migration(name)?;
        if ![Phase::Copied, Phase::Switched].contains(&migration.phase) {
            return Err(MigrationError::Phase(
                "verification is possible only in phases 3 and 4, when both stores hold all sessions".to_owned(),
            ));
        }
        if count == u64::MAX {
            if migration.is_copied {
                self.0.begin_round(&namespace, migration, false).await?;
            }
            self.wait_for_round(name, false).await?;
            return self.status(name).await;
        }
        let tally = self.0.compare(&namespace, count).await?;
        let mut progress = self.0.progress(namespace.id).await?;
        (progress.compared, progress.different, progress.compared_at) =
            (tally.seen, tally.different, self.0.backend.now_ms());
        self.0.save(namespace.id, &mut progress).await?;
        self.status(name).await
    }

    /// Lists what the old store has that cannot move, a page at a time.
    ///
    /// # Errors
    /// The namespace does not move, or the old store is not available.
    pub async fn unreadable(&self, name: &str, from: Option<String>) -> Result<UnreadablePage, MigrationError> {
        let (namespace, _) = self.migration(name)?;
        Ok(self.0.unreadable(namespace.id, from).await?)
    }

    /// Ends a migration: in phase 1 the old store keeps all sessions, in phase 5 Sojourn does.
    ///
    /// # Errors
    /// In the other phases both stores are needed.
    pub async fn end(&self, name: &str) -> Result<(), MigrationError> {
        let (namespace, migration) = self.migration(name)?;
        if migration.returns() || ![Phase::Relayed, Phase::Alone].contains(&migration.phase) {
            return Err(MigrationError::Phase(format!(
                "cannot finish the migration in phase {}, which needs both stores: advance to phase 5 with `sojourn \
                 migrate advance {name}`, or roll back with `sojourn migrate rollback {name} --to 1`",
                migration.phase.number()
            )));
        }
        self.change(&namespace, None).await?;
        Ok(())
    }

    /// Makes a change, and again if the migration has changed meanwhile within its phase: it does that by itself whenever a round
    /// begins or ends.
    async fn insist<F>(
        &self,
        name: &str,
        change: impl Fn(Namespace, Migration) -> F,
    ) -> Result<MigrationStatus, MigrationError>
    where
        F: Future<Output = Result<(), MigrationError>>,
    {
        let (began, phase) = (Instant::now(), self.migration(name)?.1.phase);
        loop {
            let (namespace, migration) = self.migration(name)?;
            if migration.phase != phase {
                return Err(MigrationError::Phase(OVERTAKEN.to_owned()));
            }
            match change(namespace, migration).await {
                Err(MigrationError::Unavailable(Unavailable::Refused(_))) if began.elapsed() < KNOWN_WAIT => {
                    tokio::time::sleep(LOOK_EVERY).await;
                }
                changed => break changed?,
            }
        }
        self.status(name).await
    }

    /// Agrees on a change, and waits a moment until all nodes serve by it: whoever is told of it goes on at once.
    async fn change(&self, namespace: &Namespace, migration: Option<Migration>) -> Result<(), Unavailable> {
        self.0.change(namespace, migration).await?;
        self.until_known(namespace).await;
        Ok(())
    }

    /// Waits until every node of the primaries knows this state of a migration.
    async fn require_known(&self, namespace: &Namespace) -> Result<(), MigrationError> {
        let (began, epoch) = (Instant::now(), namespace.policy.moving.epoch);
        while !is_known_to_all(&self.0.reports(namespace).await?, epoch) {
            if began.elapsed() >= KNOWN_WAIT {
                return Err(MigrationError::Blocked(Blocker::NotKnown.to_string()));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// Waits a moment until the nodes that answer know the latest change.
    async fn until_known(&self, namespace: &Namespace) {
        let known = async {
            let epoch = self.0.migration_epoch(namespace.id).max(namespace.policy.moving.epoch + 1);
            let reports = || self.0.reports_of(self.0.router.serving_regions(), namespace.id);
            while reports().await.into_values().flatten().any(|report: Report| report.epoch < epoch) {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        };
        // The status names a node that takes longer.
        let _late = tokio::time::timeout(KNOWN_WAIT, known).await;
    }

    fn namespace(&self, name: &str) -> Result<Namespace, MigrationError> {
        let region = self.0.backend.region();
        let id = region.namespace(name)?;
        region.namespaces.get(&id).cloned().ok_or_else(|| MigrationError::None(name.to_owned()))
    }

    fn migration(&self, name: &str) -> Result<(Namespace, Migration), MigrationError> {
        let namespace = self.namespace(name)?;
        let migration = namespace.policy.moving.migration.clone();
        Ok((namespace, migration.ok_or_else(|| MigrationError::None(name.to_owned()))?))
    }
}
