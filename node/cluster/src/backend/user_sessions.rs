//! Finds a user's sessions in the shards' indexes. That loads no value, takes no lease and counts as no use of a session.

use super::{Backend, REQUEST_TIMEOUT, Unavailable, asking};
use futures::future::{join_all, try_join_all};
use sojourn_core::{
    NamespaceId, RegionId, Slot,
    control::ControlState,
    query::{Cursor, Filter, Line, PAGE_COUNT_MAX},
};
use std::collections::BTreeSet;
use tokio::time::Instant;

/// The user's sessions that this region holds, as their primary or as a replica.
///
/// # Errors
/// A shard does not answer.
pub async fn in_this_region(
    backend: &dyn Backend,
    namespace: NamespaceId,
    user: &[u8],
) -> Result<Vec<Line>, Unavailable> {
    let filter = &Filter { user: Some(user.into()), shows_last_use: true, ..Filter::default() };
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    let scans = backend.region().slots.ranges().into_iter().map(|(first, last, _)| async move {
        let (mut found, mut next) = (Vec::new(), Some(Cursor { slot: first, ..Cursor::default() }));
        while let Some(from) = next.filter(|from| from.slot <= last) {
            let (shard, until) = backend.region().slots.run_of(from.slot);
            match asking::scan_run(backend, (shard, until.min(last)), (namespace, filter.clone()), from, PAGE_COUNT_MAX)
                .await?
            {
                Some((lines, after)) => {
                    found.extend(lines);
                    next = after;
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
