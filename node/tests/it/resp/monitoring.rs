//! What tools for Redis read: `INFO`, `LATENCY`, `SLOWLOG`, what Sentinels tell; and a real exporter that reads it for Prometheus.

use crate::wire::{Client, bulk, parts, shown};
use sojourn_test_kit::{
    Launch, cluster::in_process::Region, eventually, http_get, required, servers::Server, until_seen,
};
use std::collections::BTreeMap;

/// What Sentinels tell of a primary. Clients such as redis-py read it.
const SENTINEL_FIELDS: [&str; 20] = [
    "name",
    "ip",
    "port",
    "runid",
    "flags",
    "link-pending-commands",
    "link-refcount",
    "last-ping-sent",
    "last-ok-ping-reply",
    "last-ping-reply",
    "down-after-milliseconds",
    "info-refresh",
    "role-reported",
    "role-reported-time",
    "config-epoch",
    "num-slaves",
    "num-other-sentinels",
    "quorum",
    "failover-timeout",
    "parallel-syncs",
];

/// The series that the dashboard of `redis_exporter` draws.
const SERIES: [&str; 15] = [
    "uptime_in_seconds",
    "connected_clients",
    "blocked_clients",
    "memory_used_bytes",
    "memory_max_bytes",
    "commands_total{cmd=\"set\"}",
    "commands_duration_seconds_total{cmd=\"set\"}",
    "keyspace_hits_total",
    "keyspace_misses_total",
    "net_input_bytes_total",
    "net_output_bytes_total",
    "db_keys{db=\"db0\"}",
    "db_keys_expiring{db=\"db0\"}",
    "expired_keys_total",
    "evicted_keys_total",
];

#[tokio::test(flavor = "multi_thread")]
async fn tools_for_redis_find_what_they_read() {
    let names = || ["mymaster", "sessions"].map(str::to_owned).to_vec();
    let region = Region::start_with(|config| config.resp_primaries = names()).await;
    let mut client = Client::connect(region.resp(0)).await;
    calls_are_counted(&mut client).await;
    keys_that_expire_are_told_apart(&region, &mut client).await;
    all_numbers_are_there(&mut client).await;
    what_took_long_is_remembered(&mut client).await;
    a_key_is_idle_until_its_value_is_used(&mut client).await;
    primaries_are_found_by_their_names(&mut client).await;
    an_exporter_fills_its_dashboard(&region);
    region.stop().await;
}

async fn info(client: &mut Client, section: &str) -> BTreeMap<String, String> {
    let reply = client.call(&[b"INFO", section.as_bytes()]).await;
    let text = String::from_utf8(bulk(&reply).to_vec()).expect("text");
    let lines = text.split("\r\n").filter_map(|line| line.split_once(':'));
    lines.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// A number in a line such as `calls=1,usec=2`.
fn number(line: &str, name: &str) -> f64 {
    let value = line.split(',').find_map(|part| part.strip_prefix(name)?.strip_prefix('='));
    value.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("{name} in {line}"))
}

async fn calls_are_counted(client: &mut Client) {
    client.expect("SET before v", "+OK").await;
    client.expect("CONFIG RESETSTAT", "+OK").await;
    client.expect("SET text v", "+OK").await;
    client.expect("GET text", r"$1\r\nv").await;
    client.expect("GET nothing", "$-1").await;
    let stats = info(client, "stats").await;
    assert_eq!((stats["keyspace_hits"].as_str(), stats["keyspace_misses"].as_str()), ("1", "1"));
    client.transact(&["SET text w", "GET text"], r"*2\r\n+OK\r\n$1\r\nw").await;
    client.expect_start("HGET text f", "-WRONGTYPE").await;
    client.expect_start("INCR too many", "-ERR wrong number").await;

    let stats = info(client, "commandstats").await;
    for (command, calls, rejected, failed) in
        [("set", 2_i32, 0, 0), ("get", 3, 0, 0), ("hget", 1, 0, 1), ("incr", 0, 1, 0), ("exec", 1, 0, 0)]
    {
        let line = &stats[&format!("cmdstat_{command}")];
        let counts = ["calls", "rejected_calls", "failed_calls"].map(|name| number(line, name));
        assert_eq!(counts, [calls, rejected, failed].map(f64::from), "{command}: {line}");
        assert_eq!(number(line, "usec") > 0.0, calls > 0, "{command}: {line}");
    }
    let line = &info(client, "latencystats").await["latency_percentiles_usec_set"];
    assert!(number(line, "p50") > 0.0 && number(line, "p50") <= number(line, "p99.9"), "{line}");
    let histogram = client.ask("LATENCY HISTOGRAM set get").await;
    assert!(histogram.contains(r"$3\r\nset") && histogram.contains(r"$5\r\ncalls\r\n:2"), "{histogram}");
}

async fn keys_that_expire_are_told_apart(region: &Region, client: &mut Client) {
    client.expect("FLUSHALL", "+OK").await;
    client.expect("MSET a 1 b 1 c 1", "+OK").await;
    client.expect("SET d 1 EX 100", "+OK").await;
    client.expect("EXPIRE c 200", ":1").await;
    // Every node tells of the whole region.
    let mut other = Client::connect(region.resp(1)).await;
    // Without those of shards whose leaders do not answer.
    eventually("all keys are counted", async || {
        let keyspace = info(&mut other, "keyspace").await;
        let Some(line) = keyspace.get("db0") else { return false };
        let is_right = (number(line, "keys"), number(line, "expires")) == (4.0, 2.0);
        is_right && (100_000.0..=150_000.0).contains(&number(line, "avg_ttl"))
    })
    .await;
    client.expect("SET brief v PX 1", "+OK").await;
    eventually("an expired key is counted", async || info(client, "stats").await["expired_keys"] != "0").await;
}

async fn all_numbers_are_there(client: &mut Client) {
    let all = info(client, "all").await;
    for name in "uptime_in_seconds connected_clients blocked_clients used_memory used_memory_rss used_memory_peak \
                 total_system_memory maxmemory loading rdb_last_save_time rdb_changes_since_last_save aof_enabled \
                 total_connections_received total_commands_processed instantaneous_ops_per_sec instantaneous_input_kbps \
                 total_net_input_bytes total_net_output_bytes rejected_connections expired_keys evicted_keys pubsub_channels \
                 pubsub_patterns latest_fork_usec connected_slaves master_repl_offset used_cpu_sys used_cpu_user \
                 used_cpu_sys_children used_cpu_user_children cluster_enabled"
        .split_whitespace()
    {
        assert!(all.get(name).is_some_and(|value| value.parse::<f64>().is_ok()), "{name}: {:?}", all.get(name));
    }
}

async fn what_took_long_is_remembered(client: &mut Client) {
    client.expect("CONFIG SET slowlog-log-slower-than 0 latency-monitor-threshold 1", "+OK").await;
    client.expect("SLOWLOG RESET", "+OK").await;
    client.expect("SET slow v", "+OK").await;
    let log = client.call(&[b"SLOWLOG", b"GET", b"1"]).await;
    let entry = parts(parts(&log)[0]);
    let words: Vec<String> = parts(entry[3]).into_iter().map(|word| shown(bulk(word))).collect();
    assert!(entry.len() == 6 && words[0] == "set" && words[1].starts_with('#'), "{}", shown(&log));
    client.expect("CONFIG SET slowlog-log-slower-than -1", "+OK").await;
    client.expect("SLOWLOG RESET", "+OK").await;
    client.expect("SLOWLOG LEN", ":0").await;

    eventually("a script takes a millisecond", async || {
        client.ask("EVAL \"for i=1,1000000 do end\" 0").await;
        client.ask("LATENCY HISTORY command").await != "*0"
    })
    .await;
    let latest = client.ask("LATENCY LATEST").await;
    assert!(latest.contains(r"*4\r\n$7\r\ncommand\r\n:"), "{latest}");
    assert!(client.ask("LATENCY DOCTOR").await.contains("command: spikes in"));
    client.expect("CONFIG SET latency-monitor-threshold 0", "+OK").await;
    client.expect("LATENCY RESET command", ":1").await;
    client.expect("LATENCY HISTORY command", "*0").await;
}

async fn a_key_is_idle_until_its_value_is_used(client: &mut Client) {
    async fn idle_s(client: &mut Client, key: &str) -> u64 {
        client.ask(&format!("OBJECT IDLETIME {key}")).await[1..].parse().expect("seconds")
    }
    client.expect("MSET {idle}1 v {idle}2 v", "+OK").await;
    eventually("nobody uses them for a while", async || {
        client.ask("TTL {idle}1").await;
        client.ask("TYPE {idle}2").await;
        idle_s(client, "{idle}1").await >= 2 && idle_s(client, "{idle}2").await >= 2
    })
    .await;
    for (key, command) in [("{idle}1", "GET {idle}1"), ("{idle}2", "TOUCH {idle}2")] {
        eventually(command, async || {
            client.ask(command).await;
            idle_s(client, key).await < 2
        })
        .await;
    }
}

async fn primaries_are_found_by_their_names(client: &mut Client) {
    let masters = client.call(&[b"SENTINEL", b"MASTERS"]).await;
    let fields: Vec<&[u8]> = parts(parts(&masters)[1]).into_iter().map(bulk).collect();
    let fields: BTreeMap<&[u8], &[u8]> = fields.chunks(2).map(|pair| (pair[0], pair[1])).collect();
    let missing: Vec<&str> = SENTINEL_FIELDS.into_iter().filter(|name| !fields.contains_key(name.as_bytes())).collect();
    assert!(missing.is_empty(), "{missing:?}");
    assert_eq!((fields[&b"name"[..]], fields[&b"num-other-sentinels"[..]]), (&b"sessions"[..], &b"2"[..]));
    client.expect_start("SENTINEL GET-MASTER-ADDR-BY-NAME whatever", "*2").await;
}

fn an_exporter_fills_its_dashboard(region: &Region) {
    let Some(program) = required("prometheus-redis-exporter") else { return };
    let exporter = Server::start(|address, directory| {
        let (node, own) = (format!("redis://{}", region.resp(0)), address.to_string());
        Ok(Launch::new("exporter", program, directory).arguments(["-redis.addr", &node, "-web.listen-address", &own]))
    });
    let exporter = exporter.expect("it starts");
    let text = until_seen("the exporter answers, and was answered", || {
        let text = http_get(exporter.address, "/metrics").unwrap_or_default().1;
        if text.contains("\nredis_up 1\n") { Ok(text) } else { Err(text) }
    });
    let series = text.lines().filter_map(|line| line.strip_prefix("redis_")?.rsplit_once(' '));
    let values: BTreeMap<&str, f64> = series.filter_map(|(name, value)| Some((name, value.parse().ok()?))).collect();
    let lacking: Vec<&str> = SERIES.into_iter().filter(|name| !values.contains_key(name)).collect();
    assert!(lacking.is_empty(), "{lacking:?} in\n{text}");
    for name in ["memory_used_bytes", "db_keys{db=\"db0\"}", "expired_keys_total", SERIES[5], SERIES[6]] {
        assert!(values[name] > 0.0, "{name}");
    }
    assert_eq!((values["up"], values["exporter_last_scrape_error{err=\"\"}"]), (1.0, 0.0));
}
