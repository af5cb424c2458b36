//! Strings: sessions with the single field `""`.

use super::{
    expire::{self, Unit},
    msetnx::msetnx,
    numbers,
    reading::read_fields,
};
use crate::{
    call::Call,
    command_plan::{
        self, Plan, Planned, READS_MAX, Tell, replying, tell_bytes, tell_count, tell_ok_or_null, unexpected,
    },
    command_table::{ALL_KEYS, KEY_VALUES, STRINGS, Spec, flag::*},
    error::{self, Error, SYNTAX},
    namespace_policy,
    reply::{REPLY_BYTES_MAX, Reply},
    saves::{self, Notes, SetOptions},
};
use sojourn_core::{Command, Condition, Expiry, Key, Kind, Op, Outcome, Projection, View, state::rank_range};
use std::{slice, sync::Arc};

const WRITES: u32 = WRITE | DENYOOM;

pub const COMMANDS: &[Spec] = &[
    STRINGS.command("get", 2, get).flags(READONLY | FAST).docs("1.0.0", "key", "Returns the value of a key."),
    STRINGS.command("set", -3, |call| save(call, call.args.at(2), set_options(call)?)).flags(WRITES).docs(
        "1.0.0",
        "key value [NX|XX] [GET] \
         [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|KEEPTTL]",
        "Sets the value of a key, and optionally its expiration time.",
    ),
    STRINGS.command("setex", 4, |call| setex(call, Unit::SECONDS)).flags(WRITES).docs(
        "2.0.0",
        "key seconds value",
        "Sets the value of a key and its TTL in seconds.",
    ),
    STRINGS.command("psetex", 4, |call| setex(call, Unit::MILLISECONDS)).flags(WRITES).docs(
        "2.6.0",
        "key milliseconds value",
        "Sets the value of a key and its TTL in milliseconds.",
    ),
    STRINGS.command("setnx", 3, setnx).flags(WRITES | FAST).docs(
        "1.0.0",
        "key value",
        "Sets the value of a key only if the key does not exist.",
    ),
    STRINGS
        .command("getset", 3, |call| save(call, call.args.at(2), SetOptions { get: true, ..PLAIN }))
        .flags(WRITES | FAST)
        .docs("1.0.0", "key value", "Sets the value of a key and returns the previous one."),
    STRINGS.command("getdel", 2, |call| call.write(Op::GetDelete, tell_bytes)).flags(WRITE | FAST).docs(
        "6.2.0",
        "key",
        "Returns the value of a key and deletes the key.",
    ),
    STRINGS.command("getex", -2, getex).flags(WRITE | FAST).docs(
        "6.2.0",
        "key [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|PERSIST]",
        "Returns the value of a key and sets its expiration time.",
    ),
    STRINGS.command("mget", -2, mget).flags(READONLY | FAST | MANY).keys(ALL_KEYS).docs(
        "1.0.0",
        "key [key ...]",
        "Returns the values of several keys.",
    ),
    STRINGS.command("mset", -3, mset).flags(WRITES | MANY).keys(KEY_VALUES).docs(
        "1.0.1",
        "key value [key value ...]",
        "Sets the values of several keys, each independently.",
    ),
    STRINGS.command("msetnx", -3, msetnx).flags(WRITES | MANY).keys(KEY_VALUES).docs(
        "1.0.1",
        "key value [key value ...]",
        "Sets the values of several keys only if none of them exists.",
    ),
    STRINGS
        .command("append", 3, |call| call.write(Op::Append { value: call.args.at(2).into() }, tell_count))
        .flags(WRITES | FAST)
        .docs("2.0.0", "key value", "Appends to the value of a key."),
    STRINGS.command("strlen", 2, strlen).flags(READONLY | FAST).docs("2.2.0", "key", "Returns the length of a value."),
    STRINGS.command("getrange", 4, getrange).flags(READONLY).docs(
        "2.4.0",
        "key start end",
        "Returns a part of a value.",
    ),
    STRINGS.command("substr", 4, getrange).flags(READONLY).docs("1.0.0", "key start end", "Returns a part of a value."),
    STRINGS.command("setrange", 4, setrange).flags(WRITES).docs(
        "2.2.0",
        "key offset value",
        "Overwrites a part of a value.",
    ),
    STRINGS.command("incr", 2, incr).flags(WRITES | FAST).docs(
        "1.0.0",
        "key",
        "Increments the integer value of a key by one.",
    ),
    STRINGS.command("decr", 2, decr).flags(WRITES | FAST).docs(
        "1.0.0",
        "key",
        "Decrements the integer value of a key by one.",
    ),
    STRINGS
        .command("incrby", 3, |call| call.write(Op::Increment { by: call.integer(2)? }, tell_count))
        .flags(WRITES | FAST)
        .docs("1.0.0", "key increment", "Increments the integer value of a key by a number."),
    STRINGS.command("decrby", 3, decrby).flags(WRITES | FAST).docs(
        "1.0.0",
        "key decrement",
        "Decrements the integer value of a key by a number.",
    ),
    STRINGS.command("incrbyfloat", 3, incrbyfloat).flags(WRITES | FAST).docs(
        "2.6.0",
        "key increment",
        "Increments the floating-point value of a key by a number.",
    ),
];

fn get(call: &mut Call<'_>) -> Planned {
    let key = call.key(1)?;
    if !call.session.merges_saves() {
        // A function that captures nothing takes no allocation.
        let tell = |reply: &mut Reply, view| tell_value(reply, command_plan::of_kind(Kind::String, view)?);
        return Ok(Plan::view(key, Projection::Whole, tell));
    }
    let mut notes = Notes::new(call, slice::from_ref(&key));
    Ok(Plan::view_of(Kind::String, key, Projection::Whole, move |reply, view| tell_value(reply, notes.add(view))))
}

fn tell_value(reply: &mut Reply, view: Option<Box<View>>) -> Result<(), Error> {
    reply.bulk_or_null(view.as_ref().and_then(|view| view.fields.get(b"")));
    Ok(())
}

/// Reads the options of `SET` after key and value.
fn set_options(call: &Call<'_>) -> Result<SetOptions, Error> {
    let (mut condition, mut get, mut keep) = (Condition::Always, false, false);
    let mut deadline = None;
    let mut at = 3;
    while let Some(word) = call.args.get(at) {
        let timed = || deadline.is_some() || keep;
        if call.args.is(at, "nx") && condition != Condition::IfPresent {
            condition = Condition::IfAbsent;
        } else if call.args.is(at, "xx") && condition != Condition::IfAbsent {
            condition = Condition::IfPresent;
        } else if call.args.is(at, "get") {
            get = true;
        } else if call.args.is(at, "keepttl") && deadline.is_none() {
            keep = true;
        } else if let Some(unit) = Unit::of_option(word).filter(|_| !timed() && call.args.get(at + 1).is_some()) {
            deadline = Some((unit, at + 1));
            at += 1;
        } else {
            return Err(SYNTAX);
        }
        at += 1;
    }
    let expiry = match deadline {
        Some((unit, at)) => expire::positive(call, at, unit)?,
        None if keep => Expiry::Keep,
        None => Expiry::Default,
    };
    Ok(SetOptions { condition, get, expiry })
}

/// Plans a write of a whole value, in which a session library saves what it had read before.
fn save(call: &Call<'_>, value: &[u8], options: SetOptions) -> Planned {
    let tell: Tell = if options.get { tell_bytes } else { tell_ok_or_null };
    match saves::plan(call, value, options, tell)? {
        Some(plan) => Ok(plan),
        None => call.write(set_op(call, call.args.at(1), value, options)?, tell),
    }
}

fn set_op(call: &Call<'_>, id: &[u8], value: &[u8], options: SetOptions) -> Result<Op, Error> {
    let (value, owner) = namespace_policy::string_value(call.server, call.namespace()?, id, value)?;
    Ok(options.op(value, owner))
}

/// Sets a value whatever there is.
const PLAIN: SetOptions = SetOptions { expiry: Expiry::Default, condition: Condition::Always, get: false };

fn setex(call: &Call<'_>, unit: Unit) -> Planned {
    save(call, call.args.at(3), SetOptions { expiry: expire::positive(call, 2, unit)?, ..PLAIN })
}

fn setnx(call: &mut Call<'_>) -> Planned {
    call.write(
        set_op(call, call.args.at(1), call.args.at(2), SetOptions { condition: Condition::IfAbsent, ..PLAIN })?,
        tell_count,
    )
}

fn getex(call: &mut Call<'_>) -> Planned {
    let expiry = match call.args.len() {
        2 => return get(call),
        3 if call.args.is(2, "persist") => Expiry::Never,
        4 => expire::positive(call, 3, Unit::of_option(call.args.at(2)).ok_or(SYNTAX)?)?,
        _ => return Err(SYNTAX),
    };
    match call.session.merges_saves() {
        true => get_with_note(call, Op::GetExpire { expiry }),
        false => call.write(Op::GetExpire { expiry }, tell_bytes),
    }
}

/// Plans a `GETEX` for a client that may save the session later. A note names a version, which only a read returns.
fn get_with_note(call: &Call<'_>, op: Op) -> Planned {
    let key = call.key(1)?;
    let mut notes = Notes::new(call, slice::from_ref(&key));
    let steps = vec![(key.clone(), op), (key, Op::Read { projection: Projection::Whole })];
    call.write(Op::Exec { watched: Vec::new(), steps }, move |reply, results| {
        let Outcome::Many(outcomes) = results.outcome()? else { return unexpected() };
        match <[Outcome; 2]>::try_from(outcomes) {
            Ok([Outcome::Refused(refusal), _]) => return Err(refusal.into()),
            Ok([_, Outcome::Record(Some(view))]) => return tell_value(reply, notes.add(Some(view))),
            // The new deadline has passed.
            Ok([Outcome::Bytes(value), _]) => reply.bulk(&value),
            Ok([Outcome::Nothing, _]) => reply.null(),
            _ => return unexpected(),
        }
        Ok(())
    })
}

fn mget(call: &mut Call<'_>) -> Planned {
    let keys = call.keys_from(1)?;
    let mut notes = Notes::new(call, &keys);
    // All values of one call are in memory at once.
    if keys.len() <= READS_MAX {
        let reads = keys.into_iter().map(|key| command_plan::get(key, Projection::Whole));
        return Ok(Plan::reads(reads.collect(), move |reply, results| {
            reply.array(results.len());
            while !results.is_empty() {
                tell_string_or_null(reply, notes.add(results.view()?));
            }
            Ok(())
        }));
    }
    let (server, mut values) = (Arc::clone(call.server), Reply::new(call.session.protocol));
    Ok(Plan::task(async move {
        values.array(keys.len());
        let mut permit = None;
        for keys in keys.chunks(READS_MAX) {
            server.buffers.grow(values.len(), &mut permit).await;
            server.backend.admission().scheduler.pace(keys[0].namespace(), keys.len() as u32).await;
            for view in server.views(keys, &Projection::Whole).await {
                tell_string_or_null(&mut values, notes.add(view?));
            }
            if values.len() > REPLY_BYTES_MAX {
                return Err(error::REPLY_TOO_LONG);
            }
        }
        replying(move |reply| reply.append(values.as_bytes()))
    }))
}

/// `MGET` replies nil for keys of other kinds.
fn tell_string_or_null(reply: &mut Reply, view: Option<Box<View>>) {
    let value = view.as_ref().filter(|view| view.kind == Kind::String).and_then(|view| view.fields.get(b""));
    reply.bulk_or_null(value);
}

/// Unlike `SET`, `MSET` and `MSETNX` have no reply for a late save that was dropped.
pub const DROPPED: Error = Error::new(
    "ERR a key was not set, because its session was ended; other keys may have been set. Log in under a new id",
);

/// The keys of `MSET` and `MSETNX`, each with its write.
///
/// # Errors
/// A value is missing or too large, or a key is none.
pub fn pairs(call: &Call<'_>) -> Result<Vec<(Key, Op)>, Error> {
    if call.args.len().is_multiple_of(2) {
        return Err(error::wrong_arity(call.spec.name));
    }
    let pair = |at| Ok((call.key(at)?, set_op(call, call.args.at(at), call.args.at(at + 1), PLAIN)?));
    (1..call.args.len()).step_by(2).map(pair).collect()
}

fn mset(call: &mut Call<'_>) -> Planned {
    let pairs = pairs(call)?.into_iter();
    let commands: Result<Vec<Command>, Error> = pairs.map(|(key, op)| call.command(key, op)).collect();
    Ok(Plan::writes(commands?, |reply, results| {
        while !results.is_empty() {
            if matches!(results.outcome()?, Outcome::Nothing) {
                return Err(DROPPED);
            }
        }
        reply.ok();
        Ok(())
    }))
}

fn strlen(call: &mut Call<'_>) -> Planned {
    read_fields(call, Kind::String, Projection::Whole, |reply, fields| {
        reply.count(fields.get(b"").map_or(0, |value| value.len() as u64));
    })
}

fn getrange(call: &mut Call<'_>) -> Planned {
    let (start, end) = (call.integer(2)?, call.integer(3)?);
    read_fields(call, Kind::String, Projection::Whole, move |reply, fields| {
        reply.bulk(part(fields.get(b"").unwrap_or_default(), start, end));
    })
}

/// The bytes from `start` to `end`, both inclusive. Negative positions count from the end.
fn part(value: &[u8], start: i64, end: i64) -> &[u8] {
    let length = i64::try_from(value.len()).unwrap_or(i64::MAX);
    if start < 0 && end < 0 && start > end {
        return &[];
    }
    // An end before the beginning counts as the first byte.
    &value[rank_range(start, end.max(-length), value.len())]
}

fn setrange(call: &mut Call<'_>) -> Planned {
    let offset = u64::try_from(call.integer(2)?).map_err(|_| Error::new("ERR offset is out of range"))?;
    let value = call.args.at(3);
    if value.is_empty() {
        return strlen(call);
    }
    if offset.saturating_add(value.len() as u64) > call.namespace()?.policy.size_bytes_max {
        return Err(Error::new("ERR string exceeds maximum allowed size (proto-max-bulk-len)"));
    }
    call.write(Op::SetRange { offset, value: value.into() }, tell_count)
}

fn incr(call: &mut Call<'_>) -> Planned {
    call.write(Op::Increment { by: 1 }, tell_count)
}

fn decr(call: &mut Call<'_>) -> Planned {
    call.write(Op::Increment { by: -1 }, tell_count)
}

fn decrby(call: &mut Call<'_>) -> Planned {
    let by = call.integer(2)?.checked_neg().ok_or(Error::new("ERR decrement would overflow"))?;
    call.write(Op::Increment { by }, tell_count)
}

fn incrbyfloat(call: &mut Call<'_>) -> Planned {
    call.write(Op::IncrementFloat { by: numbers::float(call.args.at(2))? }, tell_bytes)
}

#[cfg(test)]
mod tests {
    use super::part;

    #[test]
    fn parts_are_cut_as_redis_does() {
        for (start, end, expected) in [
            (0, -1, "hello"),
            (1, 3, "ell"),
            (-3, -1, "llo"),
            (-100, 100, "hello"),
            (3, 1, ""),
            (10, 20, ""),
            (-1, -3, ""),
            (i64::MIN, i64::MAX, "hello"),
        ] {
            assert_eq!(part(b"hello", start, end), expected.as_bytes(), "{start} {end}");
        }
        assert_eq!(part(b"", 0, -1), b"");
    }
}
