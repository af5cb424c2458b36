//! Server commands of Redis: settings, time, and replies about features that Sojourn does not have.

use super::{Help, help, none};
use crate::{
    call::Call,
    codec::{self, BULK_BYTES_MAX},
    command_plan::{Plan, Planned},
    command_table::{SCRIPTING, SERVER, Spec, flag::*},
    error::{self, Error},
    events::Classes,
    server::Permissions,
    session::DATABASES,
    slow_log::SLOW_MAX,
};
use sojourn_core::{access::Role, glob};
use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed};

pub const COMMANDS: &[Spec] = &[
    SERVER.parent("config", "2.0.0", "A container for server configuration commands.").subcommands(CONFIG),
    SERVER.command("time", 1, time).flags(LOADING | STALE | FAST).docs(
        "2.6.0",
        "",
        "Returns the node's time in seconds and microseconds.",
    ),
    SERVER.command("debug", -2, debug).flags(OPERATORS).docs("1.0.0", "subcommand", "Is refused."),
    SCRIPTING
        .parent("function", "7.0.0", "A container for function commands. Functions are not supported.")
        .subcommands(FUNCTION),
];

const CONFIG: &[Spec] = &[
    SERVER.command("config|get", -3, config_get).flags(OPERATORS).docs(
        "2.0.0",
        "pattern [pattern ...]",
        "Returns settings whose names match.",
    ),
    SERVER.command("config|set", -4, config_set).flags(OPERATORS).docs(
        "2.0.0",
        "parameter value [parameter value ...]",
        "Sets this node's keyspace notifications and its slow log and latency thresholds. Other settings come from \
         the node's configuration.",
    ),
    SERVER.command("config|resetstat", 2, config_resetstat).flags(OPERATORS).docs(
        "2.0.0",
        "",
        "Resets the statistics that INFO reports.",
    ),
    SERVER.command("config|rewrite", 2, config_rewrite).flags(OPERATORS).docs("2.8.0", "", "Is refused."),
    SERVER.help("config|help", "5.0.0", |call| help(call, CONFIG_HELP)),
];

const FUNCTION: &[Spec] = &[
    SCRIPTING.command("function|list", -2, none).flags(NOSCRIPT).docs(
        "7.0.0",
        "[LIBRARYNAME library-name-pattern] [WITHCODE]",
        "Returns an empty list: functions are not supported.",
    ),
    SCRIPTING.command("function|load", -3, function_load).flags(NOSCRIPT | WRITE).docs(
        "7.0.0",
        "[REPLACE] function-code",
        "Is refused: functions are not supported.",
    ),
    SCRIPTING.command("function|flush", -2, |call| call.ok()).flags(NOSCRIPT | WRITE).docs(
        "7.0.0",
        "[ASYNC|SYNC]",
        "Has no effect: functions are not supported.",
    ),
];

/// What the connection may do in addition to reading and writing sessions.
///
/// # Errors
/// `NOAUTH` if the connection has not authenticated to a namespace.
pub fn permissions(call: &Call<'_>) -> Result<Permissions, Error> {
    let selected = call.namespace()?;
    let namespace = call.session.region().namespaces.get(&selected.id).ok_or(error::NO_AUTH)?;
    let on_this_listener = (call.server.options.permissions)(namespace, call.session.client.peer.ip());
    Ok(match &call.session.login {
        // Somebody whom a proxy on this machine lets through, say, is no operator.
        None => {
            Permissions { watch_others: on_this_listener.watch_others && call.session.is_trusted, ..on_this_listener }
        }
        Some(login) => Permissions {
            flush: on_this_listener.flush && call.session.may_write,
            watch_others: login.user.role >= Role::Operator,
            show_ids: on_this_listener.show_ids,
        },
    })
}

/// Checks that the connection may see and affect other clients.
///
/// # Errors
/// It may not.
pub fn check_may_watch(call: &Call<'_>) -> Result<(), Error> {
    if permissions(call)?.watch_others { Ok(()) } else { Err(error::NO_PERMISSION) }
}

const EVENTS: &str = "notify-keyspace-events";
const SLOW_AFTER: &str = "slowlog-log-slower-than";
const SPIKE_AFTER: &str = "latency-monitor-threshold";

/// The settings that Redis tools ask for, with the values that describe this node.
fn settings(call: &Call<'_>) -> Result<BTreeMap<&'static str, String>, Error> {
    let options = &call.server.options;
    let databases = call.session.region().namespaces.values().filter_map(|namespace| namespace.policy.database).max();
    let fixed = [
        ("appendfsync", "always"),
        ("appendonly", "yes"),
        ("maxmemory", "0"),
        ("maxmemory-policy", "noeviction"),
        ("save", ""),
        ("tcp-keepalive", "300"),
        ("timeout", "0"),
        // The limits up to which `OBJECT ENCODING` reports the compact encodings.
        ("hash-max-listpack-entries", "128"),
        ("hash-max-listpack-value", "64"),
        ("set-max-intset-entries", "512"),
        ("zset-max-listpack-entries", "128"),
        ("zset-max-listpack-value", "64"),
    ];
    let mut settings: BTreeMap<_, _> = fixed.into_iter().map(|(name, value)| (name, value.to_owned())).collect();
    settings.extend([
        ("bind", call.server.address.ip().to_string()),
        ("port", call.server.address.port().to_string()),
        ("cluster-enabled", if options.cluster { "yes" } else { "no" }.to_owned()),
        ("databases", (databases.unwrap_or(0) + 1).max(DATABASES).to_string()),
        ("maxclients", options.clients_max.to_string()),
        ("proto-max-bulk-len", BULK_BYTES_MAX.to_string()),
        (SLOW_AFTER, call.server.stats.slow.slow_after_us.load(Relaxed).to_string()),
        (SPIKE_AFTER, call.server.stats.slow.spike_after_ms.load(Relaxed).to_string()),
        ("slowlog-max-len", SLOW_MAX.to_string()),
        (EVENTS, call.server.hub.classes(call.namespace()?.id).letters()),
    ]);
    Ok(settings)
}

fn config_get(call: &mut Call<'_>) -> Planned {
    let mut settings = settings(call)?;
    let patterns = call.args.from(2);
    let asked =
        |name: &str| patterns.iter().any(|pattern| glob::matches(&pattern.to_ascii_lowercase(), name.as_bytes()));
    settings.retain(|name, _| asked(name));
    call.reply.map(settings.len());
    for (name, value) in settings {
        call.reply.named(name).bulk(value.as_bytes());
    }
    Ok(Plan::Done)
}

fn config_set(call: &mut Call<'_>) -> Planned {
    if !call.args.len().is_multiple_of(2) {
        return Err(error::wrong_arity("config|set"));
    }
    let settings = settings(call)?;
    let mut changes = Vec::new();
    for at in (2..call.args.len()).step_by(2) {
        let name = String::from_utf8_lossy(call.args.at(at)).to_ascii_lowercase();
        let value = call.args.at(at + 1);
        match settings.get(name.as_str()) {
            // Tools often set a value that is in effect already, which is accepted.
            Some(current) if current.as_bytes() == value => {}
            Some(_) => changes.push(Change::parse(&name, value).map_err(|reason| not_set(&name, reason))?),
            None => {
                return Err(format!("ERR Unknown option or number of arguments for CONFIG SET - '{name}'").into());
            }
        }
    }
    let may_watch = permissions(call)?.watch_others;
    let is_permitted = |change: &Change| match change {
        // For everybody in the namespace.
        Change::Events(_) => call.session.may_write,
        Change::SlowAfter(_) | Change::SpikeAfter(_) => may_watch,
    };
    if !changes.iter().all(is_permitted) {
        return Err(error::NO_PERMISSION);
    }
    let (namespace, slow) = (call.namespace()?.id, &call.server.stats.slow);
    for change in changes {
        match change {
            Change::Events(classes) => call.server.hub.set_classes(namespace, classes),
            Change::SlowAfter(us) => slow.slow_after_us.store(us, Relaxed),
            Change::SpikeAfter(ms) => slow.spike_after_ms.store(ms, Relaxed),
        }
    }
    call.ok()
}

/// A setting that clients can change, with its new value.
enum Change {
    /// For the client's namespace.
    Events(Classes),
    SlowAfter(i64),
    SpikeAfter(u64),
}

impl Change {
    fn parse(name: &str, value: &[u8]) -> Result<Self, &'static str> {
        let number = || codec::integer(value).ok_or("argument couldn't be parsed into an integer");
        match name {
            EVENTS => {
                Classes::parse(value).map(Self::Events).ok_or("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
            }
            SLOW_AFTER => match number()? {
                ..-1 => Err("argument must be between -1 and 9223372036854775807 inclusive"),
                us => Ok(Self::SlowAfter(us)),
            },
            SPIKE_AFTER => u64::try_from(number()?)
                .map(Self::SpikeAfter)
                .map_err(|_| "argument must be between 0 and 9223372036854775807 inclusive"),
            _ => Err("can't set immutable config"),
        }
    }
}

fn not_set(name: &str, reason: &str) -> Error {
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}").into()
}

fn config_resetstat(call: &mut Call<'_>) -> Planned {
    check_may_watch(call)?;
    call.server.stats.reset(call.server.backend.expired_sessions());
    call.ok()
}

fn config_rewrite(_: &mut Call<'_>) -> Planned {
    Err(Error::new("ERR CONFIG REWRITE is not supported: edit the node's configuration file instead"))
}

const CONFIG_HELP: Help = &[
    ("GET <pattern>", "Return parameters matching the glob-like <pattern> and their values."),
    ("SET <directive> <value>", "Set notify-keyspace-events, slowlog-log-slower-than or latency-monitor-threshold."),
    ("RESETSTAT", "Reset statistics reported by the INFO command."),
];

fn time(call: &mut Call<'_>) -> Planned {
    let now = call.server.backend.now_ms();
    call.reply.bulks([now / 1000, now % 1000 * 1000].iter().map(u64::to_string));
    Ok(Plan::Done)
}

fn debug(_: &mut Call<'_>) -> Planned {
    Err(Error::new("ERR DEBUG command not allowed. It could block a node that other clients share."))
}

fn function_load(_: &mut Call<'_>) -> Planned {
    Err(Error::new("ERR Sojourn does not support functions: use EVAL or SCRIPT LOAD"))
}
