//! Iterates over a namespace (`SCAN`, `KEYS`, `FLUSHDB`), and over the fields of one session.
//!
//! Sessions are returned in the order of slots, whichever shards have them. A cursor is a position in that order, so
//! it means the same on every node, before and after slots move between shards.

use super::reading::read_fields;
use crate::{
    call::Call,
    command_plan::{Finish, Plan, Planned, replying},
    command_table::{GENERIC, HASHES, NO_KEYS, SETS, SORTED_SETS, Spec, flag::*},
    error::{self, Error, SYNTAX},
    reply::{REPLY_BYTES_MAX, Reply, double_text},
    server::Server,
    session::SelectedNamespace,
};
use sojourn_cluster::backend::asking;
use sojourn_core::{
    Kind, NamespaceId, Projection,
    admission::TURN_COST_MAX,
    glob,
    query::{self, Cursor, Filter, Line},
    state::decode_score,
};
use std::sync::Arc;

pub const COMMANDS: &[Spec] = &[
    GENERIC.command("scan", -2, scan).flags(READONLY).keys(NO_KEYS).docs(
        "2.8.0",
        "cursor [MATCH pattern] [COUNT count] [TYPE type]",
        "Returns a batch of keys and the cursor for the next one.",
    ),
    GENERIC.command("keys", 2, keys).flags(READONLY).keys(NO_KEYS).docs(
        "1.0.0",
        "pattern",
        "Returns all keys that match.",
    ),
    HASHES.command("hscan", -3, |call| scan_fields(call, Kind::Hash)).flags(READONLY).docs(
        "2.8.0",
        "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
        "Returns the fields of a hash that match.",
    ),
    SETS.command("sscan", -3, |call| scan_fields(call, Kind::Set)).flags(READONLY).docs(
        "2.8.0",
        "key cursor [MATCH pattern] [COUNT count]",
        "Returns the members of a set that match.",
    ),
    SORTED_SETS.command("zscan", -3, |call| scan_fields(call, Kind::SortedSet)).flags(READONLY).docs(
        "2.8.0",
        "key cursor [MATCH pattern] [COUNT count]",
        "Returns the members of a sorted set that match.",
    ),
];

/// The most sessions that one read returns.
const PAGE_COUNT_MAX: u64 = 1_000;

/// The most reads for one `SCAN`. After that it replies with what it has, instead of visiting many empty shards or
/// looking at all of a large namespace for what is not there.
const READS_MAX: usize = 64;

/// The options of the scan commands.
struct Options {
    cursor: u64,
    pattern: Option<Box<[u8]>>,
    count: u64,
    /// The requested type: `Some(None)` is an unknown type, which nothing matches.
    kind: Option<Option<Kind>>,
    /// Whether the fields of a hash come without their values.
    no_values: bool,
}

fn options(call: &Call<'_>, at: usize, typed: bool) -> Result<Options, Error> {
    let bad_cursor = Error::new("ERR invalid cursor");
    let cursor = std::str::from_utf8(call.args.at(at)).ok().and_then(|text| text.parse().ok()).ok_or(bad_cursor)?;
    let mut options = Options { cursor, pattern: None, count: 10, kind: None, no_values: false };
    let mut words = at + 1..call.args.len();
    while let Some(at) = words.next() {
        if call.args.is(at, "novalues") {
            if call.spec.name != "hscan" {
                return Err(Error::new("ERR NOVALUES option can only be used in HSCAN"));
            }
            options.no_values = true;
            continue;
        }
        let value = call.args.at(words.next().ok_or(SYNTAX)?);
        if call.args.is(at, "count") {
            options.count = match call.integer(at + 1)? {
                count if count < 1 => return Err(SYNTAX),
                count => count.unsigned_abs(),
            };
        } else if call.args.is(at, "match") {
            options.pattern = (value != b"*").then(|| value.into());
        } else if call.args.is(at, "type") && typed {
            options.kind = Some(kind_of(value));
        } else {
            return Err(SYNTAX);
        }
    }
    Ok(options)
}

fn kind_of(name: &[u8]) -> Option<Kind> {
    let kinds = [Kind::String, Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List];
    kinds.into_iter().find(|kind| name.eq_ignore_ascii_case(super::keys::kind_name(*kind).as_bytes()))
}

fn scan(call: &mut Call<'_>) -> Planned {
    let Options { cursor, pattern, count, kind, no_values: _ } = options(call, 1, true)?;
    let (server, namespace) = (Arc::clone(call.server), call.namespace()?.id);
    let from = match cursor {
        0 => Some(Cursor::default()),
        number => Cursor::from_number(number),
    };
    let filter = Filter { kind: kind.flatten(), pattern, ..Filter::default() };
    Ok(Plan::task(async move {
        let (lines, next) = match from.filter(|_| kind != Some(None)) {
            Some(from) => page(&server, namespace, &filter, from, count).await?,
            None => (Vec::new(), None),
        };
        replying(move |reply| {
            reply.array(2);
            reply.bulk(next.map_or(0, Cursor::to_number).to_string().as_bytes());
            reply.bulks(lines.iter().map(|line| &line.id));
        })
    }))
}

/// Returns up to about `count` sessions at or after `from`, and where to continue. They may come from several shards.
async fn page(
    server: &Server,
    namespace: NamespaceId,
    filter: &Filter,
    from: Cursor,
    count: u64,
) -> Result<(Vec<Line>, Option<Cursor>), Error> {
    let mut lines: Vec<Line> = Vec::new();
    let (mut next, mut examined) = (Some(from), 0);
    for _ in 0..READS_MAX {
        let Some(from) = next else { break };
        let left = count.saturating_sub(lines.len() as u64).min(PAGE_COUNT_MAX);
        if left == 0 {
            break;
        }
        let topology = server.topology();
        let (shard, last) = topology.slots().run_of(from.slot);
        let after = asking::after_run(last);
        // A scan that has begun here goes on to the end of the range, although another node may lead the shard by now.
        if !server.speaks_for(&topology, shard) && from == (Cursor { slot: from.slot, ..Cursor::default() }) {
            next = after;
            continue;
        }
        let _step = server.backend.admission().scheduler.pace_serially(namespace, TURN_COST_MAX).await;
        let scanned = asking::scan_run(&*server.backend, (shard, last), (namespace, filter.clone()), from, left);
        let Some((found, onward)) = scanned.await? else { continue };
        let is_short = (found.len() as u64) < left;
        lines.extend(found);
        next = onward;
        // The shard has looked at many sessions that do not match. As in Redis, `COUNT` bounds that work, so a page may be empty.
        if next != after && is_short {
            examined += query::PAGE_COUNT_MAX;
            if !lines.is_empty() || examined >= count {
                break;
            }
        }
    }
    Ok((lines, next))
}

fn keys(call: &mut Call<'_>) -> Planned {
    let (server, namespace) = (Arc::clone(call.server), call.namespace()?.id);
    let pattern = Some(call.args.at(1)).filter(|pattern| *pattern != b"*").map(Into::into);
    let filter = Filter { pattern, ..Filter::default() };
    Ok(Plan::task(async move {
        let (mut found, mut permit) = (Reply::default(), None);
        let (mut next, mut count) = (Some(Cursor::default()), 0);
        while let Some(from) = next {
            server.buffers.grow(found.len(), &mut permit).await;
            let (lines, after) = page(&server, namespace, &filter, from, PAGE_COUNT_MAX).await?;
            count += lines.len();
            lines.iter().for_each(|line| found.bulk(&line.id));
            if found.len() > REPLY_BYTES_MAX {
                return Err(error::REPLY_TOO_LONG);
            }
            next = after;
        }
        replying(move |reply| {
            reply.array(count);
            reply.append(found.as_bytes());
        })
    }))
}

/// Destroys all sessions of a namespace, in all regions.
pub async fn clear(server: Arc<Server>, namespace: Arc<SelectedNamespace>) -> Result<Finish, Error> {
    let cleared = sojourn_cluster::api::clear::clear(&*server.backend, namespace.id, namespace.rules).await;
    // Also after a failure: some sessions may be gone.
    server.hub.tracking.drop_everything();
    cleared?;
    replying(Reply::ok)
}

/// Replies with all matching fields at once, whatever the cursor and count: a session has at most about a megabyte of
/// them.
fn scan_fields(call: &Call<'_>, kind: Kind) -> Planned {
    let Options { pattern, no_values, .. } = options(call, 2, false)?;
    let with_values = kind != Kind::Set && !no_values;
    read_fields(call, kind, Projection::Whole, move |reply, fields| {
        let matches = |name: &[u8]| pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, name));
        let found = || fields.iter().filter(|(name, _)| matches(name));
        reply.array(2);
        reply.bulk(b"0");
        reply.array(found().count() * (1 + usize::from(with_values)));
        for (name, value) in found() {
            match kind {
                Kind::SortedSet => reply.named(name).bulk(double_text(decode_score(value)).as_bytes()),
                _ if with_values => reply.named(name).bulk(value),
                _ => reply.bulk(name),
            }
        }
    })
}
