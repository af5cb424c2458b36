//! More sessions than a node has memory for.

use super::{follow_all, metric};
use sojourn_test_kit::{
    cluster::{Cluster, eu, na},
    until, until_found, wait_until,
};
use std::{fs, time::Duration};

const LIMIT_BYTES: u64 = 192 << 20;

/// The most memory that the node has used since it started.
fn peak_bytes(world: &Cluster) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", world.pids()[0])).expect("it runs");
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("a peak");
    1024 * peak.trim().trim_end_matches(" kB").parse::<u64>().expect("a number")
}

#[test]
fn new_sessions_are_refused_before_memory_runs_out_and_a_restart_still_fits() {
    let world = crate::spec("na", 1).set("limits.total_memory_bytes_max", LIMIT_BYTES).dev();
    let value = "v".repeat(150);
    let refusal = (0..2_000).find_map(|batch| {
        let requests =
            String::from_iter((0..500).map(|number| format!("SET sess:{batch}:{number} {value} EX 3600\r\n")));
        world.send(na(0), &requests).take(500).filter(|answer| answer != "+OK").last()
    });
    assert!(refusal.as_ref().is_some_and(|it| it.starts_with("-OOM a node is low on memory")), "{refusal:?}");
    let sessions = world.answer_at(na(0), "DBSIZE");
    assert_eq!(world.answer_at(na(0), &format!("SET sess:0:0 {value}! EX 3600")), "+OK", "existing users continue");
    for lock in ["SET sess:0:0_LOCK host|7 NX", "SET lock:0 owner EX 300 NX"] {
        assert_eq!(world.redis_at(na(0), lock), "+OK");
    }
    assert_eq!(world.answer_at(na(0), "DEL sess:0:0_LOCK lock:0"), ":2");
    assert_eq!(world.answer_at(na(0), "GET sess:0:1"), value);
    assert!(peak_bytes(&world) < LIMIT_BYTES, "{} bytes with {sessions}", peak_bytes(&world));
    assert_eq!(metric(&world, 0, "memory_full"), Some(1.0));
    let said = follow_all(&world, "memory.md");
    assert!(said.contains("so its region refuses new sessions"), "{said}");

    world.dev(&["kill", "na-0"]).done();
    world.dev(&["start", "na-0"]).done();
    assert_eq!(world.answer_at(na(0), "DBSIZE"), sessions);
    assert!(peak_bytes(&world) < LIMIT_BYTES, "{} bytes after a crash", peak_bytes(&world));
    eprintln!("{sessions} sessions; {} bytes after a crash", peak_bytes(&world));
}

#[test]
fn one_full_node_makes_all_refuse_new_sessions_until_it_is_gone() {
    let world = crate::spec("na", 1).dev();
    assert_eq!(world.answer_at(na(0), "SET sess:old 1"), "+OK");
    let small = world.regions()[0].join(1, &[("limits.total_memory_bytes_max", "1MiB".to_owned())]).expect("started");
    until("the other node refuses", || {
        world.redis_at(na(0), &format!("SET sess:{} 1", rand::random::<u64>())).starts_with("-OOM")
    });
    assert_eq!(world.answer_at(na(0), "SET sess:old 2"), "+OK");
    assert!(world.redis_at(na(0), "SET sess:old_LOCK 1 NX EX 30").starts_with("-OOM"), "the reserve is used up too");
    let old_store = crate::redis_server();
    if let Some(store) = &old_store {
        let mut client = redis::Client::open(format!("redis://{}", store.address)).expect("an address");
        until("it is stored", || {
            redis::cmd("SETEX").arg("sess:a").arg(3_600).arg(r#"{"cookie":{}}"#).exec(&mut client).is_ok()
        });
        world.done(&["namespace", "create", "shop"]);
        world.done(&["migrate", "start", "shop", "--url", &format!("redis://{}", store.address)]);
        world.done(&["migrate", "advance", "shop", "--force"]);
        world.done(&["migrate", "advance", "shop", "--force"]);
        until_found(
            "the backfill pauses",
            || world.done(&["migrate", "status", "shop"]).out,
            |status| status.contains("low on memory"),
        );
        assert_eq!(world.json(&["session", "count", "-n", "shop"])["sessions"], 0);
    }
    drop(small);
    let _large = world.regions()[0].join(1, &[]).expect("started");
    until("there is room again", || world.redis_at(na(0), "SET sess:new 1") == "+OK");
    until("the backfill resumes", || {
        old_store.is_none() || world.json(&["session", "count", "-n", "shop"])["sessions"] == 1
    });
}

#[test]
#[ignore = "waits for the memory guard in two regions: run by .ci/full"]
fn a_full_region_replicates_only_logouts_and_catches_up_later() {
    let world = crate::spec("na,eu", 1).dev();
    let held_in_na = || world.json(&["session", "list", "--show-ids"]).to_string();
    assert_eq!(world.answer_at(eu(0), "SET sess:old 1"), "+OK");
    world.wait_for_count(na(0), 1);
    let small = world.regions()[0].join(1, &[("limits.total_memory_bytes_max", "1MiB".to_owned())]).expect("started");
    until("na is full", || world.redis_at(na(0), &format!("SET {} 1 PX 1", rand::random::<u64>())).starts_with("-OOM"));
    // In one slot, so that the logout is behind the login in one stream.
    assert_eq!(world.answer_at(eu(0), "SET {sess:old}new 2"), "+OK");
    eprintln!("{}", world.redis_at(eu(0), "DEL sess:old"));
    until_found("only the logout has arrived", held_in_na, |held| held == "[]");
    assert_eq!(world.answer_at(na(0), "GET {sess:old}new"), "2");
    drop(small);
    let _large = world.regions()[0].join(1, &[]).expect("started");
    until_found("the login has arrived", held_in_na, |held| held.contains("new"));
}

#[test]
#[ignore = "writes 300 MB: run by .ci/full"]
fn large_sessions_go_to_disk_and_logins_resume_soon_after_a_prune() {
    let world = crate::spec("na", 1).set("limits.total_memory_bytes_max", "256MiB").dev();
    let is_stored = |batch: usize, count: usize, bytes: usize| {
        let value = "v".repeat(bytes);
        let requests =
            String::from_iter((0..count).map(|number| format!("SET sess:{batch}:{number} {value} EX 3600\r\n")));
        world.send(na(0), &requests).take(count).filter(|answer| answer == "+OK").count() == count
    };
    assert_eq!((0..750).find(|batch| !is_stored(*batch, 20, 20_000)), None, "a batch of large sessions was refused");
    assert!((750..3_000).any(|batch| !is_stored(batch, 500, 150)));
    // A fifth of them. The tombstones of all can take the node above 90%, where it stays full until they are collected.
    world.done(&["session", "prune", "--begun-within", "1h", "--pattern", "sess:*:1*", "--yes"]);
    wait_until("logins resume", Duration::from_secs(10), || world.redis_at(na(0), "SET sess:new 1") == "+OK")
        .expect("in time");
    assert!(peak_bytes(&world) < 256 << 20, "{} bytes", peak_bytes(&world));
}
