//! `LMPOP` and `ZMPOP`: pop from the first key that has something. One shard has all keys.

use crate::{
    call::Call,
    command_plan::Planned,
    command_table::{LISTS, NO_KEYS, SORTED_SETS, Spec, flag::*},
    drafting::{self, fields_of},
    error::{Error, SYNTAX},
};
use sojourn_core::{Key, Kind, Op, command::ListEnd, state::ordered};

const FLAGS: u32 = WRITE | MOVABLEKEYS | NUMBER_FIRST;

pub const COMMANDS: &[Spec] = &[
    LISTS.command("lmpop", -4, lmpop).flags(FLAGS).keys(NO_KEYS).docs(
        "7.0.0",
        "numkeys key [key ...] LEFT|RIGHT [COUNT count]",
        "Removes and returns elements of the first list that has any.",
    ),
    SORTED_SETS.command("zmpop", -4, zmpop).flags(FLAGS).keys(NO_KEYS).docs(
        "7.0.0",
        "numkeys key [key ...] MIN|MAX [COUNT count]",
        "Removes and returns members of the first sorted set that has any.",
    ),
];

/// What the request asks for: the keys, whether the second of two `ends`, and how many members.
fn wanted(call: &Call<'_>, ends: [&str; 2]) -> Result<(Vec<Key>, bool, usize), Error> {
    let keys = call.numbered_keys()?.ok_or(SYNTAX)?;
    let at = 2 + keys.len();
    let end = ends.iter().position(|end| call.args.is(at, end)).ok_or(SYNTAX)?;
    let count = match call.args.len() - at {
        1 => 1,
        3 if call.args.is(at + 1, "count") => {
            let count = call.unsigned::<usize>(at + 2).filter(|count| *count > 0);
            count.ok_or(Error::new("ERR count should be greater than 0"))?
        }
        _ => return Err(SYNTAX),
    };
    Ok((keys, end == 1, count))
}

fn lmpop(call: &mut Call<'_>) -> Planned {
    let (keys, from_tail, count) = wanted(call, ["left", "right"])?;
    drafting::plan(call, keys, move |found, reply| {
        for list in found {
            let Some(fields) = fields_of(list, Kind::List)? else { continue };
            let elements = fields.iter().map(|(_, element)| element);
            let popped: Vec<&[u8]> =
                if from_tail { elements.rev().take(count).collect() } else { elements.take(count).collect() };
            reply.array(2);
            reply.bulk(list.0.id());
            reply.bulks(popped.iter());
            let end = if from_tail { ListEnd::Tail } else { ListEnd::Head };
            return Ok(vec![(list.0.clone(), Op::ListPop { count: popped.len() as u64, end })]);
        }
        reply.null_array();
        Ok(Vec::new())
    })
}

fn zmpop(call: &mut Call<'_>) -> Planned {
    let (keys, highest, count) = wanted(call, ["min", "max"])?;
    drafting::plan(call, keys, move |found, reply| {
        for sorted in found {
            let Some(fields) = fields_of(sorted, Kind::SortedSet)? else { continue };
            let mut members = ordered(fields);
            if highest {
                members.reverse();
            }
            members.truncate(count);
            reply.array(2);
            reply.bulk(sorted.0.id());
            reply.array(members.len());
            for (member, score) in &members {
                reply.array(2);
                reply.bulk(member);
                reply.double(*score);
            }
            return Ok(vec![(sorted.0.clone(), Op::SortedPop { count: members.len() as u64, highest })]);
        }
        reply.null_array();
        Ok(Vec::new())
    })
}
