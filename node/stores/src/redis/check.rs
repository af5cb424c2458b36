//! What an operator should know of a Redis before sessions move out of it, or back.

use super::{
    address::Topology,
    connect::{Server, line},
    failure, scan,
};
use crate::Health;
use redis::{Cmd, RedisError, RedisResult, Value};
use std::{cmp::Reverse, collections::BTreeMap};

/// What prefixes end with that have no colon at their end, or more than one colon.
const PREFIX_ENDS: [&str; 6] = [
    "spring:session:",
    "django.contrib.sessions.cached_db",
    "django.contrib.sessions.cache",
    "_cache_:",
    "_cache_",
    "-cache-",
];

/// How many prefixes of other keys are named.
const PREFIXES_NAMED: usize = 4;

/// Looks at a server through a connection of its own, which is thrown away: it may be left in a transaction. Also returns the
/// rights that the user lacks, as `ACL SETUSER` names them.
pub(super) async fn check(
    mut server: Server,
    prefix: &[u8],
    topology: &Topology,
) -> RedisResult<(Health, Vec<String>)> {
    let nodes = match server.info("default").await {
        Ok(nodes) => nodes,
        Err(error) if error.code() == Some("NOPERM") => [Default::default()].into(),
        Err(error) => return Err(error),
    };
    // Services that manage Redis do not show the configuration. That is no fault.
    let save: Option<Vec<String>> = server.ask(redis::cmd("CONFIG").arg("GET").arg("save")).await.ok();
    let saves = save.is_none_or(|save| save.get(1).is_none_or(|times| !times.is_empty()));
    let mut warnings: Vec<String> = nodes.values().flat_map(|info| warnings(info, saves)).collect();
    let mut obstacles: Vec<String> = nodes.values().filter_map(|info| obstacle(info, topology)).collect();
    if server.is_cluster() {
        let cluster: String = server.ask(redis::cmd("CLUSTER").arg("INFO")).await?;
        if line(&cluster, "cluster_state") != "ok" {
            obstacles.push(
                "Some slots of the cluster have no primary, so their sessions cannot be reached: see CLUSTER INFO."
                    .to_owned(),
            );
        }
    }
    // A right that is missing for this is named below.
    let others = scan::sample(&mut server).await.ok().and_then(|sample| other_keys(sample, prefix));
    let refusals = refusals(&mut server, prefix).await?;
    let (rights, rest): (Vec<_>, Vec<_>) = refusals.into_iter().partition(|(_, error)| error.code() == Some("NOPERM"));
    if obstacles.is_empty() {
        let refused =
            |(_, error): &(String, RedisError)| format!("The old store rejects writes: {}.", failure::translate(error));
        obstacles.extend(rest.first().map(refused));
    }
    let mut missing_rights: Vec<_> = rights.iter().map(|(command, error)| right(command, error, prefix)).collect();
    for list in [&mut warnings, &mut obstacles, &mut missing_rights] {
        list.sort();
        list.dedup();
    }
    let version = nodes.values().next().map(|info| version(info)).unwrap_or_default();
    let namespace = nodes.values().find_map(|info| {
        let (world, namespace) = line(info, "sojourn_namespace").split_once('/')?;
        u128::from_str_radix(world, 16).ok().zip(namespace.parse().ok())
    });
    Ok((Health { version, warnings, obstacles, others, namespace }, missing_rights))
}

/// The runs of all servers.
pub(super) async fn server_id(mut server: Server) -> RedisResult<Option<String>> {
    let Some(all) = info_if_allowed(&mut server, "server").await? else { return Ok(None) };
    // Each node of a Sojourn has a run of its own, and none forgets.
    let runs = all.values().filter(|info| line(info, "sojourn_version").is_empty()).map(|info| line(info, "run_id"));
    Ok(Some(runs.collect::<Vec<_>>().join(" ")))
}

async fn info_if_allowed(server: &mut Server, section: &str) -> RedisResult<Option<BTreeMap<String, String>>> {
    match server.info(section).await {
        Err(error) if matches!(error.code(), Some("ERR" | "NOPERM")) => Ok(None),
        told => told.map(Some),
    }
}

/// The runs of all servers, and how often each was emptied.
pub(super) async fn run_id(mut server: Server) -> RedisResult<Option<String>> {
    let (runs, calls) = (server_id(server.clone()).await?, info_if_allowed(&mut server, "commandstats").await?);
    let Some((runs, calls)) = runs.zip(calls) else { return Ok(None) };
    let emptied = calls.values().flat_map(|info| {
        ["cmdstat_flushall", "cmdstat_flushdb", "cmdstat_swapdb"].map(|name| line(info, name).split(',').next())
    });
    Ok(Some(runs.split_terminator(' ').chain(emptied.flatten()).collect::<Vec<_>>().join(" ")))
}

/// About how many keys have another prefix, and the most frequent of those.
fn other_keys((all, sample): (u64, Vec<Vec<u8>>), prefix: &[u8]) -> Option<String> {
    let mut counts: BTreeMap<Option<String>, u64> = BTreeMap::new();
    for key in sample.iter().filter(|key| !key.starts_with(prefix)) {
        *counts.entry(prefix_of(&String::from_utf8_lossy(key))).or_default() += 1;
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let named = counts.iter().take(PREFIXES_NAMED).map(|(prefix, count)| {
        let count = all * count / sample.len() as u64;
        prefix.as_ref().map_or_else(|| format!("{count} without a prefix"), |prefix| format!("{count} with {prefix:?}"))
    });
    (!counts.is_empty()).then(|| format!("about {}", named.collect::<Vec<_>>().join(", ")))
}

/// What a key begins with. Ids are secrets, so a first word that is long enough to be one is not told.
fn prefix_of(key: &str) -> Option<String> {
    let known = PREFIX_ENDS.iter().find_map(|end| Some(key.find(end)? + end.len()));
    let word = || key.match_indices(':').map(|(at, _)| at + 1).find(|end| *end > 1).filter(|end| *end <= 20);
    Some(key[..known.or_else(word)?].to_owned())
}

fn version(info: &str) -> String {
    let products = [("sojourn_version", "Sojourn"), ("valkey_version", "Valkey"), ("redis_version", "Redis")];
    match products.into_iter().find(|(name, _)| !line(info, name).is_empty()) {
        Some((name, product)) => format!("{product} {}", line(info, name)),
        None => "Redis of an unknown version".to_owned(),
    }
}

fn warnings(info: &str, saves: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    let policy = line(info, "maxmemory_policy");
    if !["", "noeviction"].contains(&policy) {
        warnings.push(format!(
            "The old store evicts sessions when its memory is full ({policy}): set maxmemory-policy to noeviction."
        ));
    }
    if line(info, "aof_enabled") == "0" && !saves {
        warnings.push(
            "The old store has persistence disabled, so a restart loses all sessions: set appendonly to yes."
                .to_owned(),
        );
    }
    warnings
}

fn obstacle(info: &str, topology: &Topology) -> Option<String> {
    if line(info, "role") == "slave" {
        return Some(
            "The old store is a replica, which lags and rejects writes: use the primary's address.".to_owned(),
        );
    }
    (line(info, "cluster_enabled") == "1" && *topology != Topology::Cluster).then(|| {
        "The old store is one node of a Redis Cluster and holds only some of the sessions: use redis+cluster://."
            .to_owned()
    })
}

/// Which commands the server would refuse, and why. It says so when they are queued in a transaction; that is discarded, so
/// nothing is done. Where there are no transactions at all, nothing else is tried.
async fn refusals(server: &mut Server, prefix: &[u8]) -> RedisResult<Vec<(String, RedisError)>> {
    let key = [prefix, b"sojourn-check"].concat();
    let with_key = |name: &str, arguments: &[&str]| redis::cmd(name).arg(&key).arg(arguments).take();
    let transaction = |commands: &[Cmd]| {
        let mut pipeline = redis::pipe();
        pipeline.cmd("MULTI");
        for command in commands {
            pipeline.add_command(command.clone());
        }
        pipeline.cmd("DISCARD").ignore_errors().clone()
    };
    let read = with_key("GET", &[]);
    let answers: Vec<Value> = transaction(std::slice::from_ref(&read)).query_async(&mut server.connection).await?;
    if let Some(Value::ServerError(error)) = answers.first() {
        return Ok(vec![("MULTI".to_owned(), error.clone().into())]);
    }
    let commands = [
        read,
        with_key("HGETALL", &[]),
        with_key("PTTL", &[]),
        with_key("EXISTS", &[]),
        with_key("SET", &["{}"]),
        with_key("HSET", &["field", "value"]),
        with_key("DEL", &[]),
        with_key("PEXPIREAT", &["1"]),
        with_key("PERSIST", &[]),
        redis::cmd("SCAN").arg(0).take(),
        redis::cmd("DBSIZE"),
        redis::cmd("INFO"),
    ];
    let answers: Vec<Value> = transaction(&commands).query_async(&mut server.connection).await?;
    let names = commands.iter().map(|command| match command.args_iter().next() {
        Some(redis::Arg::Simple(name)) => String::from_utf8_lossy(name).into_owned(),
        _ => String::new(),
    });
    let refused = names.zip(answers.into_iter().skip(1)).filter_map(|(name, answer)| match answer {
        Value::ServerError(error) => Some((name, error.into())),
        _ => None,
    });
    Ok(refused.collect())
}

/// The right that a refusal asks for: a command, or the keys.
fn right(command: &str, error: &RedisError, prefix: &[u8]) -> String {
    match error.detail() {
        Some(detail) if detail.contains("key") => format!("~{}*", String::from_utf8_lossy(prefix)),
        _ => format!("+{}", command.to_ascii_lowercase()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_are_told_and_ids_are_not() {
        for prefix in
            ["sess:", "PHPREDIS_SESSION:", ":1:", ":1:django.contrib.sessions.cache", "shop-database-shop-cache-"]
        {
            assert_eq!(prefix_of(&format!("{prefix}mNgqpM0hnggFmCuv0CVQGqOo:lock")).as_deref(), Some(prefix));
        }
        assert_eq!(prefix_of("mNgqpM0hnggFmCuv0CVQGqOo:lock"), None);
    }
}
