//! Commands that change a region, as a person at a terminal and as a script use them.

use serde_json::{Value, json};
use sojourn_test_kit::{Said, cluster::Cluster, until, until_found};
use std::{
    io::Write,
    process::{Command, Stdio},
};

#[test]
fn people_are_asked_scripts_are_told_and_both_see_the_whole_region() {
    let world = crate::spec("na", 3).dev();

    a_script_is_told_and_goes_on(&world);
    a_person_is_asked_and_watches(&world);
    what_destroys_takes_a_name(&world);
    figures_are_those_of_all_nodes(&world);
    sessions_are_ended_as_they_are_listed(&world);
}

/// Runs a line with `sojourn` at a terminal of its own, where somebody types this.
fn at_terminal(world: &Cluster, command: &str, typed: &str) -> Said {
    let nodes = [world.at(2), world.at(12)].join(",");
    let line = command.replacen("sojourn", &crate::program(), 1);
    let mut terminal = Command::new("script");
    terminal.args(["--quiet", "--return", "--command", &line, "/dev/null"]).env("SOJOURN_NODE", nodes);
    terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut running = terminal.spawn().expect("util-linux has it");
    running.stdin.take().expect("a pipe").write_all(typed.as_bytes()).expect("typed");
    running.wait_with_output().expect("it ends").into()
}

fn is_draining(world: &Cluster, node: &str) -> bool {
    let members = world.json(&["cluster", "members"])["members"].take();
    members.as_array().expect("members").iter().any(|member| member["node"] == node && member["draining"] == true)
}

fn a_script_is_told_and_goes_on(world: &Cluster) {
    let plan = world.json(&["cluster", "drain", "na-2", "--dry-run"]);
    // Three nodes have all replicas, so none can take another one.
    assert_eq!((&plan["kept"][0]["node"], &plan["spare_nodes"]), (&"na-2".into(), &1.into()), "{plan}");
    assert!(!is_draining(world, "na-2"));

    let drained = world.run(&["cluster", "drain", "na-2"]);
    assert!(drained.code == 0 && drained.out.starts_with("Draining na-2; "), "{drained:?}");
    assert!(drained.err.contains("stay on na-2, because every other eligible node"), "{drained:?}");
    until("the node has heard of it", || is_draining(world, "na-2"));
    // It would never hold nothing, and says so instead of waiting for that.
    let waited = world.done(&["cluster", "drain", "na-2", "--wait"]);
    assert!(waited.out.contains("na-2 is no longer a leader and keeps "), "{waited:?}");
    world.done(&["cluster", "drain", "na-2", "--undo"]);

    let yaml = world.run(&["cluster", "status", "-o", "yaml"]);
    assert!(yaml.out.starts_with("---\n") && yaml.out.contains("\nregion: na\n"), "{yaml:?}");
}

fn a_person_is_asked_and_watches(world: &Cluster) {
    let refused = at_terminal(world, "sojourn cluster drain na-1", "n\n");
    refused.prints(1, &["Continue? [y/N]"]);
    assert!(refused.out.contains("nothing was changed") && !is_draining(world, "na-1"), "{refused:?}");

    let drained = at_terminal(world, "sojourn cluster drain na-1", "y\n");
    drained.prints(
        0,
        &["Ctrl-C stops waiting; the operation continues in the background.", "na-1 is no longer a leader and keeps "],
    );
    until("the node has heard of it", || is_draining(world, "na-1"));
    let undone = at_terminal(world, "sojourn cluster drain na-1 --undo", "");
    assert!(undone.code == 0 && !undone.out.contains("Continue?"), "{undone:?}");
    until("the node has heard of it", || !is_draining(world, "na-1"));
}

fn what_destroys_takes_a_name(world: &Cluster) {
    world.done(&["namespace", "create", "shop"]);
    at_terminal(world, "sojourn namespace drop shop", "y\n").prints(1, &["Type shop to continue"]);
    let piped = at_terminal(world, "set -m; sojourn namespace drop shop 2>&1 | cat >/dev/null", "\n");
    assert!(piped.out.contains("Type shop to continue"), "{piped:?}");
    assert_eq!(world.json(&["namespace", "show", "shop"])["namespace"], "shop");
    let default = world.run(&["namespace", "drop", "default"]);
    assert!(default.code == 1 && !default.err.contains("will be deleted"), "{default:?}");
    world.done(&["namespace", "create", "script"]);
    let script = at_terminal(world, "sojourn namespace drop script | cat", "");
    assert!(script.out.contains("Dropped namespace script"), "a script is not asked: {script:?}");
    assert_eq!(at_terminal(world, "sojourn namespace drop shop", "shop\n").code, 0);
    until("the node has heard of it", || world.run(&["namespace", "show", "shop"]).code == 1);
}

fn sessions_are_ended_as_they_are_listed(world: &Cluster) {
    world.run(&["session", "revoke", "8"]).reports(1, &["cannot find its sessions' users", "--user-path"]);
    let listed = world.json(&["session", "list", "--pattern", "a"])[0]["id"].as_str().expect("a hash").to_owned();

    // A node that is frozen takes connections, as this does.
    let frozen = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let nodes = format!("{},127.0.0.1:{}", frozen.local_addr().expect("an address"), world.base_port + 2);
    assert_eq!(world.done(&["session", "destroy", &listed, "--node", &nodes]).out, "Session deleted.\n");
    assert_eq!(world.answer_at(1, "EXISTS a"), ":0");
}

/// What a node tells of all, once it misses no others than these and all sessions are counted. It waits a second for each.
fn stats(world: &Cluster, silent: &[&str]) -> Value {
    let is_whole = |told: &Value| told["silent"] == json!(silent) && told["sessions"] == 3;
    until_found("the node tells of all others", || world.get("/v1/stats"), is_whole)
}

fn figures_are_those_of_all_nodes(world: &Cluster) {
    for (port, id) in [(1, "a"), (11, "b"), (21, "c")] {
        assert_eq!(world.answer_at(port, &format!("SET {id} v EX 3600")), "+OK");
    }
    let told = stats(world, &[]);
    let by_node = ["na-0", "na-1", "na-2"].map(|node| &told["nodes"][node]["operations"]["set"]["ok"]);
    assert_eq!((by_node, &told["all"]["operations"]["set"]["ok"]), ([&1.into(); 3], &3.into()), "{told}");

    world.dev(&["kill", "na-2"]).done();
    until("the others lead all shards", || world.run(&["cluster", "status"]).out.contains("not ready: na-2"));
    let told = stats(world, &["na-2"]);
    assert_eq!(told["all"]["operations"]["set"]["ok"], 2, "{told}");
    until("only that one is missed", || world.run(&["session", "stats"]).out.contains("No data from na-2."));
}
