//! Commands on hashes, which are sessions with named fields. Replies list fields in the order of their names.

use super::{
    numbers,
    reading::{count_fields, one_field, read_fields},
};
use crate::{
    call::Call,
    command_plan::{Plan, Planned, tell_bytes, tell_count, tell_ok},
    command_table::{HASHES, Spec, flag::*},
    error::{self, Error},
    namespace_policy,
    reply::{REPLY_BYTES_MAX, Reply},
};
use sojourn_cluster::backend::formats::hash_changes;
use sojourn_core::{Fields, Kind, Op, Projection, policy::FieldsFormat};

const WRITES: u32 = WRITE | DENYOOM | FAST;

pub const COMMANDS: &[Spec] = &[
    HASHES.command("hset", -4, |call| call.write(set_op(call, false)?, tell_count)).flags(WRITES | MANY).docs(
        "2.0.0",
        "key field value [field value ...]",
        "Sets fields of a hash, leaving other fields unchanged.",
    ),
    HASHES.command("hmset", -4, |call| call.write(set_op(call, false)?, tell_ok)).flags(WRITES | MANY).docs(
        "2.0.0",
        "key field value [field value ...]",
        "Sets fields of a hash, leaving other fields unchanged.",
    ),
    HASHES.command("hsetnx", 4, |call| call.write(set_op(call, true)?, tell_count)).flags(WRITES).docs(
        "2.0.0",
        "key field value",
        "Sets a field of a hash only if it is new.",
    ),
    HASHES.command("hget", 3, |call| one_field(call, Kind::Hash, Reply::bulk_or_null)).flags(READONLY | FAST).docs(
        "2.0.0",
        "key field",
        "Returns a field of a hash.",
    ),
    HASHES.command("hmget", -3, hmget).flags(READONLY | FAST | MANY).docs(
        "2.0.0",
        "key field [field ...]",
        "Returns fields of a hash.",
    ),
    HASHES.command("hgetall", 2, hgetall).flags(READONLY).docs(
        "2.0.0",
        "key",
        "Returns all fields of a hash with their values.",
    ),
    HASHES.command("hdel", -3, |call| call.write(remove_op(call)?, tell_count)).flags(WRITE | FAST | MANY).docs(
        "2.0.0",
        "key field [field ...]",
        "Removes fields of a hash. Deletes the hash if no fields remain.",
    ),
    HASHES
        .command("hexists", 3, |call| one_field(call, Kind::Hash, |reply, value| reply.flag(value.is_some())))
        .flags(READONLY | FAST)
        .docs("2.0.0", "key field", "Returns whether a field exists in a hash."),
    HASHES.command("hlen", 2, |call| count_fields(call, Kind::Hash)).flags(READONLY | FAST).docs(
        "2.0.0",
        "key",
        "Counts the fields of a hash.",
    ),
    HASHES.command("hkeys", 2, hkeys).flags(READONLY).docs("2.0.0", "key", "Returns the names of the fields."),
    HASHES.command("hvals", 2, hvals).flags(READONLY).docs("2.0.0", "key", "Returns the values of the fields."),
    HASHES.command("hstrlen", 3, hstrlen).flags(READONLY | FAST).docs(
        "3.2.0",
        "key field",
        "Returns the length of a field's value.",
    ),
    HASHES.command("hincrby", 4, hincrby).flags(WRITES).docs(
        "2.0.0",
        "key field increment",
        "Increments the integer value of a field.",
    ),
    HASHES.command("hincrbyfloat", 4, hincrbyfloat).flags(WRITES).docs(
        "2.6.0",
        "key field increment",
        "Increments the floating-point value of a field.",
    ),
];

fn set_op(call: &Call<'_>, only_new: bool) -> Result<Op, Error> {
    let fields = given(call)?;
    Ok(match hash_changes(&call.namespace()?.policy, call.args.at(1), &fields, call.server.backend.written_format()) {
        Some((user, labels)) => Op::HashSetOwned { fields, only_new, user, labels },
        None => Op::HashSet { fields, only_new },
    })
}

fn remove_op(call: &Call<'_>) -> Result<Op, Error> {
    let (policy, names) = (&call.namespace()?.policy, call.words_from(2));
    let emptied = || Fields::from_slices(names.iter().map(|name| (&**name, &[][..])).collect());
    let changes = || hash_changes(policy, call.args.at(1), &emptied(), call.server.backend.written_format());
    Ok(match (policy.fields == FieldsFormat::Auto).then(changes).flatten() {
        Some((user, labels)) => Op::HashRemoveOwned { names, user, labels },
        None => Op::HashRemove { names },
    })
}

/// The fields and values of the request, from its third word on.
fn given(call: &Call<'_>) -> Result<Fields, Error> {
    if !call.args.len().is_multiple_of(2) {
        return Err(error::wrong_arity(call.spec.name));
    }
    let args = call.args;
    let pairs = (2..args.len()).step_by(2).map(move |at| (args.at(at), args.at(at + 1)));
    namespace_policy::hash_fields(call.server, call.namespace()?, pairs)
}

fn hstrlen(call: &mut Call<'_>) -> Planned {
    one_field(call, Kind::Hash, |reply, value| reply.count(value.map_or(0, |value| value.len() as u64)))
}

fn hmget(call: &mut Call<'_>) -> Planned {
    let names = call.words_from(2);
    let projection = Projection::Fields(names.clone());
    Ok(Plan::view_of(Kind::Hash, call.key(1)?, projection, move |reply, view| {
        reply.array(names.len());
        for name in &names {
            reply.bulk_or_null(view.as_ref().and_then(|view| view.fields.get(name)));
            // A name may come again and again.
            if reply.len() > REPLY_BYTES_MAX {
                return Err(error::REPLY_TOO_LONG);
            }
        }
        Ok(())
    }))
}

fn hgetall(call: &mut Call<'_>) -> Planned {
    read_fields(call, Kind::Hash, Projection::Whole, |reply, fields| {
        reply.map(fields.len());
        fields.iter().for_each(|(name, value)| reply.named(name).bulk(value));
    })
}

fn hkeys(call: &mut Call<'_>) -> Planned {
    read_fields(call, Kind::Hash, Projection::Whole, |reply, fields| reply.bulks(fields.iter().map(|(name, _)| name)))
}

fn hvals(call: &mut Call<'_>) -> Planned {
    read_fields(call, Kind::Hash, Projection::Whole, |reply, fields| reply.bulks(fields.iter().map(|(_, value)| value)))
}

fn hincrby(call: &mut Call<'_>) -> Planned {
    call.write(Op::HashIncrement { name: call.args.at(2).into(), by: call.integer(3)? }, tell_count)
}

fn hincrbyfloat(call: &mut Call<'_>) -> Planned {
    let by = numbers::float(call.args.at(3))?;
    if by.is_infinite() {
        return Err(Error::new("ERR value is NaN or Infinity"));
    }
    call.write(Op::HashIncrementFloat { name: call.args.at(2).into(), by }, tell_bytes)
}
