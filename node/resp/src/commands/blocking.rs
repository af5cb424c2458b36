//! Commands that wait until a list or a sorted set has something. They are refused by name, so that whoever sends them reads what to do instead.

use crate::{
    call::Call,
    command_plan::Planned,
    command_table::{Keys, LISTS, NO_KEYS, SORTED_SETS, Spec, TWO_KEYS, flag::*},
};

const FLAGS: u32 = WRITE | NOSCRIPT;

/// All arguments but the last one, which is the time to wait.
const KEYS_BEFORE_TIME: Keys = Keys { first: 1, last: -2, step: 1 };

pub const COMMANDS: &[Spec] = &[
    LISTS.command("blpop", -3, refuse).flags(FLAGS).keys(KEYS_BEFORE_TIME).docs(
        "2.0.0",
        "key [key ...] timeout",
        "Is refused: blocking commands are not supported. Use LPOP.",
    ),
    LISTS.command("brpop", -3, refuse).flags(FLAGS).keys(KEYS_BEFORE_TIME).docs(
        "2.0.0",
        "key [key ...] timeout",
        "Is refused: blocking commands are not supported. Use RPOP.",
    ),
    LISTS.command("blmove", 6, refuse).flags(FLAGS).keys(TWO_KEYS).docs(
        "6.2.0",
        "source destination LEFT|RIGHT LEFT|RIGHT timeout",
        "Is refused: blocking commands are not supported. Use LMOVE.",
    ),
    LISTS.command("brpoplpush", 4, refuse).flags(FLAGS).keys(TWO_KEYS).docs(
        "2.2.0",
        "source destination timeout",
        "Is refused: blocking commands are not supported. Use RPOPLPUSH.",
    ),
    LISTS.command("blmpop", -5, refuse).flags(FLAGS | MOVABLEKEYS).keys(NO_KEYS).docs(
        "7.0.0",
        "timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]",
        "Is refused: blocking commands are not supported. Use LMPOP.",
    ),
    SORTED_SETS.command("bzpopmin", -3, refuse).flags(FLAGS).keys(KEYS_BEFORE_TIME).docs(
        "5.0.0",
        "key [key ...] timeout",
        "Is refused: blocking commands are not supported. Use ZPOPMIN.",
    ),
    SORTED_SETS.command("bzpopmax", -3, refuse).flags(FLAGS).keys(KEYS_BEFORE_TIME).docs(
        "5.0.0",
        "key [key ...] timeout",
        "Is refused: blocking commands are not supported. Use ZPOPMAX.",
    ),
    SORTED_SETS.command("bzmpop", -5, refuse).flags(FLAGS | MOVABLEKEYS).keys(NO_KEYS).docs(
        "7.0.0",
        "timeout numkeys key [key ...] MIN|MAX [COUNT count]",
        "Is refused: blocking commands are not supported. Use ZMPOP.",
    ),
];

fn refuse(call: &mut Call<'_>) -> Planned {
    let name = call.spec.name.to_ascii_uppercase();
    let instead = name.trim_start_matches('B');
    Err(format!("ERR {name} is not supported, because Sojourn has no blocking commands: poll with {instead} instead")
        .into())
}
