//! What must hold. The properties speak only of what clients and operators can see, so they survive a change of rules.

use crate::{
    clients::{Value, served_session, value_in, value_of},
    control::has_lease,
    driver::next_task,
    moves,
    shard::{KEY, SECOND_KEY},
    streams,
    trace::describe_session,
    world::{NAMES, PAIRS, REGIONS, World},
};
use sojourn_core::{
    Body, Life, Record, RegionId,
    control::FailoverMode,
    replica_reads::{ReplicaStatus, is_unfollowed, replica_status},
    state::{Conflict, JOURNAL},
};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Property {
    /// Under leases, at most one region answers as the session's primary.
    SinglePrimary,
    /// A replica that counts as fresh has no outdated value, if its region knows the current control state and has
    /// logged that it was fenced.
    FreshReplicas,
    /// From every state, automatic actions lead to one in which nothing is left to do or to send.
    Progress,
    /// At rest, the session has one primary, and all regions that may hold it have the same version.
    Convergence,
    /// At rest, every acknowledged value is current, knowingly replaced, destroyed or in the conflict log.
    NoLostWrite,
    /// At rest, a session that was destroyed lives nowhere.
    DestroyIsFinal,
    /// At rest, a session that its primary has renewed has not expired, unless that primary was lost since.
    NoEarlyExpiry,
    /// A primary whose session has the effect of a request does not apply its retry.
    AppliedOnce,
    /// At rest, a session that lives has the effect of a transaction if and only if the second key has.
    WholeTransactions,
}

impl Property {
    pub const ALL: [Self; 9] = [
        Self::SinglePrimary,
        Self::FreshReplicas,
        Self::Progress,
        Self::Convergence,
        Self::NoLostWrite,
        Self::DestroyIsFinal,
        Self::NoEarlyExpiry,
        Self::AppliedOnce,
        Self::WholeTransactions,
    ];

    /// How a world violates the property. It `is_idle` if no automatic action is possible in it.
    pub fn violation(self, world: &World, is_idle: bool) -> Option<String> {
        match self {
            Self::SinglePrimary => second_primary(world),
            Self::FreshReplicas => REGIONS.into_iter().find_map(|at| outdated_read(world, at)),
            Self::AppliedOnce => world.history.is_applied_twice.then(|| "a retry was applied again".to_owned()),
            _ if !is_idle => None,
            Self::Progress => unfinished_work(world),
            // What is stuck may yet hold a write, so such a world is reported as stuck only.
            _ if unfinished_work(world).is_some() => None,
            Self::Convergence => divergence(world),
            Self::NoLostWrite => lost_write(world),
            Self::DestroyIsFinal => {
                let at =
                    REGIONS.into_iter().find(|at| world.history.is_destroyed && live_session(world, *at).is_some())?;
                Some(format!("the session was destroyed, but lives in {}", NAMES[at]))
            }
            Self::NoEarlyExpiry => early_expiry(world),
            Self::WholeTransactions => REGIONS.into_iter().find_map(|at| torn_transaction(world, at)),
        }
    }
}

fn second_primary(world: &World) -> Option<String> {
    let serves = |at: &RegionId| served_session(world, *at).is_some_and(|session| session.life == Life::Live);
    let mut primaries = REGIONS.into_iter().filter(serves);
    let (one, other) = (primaries.next()?, primaries.next()?);
    let has_leases = world.control.failover.mode == FailoverMode::Automatic;
    has_leases.then(|| format!("{} and {} both answer as the primary", NAMES[one], NAMES[other]))
}

/// Mirrors `SessionRouter::freshness` of the cluster crate, for a stream without any lag.
fn outdated_read(world: &World, at: RegionId) -> Option<String> {
    let region = &world.regions[at];
    let is_outdated = |value: &Value| world.history.binding.0.iter().any(|binding| binding.outdated.contains(*value));
    let value = value_of(&*region.shard.session()?).filter(is_outdated)?;
    let is_current = |(home, epoch): (RegionId, u32)| world.control.regions[&home].epoch == epoch;
    let is_aware = region.view == world.control && region.shard.state.acts().into_iter().all(is_current);
    if !is_aware || is_unfollowed(&region.shard.state, &KEY) {
        return None;
    }
    let ReplicaStatus::Usable(home) = replica_status(&region.shard.state, &KEY, None, world.now) else { return None };
    let from = region.view.acting(home, KEY.slot()).map(|acting| acting.region).filter(|from| *from != at)?;
    let source = &world.regions[from];
    let has_all_leases = source.shard.state.acts().into_keys().all(|home| has_lease(source, home));
    (has_all_leases && streams::vouches(world, from, at, home))
        .then(|| format!("{} answers with the outdated value {value}, and {} vouches for it", NAMES[at], NAMES[from]))
}

fn unfinished_work(world: &World) -> Option<String> {
    for (from, to) in PAIRS {
        if let Err(refusal) = streams::after_batch(world, from, to, 0) {
            return Some(format!("the stream from {} to {} is blocked: {}", NAMES[from], NAMES[to], *refusal));
        }
    }
    if let Some(at) = REGIONS.into_iter().find(|at| moves::pending_move(world, *at).is_some()) {
        return Some(format!("{} never commits its move", NAMES[at]));
    }
    for (at, home) in REGIONS.into_iter().flat_map(|at| REGIONS.map(|home| (at, home))) {
        let (agreed, right) = (&world.control.regions[&home], world.regions[at].shard.state.rights().get(&home));
        let problem = match next_task(world, at, home) {
            Some(task) => format!("cannot finish {:?}", task.duty),
            None if agreed.handover().is_some() => "has nothing to do in the unfinished handover".to_owned(),
            None if agreed.is_unsettled(at) => "never reconciles its writes".to_owned(),
            None if right.is_some_and(|right| right.missing_since.is_some()) => {
                "never logs that it caught up".to_owned()
            }
            None if agreed.holders().contains(&at) && !has_lease(&world.regions[at], home) => {
                "gets no lease".to_owned()
            }
            None => continue,
        };
        return Some(format!("for home {}, {} {problem}", NAMES[home], NAMES[at]));
    }
    None
}

fn divergence(world: &World) -> Option<String> {
    let live = REGIONS.into_iter().find_map(|at| live_session(world, at))?;
    let identity = |record: &Record| (record.incarnation, record.version, record.home, value_of(record));
    let agrees = |at: RegionId| {
        let expected = world.regions[at].shard.state.may_hold(&KEY, &live).then(|| identity(&live));
        live_session(world, at).as_deref().map(identity) == expected
    };
    let primaries = REGIONS.into_iter().filter(|at| live_session(world, *at).and(served_session(world, *at)).is_some());
    let primaries = primaries.count();
    (primaries != 1 || !REGIONS.into_iter().all(agrees)).then(|| {
        let copies = REGIONS.map(|at| format!("{} has {}", NAMES[at], describe_session(&world.regions[at].shard)));
        format!("the session has {primaries} primaries; {}", copies.join("; "))
    })
}

fn lost_write(world: &World) -> Option<String> {
    let history = &world.history;
    let current = REGIONS.into_iter().filter_map(|at| value_of(&*served_session(world, at)?));
    let kept: Vec<Value> = current.chain(REGIONS.into_iter().flat_map(|at| conflict_log(world, at))).collect();
    let is_lost = |value: &Value| !history.is_destroyed && !history.replaced.contains(*value) && !kept.contains(value);
    let lost = (0..=history.last_value).find(is_lost)?;
    Some(format!("value {lost} was acknowledged, and is neither current, replaced, destroyed nor in the conflict log"))
}

fn torn_transaction(world: &World, at: RegionId) -> Option<String> {
    let second = |at: RegionId| world.regions[at].shard.state.record(&SECOND_KEY);
    REGIONS.into_iter().find_map(second)?;
    let has_first = world.history.derived.contains(value_of(&*live_session(world, at)?)?);
    let has_second = second(at).is_some_and(|record| record.life == Life::Live);
    (has_first != has_second).then(|| format!("{} has half a transaction", NAMES[at]))
}

fn early_expiry(world: &World) -> Option<String> {
    let by = REGIONS.into_iter().find(|by| world.history.binding[*by].has_renewed)?;
    let has_ended = REGIONS.into_iter().all(|at| live_session(world, at).is_none());
    (has_ended && !world.history.is_destroyed).then(|| format!("{} renewed the session, but it has expired", NAMES[by]))
}

/// The session as a region's readers could get it.
fn live_session(world: &World, at: RegionId) -> Option<Arc<Record>> {
    let shard = &world.regions[at].shard;
    shard.session().filter(|session| session.life == Life::Live && shard.state.may_hold(&KEY, session))
}

/// The values in a region's conflict log.
pub fn conflict_log(world: &World, at: RegionId) -> impl Iterator<Item = Value> {
    let entries = world.regions[at].shard.state.records(None).filter(|(key, _)| key.namespace() == JOURNAL);
    let conflicts = entries.filter_map(|(_, entry)| match &entry.body {
        Body::Hot(fields) => Conflict::from_fields(fields),
        Body::Cold { .. } => None,
    });
    let sides = conflicts.flat_map(|conflict| [Some(conflict.mine), conflict.theirs]).flatten();
    sides.filter_map(|side| value_in(&side.fields?))
}
