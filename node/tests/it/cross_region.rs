//! Pipelines, transactions, scripts and logouts on keys of several regions. No command under test is retried.

use sojourn_test_kit::{
    cluster::{Cluster, eu, na},
    until,
};
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread::{scope, sleep},
    time::Duration,
};

const NA: u16 = na(0);
const EU: u16 = eu(0);
const APAC: u16 = 200 + NA;

const LIMITER: &str = r#"EVAL "local n = redis.call('incr', KEYS[1]) redis.call('expire', KEYS[1], 600) return n" 1"#;

/// Three regions that no test fails over. Database 1 has `ack = geo`, and database 2 has compression and `logout_ack = local`.
fn start() -> Cluster {
    let cluster =
        crate::spec("na,eu,apac", 1).delays(&[("na", "eu", 60), ("na", "apac", 60), ("eu", "apac", 60)]).dev();
    cluster.done(&["region", "policy", "--lease", "5m"]);
    cluster.done(&["namespace", "create", "geo", "--db", "1", "--ack", "geo"]);
    cluster.done(&["namespace", "create", "packed", "--db", "2", "--compress", "true", "--logout-ack", "local"]);
    for port in [NA, EU, APAC] {
        until("the region has all settings", || {
            let metrics = cluster.metrics(port + 1);
            let mut leases = metrics.lines().filter(|line| line.starts_with("sojourn_lease_remaining_seconds"));
            leases.any(|line| line.rsplit(' ').next().and_then(|left| left.parse::<f64>().ok()) > Some(200.0))
                && cluster.run_at(port + 1, &["namespace", "list"]).out.contains("packed")
        });
        assert_eq!(cluster.served_at(port, &format!("SET ready:{port} 1 NX")), "+OK");
    }
    cluster
}

/// The first `count` lines of the replies to commands that are separated by semicolons, without the lengths of values.
fn replies(cluster: &Cluster, port: u16, commands: &str, count: usize) -> Vec<String> {
    let lines = cluster.send(port, &format!("{}\r\n", commands.replace("; ", "\r\n")));
    lines.filter(|line| !line.starts_with('$') || line == "$-1").take(count).collect()
}

#[track_caller]
fn expect(cluster: &Cluster, port: u16, commands: &str, expected: &str) {
    assert_eq!(replies(cluster, port, commands, expected.split(' ').count()).join(" "), expected, "{commands}");
}

/// Waits for a replica without taking a read lease.
fn until_replicated(cluster: &Cluster, port: u16, key: &str) {
    until("it is replicated", || cluster.redis_at(port, &format!("KEYS {key}")) == "*1");
}

#[test]
fn commands_on_keys_of_several_regions_behave_as_on_one_redis() {
    let cluster = &start();
    let cases = [
        a_rename_is_not_overtaken,
        an_unlock_follows_the_write,
        transactions_are_seen_whole,
        rival_transactions_agree_on_a_region,
        earlier_writes_of_a_pipeline_hold_no_key_in_place,
        a_busy_limiter_counts_every_region,
        remote_scripts_reply_as_local_ones,
        an_extension_does_not_stretch_a_later_ttl,
        other_regions_hear_of_a_rename,
    ];
    scope(|scope| drop(cases.map(|case| scope.spawn(move || case(cluster)))));
}

fn a_rename_is_not_overtaken(cluster: &Cluster) {
    expect(cluster, NA, "SET {r}a old", "+OK");
    until_replicated(cluster, EU, "{r}a");
    expect(cluster, APAC, "SET {r}b other", "+OK");
    expect(cluster, EU, "RENAME {r}a {r}b; SET {r}a new; MGET {r}a {r}b", "+OK +OK *2 new old");
}

fn an_unlock_follows_the_write(cluster: &Cluster) {
    for number in 0..4 {
        expect(cluster, NA, &format!("SET data:{number} old"), "+OK");
        expect(cluster, EU, &format!("SET lock:{number} first NX EX 30; GET data:{number}"), "+OK old");
        let _unread = cluster.send(EU, &format!("SET data:{number} new\r\nDEL lock:{number}\r\n"));
        while cluster.redis_at(EU, &format!("SET lock:{number} second NX EX 30")) == "$-1" {}
        expect(cluster, EU, &format!("GET data:{number}"), "new");
    }
    expect(cluster, EU, "SADD holders me; EXPIRE holders 60; GET data:0", ":1 :1 new");
    let _unread = cluster.send(EU, "SET data:0 last\r\nSREM holders me\r\n");
    while cluster.redis_at(EU, "EXISTS holders") == ":1" {}
    expect(cluster, EU, "GET data:0", "last");
}

fn transactions_are_seen_whole(cluster: &Cluster) {
    for tag in 0..4 {
        let (a, b) = (format!("{{t{tag}}}a"), format!("{{t{tag}}}b"));
        expect(cluster, NA, &format!("MSET {a} old {b} old"), "+OK");
        until_replicated(cluster, EU, &b);
        expect(cluster, EU, &format!("GET {b}"), "old");
        let _unread = cluster.send(NA, &format!("MULTI\r\nSET {a} new\r\nSET {b} new\r\nEXEC\r\n"));
        if tag % 2 == 0 {
            let values = replies(cluster, EU, &format!("MGET {a} {b}"), 3);
            assert_eq!(values[1], values[2]);
        } else {
            while cluster.redis_at(NA, &format!("GET {a}")) == "old" {}
            expect(cluster, EU, &format!("GET {b}"), "new");
        }
    }
}

fn rival_transactions_agree_on_a_region(cluster: &Cluster) {
    expect(cluster, NA, "SET {v}a 0", "+OK");
    expect(cluster, EU, "SET {v}b 0", "+OK");
    until_replicated(cluster, NA, "{v}b");
    let run = |port| expect(cluster, port, "MULTI; INCR {v}a; INCR {v}b; EXEC", "+OK +QUEUED +QUEUED *2");
    scope(|scope| drop([NA, EU].map(|port| scope.spawn(move || run(port)))));
    expect(cluster, APAC, "MGET {v}a {v}b", "*2 2 2");
}

fn earlier_writes_of_a_pipeline_hold_no_key_in_place(cluster: &Cluster) {
    expect(cluster, NA, "MSET {p}a 1 {p}near 0", "+OK");
    expect(cluster, EU, "MSET {p}b 2 {p}far 0", "+OK");
    until_replicated(cluster, NA, "{p}far");
    expect(cluster, NA, "INCR {p}near; INCR {p}far; RENAME {p}a {p}b", ":1 :1 +OK");
}

fn a_busy_limiter_counts_every_region(cluster: &Cluster) {
    for database in [0, 2] {
        let (call, has_ended) = (format!("SELECT {database}; {LIMITER} hits"), AtomicBool::new(false));
        let count = |port| replies(cluster, port, &call, 2).remove(1);
        let mut counts = vec![count(NA)];
        scope(|scope| {
            let pause = || (!has_ended.load(Relaxed)).then(|| sleep(Duration::from_millis(30)));
            let home = scope.spawn(move || Vec::from_iter(std::iter::from_fn(pause).map(|()| count(NA))));
            let others = [EU, APAC].map(|port| scope.spawn(move || [port; 3].map(count))).map(|other| other.join());
            has_ended.store(true, Relaxed);
            counts.extend(others.into_iter().flat_map(|counts| counts.expect("replies")));
            counts.extend(home.join().expect("replies"));
        });
        let expected = BTreeSet::from_iter((1..=counts.len()).map(|count| format!(":{count}")));
        assert_eq!(BTreeSet::from_iter(counts), expected);
    }
}

fn remote_scripts_reply_as_local_ones(cluster: &Cluster) {
    expect(cluster, NA, "SET {s}n 0; SET {s}other 5; SADD {s}from x y; SADD {s}to z", "+OK +OK :2 :1");
    until_replicated(cluster, EU, "{s}to");
    let limiter = format!("{LIMITER} {{s}}n");
    expect(
        cluster,
        EU,
        &format!("{limiter}; {limiter}; INCR {{s}}n; {limiter}; SMOVE {{s}}from {{s}}to x"),
        ":1 :2 :3 :4 :1",
    );
    expect(
        cluster,
        EU,
        &format!("MULTI; {limiter}; PING; GET {{s}}n; EXEC"),
        "+OK +QUEUED +QUEUED +QUEUED *3 :5 +PONG 5",
    );
    expect(cluster, EU, &format!("WATCH {{s}}n; INCR {{s}}n; MULTI; {limiter}; EXEC"), "+OK :6 +OK +QUEUED *-1");
    expect(cluster, EU, r#"EVAL "return redis.call('incrby', KEYS[1], redis.call('get', '{s}other'))" 1 {s}n"#, ":11");
    let failing = format!("{LIMITER} {{s}}to");
    assert_eq!(cluster.redis_at(EU, &failing), cluster.redis_at(NA, &failing));
    let mut heard = cluster.send(EU, "SUBSCRIBE news\r\n");
    assert_eq!(heard.nth(5).as_deref(), Some(":1"));
    expect(cluster, EU, r#"EVAL "redis.call('publish', 'news', redis.call('incr', KEYS[1]))" 1 {s}n"#, "$-1");
    assert_eq!(heard.nth(6).as_deref(), Some("12"));
}

fn an_extension_does_not_stretch_a_later_ttl(cluster: &Cluster) {
    expect(cluster, NA, "SET extended 1 EX 3600", "+OK");
    until_replicated(cluster, EU, "extended");
    // The second extension is sent a second after the first.
    expect(cluster, EU, "GET extended; EXPIRE extended 3600; GET extended; EXPIRE extended 3600", "1 :1 1 :1");
    expect(cluster, EU, "EXPIRE extended 100", ":1");
    let deadline = cluster.redis_at(NA, "PEXPIRETIME extended");
    sleep(Duration::from_secs(2));
    expect(cluster, NA, "PEXPIRETIME extended", &deadline);
}

fn other_regions_hear_of_a_rename(cluster: &Cluster) {
    expect(cluster, NA, "SET {e}old 1", "+OK");
    until_replicated(cluster, EU, "{e}old");
    let mut heard = cluster.send(EU, "SUBSCRIBE __keyspace@0__:{e}old\r\n");
    assert_eq!(heard.nth(5).as_deref(), Some(":1"));
    expect(cluster, NA, "RENAME {e}old {e}new", "+OK");
    assert_eq!(heard.find(|line| line == "del" || line == "rename_from").as_deref(), Some("rename_from"));
}

#[test]
fn a_partition_undoes_no_logout_and_stops_no_move() {
    let cluster = &start();
    let session = "SET $ 7 EX 3600";
    let logouts = [
        (session, "EXPIRE $ 0"),
        (session, "PEXPIREAT $ 1"),
        (session, "EXPIRE $ 50"),
        (session, r#"EVAL "return redis.call('unlink', KEYS[1])" 1 $"#),
        ("SET $ 7 EX 3600; EXPIRE $ 60", "DEL $"),
        ("SET $ 7 EX 3600; SET $:brief 0 EX 60", "RENAME $:brief $"),
        ("SET $ 7 EX 3600; SET $:brief 0 EX 60", "COPY $:brief $ REPLACE"),
        ("HSET $ user 7", "HDEL $ user"),
        ("MSET $ 7 $:used 0", "RENAME $ $:used"),
    ];
    let on_key = |commands: &str, number: usize| commands.replace('$', &format!("{{{number}}}"));
    for (number, (login, _)) in logouts.iter().enumerate() {
        for command in on_key(login, number).split("; ") {
            assert!(!cluster.redis_at(NA, command).starts_with('-'), "{command}");
        }
    }
    expect(cluster, NA, "SET lock 1 EX 60; SET saved 1 EX 3600; SELECT 1; MSET counter 1 idle 1", "+OK +OK +OK +OK");
    expect(cluster, NA, "SELECT 2; SET session 1 EX 3600", "+OK +OK");
    expect(cluster, EU, "SET moved 1", "+OK");
    for link in ["na-eu", "na-apac"] {
        cluster.dev(&["wan", "cut", link]).done();
    }
    expect(cluster, NA, "EXPIRE lock 50; DEL lock; EXPIRE saved 3599; SET unreplicated 1", ":1 :1 :1 +OK");
    expect(cluster, NA, "SELECT 2; DEL session", "+OK :1");
    scope(|scope| {
        for (number, (_, logout)) in logouts.iter().enumerate() {
            scope.spawn(move || {
                for attempt in ["first", "repeated"] {
                    let reply = cluster.redis_at(NA, &on_key(logout, number));
                    assert!(reply.contains("the write is durable in its own region"), "{attempt} {logout}: {reply}");
                }
            });
        }
        scope.spawn(|| {
            let replies = replies(cluster, NA, "SELECT 1; GET idle; INCR counter; GET counter", 4);
            assert!(
                replies[1] == "1" && replies[2].starts_with("-INDOUBT") && replies[3].starts_with("-NOREPLICAS"),
                "{replies:?}"
            );
        });
        scope.spawn(|| cluster.run_at(EU + 1, &["session", "move", "moved", "--to", "apac"]).done());
        scope.spawn(|| assert_eq!(cluster.served_at(EU, "DEL unreplicated"), ":0"));
    });
    cluster.dev(&["wan", "heal"]).done();
    until("the logout has reached the login", || cluster.served_at(NA, "EXISTS unreplicated") == ":0");
}
