//! `sojourn dev` and the admin commands as people type them: real processes, killed for real.

use sojourn_test_kit::{
    Said,
    client::{admin::request, cli::entry, transient::is_unavailable},
    cluster::{Cluster, na},
    said, until, until_found,
};
use std::time::Duration;

#[test]
fn a_world_is_started_broken_mended_and_ended() {
    let mut world = crate::spec("na", 3).dev();

    only_one_world_at_a_time(&world);
    sessions_are_listed_and_ended(&world);
    namespaces_come_and_go(&world);
    a_killed_node_stays_down_until_it_is_started(&world);
    a_node_that_does_not_start_says_why(&world);
    moves_are_shown_and_held_up(&world);
    misuse_is_told_apart_from_failure(&world);

    world.interrupt_dev();

    // What was stored is there again; and however the world ends, its nodes end with it.
    world.start_all().expect("it starts again");
    until("all sessions are counted", || world.json(&["session", "count"])["sessions"] == 2);
    assert_eq!(world.pids().len(), 3);
    world.kill_dev();
    world.dev(&["status"]).reports(1, &["no development cluster is running in"]);
}

fn only_one_world_at_a_time(world: &Cluster) {
    world.dev(&[]).reports(1, &["a development cluster is already running in"]);
    let elsewhere = tempfile::tempdir().expect("a directory");
    let mut command = crate::sojourn();
    command.args(["dev", "--base-port", &world.base_port.to_string(), "--data-dir"]).arg(elsewhere.path());
    said(&mut command).reports(1, &["--base-port"]);
}

fn sessions_are_listed_and_ended(world: &Cluster) {
    for (node, id) in [(0, "sess:a"), (1, "sess:b"), (2, "sess:c")] {
        assert_eq!(world.answer_at(na(node), &format!("SET {id} value EX 3600")), "+OK");
    }
    assert_eq!(world.json(&["session", "count"])["sessions"], 3);
    assert_eq!(world.json(&["session", "count", "--expiring-within", "30m"])["sessions"], 0);
    let listed = world.run(&["session", "list", "--pattern", "sess:*"]);
    assert!(listed.code == 0 && !listed.out.contains("sess:") && listed.out.contains('#'), "{listed:?}");
    let shown = world.json(&["session", "list", "--show-ids", "--pattern", "sess:b"]);
    assert_eq!(shown[0]["id"], "sess:b");
    let shown = world.json(&["session", "get", "sess:a", "--values"]);
    assert_eq!((&shown["fields"][""], &shown["home"]), (&"value".into(), &"na".into()));
    let ttl = world.json(&["session", "ttl", "sess:a", "--set", "10m"])["ttl_ms"].as_u64().expect("a number");
    assert!((500_000..=600_000).contains(&ttl), "{ttl}");
    world.done(&["session", "destroy", "sess:c"]);
    world.run(&["session", "get", "sess:c"]).reports(1, &["no session with this id"]);
    assert_eq!(world.answer_at(11, "GET sess:c"), "$-1");
}

fn namespaces_come_and_go(world: &Cluster) {
    let create = ["namespace", "create", "shop", "--idle-timeout", "30m", "--fields", "json", "--user-path", "user"];
    world.done(&create);
    let names = || world.json(&["namespace", "list"]).as_array().expect("a list").len();
    until("the node has heard of it", || names() == 2);
    world.done(&["namespace", "set", "shop", "--touch-interval", "never", "--db", "3", "--password"]);
    let shop = || world.json(&["namespace", "show", "shop"]);
    until_found("the node has heard of the change", shop, |shop| {
        let settings = &shop["settings"];
        settings["idle_timeout"] == "30m" && settings["touch_interval"] == "never" && shop["has_password"] == true
    });
    world.run(&["namespace", "set", "shap", "--db", "4"]).reports(1, &["shap", "namespace list"]);
    world.done(&["namespace", "drop", "shop"]);
    until("the node has heard of its end", || names() == 1);
}

fn a_killed_node_stays_down_until_it_is_started(world: &Cluster) {
    world.dev(&["kill", "na-0"]).prints(0, &["na-0 is down"]);
    assert_eq!(world.pids().len(), 2);
    // The first node that is asked is the one that is down.
    until("the others lead all shards", || world.run(&["cluster", "status"]).out.contains("not ready: na-0"));
    assert_eq!(world.json(&["session", "get", "sess:b"])["id"], "sess:b");
    world.dev(&["start", "na-0"]).done();
    until("the node is back", || world.run(&["cluster", "members"]).out.contains("3 of 3 nodes ready\n"));
    world.dev(&["stop", "na-1"]).done();
    let status = world.dev(&["status"]);
    assert!(status.out.contains("frozen"), "{status:?}");
    what_clients_gave_up_while_a_node_was_frozen_is_not_done(world);
    until_led_by(world, "na-2");
}

/// `na-1` is frozen.
fn what_clients_gave_up_while_a_node_was_frozen_is_not_done(world: &Cluster) {
    const PORT: u16 = 11;
    let login = |id: &str| world.send(PORT, &format!("SET {id} v EX 3600\r\n"));
    drop(login("sess:given-up"));
    let mut waits = login("sess:waited-for");
    // A pause has to be longer than what a busy node takes.
    std::thread::sleep(Duration::from_millis(1_500));
    world.dev(&["cont", "na-1"]).done();
    let answer = waits.next().expect("answered");
    if is_unavailable(&answer) {
        world.answer_at(PORT, "SET sess:waited-for v EX 3600");
    }
    assert!(answer == "+OK" || is_unavailable(&answer), "{answer}");
    assert_eq!(world.answer_at(PORT, "GET sess:waited-for"), "v");
    assert_eq!(world.answer_at(PORT, "GET sess:given-up"), "$-1", "it may have been sent again, and ended since");
    world.change_at(PORT, "DEL sess:waited-for", ":1", ":0");
}

fn a_node_that_does_not_start_says_why(world: &Cluster) {
    let (data, kept) = (world.data_dir.join("na-1"), world.data_dir.join("kept"));
    world.dev(&["kill", "na-1"]).done();
    std::fs::rename(&data, &kept).expect("moved");
    // On a busy machine `dev start` may stop waiting before the node has asked the others.
    let is_refused = |said: &Said| said.code == 1 && said.err.contains("another data directory");
    until_found("the node is refused", || world.dev(&["start", "na-1"]), is_refused);
    std::fs::remove_dir_all(&data).expect("removed");
    std::fs::rename(&kept, &data).expect("moved back");
    world.dev(&["start", "na-1"]).done();
    until("the node is back", || world.run(&["cluster", "members"]).out.contains("3 of 3 nodes ready\n"));
}

/// Gives the lead of shard 0 to `node`, once it can take it.
fn until_led_by(world: &Cluster, node: &str) {
    let hand_over = || (world.run(&["cluster", "transfer-leader", "0", node]), world.json(&["cluster", "status"]));
    until_found("the lead is handed over", hand_over, |(_, then)| {
        entry(&then["groups"], "group", "0")["leader"] == node
    });
}

fn moves_are_shown_and_held_up(world: &Cluster) {
    let [peers, resp, grpc, http] = ["--peers", "--resp", "--grpc", "--http"].map(|flag| [flag, "127.0.0.1:9"]);
    let node = [peers, resp, grpc, http].concat();
    let planned = world.run(&[&["cluster", "add-node", "na-3", "--dry-run"], &node[..]].concat());
    assert!(planned.out.contains("Nothing was changed") && planned.out.contains("to na-3"), "{planned:?}");
    assert_eq!(world.json(&["cluster", "members"])["members"].as_array().expect("a list").len(), 3);
    let drained = world.run(&["cluster", "drain", "na-2", "--dry-run"]);
    assert!(drained.out.contains("move leadership from na-2 to na-"), "{drained:?}");
    let held = world.json(&["cluster", "rebalance", "--pause", "--limit", "10MiB"]);
    assert_eq!((&held["paused"], &held["bytes_per_s_max"]), (&true.into(), &(10 << 20).into()));
    assert_eq!(world.json(&["cluster", "rebalance", "--resume", "--limit", "0"])["paused"], false);
    world.run(&["cluster", "advice"]).prints(0, &["No recommendation yet"]);
}

fn misuse_is_told_apart_from_failure(world: &Cluster) {
    assert_eq!(world.run(&["session", "list", "--label", "x"]).code, 2);
    assert_eq!(world.run(&["sesion"]).code, 2);
    world.run(&["cluster", "drain", "na-9"]).reports(1, &["node na-9 not found"]);
    world.dev(&["kill", "na-9"]).reports(1, &["it has na-0, na-1, na-2"]);
    said(crate::sojourn().args(["cluster", "status", "--node", "127.0.0.1:1"]))
        .reports(1, &["cannot connect to a node"]);
}

#[test]
fn a_founder_says_what_it_waits_for_and_then_what_it_is() {
    let spec = crate::spec("na", 3).flags(&["--region-world", "7", "--log-format", "json"]);
    let mut cluster = Cluster::prepare(&spec).expect("prepared");
    let http = cluster.first().http;
    let get = |path: &str| request("GET", path, "").send(http).ok();
    let is = |path: &str, status: u16| get(path).is_some_and(|answer| answer.status == status);

    cluster.regions_mut()[0].start_node(0).expect("started");
    until("the node lives", || is("/livez", 200));
    until("it says for whom it waits", || {
        get("/readyz").is_some_and(|answer| answer.body.contains("na-2 at 127.0.0.1:"))
    });
    assert!(is("/readyz", 503));
    let figures = get("/metrics").expect("answered").body;
    for name in ["sojourn_ready 0", "sojourn_process_open_fds"] {
        assert!(figures.contains(name), "{name} in {figures}");
    }
    let status = get("/v1/status").expect("answered");
    assert!(status.status == 503 && status.body.contains("a quorum of the initial members"), "{status:?}");

    cluster.regions_mut()[0].start_node(1).expect("started");
    until("two of three found the region", || is("/readyz", 200));
    let figures = get("/metrics").expect("answered").body;
    for name in ["sojourn_ready 1", "sojourn_log_syncs_total", "sojourn_raft_term{group=\"0\"}"] {
        assert!(figures.contains(name), "{name} in {figures}");
    }
    let lost = get("/v1/nowhere").expect("answered");
    assert!(lost.status == 404 && lost.body.contains("GET / lists"), "{lost:?}");
}
