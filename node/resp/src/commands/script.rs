//! `EVAL` and related commands. [`scripting`] runs the scripts.

use super::{Help, help, usual_scripts};
use crate::{
    call::Call,
    command_plan::{Plan, Planned},
    command_table::{SCRIPTING, Spec, flag::*},
    error::Error,
    scripting::{self, Source},
};
use std::sync::Arc;

const RUNS: u32 = NOSCRIPT | MOVABLEKEYS | WRITE;
const READS: u32 = NOSCRIPT | MOVABLEKEYS | READONLY;

pub const COMMANDS: &[Spec] = &[
    SCRIPTING.command("eval", -3, eval).flags(RUNS).docs(
        "2.6.0",
        "script numkeys [key [key ...]] [arg [arg ...]]",
        "Runs a Lua script on keys of one shard.",
    ),
    SCRIPTING.command("evalsha", -3, evalsha).flags(RUNS).docs(
        "2.6.0",
        "sha1 numkeys [key [key ...]] [arg [arg ...]]",
        "Runs a Lua script from this node's script cache.",
    ),
    SCRIPTING.command("eval_ro", -3, eval).flags(READS).docs(
        "7.0.0",
        "script numkeys [key [key ...]] [arg [arg ...]]",
        "Runs a read-only Lua script.",
    ),
    SCRIPTING.command("evalsha_ro", -3, evalsha).flags(READS).docs(
        "7.0.0",
        "sha1 numkeys [key [key ...]] [arg [arg ...]]",
        "Runs a read-only Lua script from this node's script cache.",
    ),
    SCRIPTING.command("fcall", -3, fcall).flags(RUNS).docs(
        "7.0.0",
        "function numkeys [key [key ...]] [arg [arg ...]]",
        "Is refused: functions are not supported.",
    ),
    SCRIPTING.command("fcall_ro", -3, fcall).flags(READS).docs(
        "7.0.0",
        "function numkeys [key [key ...]] [arg [arg ...]]",
        "Is refused: functions are not supported.",
    ),
    SCRIPTING
        .parent("script", "2.6.0", "A container for commands that manage this node's Lua scripts.")
        .subcommands(SCRIPT),
];

const SCRIPT: &[Spec] = &[
    SCRIPTING.command("script|load", 3, load).flags(NOSCRIPT | STALE).docs(
        "2.6.0",
        "script",
        "Loads a script into this node's script cache, and returns its SHA-1.",
    ),
    SCRIPTING.command("script|exists", -3, exists).flags(NOSCRIPT).docs(
        "2.6.0",
        "sha1 [sha1 ...]",
        "Returns whether scripts exist in this node's script cache.",
    ),
    SCRIPTING.command("script|flush", -2, flush).flags(NOSCRIPT).docs(
        "2.6.0",
        "[ASYNC|SYNC]",
        "Empties this node's script cache.",
    ),
    SCRIPTING.command("script|kill", 2, kill).flags(NOSCRIPT).docs(
        "2.6.0",
        "",
        "Terminates the scripts running on this node.",
    ),
    SCRIPTING.help("script|help", "5.0.0", |call| help(call, SCRIPT_HELP)),
];

const NO_SCRIPT: Error = Error::new("NOSCRIPT No matching script. Please use EVAL.");

fn eval(call: &mut Call<'_>) -> Planned {
    check_keys(call)?;
    let source = call.server.scripts.add(call.namespace()?.id, call.args.at(1))?;
    run(call, source)
}

fn evalsha(call: &mut Call<'_>) -> Planned {
    check_keys(call)?;
    let source = call.server.scripts.get(call.namespace()?.id, call.args.at(1)).ok_or(NO_SCRIPT)?;
    run(call, source)
}

fn run(call: &mut Call<'_>, source: Arc<Source>) -> Planned {
    let only_reads = call.spec.has(READONLY);
    match source.known.filter(|script| !only_reads && usual_scripts::fits(call, *script)) {
        Some(script) => usual_scripts::run(call, script),
        None => scripting::plan(call, source, only_reads),
    }
}

fn check_keys(call: &Call<'_>) -> Result<(), Error> {
    let count = call.integer(2)?;
    if count < 0 {
        return Err(Error::new("ERR Number of keys can't be negative"));
    }
    if usize::try_from(count).is_ok_and(|count| count > call.args.len() - 3) {
        return Err(Error::new("ERR Number of keys can't be greater than number of args"));
    }
    Ok(())
}

fn fcall(_: &mut Call<'_>) -> Planned {
    Err(Error::new("ERR Function not found: Sojourn does not support functions; use EVAL or SCRIPT LOAD"))
}

fn load(call: &mut Call<'_>) -> Planned {
    let namespace = call.namespace()?.id;
    call.server.scripts.interpreters.check(namespace, &Source::new(call.args.at(2))?)?;
    let source = call.server.scripts.add(namespace, call.args.at(2))?;
    call.reply.bulk(source.sha.as_bytes());
    Ok(Plan::Done)
}

fn exists(call: &mut Call<'_>) -> Planned {
    let (namespace, shas) = (call.namespace()?.id, call.args.from(2));
    call.reply.array(shas.len());
    for sha in shas.iter() {
        call.reply.flag(call.server.scripts.get(namespace, sha).is_some());
    }
    Ok(Plan::Done)
}

fn flush(call: &mut Call<'_>) -> Planned {
    match call.args.len() {
        2 => {}
        3 if call.args.is(2, "async") || call.args.is(2, "sync") => {}
        _ => return Err(Error::new("ERR SCRIPT FLUSH only support SYNC|ASYNC option")),
    }
    call.server.scripts.flush(call.namespace()?.id);
    call.ok()
}

fn kill(call: &mut Call<'_>) -> Planned {
    if !call.server.scripts.interpreters.kill(call.namespace()?.id) {
        return Err(Error::new("NOTBUSY No scripts in execution right now."));
    }
    call.ok()
}

const SCRIPT_HELP: Help = &[
    ("EXISTS <sha1> [<sha1> ...]", "Return whether the scripts exist in this node's script cache."),
    ("FLUSH [ASYNC|SYNC]", "Empty this node's script cache."),
    ("KILL", "Terminate the scripts running on this node."),
    ("LOAD <script>", "Load a script into this node's script cache without running it."),
];
