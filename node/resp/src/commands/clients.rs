//! `CLIENT LIST` and `CLIENT KILL`, which choose connections by the same options.

use super::server::{check_may_watch, permissions};
use crate::{
    call::Call,
    clients::Client,
    codec,
    command_plan::{Plan, Planned},
    command_table::{CONNECTION, Spec, flag::*},
    error::{Error, SYNTAX},
};
use std::sync::Arc;

pub const LIST: Spec = CONNECTION.command("client|list", -2, list).flags(OPERATORS).docs(
    "2.4.0",
    "[TYPE normal|master|replica|pubsub] [ID client-id [client-id ...]] [USER username] [ADDR ip:port] [LADDR ip:port] \
     [SKIPME yes|no] [MAXAGE seconds]",
    "Describes the connections to this node.",
);

pub const KILL: Spec = CONNECTION.command("client|kill", -3, kill).flags(OPERATORS).docs(
    "2.4.0",
    "ip:port|[ID client-id [client-id ...]] [TYPE normal|master|replica|pubsub] [USER username] [ADDR ip:port] \
     [LADDR ip:port] [SKIPME yes|no] [MAXAGE seconds]",
    "Closes connections to this node.",
);

/// What the two commands take for an id, and the error for anything else.
type Ids = (std::ops::RangeFrom<i64>, Error);

/// The connections that this client may see: all, or only those of its user or namespace.
pub fn visible(call: &Call<'_>) -> Result<Vec<Arc<Client>>, Error> {
    let all = permissions(call)?.watch_others;
    let user = call.session.client.details.lock().user.clone();
    let mut clients = call.server.clients.list();
    clients.retain(|client| all || client.details.lock().user == user);
    Ok(clients)
}

fn list(call: &mut Call<'_>) -> Planned {
    let mut clients = visible(call)?;
    retain_chosen(call, &mut clients, (i64::MIN.., Error::new("ERR Invalid client ID")), false)?;
    let lines: String = clients.iter().map(|client| client.line(super::name) + "\n").collect();
    call.reply.verbatim(&lines);
    Ok(Plan::Done)
}

fn kill(call: &mut Call<'_>) -> Planned {
    check_may_watch(call)?;
    let (old_form, mut chosen) = (call.args.len() == 3, call.server.clients.list());
    if old_form {
        chosen.retain(|client| client.peer.to_string().as_bytes() == call.args.at(2));
    } else {
        retain_chosen(call, &mut chosen, (1.., Error::new("ERR client-id should be greater than 0")), true)?;
    }
    let me = call.session.client.id;
    for client in &chosen {
        // This connection is closed after its reply has been sent.
        if client.id == me { call.session.closing = true } else { client.kill() }
    }
    match (old_form, chosen.is_empty()) {
        (true, true) => return Err(Error::new("ERR No such client")),
        (true, false) => call.reply.ok(),
        (false, _) => call.reply.count(chosen.len() as u64),
    }
    Ok(Plan::Done)
}

/// Keeps the connections that all options fit. `skip_me` is whether to leave out this one if the client does not say.
fn retain_chosen(
    call: &Call<'_>,
    clients: &mut Vec<Arc<Client>>,
    (valid, bad_id): Ids,
    mut skip_me: bool,
) -> Result<(), Error> {
    let (me, mut at) = (call.session.client.id, 2);
    while let Some(option) = call.args.get(at) {
        let value = call.args.get(at + 1).ok_or(SYNTAX)?;
        let mut next = at + 2;
        match option.to_ascii_lowercase().as_slice() {
            b"id" => {
                while call.args.get(next).and_then(codec::integer).is_some() {
                    next += 1;
                }
                let id = |at| codec::integer(call.args.at(at)).filter(|id| valid.contains(id));
                let ids: Vec<i64> = (at + 1..next).map(id).collect::<Option<_>>().ok_or_else(|| bad_id.clone())?;
                clients.retain(|client| ids.iter().any(|id| u64::try_from(*id) == Ok(client.id)));
            }
            b"type" => {
                let subscribes = subscribes(value)?;
                clients.retain(|client| {
                    let details = client.details.lock();
                    Some(details.channels + details.patterns > 0) == subscribes
                });
            }
            b"user" => clients.retain(|client| client.details.lock().user.as_bytes() == value),
            b"addr" => clients.retain(|client| client.peer.to_string().as_bytes() == value),
            b"laddr" => clients.retain(|client| client.local.to_string().as_bytes() == value),
            b"maxage" => {
                let seconds: u64 =
                    call.unsigned(at + 1).ok_or(Error::new("ERR maxage is not an integer or out of range"))?;
                clients.retain(|client| client.connected.elapsed().as_secs() >= seconds);
            }
            b"skipme" => skip_me = call.is_rather(at + 1, "yes", "no")?,
            _ => return Err(SYNTAX),
        }
        at = next;
    }
    clients.retain(|client| !(skip_me && client.id == me));
    Ok(())
}

/// Whether connections of a type have subscriptions. `None` for primaries and replicas, which do not connect as clients.
fn subscribes(kind: &[u8]) -> Result<Option<bool>, Error> {
    match kind.to_ascii_lowercase().as_slice() {
        b"normal" => Ok(Some(false)),
        b"pubsub" => Ok(Some(true)),
        b"master" | b"replica" | b"slave" => Ok(None),
        other => Err(format!("ERR Unknown client type '{}'", String::from_utf8_lossy(other)).into()),
    }
}
