//! Somebody who starts the migration, and takes it forward and back through any node, whatever else happens.

use super::{NAME, NAMESPACE, url, users};
use crate::regions::{Regions, settling};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sojourn_core::{migration::Phase, policy::Policy};
use sojourn_migrate::{MigrationError, MigrationStatus, Migrations, Start};
use sojourn_storage::env::tasks;
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// The longest pause between two commands, and between two outages of the old store, in ms.
const PAUSE_MS_MAX: u64 = 1_000;
const UP_MS_MAX: u64 = 20_000;

/// The longest outage, in ms.
const DOWN_MS_MAX: u64 = 2_000;

/// How long the operator waits for a node, which may be frozen.
const PATIENCE: Duration = Duration::from_secs(3);

/// The same without faults. An `advance` to phase 4 takes many WAN round trips, and repeating it too early starts its comparison over.
const PATIENCE_WITHOUT_FAULTS: Duration = Duration::from_secs(10);

/// How long a healed cluster may take to reach phase 1 or 5.
const COMPLETED_WITHIN: Duration = Duration::from_secs(90);

const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Creates the namespace, fills the old store, and takes the migration to some phase before the faults begin.
pub async fn begin(regions: &Arc<Regions>) {
    let mut rng = StdRng::seed_from_u64(regions.plan.seed.rotate_left(17));
    let consistency = regions.plan.consistency();
    let policy = Policy { consistency, database: Some(1), ..Policy::default() };
    settling::create_namespace(regions, (NAMESPACE, NAME), policy).await;
    users::log_in_before(regions);
    let count = regions.migration.stores.len();
    for index in 0..count {
        let region = if count > 1 { index } else { rng.random_range(0..regions.all.len()) };
        let (store, start) =
            (|| [("url".to_owned(), url(index))].into(), Start { phase: Phase::Relayed, adds: index > 0 });
        let status = |all: Migrations| async move { all.status(NAME).await };
        let has_store = |status: MigrationStatus| status.stores.len().max(1) > index;
        while !ask(regions, None, &mut rng, PATIENCE, status).await.is_ok_and(has_store) {
            let settings = store();
            let begin = |all: Migrations| async move { all.begin(NAME, settings, start, false).await };
            let _started = ask(regions, Some(region), &mut rng, PATIENCE, begin).await;
            sleep(LOOK_EVERY).await;
        }
    }
    let phase = *Phase::ALL.choose(&mut rng).unwrap_or(&Phase::Relayed);
    while step_to(regions, &mut rng, phase, PATIENCE_WITHOUT_FAULTS).await.is_err() {
        sleep(LOOK_EVERY).await;
    }
}

/// Changes phases, and takes the old store down now and then, until the faults are `over`.
pub async fn operate(regions: Arc<Regions>, mut rng: StdRng, over: Duration) {
    let outages = tasks::spawn(take_down(regions.clone(), StdRng::seed_from_u64(rng.random())));
    let mut goal = Phase::Alone;
    while regions.history.ledger.now() < over {
        sleep(Duration::from_millis(rng.random_range(0..PAUSE_MS_MAX))).await;
        if step_to(&regions, &mut rng, goal, PATIENCE).await.is_ok() || rng.random_ratio(1, 20) {
            goal = *Phase::ALL.choose(&mut rng).unwrap_or(&Phase::Alone);
        }
    }
    outages.abort();
    regions.migration.stores.iter().for_each(|store| store.set_down(false));
}

async fn take_down(regions: Arc<Regions>, mut rng: StdRng) {
    loop {
        let store = rng.random_range(0..regions.migration.stores.len());
        for (is_down, ms_max) in [(true, UP_MS_MAX), (false, DOWN_MS_MAX)] {
            sleep(Duration::from_millis(rng.random_range(0..ms_max))).await;
            regions.history.ledger.note(format_args!("MIGRATION old store {store} is down: {is_down}"));
            regions.migration.stores[store].set_down(is_down);
        }
    }
}

/// Takes the migration of a healed cluster to one of its ends.
pub async fn complete(regions: &Regions, mut rng: StdRng) {
    regions.migration.is_completing.store(true, Ordering::Relaxed);
    let (goal, began) = (if rng.random() { Phase::Relayed } else { Phase::Alone }, regions.history.ledger.now());
    while let Err(state) = step_to(regions, &mut rng, goal, PATIENCE_WITHOUT_FAULTS).await {
        if regions.history.ledger.now() > began + COMPLETED_WITHIN {
            let what = format!("the migration does not reach {goal:?}: {state}");
            return regions.history.ledger.violation("progress", what);
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Gives the next command towards a phase.
///
/// # Errors
/// The migration was not there yet, with its state.
async fn step_to(regions: &Regions, rng: &mut StdRng, goal: Phase, patience: Duration) -> Result<(), String> {
    let status = ask(regions, None, rng, patience, |all| async move { all.status(NAME).await }).await?;
    let (phase, state) = (status.current_phase, format!("{status:?}"));
    // Phase 5 would wait for a day without fallback reads. Phase 4 can do without its comparison.
    let force = phase == 4 || phase == 3 && status.is_copied && rng.random_ratio(1, 4);
    let (what, done) = match status.returns_to {
        None if phase == goal.number() => return Ok(()),
        Some(to) if to == goal.number() => return Err(state),
        None if phase < goal.number() => {
            // Another node may know a later phase, which must not be forced.
            let advance = |all: Migrations| async move {
                match all.status(NAME).await? {
                    now if now.current_phase == phase => all.advance(NAME, None, force, false).await,
                    _ => Err(MigrationError::Blocked("the phase has changed".to_owned())),
                }
            };
            if force && phase == 3 {
                regions.migration.forced_at.lock().push(regions.history.ledger.now());
            }
            ("advance", ask(regions, None, rng, patience, advance).await)
        }
        Some(_) | None => {
            let to = Phase::of(phase.min(goal.number()));
            ("rollback", ask(regions, None, rng, patience, |all| async move { all.roll_back(NAME, to).await }).await)
        }
    };
    let told = done.as_ref().map(|status| (status.current_phase, status.returns_to));
    regions.history.ledger.note(format_args!("MIGRATION {what} in phase {phase}, force {force}: {told:?}"));
    let failed = if done.is_ok() { "" } else { " failed" };
    regions.history.ledger.count(format!("migration: {what} in phase {phase}{failed}"));
    Err(format!("{state}; {what}: {told:?}"))
}

/// Asks some node of this region, or of any.
async fn ask<F>(
    regions: &Regions,
    region: Option<usize>,
    rng: &mut StdRng,
    patience: Duration,
    command: impl FnOnce(Migrations) -> F,
) -> Result<MigrationStatus, String>
where
    F: Future<Output = Result<MigrationStatus, MigrationError>> + Send + 'static,
{
    let world = region.map_or_else(|| regions.all.choose(rng), |region| regions.all.get(region));
    let running = world.ok_or("there is no region")?.any(rng).ok_or("the node is down")?;
    let asked = running.life.spawn(command(running.migrations.clone().ok_or("the node is starting")?));
    drop(running);
    let answer = timeout(patience, asked).await.map_err(|error| error.to_string())?;
    answer.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}
