//! Renames a session if its new id belongs to another shard: moves it from one shard's log to the other's.
//!
//! The node that got the request carries out the steps. If it fails on the way, the leader of the old id's shard
//! finds the session and completes the move. Every step may be repeated: see `cross_shard_rename` in
//! `sojourn_core::state`.

use super::{Pipeline, migrating_rename};
use crate::{
    backend::{Backend, Unavailable},
    controller::{Controller, Next, Schedule, StepResult},
};
use sojourn_core::{
    Bug, Command, Key, Op, Outcome, Projection, Refusal, Rules, Stamp, Version, View,
    command::MoveStep,
    state::{Departure, Meanwhile, REPEATED_MS_MAX},
};
use sojourn_storage::env::spawn;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;

/// How often a leader looks for renames that were left unfinished.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// How long the first node may take before the shard's leader completes a rename. Measured by the time that passes at
/// the leader, because stamps stand still after a wall clock was set back.
const LEFT_AFTER: Duration = Duration::from_secs(10);

/// How many renames are completed in one round.
const RESUMED_MAX: usize = 64;

/// Gives a session a new id in another shard, with the outcomes of [`Op::Rename`]. After an error the session may
/// have been renamed, or may still be later.
///
/// # Errors
/// A shard does not answer.
pub async fn rename(
    backend: &Arc<dyn Backend>,
    rules: Rules,
    from: Key,
    to: Key,
    replace: bool,
) -> Result<Outcome, Unavailable> {
    let lives = |key: &Key| backend.read_session(key.clone(), Projection::Summary);
    if !replace && lives(&to).await?.is_some() {
        return Ok(if lives(&from).await?.is_some() { Outcome::Count(0) } else { Outcome::Refused(Refusal::Missing) });
    }
    let (region, namespace) = (backend.region(), from.namespace());
    if region.namespaces.get(&namespace).is_some_and(|namespace| namespace.policy.moving.migration.is_some()) {
        return migrating_rename::rename(backend, rules, (from, to), replace).await;
    }
    let rename = Rename { backend: backend.clone(), rules, from, to, replace };
    let began = backend.now_ms();
    match rename.step(&rename.from, MoveStep::Depart { to: rename.to.clone(), replace }).await? {
        Outcome::Record(Some(view)) => {
            rename.check_age(began)?;
            let version = view.version;
            let outcome = rename.hand_over(view).await?;
            // If this fails, the shard's leader does it later.
            drop(spawn(async move { rename.put_away(version).await }));
            Ok(outcome)
        }
        other => Ok(other),
    }
}

/// One rename, and the region that takes its steps.
struct Rename {
    backend: Arc<dyn Backend>,
    rules: Rules,
    from: Key,
    to: Key,
    replace: bool,
}

impl Rename {
    /// Checks that the session's new shard still knows whether the session has arrived. It forgets that some minutes after
    /// the move was completed by another node. A node that was suspended meanwhile would bring the session back to life.
    fn check_age(&self, began: Stamp) -> Result<(), Unavailable> {
        let is_late = self.backend.now_ms().saturating_sub(began) >= REPEATED_MS_MAX;
        if is_late { Err(Unavailable::NoLeader { shard: 0, retry_after_ms: 0 }) } else { Ok(()) }
    }

    /// Creates the session under its new id, then drops its data at the old id, or gives it back to the old id if the
    /// session could not arrive. If it was destroyed under its old id meanwhile, it does not stay under the new one:
    /// whoever destroyed it was told that it has ended.
    async fn hand_over(&self, view: Box<View>) -> Result<Outcome, Unavailable> {
        let (from, to, replace, version) = (&self.from, &self.to, self.replace, view.version);
        let outcome = self.step(to, MoveStep::Arrive { from: from.clone(), replace, view }).await?;
        let arrived = outcome == Outcome::Count(1);
        match self.step(from, MoveStep::Settle { version, arrived }).await? {
            Outcome::Refused(Refusal::Gone) => {
                self.step(to, MoveStep::Recall { from: from.clone(), version }).await?;
                Ok(Outcome::Refused(Refusal::Missing))
            }
            _settled => Ok(outcome),
        }
    }

    /// Removes the notes on a settled move. The note on the arrival goes first, because the one on the departure is what
    /// makes a leader finish this.
    async fn put_away(&self, version: Version) -> Result<(), Unavailable> {
        self.step(&self.to, MoveStep::Forget { from: self.from.clone(), version }).await?;
        self.step(&self.from, MoveStep::Close { version }).await.map(drop)
    }

    async fn step(&self, key: &Key, step: MoveStep) -> Result<Outcome, Unavailable> {
        self.write(key, Op::Move { step }).await
    }

    async fn write(&self, key: &Key, op: Op) -> Result<Outcome, Unavailable> {
        let command = Command::new(key.clone(), self.rules, op);
        self.backend.write_one(command).await
    }
}

/// Completes a rename that was left unfinished.
async fn resume(backend: &Arc<dyn Backend>, found: Stamp, from: Key, departure: Departure) -> Result<(), Unavailable> {
    let Departure { to, replace, rules, version, view, meanwhile, since } = departure;
    let rename = Rename { backend: backend.clone(), rules, from, to, replace };
    let (from, to) = (&rename.from, &rename.to);
    match view {
        _ if meanwhile == Meanwhile::LoggedOutElsewhere => {
            // The new id may be among the writes that are still to be reconciled.
            let is_final = backend.world().is_some_and(|world| world.members().all(|home| home.is_reconciled()));
            let (region, op) = (backend.region(), Op::Move { step: MoveStep::LogOut { renamed_at: since } });
            let rules = region.namespaces.get(&to.namespace()).map_or(rules, |it| it.policy.rules_for([to.id()]));
            let outcome = backend.write_one(Command::new(to.clone(), rules, op)).await?;
            if outcome == Outcome::Count(1) || outcome == Outcome::Count(0) && is_final {
                rename.step(from, MoveStep::Close { version }).await?;
            }
            return Ok(());
        }
        // The session may have arrived before it was destroyed.
        _ if meanwhile == Meanwhile::Destroyed => {
            rename.check_age(found)?;
            rename.step(to, MoveStep::Recall { from: from.clone(), version }).await?;
            rename.step(from, MoveStep::Settle { version, arrived: false }).await?;
        }
        Some(mut view) => {
            rename.check_age(found)?;
            // It was kept as it is stored, and will be stored anew for its new id.
            view.fields = backend.opened(from, view.kind, std::mem::take(&mut view.fields))?;
            drop(rename.hand_over(view).await?);
        }
        None => {}
    }
    rename.put_away(version).await
}

/// Completes unfinished renames in the shards that this node leads.
pub(crate) struct RenameRecovery {
    pipeline: Pipeline,
    /// When each unfinished rename was first seen. Has no more entries than one step finds.
    seen: BTreeMap<(Key, Version), Instant>,
}

impl RenameRecovery {
    pub fn new(pipeline: Pipeline) -> Self {
        Self { pipeline, seen: BTreeMap::new() }
    }
}

impl Controller for RenameRecovery {
    const NAME: &'static str = "rename_recovery";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY).delayed()
    }

    async fn step(&mut self) -> StepResult {
        let host = &self.pipeline.codec.store.host;
        if host.env.planted_bugs.has(Bug::RenameIsNotResumed) {
            return Ok(Next::Done);
        }
        let shards = host.shards.led().into_iter().map(|(_, shard)| shard);
        let found_at = host.now_ms();
        let found: Vec<_> =
            shards.flat_map(|shard| shard.group.machine().departures(Stamp::MAX, RESUMED_MAX)).collect();
        let now = Instant::now();
        let name = |(from, departure): &(Key, Departure)| (from.clone(), departure.version);
        let since = |name: (Key, Version)| (self.seen.get(&name).copied().unwrap_or(now), name);
        self.seen = found.iter().map(name).map(since).map(|(at, name)| (name, at)).collect();
        let is_left = |one: &(Key, Departure)| {
            one.1.meanwhile == Meanwhile::LoggedOutElsewhere
                || self.seen.get(&name(one)).is_some_and(|at| now >= *at + LEFT_AFTER)
        };
        let left: Vec<_> = found.into_iter().filter(is_left).collect();
        let backend: Arc<dyn Backend> = Arc::new(self.pipeline.clone());
        let mut resumed = Ok(());
        for (from, departure) in left {
            resumed = resumed.and(resume(&backend, found_at, from, departure).await);
        }
        resumed?;
        Ok(Next::Scheduled)
    }
}
