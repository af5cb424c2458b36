//! The audit log of running nodes: what people ask for is in it, without ids, and nothing is done that is not.

use serde_json::Value;
use sojourn_test_kit::{Attended, cluster::Cluster, until_found};
use std::{
    fs,
    io::{BufRead, BufReader},
    os::unix::fs::symlink,
    path::Path,
    process::Stdio,
};

/// Nobody may find these in the log.
const ID: &str = "sess:5f2c";
const USER: &str = "amy@example.com";

/// The first file of a node's log.
const FILE: &str = "audit-000000000001.jsonl";

#[test]
fn what_administrators_do_is_recorded() {
    let directory = tempfile::tempdir().expect("a directory");
    let (log, full) = (directory.path().join("na-0/audit"), directory.path().join("na-1/audit"));
    fs::create_dir_all(&full).expect("a directory");
    // Every write to this device finds no room.
    symlink("/dev/full", full.join(FILE)).expect("a link");
    let world = crate::spec("na", 3).directory(directory.path()).dev();
    world.set_default(&[("fields", "json"), ("user_path", "user")]);

    actions_are_recorded_without_ids(&world, &log);
    a_full_disk_stops_administration_and_no_session(&world, &full);
    lines_of_all_nodes_come_in_one_order_and_can_be_checked(&world, directory.path());
    new_lines_are_followed(&world);
    a_changed_line_is_found(&world, &log);
}

fn login(world: &Cluster, id: &str) {
    assert_eq!(world.answer_at(1, &format!(r#"SET {id} "{{\"user\":\"{USER}\"}}" EX 3600"#)), "+OK");
}

/// The lines of a node, or of all.
fn lines(world: &Cluster, more: &[&str]) -> Vec<Value> {
    let exported = world.done(&[&["audit", "export"][..], more].concat());
    exported.out.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

fn actions_are_recorded_without_ids(world: &Cluster, log: &Path) {
    login(world, ID);
    let listed: Value = world.json(&["session", "list"]);
    world.done(&["session", "get", ID]);
    world.done(&["session", "get", ID, "--values"]);
    world.done(&["session", "destroy", ID]);
    world.done(&["session", "revoke", USER]);
    assert_eq!(world.run(&["namespace", "create", "default"]).code, 1);
    let expected = [
        "namespace.set begun",
        "namespace.set done",
        "session.get done",
        "session.destroy begun",
        "session.destroy done",
        "session.revoke begun",
        "session.revoke done",
        "namespace.create begun",
        "namespace.create refused",
    ];
    // Nobody waits for the line about an end.
    let found = until_found("all ends are there", || lines(world, &[]), |found| found.len() == expected.len());
    let told = |line: &Value| format!("{} {}", line["action"], line["outcome"]).replace('"', "");
    assert_eq!(found.iter().map(told).collect::<Vec<_>>(), expected);
    let (settings, destroyed, refused) = (&found[0]["target"], &found[4], &found[8]);
    assert_eq!(
        (&settings["namespace"], &settings["settings"]),
        (&"default".into(), &"fields=json user_path=user".into())
    );
    assert_eq!(destroyed["target"]["session"], listed[0]["id"], "the same hash as in lists");
    assert_eq!((&destroyed["who"], &destroyed["from"]), (&"local".into(), &"127.0.0.1".into()));
    assert!(refused["reason"].as_str().is_some_and(|reason| reason.contains("default exists")), "{refused}");

    let content = fs::read_to_string(log.join(FILE)).expect("a file");
    assert!(!content.contains(ID) && !content.contains(USER), "{content}");
    let shown = world.run(&["audit", "show", "--since", "1h", "--action", "session."]);
    assert!(shown.out.lines().count() == 4 && shown.out.contains("local (admin)"), "{shown:?}");
    assert_eq!(world.run(&["audit", "show", "--who", "nobody"]).out.lines().count(), 1);
}

fn a_full_disk_stops_administration_and_no_session(world: &Cluster, full: &Path) {
    let run = |arguments: &[&str]| world.run_at(12, arguments);
    login(world, "kept");
    run(&["session", "destroy", "kept"]).says(1, &["the disk is full"]);
    run(&["session", "get", "kept", "--values"]).says(1, &["free space on that disk"]);
    assert_eq!(run(&["session", "get", "kept"]).code, 0, "this shows no contents");
    assert!(world.answer_at(11, "GET kept").contains(USER), "it was not destroyed");
    assert_eq!(world.answer_at(11, "SET more v EX 3600"), "+OK");
    fs::remove_file(full.join(FILE)).expect("removed");
    assert_eq!(run(&["session", "destroy", "kept"]).code, 0);
}

fn lines_of_all_nodes_come_in_one_order_and_can_be_checked(world: &Cluster, directory: &Path) {
    let is_last = |line: &Value| line["node"] == "na-1" && line["outcome"] == "done";
    let all = until_found("the last end is there", || lines(world, &["--all"]), |all| all.last().is_some_and(is_last));
    assert!(all.iter().any(|line| line["node"] == "na-0") && all.is_sorted_by_key(|line| line["at"].as_u64()));
    let file = directory.join("all.jsonl").display().to_string();
    let text = world.run(&["audit", "export", "--all"]).out;
    fs::write(&file, &text).expect("written");
    world.run(&["audit", "verify", "--file", &file]).prints(0, &["na-0: ", "na-1: "]);
    fs::write(&file, text.replacen("session.destroy", "session.get", 1)).expect("written");
    world.run(&["audit", "verify", "--file", &file]).says(1, &["line 4 was modified after it was written"]);
    world.run(&["audit", "export", "--csv"]).says(0, &["\"namespace.set\""]);
}

fn new_lines_are_followed(world: &Cluster) {
    let mut command = crate::sojourn();
    command.args(["audit", "show", "--follow", "--node", &world.at(2)]);
    let mut following = Attended::start(command.stdout(Stdio::piped()));
    let mut lines = BufReader::new(following.0.stdout.take().expect("piped")).lines().map_while(Result::ok);
    assert!(lines.by_ref().any(|line| line.contains("namespace.create")), "what is there comes first");
    world.done(&["cluster", "rebalance", "--limit", "0"]);
    assert!(lines.by_ref().any(|line| line.contains("rebalance.set")), "then what happens");
}

fn a_changed_line_is_found(world: &Cluster, log: &Path) {
    world.run(&["audit", "verify", "--all"]).says(0, &["is intact"]);
    let content = fs::read_to_string(log.join(FILE)).expect("a file");
    fs::write(log.join(FILE), content.replacen("session.get", "session.ttl", 1)).expect("written");
    world.run(&["audit", "verify"]).says(1, &["line 3 was modified after it was written"]);
}
