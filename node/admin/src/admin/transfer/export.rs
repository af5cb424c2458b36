//! Pages of sessions with their contents, for exports and backups, as this region's own shards have them. They are in the order of
//! the slots, whichever shards hold them. So a cursor is valid on every node, and after slots have moved.

use super::{areas, in_pieces};
use crate::{
    Node,
    admin::{Body, HttpError, error::other_version, user_name},
    api::{ExportSessions, ExportedSessions, PortableSession},
};
use axum::{Json, http::StatusCode};
use sojourn_cluster::{
    api::{Horizon, user_lookup},
    backend::{Backend, Read, Unavailable, asking},
    cleanup::user_index::indexing_regions,
};
use sojourn_core::{
    Answer, Key, NamespaceId, Projection, Query, View,
    query::{Cursor, Filter, Line},
};

/// The most sessions per page, and the default.
const LIMIT_MAX: u64 = 1_000;

/// The size of the contents on a page, in bytes. A larger session has a page of its own.
const PAGE_BYTES: u64 = 1 << 20;

/// How many records one page examines. After that it may have no session.
const LOOKED_MAX: u64 = 50_000;

pub async fn export(node: Node, Body(body): Body<ExportSessions>) -> Result<Json<ExportedSessions>, HttpError> {
    let ExportSessions { namespace, limit, from, sealed, area, user, replicas_of } = body;
    let namespace = node.namespace(&namespace)?;
    let area = areas::of_export(&node, &namespace, area.as_deref())?;
    let limit = limit.unwrap_or(LIMIT_MAX).clamp(1, LIMIT_MAX);
    let mut next = Some(match from {
        None => Cursor::default(),
        Some(number) => Cursor::from_number(number).ok_or_else(|| {
            HttpError::new(
                StatusCode::BAD_REQUEST,
                "`from` is not a valid export cursor",
                "pass the `next` value of the previous page",
            )
        })?,
    });
    if from.is_none() {
        tracing::info!(target: "audit", namespace = namespace.name, sealed, "exporting sessions");
    }
    let (mut filter, mut indexing) = (Filter::default(), Vec::new());
    if let Some(user) = user {
        if user.is_empty() {
            return Err(HttpError::new(StatusCode::BAD_REQUEST, "the user to export is empty", "specify a user"));
        }
        filter.user = Some(user_name::resolve(&node, namespace.id, &user).await?.into());
        if from.is_none() {
            if node.backend.count_sessions(namespace.id, filter.clone()).await?.sessions == 0 {
                user_lookup::check(&*node.backend, namespace.id).await.map_err(final_if_refused)?;
            }
            let regions = [vec![node.admin.host.here()], node.backend.other_regions()].concat();
            let unfinished = indexing_regions(&node.admin.host, &regions, Some(namespace.id)).await;
            indexing.extend(unfinished.into_iter().map(|region| node.region_name(region)));
        }
    }
    let backend: &dyn Backend = if sealed { &node.admin.store } else { &*node.backend };
    let (mut sessions, mut looked, mut omitted) = (Vec::new(), 0, 0);
    while let Some(from) = next.filter(|_| sessions.is_empty() && looked < LOOKED_MAX) {
        let run = node.backend.region().slots.run_of(from.slot);
        let scanned = asking::scan_run(&*node.backend, run, (namespace.id, filter.clone()), from, limit);
        let Some((mut lines, after)) = scanned.await? else { continue };
        let count = page_length(namespace.id, &lines);
        next = lines.get(count).and_then(|line| position(namespace.id, line)).or(after);
        lines.truncate(count);
        let (unavailable, lines) =
            lines.into_iter().partition(|line| replicas_of.contains(&node.region_name(line.view.home)));
        sessions = read(&node, backend, namespace.id, lines).await?;
        for line in unavailable {
            match read_replica(&node, backend, namespace.id, &line).await? {
                Some(session) => sessions.push((session, node.region_name(line.view.home))),
                None => omitted += 1,
            }
        }
        looked += limit;
    }
    let (sessions, homes) = sessions.into_iter().unzip();
    Ok(Json(ExportedSessions {
        omitted: (omitted > 0).then_some(omitted),
        sessions,
        homes,
        indexing,
        next: next.map(Cursor::to_number),
        area,
    }))
}

/// Clients retry a page after a 409, the usual status of a refusal.
fn final_if_refused(error: Unavailable) -> HttpError {
    match error {
        Unavailable::Refused(reason) => HttpError::new(StatusCode::UNPROCESSABLE_ENTITY, &reason, ""),
        error => error.into(),
    }
}

/// How many of these sessions fit on a page: at least one. Those at one position stay together, so that the next page starts
/// behind them.
fn page_length(namespace: NamespaceId, lines: &[Line]) -> usize {
    let mut bytes = 0;
    let fitting = lines.iter().take_while(|line| {
        bytes += line.view.bytes;
        bytes <= PAGE_BYTES
    });
    let mut count = fitting.count().max(1).min(lines.len());
    while count < lines.len() && position(namespace, &lines[count]) == position(namespace, &lines[count - 1]) {
        count += 1;
    }
    count
}

fn position(namespace: NamespaceId, line: &Line) -> Option<Cursor> {
    let key = Key::new(namespace, &line.id).ok()?;
    Some(Cursor { deadline: 0, slot: key.slot().number(), hash: key.hash() })
}

/// Reads these sessions as a whole, with their homes. Those that have ended or left the area meanwhile are left out.
async fn read(
    node: &Node,
    backend: &dyn Backend,
    namespace: NamespaceId,
    lines: Vec<Line>,
) -> Result<Vec<(PortableSession, String)>, HttpError> {
    let (world, projection) = (node.backend.region().world, Projection::inspection(backend.written_format()));
    let mut reads = Vec::with_capacity(lines.len());
    for line in &lines {
        let query = Query::Get { key: Key::new(namespace, &line.id)?, projection: projection.clone() };
        reads.push(Read { shard: None, query });
    }
    let answers = in_pieces(node, reads, |piece| backend.read(piece)).await;
    let mut sessions = Vec::with_capacity(lines.len());
    let horizon = Horizon::of(&*node.backend, namespace);
    for (line, answer) in lines.iter().zip(answers) {
        let Answer::Record(view) = answer? else { return Err(other_version()) };
        let view = view.filter(|view| horizon.as_ref().is_none_or(|horizon| horizon.includes(view.home)));
        sessions.extend(view.map(|view| (PortableSession::of(&line.id, &view, world), node.region_name(view.home))));
    }
    Ok(sessions)
}

/// Reads a session without its primary: from this node's replica if that has what the leader has listed, or else from the leader, which
/// needs a lease for that.
async fn read_replica(
    node: &Node,
    backend: &dyn Backend,
    namespace: NamespaceId,
    line: &Line,
) -> Result<Option<PortableSession>, HttpError> {
    let (key, region) = (Key::new(namespace, &line.id)?, node.backend.region());
    let portable = |view: &View| PortableSession::of(&line.id, view, region.world);
    let projection = Projection::inspection(backend.written_format());
    let get = Query::Get { key: key.clone(), projection: projection.clone() };
    if let Some(replica) = node.admin.host.sessions(region.slots.shard(key.slot()))
        && let Ok((Answer::Record(Some(mut view)), _)) = replica.query(node.backend.now_ms(), &get).await
        && (view.incarnation, view.version) >= (line.view.incarnation, line.view.version)
    {
        view.fields = backend.opened(&key, view.kind, std::mem::take(&mut view.fields))?;
        return Ok(Some(portable(&view)));
    }
    // It would wait for the lease, and then fail.
    if node.backend.connectivity().is_cut_off() {
        return Ok(None);
    }
    match backend.read_one(None, Query::GetCopy { key, projection }).await? {
        Answer::Record(view) | Answer::Seen { view, .. } => Ok(view.as_deref().map(portable)),
        _ => Err(other_version()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::Kind;

    fn line(id: &str, bytes: u64) -> Line {
        let view = View { kind: Kind::String, field_count: 1, bytes, ..View::default() };
        Line { id: id.as_bytes().into(), view }
    }

    #[test]
    fn a_page_has_a_session_and_no_more_bytes_than_it_should() {
        let length = |lines: &[Line]| page_length(NamespaceId(0), lines);
        assert_eq!(length(&[]), 0);
        assert_eq!(length(&[line("a", 10 * PAGE_BYTES), line("b", 1)]), 1);
        assert_eq!(length(&[line("a", 1), line("b", PAGE_BYTES - 1), line("c", 1)]), 2);
        // Nothing may be cut off at a position that is not passed: the next page would start there again.
        assert_eq!(length(&[line("a", PAGE_BYTES), line("a", PAGE_BYTES), line("b", 1)]), 2);
    }
}
