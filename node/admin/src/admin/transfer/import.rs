//! Writes sessions that come from a file: a page of them with few log entries.
//!
//! Unless the caller says so, nothing that lives is overwritten, and nothing that this world has ended lives again. So a page
//! may be sent twice.

use super::{
    PIECE_COUNT, areas,
    import_checks::{Arrival, Destination, Reason},
    in_pieces,
};
use crate::{
    Node,
    admin::{Body, HttpError, error::other_version},
    api::{ImportSessions, Imported},
};
use axum::{Json, http::StatusCode};
use futures::future::join_all;
use sojourn_cluster::{
    api::Horizon,
    backend::{
        COPY_IN_SINCE, LISTS_SINCE, Read, Unavailable,
        admit::quota::{Full, check_full},
    },
};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Answer, Command, Key, Kind, NamespaceId, Op, Outcome, Projection, Query, Refusal, RegionId, Rules, Slot,
    command::MintedIds,
    policy::{Namespace, Policy},
    query::RevocationsOf,
    state::Revocation,
};
use std::collections::BTreeMap;

/// The largest request, in bytes. It has room for a page of any export, and for a session of 80 MiB, which is more than nodes
/// send each other.
pub const BODY_BYTES_MAX: usize = 128 << 20;

pub async fn import(node: Node, Body(body): Body<ImportSessions>) -> Result<Json<Imported>, HttpError> {
    let ImportSessions { namespace, replace, undelete, sealed, leave_area, sessions, homes } = body;
    let namespace = node.namespace(&namespace)?;
    if node.backend.written_format() < COPY_IN_SINCE {
        // Not as something that passes by itself, which would be tried again.
        return Err(HttpError::new(StatusCode::CONFLICT, &WriteError::NotYet.to_string(), ""));
    }
    if !leave_area {
        areas::check_staying(&node, &namespace, &sessions)?;
    }
    if !sessions.is_empty() {
        areas::check_settled(&node, &namespace)?;
    }
    let count = sessions.len();
    node.backend.admission().scheduler.pace(namespace.id, sojourn_core::admission::cost(count, 0)).await;
    tracing::info!(target: "audit", namespace = namespace.name, count, replace, undelete, leave_area, "importing sessions");
    let region = node.backend.region();
    let world = node.world();
    let now = node.backend.now_ms();
    let keys = sealed.then_some(&*node.backend);
    let destination = Destination { region: &region, namespace: &namespace, world: world.as_deref(), now, keys };
    let has_lists = node.backend.written_format() >= LISTS_SINCE;
    let (mut imported, mut arrivals) = (Imported { area: areas::of_node(&node), ..Imported::default() }, Vec::new());
    imported.keeps_homes = node.admin.operator.keeps_homes();
    for (at, session) in sessions.iter().enumerate() {
        match destination.check(at, session) {
            Ok(arrival) if arrival.view.kind == Kind::List && !has_lists => {
                imported.rejected.push(Reason::Refused(WriteError::NotYet.to_string()).at(at));
            }
            Ok(mut arrival) => {
                let home = homes.get(at).and_then(|name| node.admin.operator.restorable_home(name, &arrival.key));
                arrival.view.home = home.unwrap_or(region.region);
                arrivals.push(arrival);
            }
            Err(Reason::Ended) => imported.ended += 1,
            Err(reason) => imported.rejected.push(reason.at(at)),
        }
    }
    let arrivals = without_revoked(&node, namespace.id, arrivals, &mut imported).await?;
    let arrivals =
        if replace && !leave_area { not_abroad(&node, namespace.id, arrivals, &mut imported).await? } else { arrivals };
    let arrivals = with_room(&node, &namespace, replace, arrivals, &mut imported).await?;
    let rules = rules(&namespace.policy);
    let rules =
        if undelete { Rules { refuse_after_destroy: false, minted_ids: MintedIds::AsOthers, ..rules } } else { rules };
    write(&node, rules, replace, arrivals, &mut imported).await?;
    imported.rejected.sort_by_key(|rejected| rejected.at);
    Ok(Json(imported))
}

/// Leaves out the sessions whose user was revoked, be it the stated one or that of the present `user_path`.
async fn without_revoked(
    node: &Node,
    namespace: NamespaceId,
    arrivals: Vec<Arrival>,
    imported: &mut Imported,
) -> Result<Vec<Arrival>, HttpError> {
    let mut arrivals = check_revocations(node, namespace, arrivals, imported).await?;
    for owner in arrivals.iter_mut().filter_map(|arrival| arrival.view.owner.as_mut()) {
        sojourn_cluster::backend::formats::fit_to_format(owner, node.backend.written_format());
    }
    let mut reassigned = Vec::from_iter(arrivals.extract_if(.., |arrival| arrival.new_user.is_some()));
    for arrival in &mut reassigned {
        let owner = arrival.view.owner.get_or_insert_default();
        (owner.user, owner.revocation_epoch, arrival.epoch) = (arrival.new_user.take().unwrap_or_default(), 0, None);
    }
    arrivals.extend(check_revocations(node, namespace, reassigned, imported).await?);
    Ok(arrivals)
}

/// Gives sessions the revocation epochs that count here. Where nothing is known of the login, a user who was revoked and not
/// forgotten stays logged out.
async fn check_revocations(
    node: &Node,
    namespace: NamespaceId,
    mut arrivals: Vec<Arrival>,
    imported: &mut Imported,
) -> Result<Vec<Arrival>, HttpError> {
    let user = |arrival: &Arrival| arrival.view.owner.as_ref().map(|owner| owner.user.clone()).unwrap_or_default();
    let mut users: Vec<Box<[u8]>> = arrivals.iter().map(user).filter(|user| !user.is_empty()).collect();
    users.sort_unstable();
    users.dedup();
    let slots = node.backend.region().slots.clone();
    let reads = users.iter().map(|user| {
        let of = RevocationsOf::User { namespace, user: user.clone() };
        Read { shard: Some(slots.shard(Slot::of(user))), query: Query::Revocations { of } }
    });
    let mut known: BTreeMap<Box<[u8]>, Revocation> = BTreeMap::new();
    for (user, answer) in users.iter().zip(node.backend.read(reads.collect()).await) {
        let Answer::Revocations(page) = answer? else { return Err(other_version()) };
        known.extend(page.known.into_iter().map(|one| (user.clone(), one.revocation)));
    }
    arrivals.retain_mut(|arrival| {
        let Some(owner) = arrival.view.owner.as_deref_mut() else { return true };
        let Some(known) = known.get(&owner.user) else { return true };
        let epoch = epoch_here(arrival.epoch, known);
        // The shard would refuse it too, but only after logging the contents.
        let epoch = epoch.filter(|epoch| known.erased_at == 0 || *epoch == known.epoch());
        owner.revocation_epoch = epoch.unwrap_or_default();
        if epoch.is_none() {
            imported.rejected.push(Reason::Revoked.at(arrival.at));
        }
        epoch.is_some()
    });
    Ok(arrivals)
}

/// The epoch of a login that read `stated` in this world, or of which nothing is known; `None` if it counts as revoked.
fn epoch_here(stated: Option<u64>, known: &Revocation) -> Option<u64> {
    // A higher one was counted before this world was founded anew: later revocations would not end the session.
    match stated.filter(|epoch| *epoch <= known.epoch()) {
        Some(epoch) => Some(epoch),
        None => known.counts.is_empty().then(|| known.epoch()),
    }
}

/// Leaves out sessions that would replace one in another area, and so be written there.
async fn not_abroad(
    node: &Node,
    namespace: NamespaceId,
    arrivals: Vec<Arrival>,
    imported: &mut Imported,
) -> Result<Vec<Arrival>, HttpError> {
    let Some(horizon) = Horizon::of(&*node.backend, namespace) else { return Ok(arrivals) };
    let answers = summaries(node, arrivals.iter().map(|arrival| arrival.key.clone())).await;
    let mut left = Vec::new();
    for (arrival, answer) in arrivals.into_iter().zip(answers) {
        match answer {
            Ok(Answer::Record(Some(view))) if !horizon.includes(view.home) => {
                imported.rejected.push(Reason::Abroad.at(arrival.at));
            }
            Ok(_) => left.push(arrival),
            Err(Unavailable::Refused(reason)) => imported.rejected.push(Reason::Refused(reason).at(arrival.at)),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(left)
}

/// Leaves out sessions whose ids are in use, unless they are to be replaced, and those for which the namespace has no room.
async fn with_room(
    node: &Node,
    namespace: &Namespace,
    replace: bool,
    arrivals: Vec<Arrival>,
    imported: &mut Imported,
) -> Result<Vec<Arrival>, HttpError> {
    let full = check_full(&node.backend, namespace.id, &namespace.policy);
    if replace && full.is_none() {
        return Ok(arrivals);
    }
    let lives = live(node, arrivals.iter().map(|arrival| arrival.key.clone())).await?;
    let mut left = Vec::new();
    for (arrival, lives) in arrivals.into_iter().zip(lives) {
        match (lives, replace) {
            (true, false) => imported.present += 1,
            (false, _) if full == Some(Full::Memory) => imported.rejected.push(Reason::MemoryFull.at(arrival.at)),
            (false, _) if full.is_some() => imported.rejected.push(Reason::Full.at(arrival.at)),
            (true, true) | (false, _) => left.push(arrival),
        }
    }
    Ok(left)
}

/// Whether there is a live session under each of these keys.
async fn live(node: &Node, keys: impl Iterator<Item = Key>) -> Result<Vec<bool>, HttpError> {
    let lives = |answer| match answer {
        // Another area has it, and does not show it here.
        Err(Unavailable::Refused(_)) => Ok(true),
        answer => Ok(!matches!(answer?, Answer::Record(None))),
    };
    summaries(node, keys).await.into_iter().map(lives).collect()
}

async fn summaries(node: &Node, keys: impl Iterator<Item = Key>) -> Vec<Result<Answer, Unavailable>> {
    let read = |key| Read { shard: None, query: Query::Get { key, projection: Projection::Summary } };
    in_pieces(node, keys.map(read).collect(), |piece| node.backend.read(piece)).await
}

async fn write(
    node: &Node,
    rules: Rules,
    replace: bool,
    mut arrivals: Vec<Arrival>,
    imported: &mut Imported,
) -> Result<(), HttpError> {
    arrivals.sort_by_key(|arrival| arrival.view.home);
    let placed: Vec<(usize, Key)> = arrivals.iter().map(|arrival| (arrival.at, arrival.key.clone())).collect();
    let mut by_home = BTreeMap::<RegionId, Vec<Command>>::new();
    for Arrival { key, view, .. } in arrivals {
        by_home.entry(view.home).or_default().push(Command::new(key, rules, Op::CopyIn { view, replace }));
    }
    let outcomes = join_all(by_home.into_iter().map(|(home, commands)| write_at(node, home, commands))).await.concat();
    let mut unclear = Vec::new();
    for ((at, key), outcome) in placed.into_iter().zip(outcomes) {
        match outcome? {
            Outcome::Count(0) => unclear.push((at, key)),
            Outcome::Count(_) => imported.written += 1,
            Outcome::Refused(Refusal::Destroyed) => {
                imported.deleted += 1;
                imported.rejected.push(Reason::Destroyed.at(at));
            }
            Outcome::Refused(refusal) => imported.rejected.push(Reason::Refused(refusal.to_string()).at(at)),
            _other => return Err(other_version()),
        }
    }
    // Either another session came first, or the user was revoked.
    let lives = live(node, unclear.iter().map(|(_, key)| key.clone())).await?;
    for ((at, _), lives) in unclear.into_iter().zip(lives) {
        if lives && !replace {
            imported.present += 1;
        } else {
            imported.rejected.push(Reason::Revoked.at(at));
        }
    }
    Ok(())
}

/// Writes sessions in `home`, or here if that is unreachable.
async fn write_at(node: &Node, home: RegionId, commands: Vec<Command>) -> Vec<Result<Outcome, Unavailable>> {
    if home == node.backend.region().region {
        return in_pieces(node, commands, |piece| node.backend.write(piece)).await;
    }
    let pieces = commands.chunks(PIECE_COUNT).map(|piece| async move {
        match node.admin.operator.restore_at(home, piece.to_vec()).await {
            Some(outcomes) => outcomes,
            None => node.backend.write(piece.to_vec()).await,
        }
    });
    join_all(pieces).await.concat()
}

/// The rules for sessions that were created before, here or elsewhere: a tombstone keeps them out, whatever the namespace says
/// of new ones. A minted id without a tombstone was not destroyed, however old it is.
fn rules(policy: &Policy) -> Rules {
    Rules { refuse_after_destroy: true, minted_ids: MintedIds::New, ..policy.rules(false) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{
        RegionId, State,
        minted_ids::{MintKey, Minted},
    };

    const DAY_MS: u64 = 24 * 60 * 60_000;

    #[test]
    fn a_tombstone_keeps_out_what_this_world_has_ended() {
        const NOW: u64 = 1_800_000_000_000;
        let namespace = NamespaceId(0);
        let minted = Minted { region: RegionId(0), absolute_deadline: NOW + 30 * DAY_MS };
        let minted = MintKey::new([7; 32]).mint(namespace, minted, 5, Slot::default());
        // A tombstone lasts as long as a session with the minted id could, and for five minutes with other ids.
        for (id, later_ms) in [(&*minted, 20 * DAY_MS), (b"sess:1", 60_000)] {
            let mut state = State::new(RegionId(0), 1);
            let mut apply = |stamp, op| {
                let (key, rules) = (Key::new(namespace, id).expect("an id"), rules(&Policy::default()));
                let command = Command::new(key, rules, op);
                state.apply(stamp, command, &mut Vec::new())
            };
            let region = sojourn_core::region::RegionState::default();
            let known = region.namespaces[&namespace].clone();
            let session = serde_json::from_value(serde_json::json!({ "id": "a", "value": "v" })).expect("a session");
            let to = Destination { region: &region, namespace: &known, world: None, now: NOW, keys: None };
            let view = to.check(0, &session).expect("accepted").view;
            let copy = |replace| Op::CopyIn { view: view.clone(), replace };
            assert_eq!(apply(NOW + DAY_MS, copy(false)), Outcome::Count(1), "it is old, but nobody has ended it");
            assert_eq!(apply(NOW + DAY_MS, copy(false)), Outcome::Count(0));
            assert_eq!(apply(NOW + DAY_MS, Op::Destroy), Outcome::Count(1));
            let refused = apply(NOW + DAY_MS + later_ms, copy(true));
            assert_eq!(refused, Outcome::Refused(Refusal::Destroyed));
        }
    }

    #[test]
    fn a_revoked_login_stays_revoked() {
        let never = Revocation::default();
        let forgotten = Revocation { base: 4, ..Revocation::default() };
        let twice = never.clone().revoked_by(RegionId(0), 9).revoked_by(RegionId(1), 9);
        for (stated, known, epoch) in [
            (None, &never, Some(0)),
            (None, &forgotten, Some(4)),
            (Some(0), &forgotten, Some(0)),
            (None, &twice, None),
            (Some(2), &twice, Some(2)),
            (Some(3), &twice, None),
            (Some(3), &never, Some(0)),
        ] {
            assert_eq!(epoch_here(stated, known), epoch, "{stated:?} {known:?}");
        }
        // Whether a lower epoch is over is decided by the session's shard.
        assert_eq!(epoch_here(Some(1), &twice), Some(1));
    }
}
