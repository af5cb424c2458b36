//! Lists the journal of conflicts: what a region wrote that lost against what other regions wrote at the same time.
//!
//! Every region has a copy of every entry, so any node of any region answers for the world.

use super::{Body, HttpError, Node, error::other_version, scan::Scan};
use crate::api::{Conflict, Conflicts, ListConflicts, Place};
use axum::Json;
use sojourn_cluster::backend::formats;
use sojourn_core::{
    Answer, Fields, Key, Owner, Projection, Query, ShardId,
    ids::NEVER,
    query::Filter,
    state::{self, JOURNAL},
};
use sojourn_gateway::notation::{escape, unescape};
use std::time::Duration;

/// Entries per page: the default and the maximum.
const LIMIT: u64 = 100;
const LIMIT_MAX: u64 = 1_000;

/// A page ends after this many bytes of entries, since each entry contains two sessions.
const PAGE_BYTES_MAX: u64 = 4 << 20;

/// How many entries one page examines, matching or not. After that it returns what it has found.
const LOOKED_MAX: u64 = 2_000;

/// How many entries are requested from a shard at a time.
const AT_ONCE: u64 = 32;

pub async fn list(node: Node, Body(body): Body<ListConflicts>) -> Result<Json<Conflicts>, HttpError> {
    let ListConflicts { namespace, user, limit, from, show_ids, values } = body;
    let namespace = namespace.map(|name| node.namespace(&name)).transpose()?.map(|namespace| namespace.id);
    let user = user.map(|user| [unescape(&user), user.into_bytes()]);
    let is_wanted = |state::Conflict { key, mine, theirs, .. }: &state::Conflict| {
        let mut owners = std::iter::once(mine)
            .chain(theirs)
            .flat_map(|side| [side.owner.as_deref().cloned(), owner_by_path(&node, key, side)])
            .flatten();
        namespace.is_none_or(|namespace| key.namespace() == namespace)
            && user
                .as_ref()
                .is_none_or(|readings| owners.any(|owner| readings.iter().any(|user| *owner.user == **user)))
    };
    let limit = limit.unwrap_or(LIMIT).clamp(1, LIMIT_MAX);
    // Entries come in the order in which they were written, since the scan is by deadline and all are kept for the same time.
    let scan = Scan::new(&node, JOURNAL, Filter { expiring_before: Some(NEVER), ..Filter::default() });
    let mut page = Conflicts { conflicts: Vec::new(), now: node.backend.now_ms(), next: from.or(scan.first()) };
    let (mut looked, mut bytes) = (0, 0);
    while let Some(place) = page.next {
        let left = limit.saturating_sub(page.conflicts.len() as u64);
        if left == 0 || looked >= LOOKED_MAX || bytes >= PAGE_BYTES_MAX {
            break;
        }
        let shard = ShardId(place.shard);
        let (lines, next) = scan.page(place, left.min(AT_ONCE)).await?;
        page.next = next;
        for line in lines {
            let key = Key::new(JOURNAL, &line.id)?;
            if bytes >= PAGE_BYTES_MAX {
                let (deadline, slot) = (line.view.deadline(), key.slot().number());
                page.next = Some(Place { shard: shard.0, deadline, slot, hash: key.hash() });
                break;
            }
            looked += 1;
            bytes += line.view.bytes;
            let found = entry(&node, shard, key).await?.filter(is_wanted);
            page.conflicts.extend(found.map(|conflict| shown(&node, conflict, show_ids, values)));
        }
    }
    Ok(Json(page))
}

/// Entries are not indexed again when `user_path` changes.
fn owner_by_path(node: &Node, key: &Key, side: &state::Side) -> Option<Owner> {
    let fields = node.backend.opened(key, side.kind, side.fields.clone()?).ok()?;
    let owner = formats::owner_of(
        &node.backend.region().namespaces.get(&key.namespace())?.policy,
        key.id(),
        side.kind,
        &fields,
    )?;
    (!owner.user.is_empty()).then_some(owner)
}

/// All entries about one session. They are in its slot.
pub(super) async fn of_session(node: &Node, key: &Key) -> Result<Vec<Conflict>, HttpError> {
    let (slot, shard) = (key.slot().number(), node.backend.region().slots.shard(key.slot()));
    let scan = Scan::new(node, JOURNAL, Filter::default());
    let (mut found, mut next) = (Vec::new(), Some(Place { shard: shard.0, slot, ..Place::default() }));
    while let Some(from) = next.filter(|from| from.shard == shard.0 && from.slot == slot) {
        let (lines, after) = scan.page(from, AT_ONCE).await?;
        for line in lines {
            let place = Key::new(JOURNAL, &line.id)?;
            if place.slot() == key.slot() {
                let conflict = entry(node, shard, place).await?.filter(|conflict| conflict.key == *key);
                found.extend(conflict.map(|conflict| shown(node, conflict, false, false)));
            }
        }
        next = after;
    }
    Ok(found)
}

/// The number of entries, if all shards answer within `patience`.
pub(super) async fn count(node: &Node, patience: Duration) -> Option<u64> {
    let counted = tokio::time::timeout(patience, node.backend.count_sessions(JOURNAL, Filter::default())).await;
    Some(counted.ok()?.ok()?.sessions)
}

/// The content of an entry. `None` if it has expired in the meantime.
async fn entry(node: &Node, shard: ShardId, key: Key) -> Result<Option<state::Conflict>, HttpError> {
    let query = Query::Get { key, projection: Projection::Whole };
    match node.backend.read_one(Some(shard), query).await? {
        Answer::Record(view) => Ok(view.and_then(|view| state::Conflict::from_fields(&view.fields))),
        _other => Err(other_version()),
    }
}

fn shown(node: &Node, mut conflict: state::Conflict, show_ids: bool, values: bool) -> Conflict {
    if values {
        let state::Conflict { key, mine, theirs, .. } = &mut conflict;
        for side in std::iter::once(mine).chain(theirs) {
            // What cannot be opened does not hide the other entries.
            let opened = |fields| {
                let opened = node.backend.opened(key, side.kind, fields);
                opened.unwrap_or_else(|error| Fields::value(error.to_string().into_bytes().into()))
            };
            side.fields = side.fields.take().map(opened);
        }
    }
    let region = node.backend.topology().region.clone();
    let (namespace, id) = (conflict.key.namespace(), conflict.key.id());
    let name = region.namespaces.get(&namespace).map_or_else(|| namespace.0.to_string(), |known| known.name.clone());
    let session = if show_ids { escape(id) } else { region.mint_key.pseudonym(namespace, id) };
    Conflict::of(&conflict, (name, session), values, |region| node.region_name(region))
}
