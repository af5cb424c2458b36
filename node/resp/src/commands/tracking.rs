//! `CLIENT TRACKING` and related commands, for clients that keep copies of what they read.

use super::clients::visible;
use crate::{
    call::Call,
    command_plan::{Plan, Planned},
    command_table::{CONNECTION, Spec, flag::*},
    error::{Error, SYNTAX},
    reply::{Protocol, Reply},
    tracking::{Choice, Modes, Tracking},
};
use bytes::Bytes;
use sojourn_cluster::api::Horizon;

pub const TRACKING: Spec = CONNECTION.command("client|tracking", -3, tracking).flags(ALWAYS | BARRIER).docs(
    "6.0.0",
    "ON|OFF [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
    "Sends invalidation messages to this or another connection when a session that it has read changes.",
);
pub const CACHING: Spec = CONNECTION.command("client|caching", 3, caching).flags(ALWAYS | BARRIER).docs(
    "6.0.0",
    "YES|NO",
    "Controls whether the keys that the next command reads are tracked.",
);
pub const INFO: Spec = CONNECTION.command("client|trackinginfo", 2, info).flags(ALWAYS).docs(
    "6.2.0",
    "",
    "Returns the connection's tracking status.",
);
pub const REDIRECTION: Spec = CONNECTION.command("client|getredir", 2, redirection).flags(ALWAYS).docs(
    "6.0.0",
    "",
    "Returns the id of the connection that receives invalidations: 0 for this one, -1 for none.",
);

/// The most prefixes of a connection.
const PREFIXES_MAX: usize = 1_024;

const NO_CHOICE: Error = Error::new(
    "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
);

fn tracking(call: &mut Call<'_>) -> Planned {
    let is_on = call.is_rather(2, "on", "off")?;
    let modes = modes(call)?;
    if !is_on {
        call.session.tracking = None;
        call.server.hub.tracking.stop(call.session.client.id);
        return call.ok();
    }
    if call.session.protocol == Protocol::Resp2 && modes.redirect.is_none() {
        return Err(Error::new(
            "ERR tracking without REDIRECT requires RESP3: send HELLO 3 first, or REDIRECT to a connection that is \
             subscribed to __redis__:invalidate",
        ));
    }
    if call.session.tracking.as_ref().is_some_and(|old| old.prefixes.is_some() != modes.prefixes.is_some()) {
        return Err(Error::new(
            "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a \
             different mode.",
        ));
    }
    let topology = call.server.topology();
    if modes.prefixes.is_some() && !Tracking::can_hear_all(&topology) {
        return Err(Error::new(
            "ERR BCAST would miss changes, because this node does not have a replica of every shard; enable tracking \
             without BCAST",
        ));
    }
    let namespace = call.namespace()?.id;
    if modes.prefixes.is_some() && Horizon::of(&*call.server.backend, namespace).is_some() {
        return Err(Error::new(
            "ERR BCAST would miss changes in other areas, because this namespace uses data residency; enable tracking \
             without BCAST",
        ));
    }
    call.server.hub.track(&call.server.region, &call.session.client, namespace, &modes, &topology);
    call.session.tracking = Some(Box::new(modes));
    call.ok()
}

fn modes(call: &Call<'_>) -> Result<Modes, Error> {
    let (mut chosen, mut refusing, mut broadcast, mut no_loop) = (false, false, false, false);
    let (mut prefixes, mut redirect, mut words) = (Vec::<Bytes>::new(), None, 3..call.args.len());
    while let Some(at) = words.next() {
        match call.args.at(at).to_ascii_lowercase().as_slice() {
            b"optin" => chosen = true,
            b"optout" => refusing = true,
            b"bcast" => broadcast = true,
            b"noloop" => no_loop = true,
            b"prefix" => prefixes.push(Bytes::copy_from_slice(call.args.at(words.next().ok_or(SYNTAX)?))),
            b"redirect" if redirect.is_some() => {
                return Err(Error::new("ERR A client can only redirect to a single other client"));
            }
            b"redirect" => redirect = Some(other(call, words.next().ok_or(SYNTAX)?)?),
            _ => return Err(SYNTAX),
        }
    }
    if !prefixes.is_empty() && !broadcast {
        return Err(Error::new("ERR PREFIX option requires BCAST mode to be enabled"));
    }
    if broadcast && (chosen || refusing) {
        return Err(Error::new("ERR OPTIN and OPTOUT are not compatible with BCAST"));
    }
    if chosen && refusing {
        return Err(Error::new("ERR You can't specify both OPTIN mode and OPTOUT mode"));
    }
    let choice = match (chosen, refusing) {
        (true, _) => Choice::Chosen,
        (_, true) => Choice::NotRefused,
        (false, false) => Choice::All,
    };
    let prefixes = if broadcast { Some(joined(call, prefixes)?) } else { None };
    Ok(Modes { choice, excepted: false, no_loop, prefixes, redirect, is_redirect_broken: false })
}

/// The number of another connection, in argument `at`.
fn other(call: &Call<'_>, at: usize) -> Result<u64, Error> {
    let id = u64::try_from(call.integer(at)?).ok();
    let known = id.filter(|id| visible(call).is_ok_and(|clients| clients.iter().any(|client| client.id == *id)));
    known.ok_or(Error::new("ERR The client ID you want redirect to does not exist"))
}

/// The prefixes of the request and those that the connection has already. No prefix at all stands for every id.
fn joined(call: &Call<'_>, given: Vec<Bytes>) -> Result<Vec<Bytes>, Error> {
    let mut all = call.session.tracking.as_ref().and_then(|modes| modes.prefixes.clone()).unwrap_or_default();
    let given = if given.is_empty() && all.is_empty() { vec![Bytes::new()] } else { given };
    for prefix in given {
        if let Some(other) = all.iter().find(|other| other.starts_with(&prefix) || prefix.starts_with(other)) {
            let (one, other) = (String::from_utf8_lossy(&prefix), String::from_utf8_lossy(other));
            return Err(format!(
                "ERR Prefix '{one}' overlaps with an existing prefix '{other}'. Prefixes for a single client must not overlap."
            )
            .into());
        }
        all.push(prefix);
    }
    if all.len() > PREFIXES_MAX {
        Err(Error::new("ERR too many tracking prefixes on this connection"))
    } else {
        Ok(all)
    }
}

fn caching(call: &mut Call<'_>) -> Planned {
    let is_wanted = call.is_rather(2, "yes", "no")?;
    let Some(modes) = &mut call.session.tracking else { return Err(NO_CHOICE) };
    match (modes.choice, is_wanted) {
        (Choice::Chosen, true) | (Choice::NotRefused, false) => modes.excepted = true,
        (_, true) => {
            return Err(Error::new("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."));
        }
        (_, false) => {
            return Err(Error::new("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."));
        }
    }
    call.ok()
}

fn info(call: &mut Call<'_>) -> Planned {
    let modes = call.session.tracking.as_deref();
    let is = |holds: fn(&Modes) -> bool| modes.is_some_and(holds);
    let flags = [
        (modes.is_none(), "off"),
        (modes.is_some(), "on"),
        (is(|modes| modes.prefixes.is_some()), "bcast"),
        (is(|modes| modes.choice == Choice::Chosen), "optin"),
        (is(|modes| modes.choice == Choice::Chosen && modes.excepted), "caching-yes"),
        (is(|modes| modes.choice == Choice::NotRefused), "optout"),
        (is(|modes| modes.choice == Choice::NotRefused && modes.excepted), "caching-no"),
        (is(|modes| modes.no_loop), "noloop"),
        (is(|modes| modes.is_redirect_broken), "broken_redirect"),
    ];
    let flags: Vec<&str> = flags.into_iter().filter(|(holds, _)| *holds).map(|(_, name)| name).collect();
    let prefixes = modes.and_then(|modes| modes.prefixes.clone()).unwrap_or_default();
    call.reply.map(3);
    call.reply.named("flags").set(flags.len());
    flags.iter().for_each(|flag| call.reply.bulk(flag.as_bytes()));
    call.reply.bulk(b"redirect");
    tell_redirection(call.reply, modes);
    call.reply.named("prefixes").bulks(prefixes.iter());
    Ok(Plan::Done)
}

fn redirection(call: &mut Call<'_>) -> Planned {
    tell_redirection(call.reply, call.session.tracking.as_deref());
    Ok(Plan::Done)
}

fn tell_redirection(reply: &mut Reply, modes: Option<&Modes>) {
    match modes {
        Some(modes) => reply.count(modes.redirect.unwrap_or(0)),
        None => reply.integer(-1),
    }
}
