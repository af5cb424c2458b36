//! `HELLO` and `AUTH`: who a client is, and which protocol it speaks.

use super::{
    REDIS_VERSION,
    connection::{BAD_NAME, printable},
};
use crate::{
    call::Call,
    codec,
    command_plan::{Plan, Planned, finishing},
    command_table::{CONNECTION, Spec, flag::*},
    error::{self, Error, SYNTAX},
    reply::{Protocol, Reply},
    server::Server,
    session::Session,
};
use sojourn_core::{
    NamespaceId,
    policy::Namespace,
    region::{DEFAULT_NAMESPACE_NAME, RegionState},
};
use sojourn_gateway::access::{Credentials, Login, NotLoggedIn};
use std::{net::IpAddr, sync::Arc};

const FLAGS: u32 = NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | NO_MULTI | BARRIER;

pub const HELLO: Spec = CONNECTION.command("hello", -1, hello).flags(FLAGS).docs(
    "6.0.0",
    "[protover [AUTH username password] [SETNAME clientname]]",
    "Negotiates the protocol version, and optionally authenticates and names the client.",
);

pub const AUTH: Spec = CONNECTION.command("auth", -2, auth).flags(FLAGS).docs(
    "1.0.0",
    "[username] password",
    "Authenticates as a user, or to a namespace identified by its name or its password.",
);

fn hello(call: &mut Call<'_>) -> Planned {
    let protocol = match call.args.get(1).map(codec::integer) {
        None => call.session.protocol,
        Some(Some(2)) => Protocol::Resp2,
        Some(Some(3)) => Protocol::Resp3,
        Some(Some(_)) => return Err(Error::new("NOPROTO unsupported protocol version")),
        Some(None) => return Err(Error::new("ERR Protocol version is not an integer or out of range")),
    };
    let (mut credentials, mut name, mut at) = (None, None, 2);
    while let Some(word) = call.args.get(at) {
        if call.args.is(at, "auth") && call.args.len() > at + 2 {
            credentials = Some((call.args.at(at + 1).to_vec(), call.args.at(at + 2).to_vec()));
            at += 3;
        } else if call.args.is(at, "setname") && call.args.len() > at + 1 {
            name = Some(printable(call.args.at(at + 1)).ok_or(BAD_NAME)?);
            at += 2;
        } else {
            return Err(format!("ERR Syntax error in HELLO option '{}'", String::from_utf8_lossy(word)).into());
        }
    }
    let Some((user, password)) = credentials else {
        introduce(call.server, call.session, call.reply, protocol, name)?;
        return Ok(Plan::Done);
    };
    log_in(call, Some(user), password, move |server, session, reply| introduce(server, session, reply, protocol, name))
}

/// Completes `HELLO`: switches the protocol and describes the server.
fn introduce(
    server: &Server,
    session: &mut Session,
    reply: &mut Reply,
    protocol: Protocol,
    name: Option<String>,
) -> Result<(), Error> {
    if session.namespace.is_none() && session.login.is_none() {
        return Err(Error::new(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> \
             <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
        ));
    }
    session.namespace()?;
    session.protocol = protocol;
    let mut details = session.client.details.lock();
    details.protocol = protocol;
    details.name = name.unwrap_or(std::mem::take(&mut details.name));
    drop(details);
    reply.set_protocol(protocol);
    reply.map(7);
    reply.named("server").bulk(b"redis");
    reply.named("version").bulk(REDIS_VERSION.as_bytes());
    reply.named("proto").integer(protocol.number());
    reply.named("id").count(session.client.id);
    reply.named("mode").bulk(if server.options.cluster { b"cluster" } else { b"standalone" });
    reply.named("role").bulk(b"master");
    reply.named("modules").array(0);
    Ok(())
}

fn auth(call: &mut Call<'_>) -> Planned {
    let (user, password) = match call.args.len() {
        2 => (None, call.args.at(1).to_vec()),
        3 => (Some(call.args.at(1).to_vec()), call.args.at(2).to_vec()),
        _ => return Err(SYNTAX),
    };
    log_in(call, user, password, |_, _, reply| {
        reply.ok();
        Ok(())
    })
}

/// Plans to check credentials and enter what they open; `then` writes the reply.
fn log_in(
    call: &Call<'_>,
    user: Option<Vec<u8>>,
    password: Vec<u8>,
    then: impl FnOnce(&Server, &mut Session, &mut Reply) -> Result<(), Error> + Send + 'static,
) -> Planned {
    let (server, region) = (Arc::clone(call.server), Arc::clone(call.session.region()));
    let from = (call.session.is_trusted, call.session.client.peer.ip());
    Ok(Plan::task(async move {
        let opened = authenticate(&server, &region, user.as_deref(), &password, from).await?;
        finishing(move |session, reply| {
            enter(&server, session, &region, opened)?;
            then(&server, session, reply)
        })
    }))
}

/// What credentials have opened.
enum Opened {
    User(Login),
    Namespaces(Vec<NamespaceId>),
}

/// Enters what was opened.
///
/// # Errors
/// The user has too many connections.
fn enter(server: &Server, session: &mut Session, region: &RegionState, opened: Opened) -> Result<(), Error> {
    let opened = match opened {
        Opened::User(login) => return session.log_in(login, server.gate.connections()),
        Opened::Namespaces(opened) => opened,
    };
    let namespace = opened.first().and_then(|id| region.namespaces.get(id));
    // A namespace's password says nothing about a user who was logged in before.
    session.log_out();
    session.granted.extend(opened);
    session.granted.sort_unstable();
    session.granted.dedup();
    if let Some(namespace) = namespace {
        session.enter(namespace);
    }
    Ok(())
}

/// Who a client is: a user, or somebody who knows the password of a namespace.
///
/// The name is that of a user, or else of a namespace. Without one, or with `default`, which many clients send then, the
/// password is tried on all namespaces; the first that it opens becomes the connection's. A trusted client may also enter
/// a namespace without a password by its name, unless the given password opens another one.
async fn authenticate(
    server: &Server,
    region: &RegionState,
    user: Option<&[u8]>,
    password: &[u8],
    (is_trusted, address): (bool, IpAddr),
) -> Result<Opened, Error> {
    let from = ("redis", address);
    let name = user.map(String::from_utf8_lossy).unwrap_or_default();
    let named = region.namespaces.values().find(|namespace| namespace.name == name);
    if region.users.contains_key(&*name) {
        let credentials = Credentials::Password { user: name.to_string(), secret: password.into() };
        let logged_in = server.gate.log_in(&region.users, &credentials, from, server.backend.now_ms()).await;
        // A namespace may be called like a user: so applications change from its password to a user's one by one.
        if logged_in.is_ok() || named.is_none_or(|namespace| namespace.policy.password_hash.is_empty()) {
            return logged_in.map(Opened::User).map_err(refused);
        }
    }
    let is_any = user.is_none_or(|user| user == DEFAULT_NAMESPACE_NAME.as_bytes());
    let tried = named.into_iter().chain(region.namespaces.values().filter(|other| is_any && other.name != name));
    let has_password = |namespace: &&Namespace| !namespace.policy.password_hash.is_empty();
    let doors: Vec<_> =
        tried.filter(has_password).map(|namespace| (namespace.id, namespace.policy.password_hash.as_str())).collect();
    let open = named.filter(|namespace| is_trusted && !has_password(namespace)).map(|namespace| namespace.id);
    if doors.is_empty() && user.is_none() && is_trusted {
        return Err(Error::new(
            "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
             configuration is correct?",
        ));
    }
    let Some(open) = open else {
        return server
            .gate
            .open(doors, (named.map(|namespace| &*namespace.name), password), from)
            .await
            .map(Opened::Namespaces)
            .map_err(refused);
    };
    let opened = server.gate.opened(doors, password).await;
    Ok(Opened::Namespaces(if opened.is_empty() { vec![open] } else { opened }))
}

fn refused(error: NotLoggedIn) -> Error {
    match error {
        NotLoggedIn::Wrong => error::WRONG_PASS,
        NotLoggedIn::TooMany => Error::from(format!("WRONGPASS {error}")),
    }
}
