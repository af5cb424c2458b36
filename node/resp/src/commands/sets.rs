//! Sets, to the extent that applications use them to index sessions.

use super::reading::{count_fields, each_field, one_field, read_fields};
use crate::{
    call::Call,
    command_plan::{Planned, tell_count, unexpected},
    command_table::{SETS, Spec, flag::*},
    error::SYNTAX,
};
use sojourn_core::{Kind, Op, Outcome, Projection};

pub const COMMANDS: &[Spec] = &[
    SETS.command("sadd", -3, |call| call.write(Op::SetAdd { members: call.words_from(2) }, tell_count))
        .flags(WRITE | DENYOOM | FAST | MANY)
        .docs("1.0.0", "key member [member ...]", "Adds members to a set."),
    SETS.command("srem", -3, |call| call.write(Op::SetRemove { members: call.words_from(2) }, tell_count))
        .flags(WRITE | FAST | MANY)
        .docs("1.0.0", "key member [member ...]", "Removes members of a set. Deletes the set if none remain."),
    SETS.command("smembers", 2, smembers).flags(READONLY).docs("1.0.0", "key", "Returns the members of a set."),
    SETS.command("sismember", 3, |call| one_field(call, Kind::Set, |reply, value| reply.flag(value.is_some())))
        .flags(READONLY | FAST)
        .docs("1.0.0", "key member", "Returns whether a member belongs to a set."),
    SETS.command("smismember", -3, |call| each_field(call, Kind::Set, |reply, value| reply.flag(value.is_some())))
        .flags(READONLY | FAST | MANY)
        .docs("6.2.0", "key member [member ...]", "Returns whether each of several members belongs to a set."),
    SETS.command("scard", 2, |call| count_fields(call, Kind::Set)).flags(READONLY | FAST).docs(
        "1.0.0",
        "key",
        "Counts the members of a set.",
    ),
    SETS.command("spop", -2, spop).flags(WRITE | FAST).docs(
        "1.0.0",
        "key [count]",
        "Removes and returns random members of a set.",
    ),
];

fn smembers(call: &mut Call<'_>) -> Planned {
    read_fields(call, Kind::Set, Projection::Whole, |reply, members| {
        reply.set(members.len());
        members.iter().for_each(|(member, _)| reply.bulk(member));
    })
}

fn spop(call: &mut Call<'_>) -> Planned {
    let seed = call.random();
    let counted = call.optional_count(|| SYNTAX)?;
    call.write(Op::SetPop { count: counted.unwrap_or(1), seed }, move |reply, results| {
        let members = match results.outcome()? {
            Outcome::Members(members) => members,
            Outcome::Nothing => Vec::new(),
            _ => return unexpected(),
        };
        if counted.is_some() {
            reply.set(members.len());
            members.iter().for_each(|member| reply.bulk(member));
        } else {
            reply.bulk_or_null(members.first().map(|member| &**member));
        }
        Ok(())
    })
}
