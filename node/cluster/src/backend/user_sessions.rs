//! Finds a user's sessions in the shards' indexes. That loads no value, takes no lease and counts as no use of a session.

use super::{Backend, REQUEST_TIMEOUT, USER_SESSIONS_SINCE, Unavailable, asking};
use futures::future::{join_all, try_join_all};
use sojourn_core::{
    NamespaceId, RegionId, Slot,
    control::ControlState,
    logins::{Unreadable, user_of},
    policy::{EXACT_LIFETIME_MS_MAX, FieldsFormat, Policy},
    query::{Cursor, Filter, Line, PAGE_COUNT_MAX},
    region::{RegionState, VOLATILE_INDEX},
};
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};
use tokio::time::Instant;

/// No session has this user. Asking a region for its sessions returns [`unreadable_here`].
pub(crate) const UNREADABLE: &[u8] = b"";

/// From this data format on, every node labels the sessions that it cannot read, so the existing ones are worth a pass.
pub(crate) const UNREADABLE_SINCE: u8 = 15;

/// How many sessions the first page of a search for one has.
const FIRST_PAGE: u64 = 16;

/// Names the settings that sessions are indexed by. With more formats or keys, or fewer guest ids, the same path finds more users.
pub(crate) fn indexed_by(policy: &Policy, format: u8) -> String {
    let keys =
        if format >= UNREADABLE_SINCE { format!("{VOLATILE_INDEX}[{}]", policy.session_keys) } else { String::new() };
    let formats = if policy.fields == FieldsFormat::Auto { "auto:" } else { "" };
    let guests: String = policy.guest_ids.ids.iter().flat_map(|id| [",", id]).collect();
    format!("{keys}{formats}{}{guests}", policy.user_path)
}

/// Whether a region has indexed the sessions that it is primary for by a namespace's present settings.
pub(crate) fn is_indexed(region: &RegionState, format: u8, namespace: NamespaceId) -> bool {
    let policy = region.namespaces.get(&namespace).map(|it| &it.policy).filter(|policy| policy.reads_users());
    policy.is_none_or(|policy| region.indexed_paths.get(&namespace) == Some(&indexed_by(policy, format)))
}

/// The user's sessions that this region holds, as their primary or as a replica.
///
/// # Errors
/// A shard does not answer.
pub async fn in_this_region(
    backend: &dyn Backend,
    namespace: NamespaceId,
    user: &[u8],
) -> Result<Vec<Line>, Unavailable> {
    if user == UNREADABLE {
        return Ok(Vec::from_iter(unreadable_here(backend, namespace).await?));
    }
    let filter = Filter { user: Some(user.into()), shows_last_use: true, ..Filter::default() };
    scan(backend, (namespace, &filter), &|_| true, false).await
}

/// A session of this region that may be anybody's, if there is one.
///
/// Without `session_keys`, a value in an unknown format may just as well be cached, and a key with a brief timeout a lock.
async fn unreadable_here(backend: &dyn Backend, namespace: NamespaceId) -> Result<Option<Line>, Unavailable> {
    let region = backend.region();
    let Some(policy) = region.namespaces.get(&namespace).map(|it| &it.policy) else { return Ok(None) };
    let is_declared = policy.session_keys.is_set();
    let counts = |line: &Line| policy.is_session(&line.id) && (is_declared || !is_brief(line));
    let found = first_unreadable(backend, namespace, Unreadable::User, &counts).await?;
    if found.is_some() || !is_declared {
        return Ok(found);
    }
    first_unreadable(backend, namespace, Unreadable::Value, &counts).await
}

/// Whether a key's timeout is as short as that of a lock.
pub(crate) fn is_brief(line: &Line) -> bool {
    (1..=EXACT_LIFETIME_MS_MAX).contains(&line.view.idle_timeout_ms)
}

/// One of this region's sessions that are unreadable for this cause, and that `counts`.
pub(crate) async fn first_unreadable(
    backend: &dyn Backend,
    namespace: NamespaceId,
    cause: Unreadable,
    counts: &(dyn Fn(&Line) -> bool + Sync),
) -> Result<Option<Line>, Unavailable> {
    let filter = Filter { label: Some((Unreadable::LABEL.into(), cause.name().into())), ..Filter::default() };
    let wanted = |line: &Line| user_of(line.view.owner.as_deref()).is_none() && counts(line);
    Ok(scan(backend, (namespace, &filter), &wanted, true).await?.pop())
}

/// Whether any of this region's sessions has a user.
pub(crate) async fn has_users(backend: &dyn Backend, namespace: NamespaceId) -> Result<bool, Unavailable> {
    let filter = Filter { has_user: backend.written_format() >= USER_SESSIONS_SINCE, ..Filter::default() };
    let wanted = |line: &Line| user_of(line.view.owner.as_deref()).is_some();
    Ok(!scan(backend, (namespace, &filter), &wanted, true).await?.is_empty())
}

/// The `wanted` sessions among those that pass a filter, from all shards at once.
async fn scan(
    backend: &dyn Backend,
    (namespace, filter): (NamespaceId, &Filter),
    wanted: &(dyn Fn(&Line) -> bool + Sync),
    is_one_enough: bool,
) -> Result<Vec<Line>, Unavailable> {
    let (deadline, is_done) = (Instant::now() + REQUEST_TIMEOUT, &AtomicBool::new(false));
    let scans = backend.region().slots.ranges().into_iter().map(|(first, last, _)| async move {
        let (mut found, mut next) = (Vec::new(), Some(Cursor { slot: first, ..Cursor::default() }));
        let mut count = if is_one_enough { FIRST_PAGE } else { PAGE_COUNT_MAX };
        while let Some(from) = next.filter(|from| from.slot <= last && !is_done.load(Relaxed)) {
            let (shard, until) = backend.region().slots.run_of(from.slot);
            match asking::scan_run(backend, (shard, until.min(last)), (namespace, filter.clone()), from, count).await? {
                Some((lines, after)) => {
                    found.extend(lines.into_iter().filter(wanted));
                    is_done.fetch_or(is_one_enough && !found.is_empty(), Relaxed);
                    (next, count) = (after, PAGE_COUNT_MAX);
                }
                None if Instant::now() < deadline => {}
                None => return Err(Unavailable::NoLeader { shard: shard.0, retry_after_ms: super::RETRY_AFTER_MS }),
            }
        }
        Ok(found)
    });
    Ok(try_join_all(scans).await?.into_iter().flatten().collect())
}

/// What the primaries of some home regions hold of a user.
#[derive(Default)]
pub(crate) struct Survey {
    /// The sessions that their own primary has reported.
    pub current: Vec<Line>,
    /// The other copies. They may be outdated, or be all that there is of a session that is moving.
    pub replicas: Vec<Line>,
    /// Why some sessions may be missing.
    pub failure: Option<Unavailable>,
}

/// Asks this region, and the primaries of the home regions that are `wanted`, all at once.
pub(crate) async fn survey(
    backend: &dyn Backend,
    (namespace, user): (NamespaceId, &[u8]),
    wanted: impl Fn(RegionId) -> bool,
) -> Survey {
    let (here, world) = (backend.region().region, backend.world());
    let (regions, failure) = regions_to_ask(backend, namespace, wanted);
    let answers = regions.into_iter().map(|region| async move {
        match region == here {
            true => (region, in_this_region(backend, namespace, user).await),
            false => (region, backend.user_sessions_at(region, namespace, user).await),
        }
    });
    let primary_of = |line: &Line| match &world {
        Some(world) => world.regions.get(&line.view.home)?.acting(Slot::of(&line.id)),
        None => Some(line.view.home),
    };
    let mut survey = Survey { failure, ..Survey::default() };
    for (region, answer) in join_all(answers).await {
        for line in answer.map_err(|error| survey.failure = Some(error)).unwrap_or_default() {
            if primary_of(&line) == Some(region) { survey.current.push(line) } else { survey.replicas.push(line) }
        }
    }
    keep_latest_copies(&mut survey.current);
    survey
}

/// This region and the [`primaries`].
pub(crate) fn regions_to_ask(
    backend: &dyn Backend,
    namespace: NamespaceId,
    wanted: impl Fn(RegionId) -> bool,
) -> (BTreeSet<RegionId>, Option<Unavailable>) {
    let (mut regions, failure) = match backend.world() {
        Some(world) => primaries(&world, namespace, wanted),
        None => (BTreeSet::from_iter(backend.other_regions().into_iter().filter(|other| wanted(*other))), None),
    };
    regions.insert(backend.region().region);
    (regions, failure)
}

/// The regions that serve the `wanted` home regions, and an error if one has none.
fn primaries(
    world: &ControlState,
    namespace: NamespaceId,
    wanted: impl Fn(RegionId) -> bool,
) -> (BTreeSet<RegionId>, Option<Unavailable>) {
    let (mut regions, mut failure) = (BTreeSet::new(), None);
    for home in world.regions.values().filter(|home| wanted(home.id)) {
        let mut holders = home.holders();
        holders.retain(|holder| world.residency.allows(*holder, namespace, home.id));
        if holders.is_empty() && !home.is_forgotten() {
            failure = Some(Unavailable::not_acting(home.id, Some(world)));
        }
        regions.append(&mut holders);
    }
    (regions, failure)
}

/// Keeps one line for each id.
pub(crate) fn keep_latest_copies(lines: &mut Vec<Line>) {
    let age = |line: &Line| (line.view.incarnation, line.view.version, line.view.written);
    lines.sort_by(|one, other| one.id.cmp(&other.id).then_with(|| age(other).cmp(&age(one))));
    lines.dedup_by(|one, other| one.id == other.id);
}
