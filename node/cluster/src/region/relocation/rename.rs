//! Renames a session if its new id belongs to another shard: moves it from one shard's log to the other's.
//!
//! The node that got the request carries out the steps. If it fails on the way, the leader of the old id's shard
//! finds the session and completes the move. Every step may be repeated: see `cross_shard_rename` in
//! `sojourn_core::state`.

use crate::region::{
    backend::{Backend, Unavailable},
    node::{Inner, RegionNode},
};
use sojourn_core::{
    Command, Key, Op, Outcome, Projection, Refusal, Request, Rules, Stamp, Version, View,
    command::MoveStep,
    state::{Departure, Meanwhile, REPEATED_MS_MAX},
};
use sojourn_storage::env::spawn;
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::Instant;

/// How often a leader looks for renames that were left unfinished.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// How long the first node may take before the shard's leader completes a rename. Measured by the time that passes at
/// the leader, because stamps stand still after a wall clock was set back.
const LEFT_AFTER: Duration = Duration::from_secs(10);

/// How many renames are completed in one round.
const RESUMED_MAX: usize = 64;

/// How often a session that moves between stores is copied to its new id while others write to the old one.
const COPIES_MAX: usize = 16;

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
    if !replace && lives(backend, &to).await? {
        return Ok(if lives(backend, &from).await? { Outcome::Count(0) } else { Outcome::Refused(Refusal::Missing) });
    }
    let region = backend.region();
    if region.namespaces.get(&from.namespace()).is_some_and(|namespace| namespace.policy.moving.migration.is_some()) {
        return copy_and_destroy(backend, rules, (&from, &to), replace).await;
    }
    let began = backend.now_ms();
    let depart = MoveStep::Depart { to: to.clone(), replace };
    match step(backend, rules, &from, depart).await? {
        Outcome::Record(Some(view)) => {
            check_age(backend, began)?;
            let version = view.version;
            let outcome = hand_over(backend, rules, (&from, &to), replace, view).await?;
            let backend = backend.clone();
            // If this fails, the shard's leader does it later.
            drop(spawn(async move { put_away(&backend, rules, &from, &to, version).await }));
            Ok(outcome)
        }
        other => Ok(other),
    }
}

/// Renames by steps that another store can take as well, for a namespace that moves. The old id ends only once the new one has
/// its last version; if this fails on the way, both live.
async fn copy_and_destroy(
    backend: &Arc<dyn Backend>,
    rules: Rules,
    (from, to): (&Key, &Key),
    replace: bool,
) -> Result<Outcome, Unavailable> {
    let mut refusal = Refusal::Busy;
    for tries in 0..COPIES_MAX {
        let Some(view) = backend.read_session(from.clone(), Projection::Whole).await? else {
            if tries == 0 {
                return Ok(Outcome::Refused(Refusal::Missing));
            }
            // Whoever destroyed it was told that it has ended.
            refusal = Refusal::Missing;
            break;
        };
        let watched = vec![(from.clone(), Some(view.version))];
        match write(backend, rules, to, Op::CopyIn { view, replace: replace || tries > 0 }).await? {
            Outcome::Count(1) => {}
            other => return Ok(other),
        }
        let destroy = Op::Exec { watched, steps: vec![(from.clone(), Op::Destroy)] };
        if matches!(write(backend, rules, from, destroy).await?, Outcome::Many(_)) {
            return Ok(Outcome::Count(1));
        }
    }
    write(backend, rules, to, Op::Destroy).await?;
    Ok(Outcome::Refused(refusal))
}

/// Checks that the session's new shard still knows whether the session has arrived. It forgets that some minutes after
/// the move was completed by another node. A node that was suspended meanwhile would bring the session back to life.
fn check_age(backend: &Arc<dyn Backend>, began: Stamp) -> Result<(), Unavailable> {
    let is_late = backend.now_ms().saturating_sub(began) >= REPEATED_MS_MAX;
    if is_late { Err(Unavailable::NoLeader { shard: 0, retry_after_ms: 0 }) } else { Ok(()) }
}

/// Creates the session under its new id, then drops its data at the old id, or gives it back to the old id if the
/// session could not arrive. If it was destroyed under its old id meanwhile, it does not stay under the new one:
/// whoever destroyed it was told that it has ended.
async fn hand_over(
    backend: &Arc<dyn Backend>,
    rules: Rules,
    (from, to): (&Key, &Key),
    replace: bool,
    view: Box<View>,
) -> Result<Outcome, Unavailable> {
    let version = view.version;
    let outcome = step(backend, rules, to, MoveStep::Arrive { from: from.clone(), replace, view }).await?;
    let arrived = outcome == Outcome::Count(1);
    match step(backend, rules, from, MoveStep::Settle { version, arrived }).await? {
        Outcome::Refused(Refusal::Gone) => {
            step(backend, rules, to, MoveStep::Recall { from: from.clone(), version }).await?;
            Ok(Outcome::Refused(Refusal::Missing))
        }
        _settled => Ok(outcome),
    }
}

/// Removes the notes on a settled move. The note on the arrival goes first, because the one on the departure is what
/// makes a leader finish this.
async fn put_away(
    backend: &Arc<dyn Backend>,
    rules: Rules,
    from: &Key,
    to: &Key,
    version: Version,
) -> Result<(), Unavailable> {
    step(backend, rules, to, MoveStep::Forget { from: from.clone(), version }).await?;
    step(backend, rules, from, MoveStep::Close { version }).await.map(drop)
}

/// Completes a rename that was left unfinished.
async fn resume(backend: &Arc<dyn Backend>, found: Stamp, from: Key, departure: Departure) -> Result<(), Unavailable> {
    let Departure { to, replace, rules, version, view, meanwhile, since: _ } = departure;
    match view {
        // The session may have arrived before it was destroyed.
        _ if meanwhile == Meanwhile::Destroyed => {
            check_age(backend, found)?;
            step(backend, rules, &to, MoveStep::Recall { from: from.clone(), version }).await?;
            step(backend, rules, &from, MoveStep::Settle { version, arrived: false }).await?;
        }
        Some(mut view) => {
            check_age(backend, found)?;
            // It was kept as it is stored, and will be stored anew for its new id.
            view.fields = backend.opened(&from, view.kind, std::mem::take(&mut view.fields))?;
            drop(hand_over(backend, rules, (&from, &to), replace, view).await?);
        }
        None => {}
    }
    put_away(backend, rules, &from, &to, version).await
}

/// Completes unfinished renames in the shards that this node leads.
pub(crate) async fn run_moves(node: Weak<Inner>) {
    // When each unfinished rename was first seen. Has no more entries than one round finds.
    let mut seen: BTreeMap<(Key, Version), Instant> = BTreeMap::new();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let Some(inner) = node.upgrade() else { return };
        if inner.env.planted_bugs.rename_is_not_resumed {
            return;
        }
        let shards = inner.shards.all().into_iter().map(|(_, shard)| shard).filter(|shard| shard.leads());
        let found_at = inner.now_ms();
        let found: Vec<_> =
            shards.flat_map(|shard| shard.group.machine().departures(Stamp::MAX, RESUMED_MAX)).collect();
        let now = Instant::now();
        let name = |(from, departure): &(Key, Departure)| (from.clone(), departure.version);
        let since = |name: (Key, Version)| (seen.get(&name).copied().unwrap_or(now), name);
        seen = found.iter().map(name).map(since).map(|(at, name)| (name, at)).collect();
        let is_left = |one: &(Key, Departure)| seen.get(&name(one)).is_some_and(|at| now >= *at + LEFT_AFTER);
        let left: Vec<_> = found.into_iter().filter(is_left).collect();
        let backend: Arc<dyn Backend> = Arc::new(RegionNode { inner }.edge());
        for (from, departure) in left {
            // If this fails, a later round finds it again.
            let _later = resume(&backend, found_at, from, departure).await;
        }
    }
}

async fn lives(backend: &Arc<dyn Backend>, key: &Key) -> Result<bool, Unavailable> {
    Ok(backend.read_session(key.clone(), Projection::Summary).await?.is_some())
}

async fn step(backend: &Arc<dyn Backend>, rules: Rules, key: &Key, step: MoveStep) -> Result<Outcome, Unavailable> {
    write(backend, rules, key, Op::Move { step }).await
}

async fn write(backend: &Arc<dyn Backend>, rules: Rules, key: &Key, op: Op) -> Result<Outcome, Unavailable> {
    let command = Command { request: Request::default(), key: key.clone(), rules, touched: None, op };
    backend.write_one(command).await
}
