//! `DUMP` and `RESTORE`: export and import of values in the serialisation format of Redis.

use super::{expire::Unit, lists, reading::read_or_null};
use crate::{
    call::Call,
    command_plan::{Plan, Planned, Results},
    command_table::{GENERIC, Spec, flag::*},
    error::{self, Error, SYNTAX},
    namespace_policy, rdb,
    reply::Reply,
    server::Server,
    session::SelectedNamespace,
};
use sojourn_core::{Condition, Expiry, Fields, Kind, Op, Outcome, Projection, Refusal};

pub const COMMANDS: &[Spec] = &[
    GENERIC.command("dump", 2, dump).flags(READONLY).docs("2.6.0", "key", "Returns the serialised form of a value."),
    GENERIC.command("restore", -4, restore).flags(WRITE | DENYOOM).docs(
        "2.6.0",
        "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
        "Creates a key from the serialised form of a value.",
    ),
];

fn dump(call: &mut Call<'_>) -> Planned {
    read_or_null(call.key(1)?, Projection::Whole, |reply, view| reply.bulk(&rdb::dump(view.kind, &view.fields)))
}

fn restore(call: &mut Call<'_>) -> Planned {
    let (mut replace, mut absolute, mut hint, mut words) = (false, false, None, 4..call.args.len());
    while let Some(at) = words.next() {
        let is_freq = call.args.is(at, "freq");
        if call.args.is(at, "replace") {
            replace = true;
        } else if call.args.is(at, "absttl") {
            absolute = true;
        } else if (is_freq || call.args.is(at, "idletime")) && hint != Some(!is_freq) {
            check_hint(call.integer(words.next().ok_or(SYNTAX)?)?, is_freq)?;
            hint = Some(is_freq);
        } else {
            return Err(SYNTAX);
        }
    }
    match restore_value(call, absolute, replace) {
        // That the key is taken counts more than whatever is wrong with the value.
        Err(error) if !replace => Ok(Plan::view(call.key(1)?, Projection::Summary, |_, view| match view {
            Some(_) => Err(Refusal::Busy.into()),
            None => Err(error),
        })),
        planned => planned,
    }
}

/// Checks a hint for cache eviction, which Sojourn does not do: how often a key is used, or for how long it was not.
fn check_hint(value: i64, is_freq: bool) -> Result<(), Error> {
    match (value, is_freq) {
        (0..=255, true) | (0.., false) => Ok(()),
        (_, true) => Err(Error::new("ERR Invalid FREQ value, must be >= 0 and <= 255")),
        (_, false) => Err(Error::new("ERR Invalid IDLETIME value, must be >= 0")),
    }
}

fn restore_value(call: &mut Call<'_>, absolute: bool, replace: bool) -> Planned {
    let expiry = expiry(call, absolute)?;
    let (kind, fields) = rdb::restore(call.args.at(3)).map_err(|error| Error::from(format!("ERR {error}")))?;
    let op = restored(call.server, call.namespace()?, call.args.at(1), kind, fields, expiry, replace)?;
    if kind == Kind::List { lists::write(call, op, tell_restored) } else { call.write(op, tell_restored) }
}

fn tell_restored(reply: &mut Reply, results: &mut Results<'_, Outcome>) -> Result<(), Error> {
    match results.outcome()? {
        Outcome::Nothing => return Err(Refusal::Busy.into()),
        _ => reply.ok(),
    }
    Ok(())
}

fn expiry(call: &Call<'_>, absolute: bool) -> Result<Expiry, Error> {
    let unit = if absolute { Unit::AT_MILLISECONDS } else { Unit::MILLISECONDS };
    match call.integer(2)? {
        0 => Ok(Expiry::Default),
        ms if ms < 0 => Err(Error::new("ERR Invalid TTL value, must be >= 0")),
        ms => unit.expiry(ms, call.server.backend.now_ms()).ok_or_else(|| error::invalid_expire("restore")),
    }
}

/// The write that creates a session with these fields, as the namespace takes them from clients. If the namespace extracts user and
/// labels from strings, it does so here too. The write answers `Nothing`, or is refused, if it may not `replace` what is there.
///
/// # Errors
/// The fields are larger than the namespace allows.
pub fn restored(
    server: &Server,
    namespace: &SelectedNamespace,
    id: &[u8],
    kind: Kind,
    fields: Fields,
    expiry: Expiry,
    replace: bool,
) -> Result<Op, Error> {
    let fields = match kind {
        Kind::String => {
            match namespace_policy::string_value(server, namespace, id, fields.get(b"").unwrap_or_default())? {
                (value, None) => Fields::value(value),
                (value, owner) => {
                    let condition = if replace { Condition::Always } else { Condition::IfAbsent };
                    return Ok(Op::Set { value, expiry, condition, get: false, owner });
                }
            }
        }
        Kind::Hash => namespace_policy::hash_fields(server, namespace, fields.iter())?,
        Kind::Set | Kind::SortedSet | Kind::List => fields,
    };
    Ok(Op::Restore { kind, fields, expiry, replace })
}
