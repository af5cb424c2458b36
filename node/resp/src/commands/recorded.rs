//! What the audit log says of Redis commands.
//!
//! Administration is what takes the role of an operator: to see or end the connections of others. As over HTTP, it is recorded
//! before it is carried out, and refused if that cannot be done.
//!
//! What an application may do with its own sessions is no administration, however many it concerns. `FLUSHDB` and `FLUSHALL`,
//! which destroy the keys of one namespace here, clear caches and begin tests. Sessions never wait for the audit log, so such
//! commands are only noted there: it says who logged everybody out, and equal ones of ten seconds share a line.

use super::server::permissions;
use crate::{
    call::Call,
    command_plan::{Plan, Planned, finishing},
    command_table::Spec,
    error::{self, Error},
};
use sojourn_core::access::Role;
use sojourn_gateway::audit::{Audit, Ending, Entry, Outcome, PORT, Target, Who};
use std::sync::Arc;

/// The name of a command in the log, and whether it is administration; `None` for most.
fn action(spec: &Spec) -> Option<(&'static str, bool)> {
    match spec.name {
        "client|kill" => Some(("client.kill", true)),
        "monitor" => Some(("client.monitor", true)),
        "config|set" => Some(("namespace.events", false)),
        "flushall" | "flushdb" => Some(("namespace.clear", false)),
        "sojourn.logout" => Some(("session.revoke-others", false)),
        "sojourn.revoke" => Some(("session.revoke", false)),
        _ => None,
    }
}

/// Runs the handler of a command that is allowed now, and has the log say so if that is of interest.
///
/// # Errors
/// Those of the handler, or an act of administration cannot be recorded.
pub fn carry_out(call: &mut Call<'_>) -> Planned {
    let Some((action, is_administration)) = action(call.spec) else { return (call.spec.handler)(call) };
    let Some(audit) = call.server.options.audit.clone() else { return (call.spec.handler)(call) };
    let entry = Entry { who: who(call), action, target: target(call)?, outcome: Outcome::Begun, reason: String::new() };
    if is_administration {
        return administer(call, audit, entry);
    }
    let ending = Ending::new(audit, entry);
    match (call.spec.handler)(call) {
        Ok(Plan::Task(task)) => Ok(Plan::task(async move {
            let finished = task.await;
            ending.note(finished.as_ref().err().map(text));
            finished
        })),
        planned => {
            ending.note(planned.as_ref().err().map(text));
            planned
        }
    }
}

/// Has the handler run once the log has the entry.
fn administer(call: &Call<'_>, audit: Audit, entry: Entry) -> Planned {
    if !permissions(call)?.watch_others {
        audit.note(entry.ended(Some(text(&error::NO_PERMISSION))));
        return Err(error::NO_PERMISSION);
    }
    let (server, spec, args) = (Arc::clone(call.server), call.spec, call.args.to_owned());
    Ok(Plan::task(async move {
        let begun = audit.record(entry.clone()).await;
        let begun = begun.map_err(|error| format!("MISCONF {error}: {}", error.mend()))?;
        finishing(move |session, reply| {
            let mut call = Call { args: args.as_args(), spec, session, server: &server, reply };
            let finished = (spec.handler)(&mut call).map(drop);
            audit.conclude(begun, entry.ended(finished.as_ref().err().map(text)));
            finished
        })
    }))
}

fn text(error: &Error) -> &str {
    &error.0
}

fn who(call: &Call<'_>) -> Who {
    let session = &*call.session;
    let (name, role) = match &session.login {
        Some(login) => (login.name.to_string(), login.user.role),
        None if session.is_trusted => (Who::LOCAL.to_owned(), Role::Admin),
        // Somebody who knows the password of a namespace.
        None => (session.client.details.lock().user.clone(), Role::Application),
    };
    Who { name, role: role.name().to_owned(), address: session.client.peer.ip() }
}

/// What a command concerns. Of settings only the names are told, since tools try to set passwords.
fn target(call: &Call<'_>) -> Result<Target, Error> {
    let namespace = call.namespace()?;
    let text = |words: &[&[u8]]| String::from_utf8_lossy(&words.join(&b' ')).into_owned();
    let words: Vec<&[u8]> = call.args.iter().collect();
    let more = match call.spec.name {
        "client|kill" => Some(("clients", text(&words[2..]))),
        "config|set" => Some(("settings", text(&words[2..].iter().step_by(2).copied().collect::<Vec<_>>()))),
        // The hash under which sessions are listed.
        "sojourn.logout" | "sojourn.revoke" => {
            Some(("user", namespace.region.mint_key.pseudonym(namespace.id, call.args.at(1))))
        }
        _ => None,
    };
    let same = [(PORT, "redis".to_owned()), ("namespace", namespace.name.clone())];
    Ok(same.into_iter().chain(more).map(|(kind, name)| (kind.to_owned(), name)).collect())
}
