//! Commands that work on sessions of any kind.

use super::{Help, copy_away, cross_shard, help, reading::read_or_null, scan};
use crate::{
    call::Call,
    command_plan::{self, Plan, Planned, Tell, replying, tell_count, tell_ok, tell_total},
    command_table::{ALL_KEYS, GENERIC, NO_KEYS, SECOND_KEY, SERVER, Spec, TWO_KEYS, flag::*},
    error::{self, Error, SYNTAX},
    namespace_policy,
    writer::Writer,
};
use sojourn_cluster::backend::LAST_USE_SINCE;
use sojourn_core::{Answer, Key, Kind, Op, Outcome, Projection, Query, Refusal, View, query::Filter};
use std::sync::Arc;

pub const COMMANDS: &[Spec] = &[
    GENERIC.command("del", -2, del).flags(WRITE | MANY).keys(ALL_KEYS).docs("1.0.0", "key [key ...]", "Deletes keys."),
    GENERIC.command("unlink", -2, del).flags(WRITE | FAST | MANY).keys(ALL_KEYS).docs(
        "4.0.0",
        "key [key ...]",
        "Deletes keys.",
    ),
    GENERIC
        .command("exists", -2, |call| count_existing(call, &Projection::Summary))
        .flags(READONLY | FAST | MANY)
        .keys(ALL_KEYS)
        .docs("1.0.0", "key [key ...]", "Counts keys that exist."),
    GENERIC.command("touch", -2, touch).flags(READONLY | FAST | MANY).keys(ALL_KEYS).docs(
        "3.2.1",
        "key [key ...]",
        "Counts keys that exist. As in Redis, it does not change their TTL.",
    ),
    GENERIC.command("type", 2, kind).flags(READONLY | FAST).docs("1.0.0", "key", "Returns the type of a key's value."),
    GENERIC.command("rename", 3, |call| rename_to(call, true, tell_ok)).flags(WRITE).keys(TWO_KEYS).docs(
        "1.0.0",
        "key newkey",
        "Renames a key, keeping its expiration time.",
    ),
    GENERIC.command("renamenx", 3, |call| rename_to(call, false, tell_count)).flags(WRITE | FAST).keys(TWO_KEYS).docs(
        "1.0.0",
        "key newkey",
        "Renames a key only if the new name does not exist.",
    ),
    GENERIC.command("copy", -3, copy).flags(WRITE | DENYOOM).keys(TWO_KEYS).docs(
        "6.2.0",
        "source destination [DB destination-db] [REPLACE]",
        "Copies a key to another name.",
    ),
    GENERIC.command("randomkey", 1, randomkey).flags(READONLY).keys(NO_KEYS).docs(
        "1.0.0",
        "",
        "Returns an arbitrary key.",
    ),
    SERVER.command("dbsize", 1, dbsize).flags(READONLY | FAST).docs("1.0.0", "", "Counts the keys of the namespace."),
    SERVER.command("flushdb", -1, flush).flags(WRITE).docs(
        "1.0.0",
        "[ASYNC|SYNC]",
        "Deletes all keys of the namespace.",
    ),
    SERVER.command("flushall", -1, flush).flags(WRITE).docs(
        "1.0.0",
        "[ASYNC|SYNC]",
        "Deletes all keys of the namespace. Other namespaces are not affected.",
    ),
    GENERIC.parent("object", "2.2.3", "A container for object introspection commands.").subcommands(OBJECT),
    SERVER.parent("memory", "4.0.0", "A container for memory diagnostics commands.").subcommands(MEMORY),
];

const OBJECT: &[Spec] = &[
    GENERIC.command("object|encoding", 3, encoding).flags(READONLY).keys(SECOND_KEY).docs(
        "2.2.3",
        "key",
        "Returns the encoding that Redis would give the value.",
    ),
    GENERIC.command("object|idletime", 3, idletime).flags(READONLY).keys(SECOND_KEY).docs(
        "2.2.3",
        "key",
        "Returns the seconds since a key was last written, or its value read.",
    ),
    GENERIC.command("object|freq", 3, freq).flags(READONLY).keys(SECOND_KEY).docs(
        "4.0.0",
        "key",
        "Is refused: no access frequency is kept.",
    ),
    GENERIC.command("object|refcount", 3, refcount).flags(READONLY).keys(SECOND_KEY).docs(
        "2.2.3",
        "key",
        "Returns 1 for a key that exists.",
    ),
    GENERIC.help("object|help", "6.2.0", |call| help(call, OBJECT_HELP)).flags(0),
];

const MEMORY: &[Spec] = &[
    SERVER.command("memory|usage", -3, memory_usage).flags(READONLY).keys(SECOND_KEY).docs(
        "4.0.0",
        "key [SAMPLES count]",
        "Estimates the bytes that a key takes.",
    ),
    SERVER.command("memory|doctor", 2, memory_doctor).docs(
        "4.0.0",
        "",
        "Refers to the node's metrics and dashboard for memory diagnostics.",
    ),
    SERVER.help("memory|help", "4.0.0", |call| help(call, MEMORY_HELP)).flags(0),
];

fn del(call: &mut Call<'_>) -> Planned {
    if call.args.len() == 2 {
        return call.write(Op::Destroy, tell_count);
    }
    let keys = call.keys_from(1)?.into_iter();
    let commands: Result<Vec<_>, Error> = keys.map(|key| call.command(key, Op::Destroy)).collect();
    Ok(Plan::writes(commands?, |reply, results| {
        let counts = (0..results.len()).map(|_| results.count());
        reply.integer(counts.sum::<Result<i64, Error>>()?);
        Ok(())
    }))
}

/// Reads none of the fields, which counts as a use.
fn touch(call: &mut Call<'_>) -> Planned {
    count_existing(call, &Projection::Fields(Vec::new()))
}

fn count_existing(call: &Call<'_>, projection: &Projection) -> Planned {
    let reads = call.keys_from(1)?.into_iter().map(|key| command_plan::get(key, projection.clone())).collect();
    Ok(Plan::reads(reads, |reply, results| {
        let counts = (0..results.len()).map(|_| results.view().map(|view| i64::from(view.is_some())));
        reply.integer(counts.sum::<Result<i64, Error>>()?);
        Ok(())
    }))
}

fn kind(call: &mut Call<'_>) -> Planned {
    Ok(Plan::view(call.key(1)?, Projection::Summary, |reply, view| {
        reply.simple(view.map_or("none", |view| kind_name(view.kind)));
        Ok(())
    }))
}

/// The name of a kind in the reply to `TYPE`.
pub fn kind_name(kind: Kind) -> &'static str {
    match kind {
        Kind::String => "string",
        Kind::Hash => "hash",
        Kind::Set => "set",
        Kind::SortedSet => "zset",
        Kind::List => "list",
    }
}

fn rename_to(call: &mut Call<'_>, replace: bool, tell: Tell) -> Planned {
    let (from, to) = (call.key(1)?, call.key(2)?);
    if from == to {
        return Ok(Plan::view(from, Projection::Summary, move |reply, view| {
            match (view, replace) {
                (None, _) => return Err(error::NO_KEY),
                (Some(_), true) => reply.ok(),
                (Some(_), false) => reply.flag(false),
            }
            Ok(())
        }));
    }
    let is_near = in_one_shard(call, &from, &to);
    let command = call.command(from.clone(), Op::Rename { to: to.clone(), replace })?;
    if !is_near {
        return Ok(Plan::task(cross_shard::rename(Arc::clone(call.server), command.rules, from, to, replace)));
    }
    Ok(Plan::writes(vec![command], tell))
}

/// Whether one log entry can change both sessions.
pub fn in_one_shard(call: &Call<'_>, from: &Key, to: &Key) -> bool {
    let topology = call.server.topology();
    from.slot() == to.slot() || topology.shard_of(from) == topology.shard_of(to)
}

fn copy(call: &mut Call<'_>) -> Planned {
    let (mut replace, mut database, mut words) = (false, None, 3..call.args.len());
    while let Some(at) = words.next() {
        if call.is_rather(at, "replace", "db")? {
            replace = true;
        } else {
            let number = call.integer(words.next().ok_or(SYNTAX)?)?;
            database = Some(u32::try_from(number).map_err(|_| error::BAD_DATABASE)?);
        }
    }
    let here = call.namespace()?.database();
    if let Some(number) = database.filter(|number| *number != here) {
        return copy_away::plan(call, number, replace);
    }
    let (from, to) = (call.key(1)?, call.key(2)?);
    if from == to {
        return Err(Error::new("ERR source and destination objects are the same"));
    }
    if !in_one_shard(call, &from, &to) {
        namespace_policy::check_source_is_session(call.namespace()?, &from, &to)?;
        return Ok(Plan::task(cross_shard::copy(Writer::new(call)?, from, to, replace)));
    }
    call.write(Op::Copy { to, replace }, |reply, results| {
        match results.result()? {
            // Redis replies 0 if the source does not exist.
            Outcome::Refused(Refusal::Missing | Refusal::Gone) => reply.flag(false),
            Outcome::Count(count) => reply.integer(count),
            Outcome::Refused(refusal) => return Err(refusal.into()),
            _ => return command_plan::unexpected(),
        }
        Ok(())
    })
}

fn randomkey(call: &mut Call<'_>) -> Planned {
    let (server, namespace) = (Arc::clone(call.server), call.namespace()?.id);
    Ok(Plan::task(async move {
        let seed = server.backend.random_u64();
        let mut reads = server.of_own_shards(&Query::Random { namespace, seed });
        let count = reads.len().max(1);
        // The key comes from the first shard that has one, so start with a random shard.
        reads.rotate_left(usize::try_from(seed % count as u64).unwrap_or(0));
        let mut found = None;
        for answer in server.backend.read(reads).await {
            if let (Answer::Page { lines, .. }, None) = (answer?, &found) {
                found = lines.into_iter().next().map(|line| line.id);
            }
        }
        replying(move |reply| reply.bulk_or_null(found.as_deref()))
    }))
}

fn dbsize(call: &mut Call<'_>) -> Planned {
    let query = Query::Count { namespace: call.namespace()?.id, filter: Filter::default() };
    let reads = call.server.of_own_shards(&query);
    if reads.is_empty() {
        call.reply.count(0);
        return Ok(Plan::Done);
    }
    Ok(Plan::reads(reads, tell_total))
}

fn flush(call: &mut Call<'_>) -> Planned {
    match call.args.len() {
        1 => {}
        2 if call.args.is(1, "async") || call.args.is(1, "sync") => {}
        _ => return Err(SYNTAX),
    }
    if !super::server::permissions(call)?.flush {
        return Err(error::NO_PERMISSION);
    }
    let namespace = Arc::clone(call.namespace()?);
    Ok(Plan::task(scan::clear(Arc::clone(call.server), namespace)))
}

fn encoding(call: &mut Call<'_>) -> Planned {
    read_or_null(call.key(2)?, Projection::Whole, |reply, view| reply.bulk(encoding_name(view).as_bytes()))
}

/// The encoding that Redis 7.2 would choose.
fn encoding_name(view: &View) -> &'static str {
    const EMBEDDED_BYTES_MAX: usize = 44;
    const LISTPACK_ENTRIES_MAX: u64 = 128;
    const LISTPACK_ENTRY_BYTES_MAX: usize = 64;
    const INTSET_ENTRIES_MAX: u64 = 512;
    const LIST_BYTES_MAX: u64 = 8 << 10;
    let integer = |text: &[u8]| crate::codec::integer(text).is_some();
    let longest = || view.fields.iter().map(|(name, value)| name.len().max(value.len())).max().unwrap_or(0);
    let small = || view.field_count <= LISTPACK_ENTRIES_MAX && longest() <= LISTPACK_ENTRY_BYTES_MAX;
    match view.kind {
        Kind::String => match view.fields.get(b"").unwrap_or_default() {
            value if value.len() <= 20 && integer(value) => "int",
            value if value.len() <= EMBEDDED_BYTES_MAX => "embstr",
            _ => "raw",
        },
        Kind::Set if view.field_count <= INTSET_ENTRIES_MAX && view.fields.iter().all(|(name, _)| integer(name)) => {
            "intset"
        }
        Kind::Hash | Kind::Set | Kind::SortedSet if small() => "listpack",
        Kind::Hash | Kind::Set => "hashtable",
        Kind::SortedSet => "skiplist",
        Kind::List if view.bytes <= LIST_BYTES_MAX => "listpack",
        Kind::List => "quicklist",
    }
}

fn idletime(call: &mut Call<'_>) -> Planned {
    let (backend, now) = (&call.server.backend, call.server.backend.now_ms());
    // Earlier nodes only know when it was last written.
    let knows_reads = backend.written_format() >= LAST_USE_SINCE;
    let projection = if knows_reads { Projection::LastUse } else { Projection::Summary };
    read_or_null(call.key(2)?, projection, move |reply, view| reply.count(now.saturating_sub(view.written) / 1000))
}

fn freq(call: &mut Call<'_>) -> Planned {
    Ok(Plan::view(call.key(2)?, Projection::Summary, |reply, view| match view {
        Some(_) => Err(Error::new(
            "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching \
             between policies at runtime LRU and LFU data will take some time to adjust.",
        )),
        None => {
            reply.null();
            Ok(())
        }
    }))
}

fn refcount(call: &mut Call<'_>) -> Planned {
    read_or_null(call.key(2)?, Projection::Summary, |reply, _| reply.integer(1))
}

const OBJECT_HELP: Help = &[
    ("ENCODING <key>", "Return the encoding that Redis would give the value."),
    ("FREQ <key>", "Is refused: no access frequency is kept."),
    ("IDLETIME <key>", "Return the seconds since the key was last written, or its value read."),
    ("REFCOUNT <key>", "Return 1 for a key that exists."),
];

fn memory_usage(call: &mut Call<'_>) -> Planned {
    match call.args.len() {
        3 => {}
        5 if call.args.is(3, "samples") && call.integer(4)? >= 0 => {}
        _ => return Err(SYNTAX),
    }
    let key = call.key(2)?;
    let id_bytes = key.id().len() as u64;
    read_or_null(key, Projection::Summary, move |reply, view| {
        // An estimate of what a record and its map entries take in memory, in addition to the bytes of its fields.
        const RECORD_BYTES: u64 = 256;
        const FIELD_BYTES: u64 = 32;
        reply.count(RECORD_BYTES + id_bytes + view.bytes + FIELD_BYTES * view.field_count);
    })
}

fn memory_doctor(call: &mut Call<'_>) -> Planned {
    call.reply.verbatim("For Sojourn's memory usage, see the node's metrics and its dashboard.");
    Ok(Plan::Done)
}

const MEMORY_HELP: Help = &[
    ("DOCTOR", "Return where to find memory diagnostics."),
    ("USAGE <key> [SAMPLES <count>]", "Return an estimate of the bytes that the key takes."),
];
