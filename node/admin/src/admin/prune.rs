//! Ends the sessions that a flood has left behind: those of nobody, which were used by one request only.

use super::{Answer, Body, Node, scan::Scan};
use crate::api::{Prune, Pruned};
use axum::Json;
use sojourn_cluster::backend::USER_SESSIONS_SINCE;
use sojourn_core::{
    Command, Key, Op, Outcome,
    query::{Filter, Line, View},
};

/// How many sessions one request looks at.
const AT_ONCE: u64 = 1_000;

/// Use within this time of a session's creation is its first request. Many libraries write a new session several times.
const FIRST_REQUEST_MS: u64 = 2_000;

pub async fn prune(node: Node, Body(body): Body<Prune>) -> Answer<Pruned> {
    let Prune { namespace, begun_within_ms, pattern, dry_run, from } = body;
    let namespace = node.namespace(&namespace)?;
    let shows_last_use = node.backend.written_format() >= USER_SESSIONS_SINCE;
    let filter =
        Filter { shows_last_use, pattern: pattern.map(|pattern| pattern.into_bytes().into()), ..Filter::default() };
    let scan = Scan::new(&node, namespace.id, filter);
    let Some(place) = from.or(scan.first()) else { return Ok(Json(Pruned::default())) };
    let (lines, next) = scan.page(place, AT_ONCE).await?;
    let (here, since) = (node.backend.region().region, node.backend.now_ms().saturating_sub(begun_within_ms));
    let mut commands = Vec::new();
    // Only its home knows whether a session was used.
    for Line { id, view } in &lines {
        if view.home == here && view.incarnation.stamp >= since && is_unused(view) {
            let key = Key::new(namespace.id, id)?;
            let op =
                Op::Exec { watched: vec![(key.clone(), Some(view.version))], steps: vec![(key.clone(), Op::Destroy)] };
            let rules = namespace.policy.rules(false);
            commands.push(Command::new(key, rules, op));
        }
    }
    let with_user = lines.iter().filter(|line| has_user(&line.view)).count() as u64;
    if dry_run || commands.is_empty() {
        return Ok(Json(Pruned { sessions: commands.len() as u64, with_user, next }));
    }
    let outcomes: Vec<Outcome> = node.backend.write(commands).await.into_iter().collect::<Result<_, _>>()?;
    let sessions = outcomes.iter().filter(|outcome| matches!(outcome, Outcome::Many(_))).count() as u64;
    Ok(Json(Pruned { sessions, with_user, next }))
}

fn has_user(view: &View) -> bool {
    view.owner.as_ref().is_some_and(|owner| !owner.user.is_empty())
}

/// Strings with a deadline are what frameworks save. Sets and lists are their indexes, and what never ends is no session of a visitor.
fn is_unused(view: &View) -> bool {
    let is_session =
        matches!(view.kind, sojourn_core::Kind::String | sojourn_core::Kind::Hash) && view.idle_timeout_ms > 0;
    let last_use = view.written.max(view.idle_deadline.saturating_sub(view.idle_timeout_ms));
    is_session && !has_user(view) && last_use <= view.incarnation.stamp + FIRST_REQUEST_MS
}
