//! Sojourn's own commands for the sessions of one user, and three for session libraries that meet an ended one.

use super::expire::{self, Unit};
use crate::{
    call::Call,
    command_plan::{Plan, Planned, replying, tell_count},
    command_table::{GENERIC, NO_KEYS, Spec, flag::*},
    error::{self, Error, SYNTAX},
    namespace_policy,
    reply::Reply,
};
use sojourn_cluster::api::{user_lookup, user_sessions};
use sojourn_core::{Condition, Fields, Op, logins::Selection};
use sojourn_proto::sessions::{LABELS_MAX, OWNER_TEXT_BYTES_MAX, users::user_session, v1::UserSession};
use std::sync::Arc;

/// These commands find their keys themselves.
const ALONE: u32 = NOSCRIPT | NO_MULTI | BARRIER;

pub const COMMANDS: &[Spec] = &[
    GENERIC.command("sojourn.sessions", -2, list).flags(READONLY | ALONE).keys(NO_KEYS).docs(
        "7.2.0",
        "user [CURRENT key] [WITHKEYS]",
        "Lists the sessions of a user, newest first.",
    ),
    GENERIC.command("sojourn.logout", 4, log_out).flags(WRITE | ALONE).keys(NO_KEYS).docs(
        "7.2.0",
        "user HANDLE handle|EXCEPT key|LABEL name=value",
        "Ends one session of a user, all but one, or those with a label, and returns their number.",
    ),
    GENERIC.command("sojourn.setuser", -3, set_user).flags(WRITE | FAST | MANY).docs(
        "7.2.0",
        "key user [label value ...]",
        "Names the user of a session whose value Sojourn cannot read.",
    ),
    GENERIC.command("sojourn.resume", 5, resume).flags(WRITE | DENYOOM | NOSCRIPT | NO_MULTI).docs(
        "7.2.0",
        "key seconds value read-milliseconds-ago",
        "Restores a session that has reached its idle deadline since it was read.",
    ),
    GENERIC
        .command("sojourn.restart", 3, |call| create(call, b"", Condition::Restart))
        .flags(WRITE | DENYOOM | NOSCRIPT | NO_MULTI)
        .docs(
            "7.2.0",
            "key seconds",
            "Creates an empty session for a new login, also under the id of one that was ended.",
        ),
    GENERIC.command("sojourn.ended", 2, ended).flags(READONLY | ALONE).docs(
        "7.2.0",
        "key",
        "Tells why a session has ended: expired, renamed, revoked, logout, limit or deleted. Null if that is not known.",
    ),
];

fn user(call: &Call<'_>) -> Result<Box<[u8]>, Error> {
    Some(call.args.at(1))
        .filter(|user| !user.is_empty())
        .map(Box::from)
        .ok_or(Error::new("ERR the user name must not be empty"))
}

fn list(call: &mut Call<'_>) -> Planned {
    let (backend, namespace, user) = (Arc::clone(&call.server.backend), call.namespace()?.id, user(call)?);
    let (mut current, mut with_keys, mut words) = (Vec::new(), false, 2..call.args.len());
    while let Some(at) = words.next() {
        if call.is_rather(at, "current", "withkeys")? {
            current = call.args.at(words.next().ok_or(SYNTAX)?).to_vec();
        } else {
            with_keys = true;
        }
    }
    Ok(Plan::task(async move {
        let lines = user_sessions::list(&*backend, namespace, &user).await?;
        if lines.is_empty() {
            user_lookup::check(&*backend, namespace).await?;
        }
        replying(move |reply| {
            reply.array(lines.len());
            for line in &lines {
                let session = user_session(line, &current, user_sessions::home_name(&*backend, line.view.home));
                write_session(reply, session, with_keys.then_some(&*line.id));
            }
        })
    }))
}

fn write_session(reply: &mut Reply, session: UserSession, key: Option<&[u8]>) {
    let UserSession { handle, current, created_at_ms, last_used_at_ms, region, labels } = session;
    reply.map(6 + usize::from(key.is_some()));
    reply.named("handle").bulk(handle.as_bytes());
    reply.named("current").flag(current);
    reply.named("created").count(created_at_ms);
    reply.named("last_used").count(last_used_at_ms);
    reply.named("region").bulk(region.as_bytes());
    reply.named("labels").map(labels.len());
    labels.iter().for_each(|label| reply.named(&label.name).bulk(&label.value));
    if let Some(key) = key {
        reply.named("key").bulk(key);
    }
}

fn log_out(call: &mut Call<'_>) -> Planned {
    let (backend, namespace, user) = (Arc::clone(&call.server.backend), call.namespace()?.id, user(call)?);
    let selection = if call.args.is(2, "label") {
        let mut parts = call.args.at(3).splitn(2, |byte| *byte == b'=').map(Box::from);
        let (name, value) = parts.next().zip(parts.next()).ok_or(Error::new("ERR give the label as name=value"))?;
        Selection::Label { name, value }
    } else if call.is_rather(2, "handle", "except")? {
        Selection::Handle(String::from_utf8_lossy(call.args.at(3)).into_owned())
    } else {
        Selection::Except(vec![call.key(3)?.id().into()])
    };
    Ok(Plan::task(async move {
        let ended = user_sessions::end(&*backend, namespace, &user, &selection).await?;
        // A handle comes from a listing, so its session has a known user.
        if !ended.has_sessions || !matches!(selection, Selection::Handle(_)) {
            user_lookup::check_ended(&*backend, namespace, ended.has_sessions).await?;
        }
        replying(move |reply| reply.count(ended.count))
    }))
}

fn ended(call: &mut Call<'_>) -> Planned {
    let cause = call.server.backend.end_cause(call.key(1)?);
    Ok(Plan::task(async move {
        let cause = cause.await;
        replying(move |reply| reply.bulk_or_null(cause.map(|cause| cause.name().as_bytes())))
    }))
}

fn set_user(call: &mut Call<'_>) -> Planned {
    let args = call.args;
    if args.len().is_multiple_of(2) {
        return Err(error::wrong_arity(call.spec.name));
    }
    if (args.len() - 3) / 2 > LABELS_MAX || args.from(2).iter().any(|text| text.len() > OWNER_TEXT_BYTES_MAX) {
        return Err(format!("ERR too many or too long: use at most {LABELS_MAX} labels, and {OWNER_TEXT_BYTES_MAX} bytes for the user and for each name and value").into());
    }
    check_own_store(call)?;
    let labels = Fields::from_slices((3..args.len()).step_by(2).map(|at| (args.at(at), args.at(at + 1))).collect());
    call.write(Op::NameUser { user: args.at(2).into(), labels }, tell_count)
}

fn resume(call: &mut Call<'_>) -> Planned {
    create(call, call.args.at(3), Condition::IfExpired { idle_ms: call.unsigned(4).ok_or(error::NOT_INTEGER)? })
}

fn create(call: &Call<'_>, value: &[u8], condition: Condition) -> Planned {
    check_own_store(call)?;
    let expiry = expire::positive(call, 2, Unit::SECONDS)?;
    let (value, owner) = namespace_policy::string_value(call.server, call.namespace()?, call.args.at(1), value)?;
    call.write(Op::Set { value, expiry, condition, get: false, owner }, tell_count)
}

/// The other store of a migration keeps neither named users nor tombstones.
fn check_own_store(call: &Call<'_>) -> Result<(), Error> {
    if call.namespace()?.policy.moving.migration.is_some() {
        return Err(Error::new(
            "ERR this request needs all sessions in Sojourn: finish the namespace's migration first",
        ));
    }
    Ok(user_sessions::check_supported(&*call.server.backend)?)
}
