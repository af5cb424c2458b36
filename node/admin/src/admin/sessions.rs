//! Requests about sessions: one by its id, or many by a filter.

use super::{Answer, Body, HttpError, Node, error::other_version, scan::Scan, transfer::area_of_node, user_name};
use crate::api::{
    Counted, Destroyed, Find, Found, List, Page, RevokeOthers, RevokeUser, RevokedUser, Session, SetTtl, Which,
};
use axum::{Extension, Json, http::StatusCode};
use sojourn_cluster::{
    api::{
        Horizon,
        revocations::{self, Revoked},
        user_lookup, user_sessions,
    },
    cleanup::user_index::indexing_regions,
};
use sojourn_consensus::trace;
use sojourn_core::{
    Command, Key, Op, Outcome, Projection, RegionId,
    access::Role,
    command::{ExpireCondition, Expiry},
    logins::{EndCause, Selection},
    minted_ids::Provenance,
    policy::Namespace,
    query::{Filter, Line, PAGE_COUNT_MAX, View},
};
use sojourn_gateway::{
    access::Caller,
    notation::{escape, unescape},
};
use std::time::Duration;

/// Sessions per page: the default and the maximum.
const LIMIT: u64 = 100;
const LIMIT_MAX: u64 = 1_000;

/// How many sessions one page examines, matching or not. After that it returns what it has found.
const LOOKED_MAX: u64 = 50_000;

/// For how long a revocation waits for other regions: by default and at most, in ms.
const WAIT_MS: u64 = 2_000;
const WAIT_MS_MAX: u64 = 10_000;

/// How many sessions of a user are looked at at once, if some are spared.
const REVOKED_AT_ONCE: u64 = 1_000;

/// How much longer the shards of this region may take.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(3);

pub async fn get(node: Node, Body(Find { namespace, id, values }): Body<Find>) -> Answer<Found> {
    let key = Key::new(node.namespace(&namespace)?.id, &unescape(&id))?;
    trace::name_session(&key);
    let projection = if values { Projection::inspection(node.backend.written_format()) } else { Projection::Summary };
    let view = node.backend.read_session(key, projection).await?;
    let now = node.backend.now_ms();
    let shown = |view: Box<View>| Session::of((id, node.region_name(view.home)), &view, values, now);
    Ok(Json(Found { session: view.map(shown) }))
}

pub async fn destroy(node: Node, Body(Find { namespace, id, values: _ }): Body<Find>) -> Answer<Destroyed> {
    let namespace = node.namespace(&namespace)?;
    let outcome = write(&node, &namespace, &unescape(&id), "destroyed", Op::Destroy).await?;
    let Outcome::Count(count) = outcome else { return Err(other_version()) };
    Ok(Json(Destroyed { destroyed: count.unsigned_abs() }))
}

pub async fn revoke(node: Node, Body(body): Body<RevokeUser>) -> Answer<RevokedUser> {
    let RevokeUser { namespace, user, wait_ms } = body;
    let namespace = node.namespace(&namespace)?;
    let user = user_name::resolve(&node, namespace.id, &user).await?;
    let wait_ms = wait_ms.unwrap_or(WAIT_MS);
    if user.is_empty() || wait_ms > WAIT_MS_MAX {
        let mend = format!("specify a user, and a wait of at most {WAIT_MS_MAX} ms for other regions");
        return Err(HttpError::new(StatusCode::BAD_REQUEST, "the user is empty or the wait is too long", &mend));
    }
    let hashed = node.backend.topology().region.mint_key.pseudonym(namespace.id, &user);
    tracing::info!(target: "audit", namespace = namespace.name, user = hashed, "revoking a user's sessions");
    let (wait, at) = (Duration::from_millis(wait_ms), (namespace.id, namespace.policy.rules(true)));
    let revoking = revocations::revoke(&*node.backend, at, &user, wait);
    let late = |_| {
        let error = "timed out before every shard in this region committed the revocation";
        HttpError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            error,
            "try again; check the shards with `sojourn cluster status`",
        )
    };
    let revoked = tokio::time::timeout(wait + REVOKE_TIMEOUT, revoking).await.map_err(late)??;
    let Revoked { epoch, destroyed, acknowledged, pending, bound_ms } = revoked;
    let names = |regions: Vec<RegionId>| regions.into_iter().map(|region| node.region_name(region)).collect();
    let indexing = names(indexing_regions(&node.admin.host, &acknowledged, Some(namespace.id)).await);
    let (acknowledged, pending) = (names(acknowledged), names(pending));
    Ok(Json(RevokedUser { revocation_epoch: epoch, destroyed, acknowledged, pending, bound_ms, indexing }))
}

/// Ends the sessions of a user except some: "log out my other devices", or an operator who keeps the customer on the phone
/// logged in.
///
/// A revocation cannot spare a session, so each of the others is destroyed by itself. Logins that are under way go on.
pub async fn revoke_others(node: Node, Body(body): Body<RevokeOthers>) -> Answer<Destroyed> {
    let RevokeOthers { namespace, user, except } = body;
    let namespace = node.namespace(&namespace)?;
    let user = user_name::resolve(&node, namespace.id, &user).await?;
    if user.is_empty() {
        return Err(HttpError::new(StatusCode::BAD_REQUEST, "the user to revoke is empty", "specify a user"));
    }
    let except: Vec<Vec<u8>> = except.iter().map(|id| unescape(id)).collect();
    if user_sessions::check_indexed(&*node.backend, namespace.id, EndCause::Logout).is_ok() {
        let hashed = node.backend.region().mint_key.pseudonym(namespace.id, &user);
        tracing::info!(target: "audit", namespace = namespace.name, user = hashed, "ending a user's other sessions");
        let others = Selection::Except(except.into_iter().map(Into::into).collect());
        let ended = user_sessions::end(&*node.backend, namespace.id, &user, &others).await?;
        user_lookup::check_ended(&*node.backend, namespace.id, ended.has_sessions).await?;
        return Ok(Json(Destroyed { destroyed: ended.count }));
    }
    // During an upgrade or a store migration, only the sessions that this region holds can be found.
    let scan = Scan::new(&node, namespace.id, Filter { user: Some(user.into()), ..Filter::default() });
    let (mut from, mut destroyed, mut has_sessions) = (scan.first(), 0, false);
    while let Some(place) = from {
        let (lines, next) = scan.page(place, REVOKED_AT_ONCE).await?;
        has_sessions |= !lines.is_empty();
        let mut commands = Vec::new();
        for line in lines.iter().filter(|line| !except.iter().any(|id| **id == *line.id)) {
            commands.push(command(&node, &namespace, Key::new(namespace.id, &line.id)?, "destroyed", Op::Destroy));
        }
        for outcome in node.backend.write(commands).await {
            if let Outcome::Count(count) = outcome? {
                destroyed += count.unsigned_abs();
            }
        }
        from = next;
    }
    user_lookup::check_ended(&*node.backend, namespace.id, has_sessions).await?;
    Ok(Json(Destroyed { destroyed }))
}

pub async fn ttl(node: Node, Body(SetTtl { namespace, id, ttl_ms }): Body<SetTtl>) -> Answer<Found> {
    let at = node.namespace(&namespace)?;
    let op = Op::SetExpiry { expiry: Expiry::After { ms: ttl_ms.max(1) }, condition: ExpireCondition::Always };
    write(&node, &at, &unescape(&id), "given a new expiry time", op).await?;
    get(node, Body(Find { namespace, id, values: false })).await
}

pub async fn count(node: Node, Extension(caller): Extension<Caller>, Body(which): Body<Which>) -> Answer<Counted> {
    // Whoever may try patterns finds whole ids, letter by letter, and ids are credentials.
    if which.pattern.is_some() && caller.role < Role::Operator {
        let error = "counting sessions by id pattern requires the role operator";
        return Err(HttpError::new(StatusCode::FORBIDDEN, error, "count by user, label or expiry instead"));
    }
    let namespace = node.namespace(&which.namespace)?.id;
    let counted = node.backend.count_sessions(namespace, filter(&node, which).await?).await?;
    Ok(Json(Counted { sessions: counted.sessions, bytes: counted.bytes }))
}

pub async fn list(node: Node, Body(List { which, limit, from, show_ids, listed_as }): Body<List>) -> Answer<Page> {
    let namespace = node.namespace(&which.namespace)?.id;
    let limit = limit.unwrap_or(LIMIT).clamp(1, LIMIT_MAX);
    let scan = Scan::new(&node, namespace, filter(&node, which).await?);
    let region = node.backend.topology().region.clone();
    let name = |id: &[u8]| if show_ids { escape(id) } else { region.mint_key.pseudonym(namespace, id) };
    let area = Horizon::of(&*node.backend, namespace).and_then(|_| area_of_node(&node));
    let mut page = Page { sessions: Vec::new(), next: from.or(scan.first()), area };
    let mut looked = 0;
    while let Some(place) = page.next {
        let left = limit.saturating_sub(page.sessions.len() as u64);
        if left == 0 || looked >= LOOKED_MAX {
            break;
        }
        let (mut lines, next) = scan.page(place, if listed_as.is_some() { LIMIT_MAX } else { left }).await?;
        if let Some(wanted) = &listed_as {
            lines.retain(|line| region.mint_key.pseudonym(namespace, &line.id) == *wanted);
        }
        let now = node.backend.now_ms();
        let shown = |Line { id, view }: &Line| Session::of((name(id), node.region_name(view.home)), view, false, now);
        page.sessions.extend(lines.iter().map(shown));
        // Unless it is full, a page that ends before its shard does has looked at as many as it may.
        looked += if next.is_some_and(|next| next.shard == place.shard) { PAGE_COUNT_MAX } else { 0 };
        page.next = next;
    }
    Ok(Json(page))
}

async fn filter(node: &Node, which: Which) -> Result<Filter, HttpError> {
    let Which { namespace, user, label, expiring_within_ms, pattern, has_user } = which;
    if has_user {
        user_sessions::check_supported(&*node.backend)?;
    }
    let bytes = |text: String| unescape(&text).into_boxed_slice();
    let user = match user {
        Some(user) => Some(user_name::resolve(node, node.namespace(&namespace)?.id, &user).await?.into()),
        None => None,
    };
    Ok(Filter {
        user,
        label: label.map(|(name, value)| (bytes(name), bytes(value))),
        expiring_before: expiring_within_ms.map(|ms| node.backend.now_ms().saturating_add(ms)),
        kind: None,
        has_user,
        shows_last_use: false,
        // Not unescaped: in a glob, a backslash has its own meaning.
        pattern: pattern.map(|pattern| pattern.into_bytes().into()),
    })
}

/// An operator's write. The audit log names the session by a keyed hash instead of its id.
fn command(node: &Node, namespace: &Namespace, key: Key, what: &str, op: Op) -> Command {
    audit(node, namespace, key.id(), what);
    let is_minted = matches!(node.backend.region().provenance(namespace.id, key.id()), Provenance::Minted(_));
    let rules = if is_minted { namespace.policy.rules(true) } else { namespace.policy.rules_for([key.id()]) };
    Command::new(key, rules, op)
}

async fn write(node: &Node, namespace: &Namespace, id: &[u8], what: &str, op: Op) -> Result<Outcome, HttpError> {
    let key = Key::new(namespace.id, id)?;
    trace::name_session(&key);
    match node.backend.write_one(command(node, namespace, key, what, op)).await? {
        Outcome::Refused(refusal) => Err(refusal.into()),
        outcome => Ok(outcome),
    }
}

pub(super) fn audit(node: &Node, namespace: &Namespace, id: &[u8], what: &str) {
    let session = node.backend.topology().region.mint_key.pseudonym(namespace.id, id);
    tracing::info!(target: "audit", namespace = namespace.name, session, "session is being {what}");
}
