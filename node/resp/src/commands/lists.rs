//! Lists, to the extent that frameworks keep them beside sessions: shared keys, flash messages, small queues. This file has the
//! commands that change them.

use super::keys;
use crate::{
    call::Call,
    command_plan::{Planned, Results, tell_bytes, tell_count, tell_ok, unexpected},
    command_table::{LISTS, Spec, TWO_KEYS, flag::*},
    error::{self, Error},
    reply::Reply,
};
use sojourn_cluster::backend::LISTS_SINCE;
use sojourn_consensus::shard::WriteError;
use sojourn_core::{Op, Outcome, command::ListEnd};

const PUSHES: u32 = WRITE | DENYOOM | FAST;

pub const COMMANDS: &[Spec] = &[
    LISTS.command("lpush", -3, |call| push(call, ListEnd::Head, false)).flags(PUSHES | MANY).docs(
        "1.0.0",
        "key element [element ...]",
        "Prepends elements to a list, one at a time.",
    ),
    LISTS.command("rpush", -3, |call| push(call, ListEnd::Tail, false)).flags(PUSHES | MANY).docs(
        "1.0.0",
        "key element [element ...]",
        "Appends elements to a list.",
    ),
    LISTS.command("lpushx", -3, |call| push(call, ListEnd::Head, true)).flags(PUSHES | MANY).docs(
        "2.2.0",
        "key element [element ...]",
        "Prepends elements to a list only if it exists.",
    ),
    LISTS.command("rpushx", -3, |call| push(call, ListEnd::Tail, true)).flags(PUSHES | MANY).docs(
        "2.2.0",
        "key element [element ...]",
        "Appends elements to a list only if it exists.",
    ),
    LISTS.command("lpop", -2, |call| pop(call, ListEnd::Head)).flags(WRITE | FAST).docs(
        "1.0.0",
        "key [count]",
        "Removes and returns the first elements. Deletes the list if none remain.",
    ),
    LISTS.command("rpop", -2, |call| pop(call, ListEnd::Tail)).flags(WRITE | FAST).docs(
        "1.0.0",
        "key [count]",
        "Removes and returns the last elements. Deletes the list if none remain.",
    ),
    LISTS.command("lset", 4, lset).flags(WRITE | DENYOOM).docs(
        "1.0.0",
        "key index element",
        "Replaces the element at an index.",
    ),
    LISTS.command("linsert", 5, linsert).flags(WRITE | DENYOOM).docs(
        "2.2.0",
        "key BEFORE|AFTER pivot element",
        "Inserts an element before or after another one.",
    ),
    LISTS.command("lrem", 4, lrem).flags(WRITE).docs(
        "1.0.0",
        "key count element",
        "Removes all occurrences of an element, or the given number of them.",
    ),
    LISTS.command("ltrim", 4, ltrim).flags(WRITE).docs(
        "1.0.0",
        "key start stop",
        "Trims a list to a range of indexes.",
    ),
    LISTS.command("lmove", 5, lmove).flags(WRITE | DENYOOM).keys(TWO_KEYS).docs(
        "6.2.0",
        "source destination LEFT|RIGHT LEFT|RIGHT",
        "Moves an element to another list of the same shard.",
    ),
    LISTS
        .command("rpoplpush", 3, |call| shift(call, ListEnd::Tail, ListEnd::Head))
        .flags(WRITE | DENYOOM)
        .keys(TWO_KEYS)
        .docs("1.2.0", "source destination", "Moves the last element to the front of another list of the same shard."),
];

/// Whether all nodes know lists. Before that, there are none.
pub fn is_known(call: &Call<'_>) -> bool {
    call.server.backend.written_format() >= LISTS_SINCE
}

/// Plans a write to a list.
///
/// # Errors
/// Nodes of an earlier build take part, which do not know lists, or as [`Call::write`].
pub fn write(
    call: &Call<'_>,
    op: Op,
    on: impl FnOnce(&mut Reply, &mut Results<'_, Outcome>) -> Result<(), Error> + Send + 'static,
) -> Planned {
    if is_known(call) { call.write(op, on) } else { Err(format!("ERR {}", WriteError::NotYet).into()) }
}

fn push(call: &Call<'_>, end: ListEnd, only_existing: bool) -> Planned {
    write(call, Op::ListPush { elements: call.words_from(2), end, only_existing }, tell_count)
}

fn pop(call: &Call<'_>, end: ListEnd) -> Planned {
    let counted = call.optional_count(|| error::wrong_arity(call.spec.name))?;
    write(call, Op::ListPop { count: counted.unwrap_or(1), end }, move |reply, results| {
        match (results.outcome()?, counted) {
            (Outcome::Members(elements), None) => reply.bulk_or_null(elements.first().map(|element| &**element)),
            (Outcome::Members(elements), Some(_)) => reply.bulks(elements.iter()),
            (Outcome::Nothing, None) => reply.null(),
            (Outcome::Nothing, Some(_)) => reply.null_array(),
            _ => return unexpected(),
        }
        Ok(())
    })
}

fn lset(call: &mut Call<'_>) -> Planned {
    let op = Op::ListSet { index: call.integer(2)?, element: call.args.at(3).into() };
    write(call, op, |reply, results| match results.outcome()? {
        Outcome::Done => {
            reply.ok();
            Ok(())
        }
        Outcome::Nothing => Err(Error::new("ERR index out of range")),
        _ => unexpected(),
    })
}

fn linsert(call: &mut Call<'_>) -> Planned {
    let before = call.is_rather(2, "before", "after")?;
    let (pivot, element) = (call.args.at(3).into(), call.args.at(4).into());
    write(call, Op::ListInsert { pivot, element, before }, tell_count)
}

fn lrem(call: &mut Call<'_>) -> Planned {
    write(call, Op::ListRemove { count: call.integer(2)?, element: call.args.at(3).into() }, tell_count)
}

fn ltrim(call: &mut Call<'_>) -> Planned {
    write(call, Op::ListTrim { start: call.integer(2)?, stop: call.integer(3)? }, tell_ok)
}

fn lmove(call: &mut Call<'_>) -> Planned {
    shift(call, end_at(call, 3)?, end_at(call, 4)?)
}

fn end_at(call: &Call<'_>, at: usize) -> Result<ListEnd, Error> {
    Ok(if call.is_rather(at, "left", "right")? { ListEnd::Head } else { ListEnd::Tail })
}

fn shift(call: &Call<'_>, end: ListEnd, to_end: ListEnd) -> Planned {
    let (from, to) = (call.key(1)?, call.key(2)?);
    if !keys::in_one_shard(call, &from, &to) {
        return Err(error::CROSS_SLOT);
    }
    write(call, Op::ListMove { to, end, to_end }, tell_bytes)
}
