//! Commands about the connection itself: `PING`, `RESET`, and how `CLIENT` names and describes it.

use super::{Help, clients, databases, help, login, tracking};
use crate::{
    call::Call,
    command_plan::{Plan, Planned},
    command_table::{CONNECTION, Spec, flag::*},
    error::{self, Error, SYNTAX},
    reply::Protocol,
    session::{NAME_BYTES_MAX, ReplyMode},
};

pub const COMMANDS: &[Spec] = &[
    login::HELLO,
    login::AUTH,
    databases::SELECT,
    CONNECTION.command("ping", -1, ping).flags(FAST | LOADING | STALE).docs("1.0.0", "[message]", "Answers."),
    CONNECTION.command("echo", 2, echo).flags(FAST | LOADING | STALE).docs(
        "1.0.0",
        "message",
        "Returns the given message.",
    ),
    CONNECTION.command("quit", -1, quit).flags(ALWAYS | NO_AUTH).docs("1.0.0", "", "Closes the connection."),
    CONNECTION.command("reset", 1, reset).flags(ALWAYS | NO_AUTH | BARRIER).docs(
        "6.2.0",
        "",
        "Resets the connection to its initial state.",
    ),
    CONNECTION.parent("client", "2.4.0", "A container for client connection commands.").subcommands(CLIENT),
];

const CLIENT: &[Spec] = &[
    CONNECTION.command("client|setname", 3, set_name).flags(ALWAYS).docs(
        "2.6.9",
        "name",
        "Sets the connection's name.",
    ),
    CONNECTION.command("client|getname", 2, get_name).flags(ALWAYS).docs("2.6.9", "", "Returns the connection's name."),
    CONNECTION.command("client|setinfo", 4, set_info).flags(ALWAYS).docs(
        "7.2.0",
        "LIB-NAME libname|LIB-VER libver",
        "Sets the client library's name or version.",
    ),
    CONNECTION.command("client|id", 2, id).flags(ALWAYS).docs("5.0.0", "", "Returns the connection's id."),
    CONNECTION.command("client|info", 2, info).flags(ALWAYS).docs("6.2.0", "", "Describes the connection."),
    clients::LIST,
    clients::KILL,
    CONNECTION.command("client|reply", 3, set_reply).flags(ALWAYS | BARRIER).docs(
        "3.2.0",
        "ON|OFF|SKIP",
        "Chooses which replies to send.",
    ),
    CONNECTION.command("client|no-evict", 3, no_evict).flags(OPERATORS).docs(
        "7.0.0",
        "ON|OFF",
        "Has no effect: connections are never evicted to free memory.",
    ),
    CONNECTION.command("client|no-touch", 3, no_evict).flags(ALWAYS).docs(
        "7.2.0",
        "ON|OFF",
        "Has no effect: reads do not extend a key's TTL.",
    ),
    tracking::TRACKING,
    tracking::CACHING,
    tracking::INFO,
    tracking::REDIRECTION,
    CONNECTION.help("client|help", "5.0.0", |call| help(call, CLIENT_HELP)),
];

fn ping(call: &mut Call<'_>) -> Planned {
    if call.args.len() > 2 {
        return Err(error::wrong_arity("ping"));
    }
    match call.args.get(1) {
        message if call.session.is_subscriber_only() => {
            call.reply.bulks([b"pong".as_slice(), message.unwrap_or_default()].iter())
        }
        Some(message) => call.reply.bulk(message),
        None => call.reply.simple("PONG"),
    }
    Ok(Plan::Done)
}

fn echo(call: &mut Call<'_>) -> Planned {
    call.reply.bulk(call.args.at(1));
    Ok(Plan::Done)
}

fn quit(call: &mut Call<'_>) -> Planned {
    call.session.closing = true;
    call.ok()
}

fn reset(call: &mut Call<'_>) -> Planned {
    call.session.reset(&call.server.hub);
    call.reply.set_protocol(Protocol::Resp2);
    call.reply.simple("RESET");
    Ok(Plan::Done)
}

pub const BAD_NAME: Error = Error::new("ERR Client names cannot contain spaces, newlines or special characters.");

/// Accepts a name only if it cannot break the lines of `CLIENT LIST`.
pub fn printable(name: &[u8]) -> Option<String> {
    let plain = name.len() <= NAME_BYTES_MAX && name.iter().all(u8::is_ascii_graphic);
    if plain { String::from_utf8(name.to_vec()).ok() } else { None }
}

fn set_name(call: &mut Call<'_>) -> Planned {
    call.session.client.details.lock().name = printable(call.args.at(2)).ok_or(BAD_NAME)?;
    call.ok()
}

fn get_name(call: &mut Call<'_>) -> Planned {
    let name = call.session.client.details.lock().name.clone();
    call.reply.bulk_or_null((!name.is_empty()).then_some(name.as_bytes()));
    Ok(Plan::Done)
}

fn set_info(call: &mut Call<'_>) -> Planned {
    let option = String::from_utf8_lossy(call.args.at(2)).into_owned();
    let value = printable(call.args.at(3))
        .ok_or_else(|| Error::from(format!("ERR {option} cannot contain spaces, newlines or special characters.")));
    let mut details = call.session.client.details.lock();
    match option.to_ascii_lowercase().as_str() {
        "lib-name" => details.library = value?,
        "lib-ver" => details.library_version = value?,
        _ => return Err(format!("ERR Unrecognized option '{option}'").into()),
    }
    drop(details);
    call.ok()
}

fn id(call: &mut Call<'_>) -> Planned {
    call.reply.count(call.session.client.id);
    Ok(Plan::Done)
}

fn info(call: &mut Call<'_>) -> Planned {
    call.reply.verbatim(&(call.session.client.line(super::name) + "\n"));
    Ok(Plan::Done)
}

fn set_reply(call: &mut Call<'_>) -> Planned {
    match call.args.at(2).to_ascii_lowercase().as_slice() {
        b"on" => {
            call.session.reply_mode = ReplyMode::On;
            call.reply.ok();
        }
        b"off" => call.session.reply_mode = ReplyMode::Off,
        b"skip" if call.session.reply_mode == ReplyMode::On => call.session.reply_mode = ReplyMode::SkipNext,
        b"skip" => {}
        _ => return Err(SYNTAX),
    }
    Ok(Plan::Done)
}

fn no_evict(call: &mut Call<'_>) -> Planned {
    call.is_rather(2, "on", "off")?;
    call.ok()
}

const CLIENT_HELP: Help = &[
    ("CACHING (YES|NO)", "Choose whether the reads of the next command are tracked."),
    ("GETNAME", "Return the name of the current connection."),
    ("ID", "Return the ID of the current connection."),
    ("INFO", "Return information about the current client connection."),
    ("KILL <ip:port>|<option> ...", "Kill connections to this node."),
    ("LIST [options ...]", "Return information about client connections."),
    ("NO-EVICT (ON|OFF)", "Accepted, but has no effect."),
    ("REPLY (ON|OFF|SKIP)", "Control the replies sent to the current connection."),
    ("SETINFO <option> <value>", "Set client meta attr."),
    ("SETNAME <name>", "Assign the name <name> to the current connection."),
    ("TRACKING (ON|OFF) [options ...]", "Control invalidation messages for keys that the current connection has read."),
    ("TRACKINGINFO", "Return the tracking status of the current connection."),
];
