//! Tells a user without sessions from a namespace that cannot read its sessions' users. A search by user finds nothing in both.
//!
//! The settings alone do not decide it: gRPC clients and imports state users without a `user_path`, and a path finds nothing in
//! unreadable values. So this samples the local region's sessions. In a working namespace, the first page usually decides.

use crate::backend::{
    Backend, LOGIN_SINCE, Unavailable, asking,
    formats::{self, Found},
    json,
};
use futures::future::try_join_all;
use serde_json::Value;
use sojourn_core::{
    Answer, Key, Kind, NamespaceId, Projection, Query,
    minted_ids::Provenance,
    policy::{EXACT_LIFETIME_MS_MAX, FieldsFormat, Namespace},
    query::{Cursor, Filter, Line},
};
use std::collections::BTreeSet;

/// How many keys are listed at first, per later page, and in all.
const FIRST_PAGE: u64 = 16;
const PAGE: u64 = 1_000;
const LISTED_MAX: u64 = 10_000;

/// How many values are read per page.
const VALUES_PER_PAGE: usize = 16;

/// Why a session has no user. Of all that are found, the first in this order counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    PathToObject,
    PathToScalar,
    /// Nobody has logged in. A misspelt path looks the same.
    Anonymous,
    NoPath,
    Unreadable,
    Hash,
}

/// Checks that a search by user can find sessions in a namespace. Call it when one has found none.
///
/// # Errors
/// [`Unavailable::Refused`] with the cause and the fix if it cannot. Any other error if a shard does not answer.
pub async fn check(backend: &dyn Backend, id: NamespaceId) -> Result<(), Unavailable> {
    check_for(backend, id, false).await
}

/// The same. A gRPC caller `states_users` in its writes, so its hashes without one are anonymous.
pub(super) async fn check_for(backend: &dyn Backend, id: NamespaceId, states_users: bool) -> Result<(), Unavailable> {
    let region = backend.region();
    let Some(namespace) = region.namespaces.get(&id) else { return Ok(()) };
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
    causes.first().and_then(|cause| refusal(namespace, *cause)).map_or(Ok(()), Err)
}

/// Indexes, locks and rate limiters may outlast a working namespace's last session, so they do not count. Without a path,
/// every string does.
async fn causes_of_page(
    backend: &dyn Backend,
    namespace: &Namespace,
    lines: &[Line],
) -> Result<Vec<Cause>, Unavailable> {
    let (mut causes, mut reads) = (Vec::new(), Vec::new());
    for Line { id, view } in lines {
        let is_brief = (1..=EXACT_LIFETIME_MS_MAX).contains(&view.idle_timeout_ms);
        match view.kind {
            Kind::String if !namespace.policy.reads_users() => causes.push(Cause::NoPath),
            Kind::String if reads.len() < VALUES_PER_PAGE => {
                reads.push(cause_of_string(backend, namespace, id, is_brief))
            }
            Kind::Hash if namespace.policy.fields == FieldsFormat::Auto && namespace.policy.reads_users() => {
                causes.extend((!is_brief).then_some(Cause::Anonymous));
            }
            Kind::Hash if !is_brief => causes.push(Cause::Hash),
            Kind::String | Kind::Hash | Kind::Set | Kind::SortedSet | Kind::List => {}
        }
    }
    causes.extend(try_join_all(reads).await?.into_iter().flatten());
    Ok(causes)
}

async fn cause_of_string(
    backend: &dyn Backend,
    namespace: &Namespace,
    id: &[u8],
    is_brief: bool,
) -> Result<Option<Cause>, Unavailable> {
    let Ok(key) = Key::new(namespace.id, id) else { return Ok(None) };
    // The local replica needs no other region, and reading it does not rehome the session.
    let query = match backend.written_format() >= LOGIN_SINCE {
        true => Query::GetCopy { key, projection: Projection::Whole },
        false => Query::Get { key, projection: Projection::Whole },
    };
    let answer = backend.read_one(None, query).await?;
    let (Answer::Seen { view: Some(view), .. } | Answer::Record(Some(view))) = answer else { return Ok(None) };
    let Some(value) = view.fields.get(b"").filter(|value| !value.is_empty()) else { return Ok(None) };
    Ok(match formats::find(namespace.policy.fields, value, &namespace.policy.user_path) {
        Some(Found::Object) => Some(Cause::PathToObject),
        Some(Found::Scalar(text)) if *text != *b"false" => Some(Cause::PathToScalar),
        Some(Found::Text(_) | Found::Scalar(_) | Found::Nothing) => Some(Cause::Anonymous),
        None if matches!(json::read(value), Some(Value::Number(_))) => None,
        None => (!is_brief).then_some(Cause::Unreadable),
    })
}

fn refusal(Namespace { name, policy, .. }: &Namespace, cause: Cause) -> Option<Unavailable> {
    let set_path = format!("run `sojourn namespace set {name} --fields json --user-path PATH`");
    let path = &policy.user_path;
    let advice = match cause {
        Cause::Anonymous => return None,
        Cause::NoPath => {
            format!(
                "it is not set up to read them; {set_path} with the user id's path, such as passport.user, or use --framework"
            )
        }
        Cause::PathToObject => format!("{path} is an object; {set_path} with the user id's path, such as {path}.id"),
        Cause::PathToScalar => format!("{path} is neither a string nor an integer; {set_path} with the user id's path"),
        Cause::Unreadable if policy.fields == FieldsFormat::Auto => {
            "their values are encrypted or in an unknown format; name each session's user with SOJOURN.SETUSER"
                .to_owned()
        }
        Cause::Unreadable => format!("their values are not JSON; run `sojourn namespace set {name} --fields auto`"),
        Cause::Hash => format!("they are hashes; run `sojourn namespace set {name} --fields auto --user-path FIELD`"),
    };
    Some(Unavailable::Refused(format!(
        "namespace {name} cannot find its sessions' users: {advice}, then repeat this request"
    )))
}
