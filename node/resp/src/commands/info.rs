//! `INFO`, which clients check when they connect and monitoring tools read all the time.
//!
//! Fields have Redis's names if they mean the same here. What has no meaning here is omitted, unless tools need the line: then it
//! has the value of a Redis that does not use the feature. Counters are the node's own; keys are those of the whole region.

mod keyspace;

use crate::{
    call::Call,
    command_plan::{Plan, Planned, replying},
    command_stats::{CommandFigures, quantile_us},
    command_table::{SERVER, Spec, flag::*},
    counter::Counter,
    server::Server,
};
use sojourn_cluster::backend::Topology;
use sojourn_gateway::metrics::process;
use sojourn_storage::env::machine_memory_bytes;
use std::{
    fmt::{Display, Write},
    sync::{LazyLock, atomic::Ordering::Relaxed},
    time::Duration,
};

/// The version of Redis whose behaviour is implemented. With earlier ones redis-py keeps no copies of what it reads.
pub const REDIS_VERSION: &str = "7.4.0";

pub const COMMANDS: &[Spec] = &[SERVER.command("info", -1, info).flags(LOADING | STALE).docs(
    "1.0.0",
    "[section [section ...]]",
    "Returns information and statistics about the node and its region.",
)];

/// Writes the lines of one section.
type Section = fn(&Server, &Topology, &mut String);

/// The sections: title, whether it is shown by default, and the function that writes it. The keyspace section needs a
/// read and always comes last.
const SECTIONS: [(&str, bool, Section); 12] = [
    ("Server", true, server),
    ("Clients", true, clients),
    ("Memory", true, memory),
    ("Persistence", true, persistence),
    ("Stats", true, stats),
    ("Replication", true, replication),
    ("CPU", true, cpu),
    ("Modules", true, |_, _, _| ()),
    ("Commandstats", false, command_stats),
    ("Errorstats", true, error_stats),
    ("Latencystats", false, latency_stats),
    ("Cluster", true, cluster),
];

const KEYSPACE: &str = "Keyspace";

/// How long to wait for the keyspace's numbers. Without an answer by then, that section is empty.
const KEYSPACE_TIMEOUT: Duration = Duration::from_millis(300);

fn info(call: &mut Call<'_>) -> Planned {
    let asked = call.args.from(1);
    let is_asked = |word: &str| asked.iter().any(|other| other.eq_ignore_ascii_case(word.as_bytes()));
    let all = is_asked("all") || is_asked("everything");
    let default = asked.is_empty() || is_asked("default");
    let wanted = |title: &str, by_default: bool| all || default && by_default || is_asked(title);
    let topology = call.server.topology();
    let mut text = String::new();
    for (title, _, write) in SECTIONS.into_iter().filter(|(title, by_default, _)| wanted(title, *by_default)) {
        begin(&mut text, title);
        write(call.server, &topology, &mut text);
        // By this a migration knows that its old store is the very namespace that moves.
        if let ("Server", Ok(namespace)) = (title, call.namespace()) {
            line(&mut text, "sojourn_namespace", format_args!("{:032x}/{}", topology.region.world, namespace.id.0));
        }
    }
    if !wanted(KEYSPACE, true) {
        call.reply.verbatim(&text);
        return Ok(Plan::Done);
    }
    begin(&mut text, KEYSPACE);
    let (databases, reads) = keyspace::reads(call, &topology);
    let (read, now) = (call.server.backend.read(reads), call.server.backend.now_ms());
    Ok(Plan::task(async move {
        // Clients send `INFO` when they connect, so a shard without a leader must not delay the reply.
        if let Ok(answers) = tokio::time::timeout(KEYSPACE_TIMEOUT, read).await {
            keyspace::tell(&mut text, &databases, &answers, now);
        }
        replying(move |reply| reply.verbatim(&text))
    }))
}

fn begin(text: &mut String, title: &str) {
    if !text.is_empty() {
        text.push_str("\r\n");
    }
    // Writing to a string cannot fail, here and below.
    let _ = write!(text, "# {title}\r\n");
}

fn line(text: &mut String, name: &str, value: impl Display) {
    let _ = write!(text, "{name}:{value}\r\n");
}

fn server(server: &Server, topology: &Topology, text: &mut String) {
    let uptime = server.stats.uptime().as_secs();
    line(text, "redis_version", REDIS_VERSION);
    line(text, "redis_mode", if server.options.cluster { "cluster" } else { "standalone" });
    line(text, "sojourn_version", env!("CARGO_PKG_VERSION"));
    line(text, "sojourn_region", &topology.region.name);
    line(text, "sojourn_node", topology.region.members.get(&topology.this_node).map_or("", |member| &member.name));
    line(text, "os", format_args!("{} {}", std::env::consts::OS, std::env::consts::ARCH));
    line(text, "arch_bits", usize::BITS);
    line(text, "process_id", std::process::id());
    line(text, "run_id", super::cluster::name_of(topology, topology.this_node));
    line(text, "tcp_port", server.address.port());
    line(text, "server_time_usec", server.backend.now_ms() * 1000);
    line(text, "uptime_in_seconds", uptime);
    line(text, "uptime_in_days", uptime / (24 * 60 * 60));
    line(text, "hz", 10);
}

fn clients(server: &Server, _: &Topology, text: &mut String) {
    line(text, "connected_clients", server.clients.count());
    line(text, "maxclients", server.options.clients_max);
    line(text, "blocked_clients", 0);
    line(text, "tracking_clients", server.hub.tracking.counts().0);
}

fn memory(server: &Server, _: &Topology, text: &mut String) {
    static MACHINE_BYTES: LazyLock<u64> = LazyLock::new(machine_memory_bytes);
    let bytes = (server.options.memory_bytes)();
    let peak = process::memory_peak_bytes().max(bytes);
    for (name, bytes) in [
        ("used_memory", bytes),
        ("used_memory_rss", bytes),
        ("used_memory_peak", peak),
        ("total_system_memory", *MACHINE_BYTES),
        ("maxmemory", 0),
    ] {
        line(text, name, bytes);
        let _ = write!(text, "{name}_human:{}\r\n", human(bytes));
    }
    line(text, "used_memory_peak_perc", format_args!("{:.2}%", bytes as f64 * 100.0 / peak.max(1) as f64));
    line(text, "maxmemory_policy", "noeviction");
    line(text, "mem_fragmentation_ratio", "1.00");
}

/// Formats a size like Redis's `_human` fields.
fn human(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "K", "M", "G", "T"];
    let unit = (bytes.max(1).ilog2() / 10).min(UNITS.len() as u32 - 1);
    match unit {
        0 => format!("{bytes}B"),
        unit => format!("{:.2}{}", bytes as f64 / 1024_f64.powi(unit as i32), UNITS[unit as usize]),
    }
}

/// Whatever was acknowledged is on disk, as with an append-only file that is synced always. There are no other files: a Redis
/// that saves none tells the time of its start.
fn persistence(server: &Server, topology: &Topology, text: &mut String) {
    let started_ms = server.backend.now_ms().saturating_sub(server.stats.uptime().as_millis() as u64);
    line(text, "loading", u8::from(topology.region.world == 0));
    line(text, "async_loading", 0);
    line(text, "rdb_changes_since_last_save", 0);
    line(text, "rdb_bgsave_in_progress", 0);
    line(text, "rdb_last_save_time", started_ms / 1000);
    line(text, "rdb_last_bgsave_status", "ok");
    line(text, "aof_enabled", 1);
    line(text, "aof_rewrite_in_progress", 0);
    line(text, "aof_last_write_status", "ok");
}

fn stats(server: &Server, _: &Topology, text: &mut String) {
    let (stats, [commands_per_s, in_per_s, out_per_s]) = (&server.stats, server.stats.rates());
    let expired = server.backend.expired_sessions().saturating_sub(stats.expired_at_reset.load(Relaxed));
    let (channels, patterns) = server.hub.counts();
    line(text, "total_connections_received", stats.connections.since_reset());
    line(text, "total_commands_processed", stats.commands.since_reset());
    line(text, "instantaneous_ops_per_sec", commands_per_s as u64);
    line(text, "total_net_input_bytes", stats.bytes_in.since_reset());
    line(text, "total_net_output_bytes", stats.bytes_out.since_reset());
    line(text, "instantaneous_input_kbps", format_args!("{:.2}", in_per_s / 1024.0));
    line(text, "instantaneous_output_kbps", format_args!("{:.2}", out_per_s / 1024.0));
    line(text, "rejected_connections", stats.rejected.since_reset());
    line(text, "expired_keys", expired);
    line(text, "evicted_keys", 0);
    line(text, "keyspace_hits", stats.hits.since_reset());
    line(text, "keyspace_misses", stats.misses.since_reset());
    line(text, "pubsub_channels", channels);
    line(text, "pubsub_patterns", patterns);
    line(text, "latest_fork_usec", 0);
    line(text, "tracking_total_keys", server.hub.tracking.counts().1);
    line(text, "total_error_replies", stats.errors().values().sum::<u64>());
    line(text, "sojourn_size_warnings", stats.size_warnings.total());
    line(text, "sojourn_size_errors", stats.size_errors.total());
    line(text, "sojourn_size_refusals", stats.size_refusals.total());
    line(text, "sojourn_cut_unread", stats.cut_unread.total());
}

/// Every node accepts writes, so every node presents itself as a primary with the other nodes as its replicas.
fn replication(_: &Server, topology: &Topology, text: &mut String) {
    let others = super::replication::others(topology);
    line(text, "role", "master");
    line(text, "connected_slaves", others.len());
    for (number, member) in others.iter().enumerate() {
        let (host, port) = super::cluster::place(&member.addresses.resp);
        let _ = write!(text, "slave{number}:ip={host},port={port},state=online,offset=0,lag=0\r\n");
    }
    line(text, "master_failover_state", "no-failover");
    line(text, "master_replid", super::cluster::name_of(topology, topology.this_node));
    line(text, "master_repl_offset", topology.shards.values().filter_map(|place| place.applied).sum::<u64>());
}

fn cpu(_: &Server, _: &Topology, text: &mut String) {
    let [system, user] = process::cpu_seconds();
    for (name, seconds) in [
        ("used_cpu_sys", system),
        ("used_cpu_user", user),
        // A node starts no other processes.
        ("used_cpu_sys_children", 0.0),
        ("used_cpu_user_children", 0.0),
    ] {
        line(text, name, format_args!("{seconds:.6}"));
    }
}

fn command_stats(server: &Server, _: &Topology, text: &mut String) {
    for CommandFigures { name, calls, failed, rejected, time_us, .. } in server.stats.per_command.figures() {
        let [calls, failed, rejected, time_us] = [calls, failed, rejected, time_us].map(Counter::since_reset);
        let each_us = time_us as f64 / calls.max(1) as f64;
        let _ = write!(
            text,
            "cmdstat_{name}:calls={calls},usec={time_us},usec_per_call={each_us:.2},rejected_calls={rejected},\
             failed_calls={failed}\r\n"
        );
    }
}

fn latency_stats(server: &Server, _: &Topology, text: &mut String) {
    for figures in server.stats.per_command.figures() {
        let (name, histogram) = (figures.name, figures.histogram());
        if let [Some(half), Some(most), Some(all)] = [0.5, 0.99, 0.999].map(|share| quantile_us(&histogram, share)) {
            let _ = write!(text, "latency_percentiles_usec_{name}:p50={half:.3},p99={most:.3},p99.9={all:.3}\r\n");
        }
    }
}

fn error_stats(server: &Server, _: &Topology, text: &mut String) {
    for (code, count) in server.stats.errors() {
        let _ = write!(text, "errorstat_{code}:count={count}\r\n");
    }
}

fn cluster(server: &Server, _: &Topology, text: &mut String) {
    line(text, "cluster_enabled", u8::from(server.options.cluster));
}

#[cfg(test)]
mod tests {
    use super::human;

    #[test]
    fn bytes_are_shown_as_redis_does() {
        for (bytes, text) in [(0, "0B"), (1_023, "1023B"), (1_536, "1.50K"), (25_276_514_304, "23.54G")] {
            assert_eq!(human(bytes), text);
        }
    }
}
