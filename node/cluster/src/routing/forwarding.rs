//! Sends writes to their primary in another region.
//!
//! A region that forwards a logout could itself take over. So it waits for its own replica, which saves the primary a round trip.

use super::{LeaderView, confirmations::each_affected, not_proposed, waits::WaitReason};
use crate::shards::geo_acks::{WAIT_MAX, while_leading};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{Bug, Command, Key, Op, Outcome, RegionId, Token, request_routing::may_log_out};
use std::{collections::BTreeSet, pin::pin};
use tokio::time::{Instant, timeout_at};

pub(super) async fn forward(
    view: &LeaderView<'_>,
    primary: RegionId,
    commands: &[Command],
) -> Result<Vec<Outcome>, WriteError> {
    let LeaderView { router, held, .. } = view;
    // A region that the primary's cluster has not admitted lacks the namespaces' settings, so its save could undo a logout.
    let is_in_cluster = || router.regions.client()?.directory.location(primary).map(|known| known.control > 0);
    if router.world.borrow().is_none() && is_in_cluster() == Some(true) {
        return Err(WriteError::NotLeader);
    }
    until_leased(view).await?;
    router.reconcile_keys(held, &Vec::from_iter(commands.iter().flat_map(Command::keys))).await?;
    if !view.deadline.allows_write(&router.env) {
        return Err(WriteError::NotLeader);
    }
    router.waits.count(WaitReason::RemoteWrite);
    let copies = held.updated_staleness();
    let was_found = |key| (key, copies.as_ref().is_some_and(|copies| copies.found_lately(key) == Some(primary)));
    let keys = Vec::from_iter(commands.iter().flat_map(Command::keys).map(was_found));
    let probes = logout_probes(view, primary, commands);
    let written = router.regions.write(primary, [commands, &probes].concat(), view.deadline).await;
    // Whatever the answers are, the writes may have been applied. The primary counts on these leases being given up.
    let copies = held.updated_staleness().filter(|_| !router.plants.has(Bug::ForwardedWritesForgotten));
    for (key, was_found) in keys {
        router.shard_leases(held).table.lock().release(Some(key));
        copies.iter().for_each(|copies| copies.note_remote_write(key, primary, was_found));
    }
    let mut outcomes =
        written.into_iter().collect::<Result<Vec<_>, _>>().map_err(|error| not_proposed(primary, &error))?;
    let versions = outcomes.split_off(commands.len().min(outcomes.len()));
    let applied = commands.iter().zip(&outcomes).filter(|(_, outcome)| !matches!(outcome, Outcome::Refused(_)));
    let applied = BTreeSet::from_iter(applied.flat_map(|(command, _)| command.keys()));
    let deadline = Instant::now() + WAIT_MAX;
    for (probe, version) in probes.iter().zip(versions) {
        if applied.contains(&probe.key) {
            while_leading(|| held.leads(), until_replicated(view, &probe.key, version, deadline)).await?;
        }
    }
    Ok(outcomes)
}

/// If this region was paused for longer than its lease, the clients of these requests have asked other regions since.
async fn until_leased(LeaderView { router, held, .. }: &LeaderView<'_>) -> Result<(), WriteError> {
    let (began, sessions) = (Instant::now(), held.group.machine());
    // Its own lease rules that out, also while it waits for the lease of a region that it has just taken over.
    let own_epoch = || sessions.audit(|state| state.acts_for(router.here));
    while !sessions.vouches(&router.leases)
        && !router.leases.has_waiver()
        && !own_epoch().is_some_and(|epoch| router.leases.is_valid(router.here, epoch))
    {
        if !router.is_failing_back() || !router.pause_for_failback(router.here, began).await {
            return Err(WriteError::NotActing(router.here));
        }
    }
    Ok(())
}

/// The commands to send after `commands`, for the logouts that this region can confirm. The primary sees to any others.
fn logout_probes(view: &LeaderView<'_>, primary: RegionId, commands: &[Command]) -> Vec<Command> {
    let Some(world) = view.router.world.borrow().clone().filter(|world| world.is_leased(primary)) else {
        return Vec::new();
    };
    let mut keys = BTreeSet::new();
    for command in commands {
        each_affected(command, &mut |key, op| {
            let is_likely =
                || view.record(key).is_some_and(|record| may_log_out(op, &command.rules, &record, view.now));
            match op {
                Op::Run { keys: used, .. } => keys.extend(used),
                Op::Rename { .. } | Op::Login { .. } | Op::Copy { .. } => keys.extend([key]),
                _ => keys.extend((op.deletes() || op.logs_out(view.now) || is_likely()).then_some(key)),
            }
        });
    }
    keys.retain(|key| view.confirms_logouts(key) && is_replicating(view, primary, key));
    keys.retain(|key| {
        let witnesses = world.logout_witnesses(primary, primary, key.namespace());
        witnesses.contains(&view.router.here) && world.logout_quorum(witnesses.len()) == 1
    });
    keys.into_iter().map(|key| Command::internal(key.clone(), Op::LogoutVersion)).collect()
}

/// Whether a write of `primary` to this key would reach the local replica soon. It does not while this region catches up.
fn is_replicating(LeaderView { router, held, .. }: &LeaderView<'_>, primary: RegionId, key: &Key) -> bool {
    let home = router.home_of(held, key);
    let home = if router.acting(home, key) == Some(primary) { home } else { primary };
    let lag = held.updated_staleness().and_then(|copies| copies.age_of_home(home, key.slot()));
    !held.group.machine().lacks(home) && lag.is_some_and(|lag| lag < router.scale(WAIT_MAX))
}

/// Waits until the local replica has the version that a probe was answered with.
async fn until_replicated(
    view: &LeaderView<'_>,
    key: &Key,
    probed: Outcome,
    deadline: Instant,
) -> Result<(), WriteError> {
    let token = match probed {
        Outcome::Written { incarnation, version, .. } => Token { incarnation, version, ended: false },
        Outcome::Nothing => return Ok(()),
        _refused => return Err(WriteError::NotCopied { reached: 0 }),
    };
    loop {
        let mut fed = pin!(view.held.group.machine().fed());
        fed.as_mut().enable();
        if view.record(key).is_some_and(|replica| token.is_reached_by(&replica)) {
            return Ok(());
        }
        timeout_at(deadline, fed).await.map_err(|_| WriteError::NotCopied { reached: 0 })?;
    }
}
