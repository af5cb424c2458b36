//! Tells whether a search by user may have missed some of the user's sessions.
//!
//! Each session whose user is unreadable has a label, so the shards' indexes answer that exactly. A namespace that is not set up
//! has no such labels, and its settings alone do not show it: gRPC clients and imports state users without a `user_path`. So a search
//! that finds nothing also samples the local region's keys. In a working namespace, the first page usually decides.

use super::Horizon;
use crate::backend::{
    Backend, LOGIN_SINCE, Unavailable, asking,
    formats::{self, Found, frameworks::suggests_session, setup::key_pattern},
    json,
    user_sessions::{Survey, UNREADABLE, first_unreadable, has_users, is_brief, is_indexed, survey},
};
use futures::future::try_join_all;
use serde_json::Value;
use sojourn_core::{
    Answer, Fields, Key, Kind, NamespaceId, Projection, Query,
    logins::Unreadable,
    minted_ids::Provenance,
    policy::{FieldsFormat, Namespace},
    query::{Cursor, Filter, Line},
};
use sojourn_proto::sessions::OWNER_TEXT_BYTES_MAX;
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, sleep};

/// How long a request waits for existing sessions to be indexed by new settings, and how often it looks.
const INDEX_WAIT: Duration = Duration::from_millis(2_500);
const INDEX_POLL: Duration = Duration::from_millis(100);

/// How many keys are listed at first, per later page, and in all.
const FIRST_PAGE: u64 = 16;
const PAGE: u64 = 1_000;
const LISTED_MAX: u64 = 10_000;

/// How many values are read per page.
const VALUES_PER_PAGE: usize = 16;

/// Why a session has no user. Of all that are found, the first in this order counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// It is no session by `session_keys`.
    Excluded,
    PathToObject,
    PathToScalar,
    /// Nobody has logged in. A misspelt path looks the same.
    Anonymous,
    NoPath,
    Unreadable,
    Hash,
    Reloaded,
}

/// Checks that a search by user which has found no session could have found them.
///
/// # Errors
/// [`Unavailable::Refused`] with the cause and the fix if it could not. Any other error if a shard does not answer.
pub async fn check(backend: &dyn Backend, id: NamespaceId) -> Result<(), Unavailable> {
    check_ended(backend, id, false).await
}

/// Checks that a request to end a user's sessions has missed none, whether or not it `has_found` some.
///
/// # Errors
/// As [`check`].
pub async fn check_ended(backend: &dyn Backend, id: NamespaceId, has_found: bool) -> Result<(), Unavailable> {
    check_for(backend, id, has_found, false).await
}

/// The same. A gRPC caller `states_users` in its writes, so its hashes without one are anonymous.
pub(super) async fn check_for(
    backend: &dyn Backend,
    id: NamespaceId,
    has_found: bool,
    states_users: bool,
) -> Result<(), Unavailable> {
    let region = backend.region();
    let Some(namespace) = region.namespaces.get(&id) else { return Ok(()) };
    if namespace.policy.reads_users() {
        Box::pin(check_labels(backend, namespace, has_found)).await?;
    }
    if has_found { Ok(()) } else { check_sample(backend, namespace, states_users).await }
}

async fn check_labels(backend: &dyn Backend, namespace: &Namespace, has_found: bool) -> Result<(), Unavailable> {
    let (id, is_declared) = (namespace.id, namespace.policy.session_keys.is_set());
    if is_declared {
        until_indexed(backend, namespace).await?;
    }
    let horizon = Horizon::of(backend, id);
    let is_abroad = |home| horizon.as_ref().is_some_and(|horizon| !horizon.includes(home));
    let Survey { mut current, mut replicas, failure } = survey(backend, (id, UNREADABLE), is_abroad).await;
    let mut unreadable = current.pop().or(replicas.pop());
    // Without `session_keys`, one known user shows that the sessions' format is read, or that the application names their users.
    if unreadable.is_none() && !is_declared && !has_found {
        let has_session_timeout = |line: &Line| line.view.idle_timeout_ms > 0 && !is_brief(line);
        unreadable = first_unreadable(backend, id, Unreadable::Value, &has_session_timeout).await?;
        if unreadable.is_some() && has_users(backend, id).await? {
            unreadable = None;
        }
    }
    let Some(Line { id, view }) = unreadable else { return failure.map_or(Ok(()), Err) };
    let cause = match view.owner.as_deref().and_then(Unreadable::of) {
        _ if formats::is_reloaded(&id) => Cause::Reloaded,
        Some(Unreadable::User) => Cause::PathToObject,
        _ if view.kind == Kind::Hash && namespace.policy.fields != FieldsFormat::Auto => Cause::Hash,
        _ => Cause::Unreadable,
    };
    refusal(namespace, cause, Some(&id)).map_or(Ok(()), Err)
}

/// Until then, a session may have neither its user nor the label.
async fn until_indexed(backend: &dyn Backend, Namespace { id, name, .. }: &Namespace) -> Result<(), Unavailable> {
    let deadline = Instant::now() + INDEX_WAIT;
    while !is_indexed(&backend.region(), backend.written_format(), *id) {
        if Instant::now() >= deadline {
            return Err(Unavailable::Refused(format!(
                "namespace {name} is still indexing its sessions by its new settings, so some may have been missed: repeat this request"
            )));
        }
        sleep(INDEX_POLL).await;
    }
    Ok(())
}

async fn check_sample(backend: &dyn Backend, namespace: &Namespace, states_users: bool) -> Result<(), Unavailable> {
    let (region, id) = (backend.region(), namespace.id);
    // Whoever mints ids states the user at each login.
    let shows_users = |line: &Line| {
        line.view.owner.as_ref().is_some_and(|owner| !owner.user.is_empty())
            || matches!(region.provenance(id, &line.id), Provenance::Minted(_))
    };
    let (mut next, mut listed, mut causes) = (Some(Cursor::default()), 0, BTreeSet::new());
    // All its sessions may still be in the old store.
    if namespace.policy.moving.migration.is_some() && !namespace.policy.reads_users() {
        causes.insert(Cause::NoPath);
    }
    while let Some(from) = next.filter(|_| listed < LISTED_MAX) {
        let (run, count) =
            (backend.region().slots.run_of(from.slot), if listed < FIRST_PAGE { FIRST_PAGE } else { PAGE });
        let scanned = asking::scan_run(backend, run, (id, Filter::default()), from, count).await?;
        let Some((lines, after)) = scanned else { continue };
        // Before format 15, no label tells of these.
        if lines.iter().any(|line| namespace.policy.is_session(&line.id) && formats::is_reloaded(&line.id)) {
            return refusal(namespace, Cause::Reloaded, None).map_or(Ok(()), Err);
        }
        if lines.iter().any(shows_users) {
            return Ok(());
        }
        causes.extend(causes_of_page(backend, namespace, &lines).await?);
        (next, listed) = (after, listed + lines.len() as u64);
        if listed >= FIRST_PAGE && causes.first() == Some(&Cause::Anonymous) {
            break;
        }
    }
    causes.retain(|cause| !states_users || *cause != Cause::Hash);
    causes.first().and_then(|cause| refusal(namespace, *cause, None)).map_or(Ok(()), Err)
}

/// Indexes, locks and rate limiters may outlast a working namespace's last session, so they do not count. Without a path,
/// every string does.
async fn causes_of_page(
    backend: &dyn Backend,
    namespace: &Namespace,
    lines: &[Line],
) -> Result<Vec<Cause>, Unavailable> {
    let (policy, mut causes, mut reads) = (&namespace.policy, Vec::new(), Vec::new());
    for line in lines {
        let is_readable = matches!(line.view.kind, Kind::String | Kind::Hash) && reads.len() < VALUES_PER_PAGE;
        match line.view.kind {
            _ if !policy.is_session(&line.id) => {
                if is_readable && policy.reads_users() && suggests_session(&line.id, &policy.user_path) {
                    reads.push(cause_of_value(backend, namespace, line));
                }
            }
            // Their labels have shown that they are anonymous.
            _ if policy.session_keys.is_set() && policy.reads_users() => {}
            Kind::String if !policy.reads_users() => causes.push(Cause::NoPath),
            Kind::String if is_readable => reads.push(cause_of_value(backend, namespace, line)),
            Kind::Hash if policy.fields == FieldsFormat::Auto && policy.reads_users() => {
                causes.extend((!is_brief(line)).then_some(Cause::Anonymous));
            }
            Kind::Hash if !is_brief(line) => causes.push(Cause::Hash),
            Kind::String | Kind::Hash | Kind::Set | Kind::SortedSet | Kind::List => {}
        }
    }
    causes.extend(try_join_all(reads).await?.into_iter().flatten());
    Ok(causes)
}

async fn cause_of_value(
    backend: &dyn Backend,
    Namespace { id, policy, .. }: &Namespace,
    line: &Line,
) -> Result<Option<Cause>, Unavailable> {
    let Some(fields) = local_fields(backend, *id, &line.id).await? else { return Ok(None) };
    if !policy.is_session(&line.id) {
        let found = formats::find_in(line.view.kind, &fields, &policy.user_path);
        return Ok(matches!(found, Some(Found::Text(_))).then_some(Cause::Excluded));
    }
    let Some(value) = fields.get(b"").filter(|value| !value.is_empty()) else { return Ok(None) };
    Ok(match formats::find(policy.fields, value, &policy.user_path) {
        Some(Found::Object) => Some(Cause::PathToObject),
        Some(Found::Scalar(text)) if *text != *b"false" => Some(Cause::PathToScalar),
        Some(Found::Text(_) | Found::Scalar(_) | Found::Nothing) => Some(Cause::Anonymous),
        None if matches!(json::read(value), Some(Value::Number(_))) => None,
        None => (!is_brief(line)).then_some(Cause::Unreadable),
    })
}

/// The fields of a key, from the local replica. That needs no other region, and does not rehome a session.
///
/// # Errors
/// Its shard does not answer.
pub async fn local_fields(
    backend: &dyn Backend,
    namespace: NamespaceId,
    id: &[u8],
) -> Result<Option<Fields>, Unavailable> {
    let Ok(key) = Key::new(namespace, id) else { return Ok(None) };
    let query = match backend.written_format() >= LOGIN_SINCE {
        true => Query::GetCopy { key, projection: Projection::inspection(backend.written_format()) },
        false => Query::Get { key, projection: Projection::Whole },
    };
    let answer = backend.read_one(None, query).await?;
    let (Answer::Seen { view: Some(view), .. } | Answer::Record(Some(view))) = answer else { return Ok(None) };
    Ok(Some(view.fields))
}

/// Clients recognize the error by its first words. It names the pattern of a key that has this cause, never the key.
fn refusal(Namespace { name, policy, .. }: &Namespace, cause: Cause, id: Option<&[u8]>) -> Option<Unavailable> {
    let set = format!("run `sojourn namespace set {name}");
    let fields = if policy.fields == FieldsFormat::Auto { "auto" } else { "json" };
    let (set_path, path) = (format!("{set} --fields {fields} --user-path PATH`"), &policy.user_path);
    let advice = match cause {
        Cause::Anonymous => return None,
        Cause::Excluded => format!("the keys that have one do not match session_keys; {set} --session-keys GLOBS`"),
        Cause::NoPath => {
            format!(
                "it is not set up to read them; {set_path} with the user id's path, such as passport.user, or use --framework"
            )
        }
        Cause::PathToObject => format!(
            "{path} is an object, or no id of up to {OWNER_TEXT_BYTES_MAX} bytes; {set_path} with the user id's path, such as {path}.id"
        ),
        Cause::PathToScalar => format!("{path} is neither a string nor an integer; {set_path} with the user id's path"),
        Cause::Unreadable if policy.fields == FieldsFormat::Auto => format!(
            "their values are encrypted, compressed or in an unknown format; turn that off in the application, or name each \
             session's user with SOJOURN.SETUSER and {set} --user-path ''`"
        ),
        Cause::Unreadable => format!("their values are not JSON; {set} --fields auto`"),
        Cause::Hash => format!("they are hashes; {set} --fields auto --user-path FIELD`"),
        Cause::Reloaded => "Django's cached_db engine reloads ended sessions from SQL; set SESSION_ENGINE to \
                            django.contrib.sessions.backends.cache and delete the cached_db keys"
            .to_owned(),
    };
    let keys = id.filter(|_| cause != Cause::Reloaded).map_or_else(String::new, |id| {
        format!("If keys like {} are no sessions, leave them out with --session-keys. ", key_pattern(id))
    });
    Some(Unavailable::Refused(format!(
        "namespace {name} cannot find its sessions' users: {advice}, then repeat this request. {keys}`sojourn namespace check {name}` \
         suggests settings"
    )))
}
