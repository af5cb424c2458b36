//! Sessions go into files and come back: in their own world, in another region of it, and in another world.

use serde_json::Value;
use sojourn_client::{Client, NewSession};
use sojourn_test_kit::{cluster::Cluster, until};
use std::{fs, os::unix::fs::PermissionsExt, path::Path};

/// All kinds of sessions, by the commands that create them. The namespace finds users in values.
const SESSIONS: [(&str, &str); 9] = [
    ("text", r#"SET text "{\"user\":7,\"cart\":[1]}" EX 3600"#),
    ("others", r#"SET others "{\"user\":8}" EX 7200"#),
    ("bytes", r#"SET bytes "\xff\x00\x01" EX 3600"#),
    ("hash", r#"HSET hash a 1 "\xfe" 2"#),
    ("set", "SADD set a b"),
    ("sorted", "ZADD sorted 0.1 a -inf b"),
    ("forever", "SET forever v"),
    ("a\\xff", r#"SET "a\xff" v EX 3600"#),
    ("gone", "SET gone v EX 3600"),
];

/// The id of a session that is destroyed after the export, and of one whose user is logged out then.
const DESTROYED: &str = "gone";
const REVOKED: &str = "text";

/// The HTTP port of the second region's first node.
const EU_HTTP: u16 = 102;

#[tokio::test]
async fn sessions_go_into_files_and_come_back() {
    let files = tempfile::tempdir().expect("a directory");
    let world = crate::spec("na,eu", 3).dev();
    let file = |name: &str| files.path().join(name).display().to_string();
    let (lines, backup) = (file("sessions.jsonl"), file("world.backup"));

    world.set_default(&[("fields", "json"), ("user_path", "user")]);
    for (id, command) in SESSIONS {
        assert!(!world.answer_at(1, command).starts_with('-'), "{id}");
    }
    let exported = world.done(&["export", "--to", &lines]);
    assert!(exported.out.is_empty(), "{exported:?}");
    assert_eq!(fs::read_to_string(&lines).expect("written").lines().count(), SESSIONS.len());
    assert_eq!(world.done(&["export", "-q"]).out.lines().count(), SESSIONS.len());
    world.done(&["backup", &backup]);
    assert_eq!(fs::metadata(&backup).expect("written").permissions().mode() & 0o777, 0o600);

    world.change_at(1, "DEL gone", ":1", ":0");
    world.done(&["session", "revoke", "7"]);
    what_was_ended_stays_so(&world, &lines);
    another_region_gets_the_same(&world, &lines);
    what_people_write_is_read(&world, &file("by-hand.jsonl"));
    another_world_gets_the_same(&world, &crate::spec("na", 1).serve(), &backup);
    an_accidental_flush_is_undone(&world, &backup).await;
}

async fn an_accidental_flush_is_undone(world: &Cluster, backup: &str) {
    let restore = |file: &str, more: &[&str]| world.run(&[&["restore", file, "--accept-revived"][..], more].concat());
    let client = Client::connect([world.at(0)]).await.expect("connected");
    let minted = client.create(NewSession::new().field("cart", "3")).await.expect("created").id;
    let later = format!("{backup}.later");
    world.done(&["backup", &later]);
    assert_eq!(world.answer_at(1, "FLUSHALL"), "+OK");
    restore(backup, &["--quiet"]).reports(1, &["nothing was restored", "--undelete"]);
    restore(backup, &["--undelete"]).reports(0, &["Restored 8 sessions"]);
    for port in [1, EU_HTTP - 1] {
        assert_eq!(["forever", REVOKED].map(|id| world.answer_at(port, &format!("GET {id}"))), ["v", "$-1"]);
    }
    restore(&later, &["--quiet"]).reports(0, &["Note: this cluster has deleted", "--undelete"]);
    restore(&later, &["--undelete"]).done();
    let client = Client::connect([world.at(EU_HTTP - 2)]).await.expect("connected");
    assert_eq!(client.get(&minted).await.expect("read").expect("it lives").text("cart"), Some("3"));
}

#[tokio::test]
async fn sessions_that_stay_come_back_in_their_area() {
    let files = tempfile::tempdir().expect("a directory");
    let world = crate::spec("na,eu", 1).dev();
    let file = |name: &str| files.path().join(name).display().to_string();
    let (lines, backup, eu) = (file("europe.jsonl"), file("europe.backup"), world.at(EU_HTTP));
    let version = || fs::read(&backup).expect("written")[7];
    world.run(&["backup", &backup, "--area", "europe"]).reports(1, &["has no areas"]);
    world.done(&["region", "areas", "set", "americas=na", "europe=eu"]);
    world.done(&["backup", &backup]);
    assert_eq!(version(), 1, "earlier programs read it");

    world.set_default(&[("stay", "area"), ("fields", "json"), ("user_path", "user")]);
    until("all regions keep to it", || world.get("/v1/regions/areas")["stage"] == "done");
    assert_eq!([world.answer_at(1, "SET american {}"), world.answer_at(101, "SET european v")], ["+OK", "+OK"]);
    world.done(&["session", "revoke", "7"]);
    for command in [&["export"][..], &["backup", &backup]] {
        world.run(&[command, &["--area", "europe"]].concat()).reports(1, &["in area americas", "region eu"]);
        world.run(&[command, &["-q"]].concat()).reports(0, &["Those of europe are missing", "--area europe"]);
    }
    assert_eq!(world.done(&["export", "-q", "--to", &lines, "--area", "europe", "--node", &eu]).err, "");
    let exported: Value = serde_json::from_str(&fs::read_to_string(&lines).expect("written")).expect("one line");
    assert_eq!([&exported["id"], &exported["area"]], ["european", "europe"]);
    let warnings = world.done(&["backup", &backup, "-q", "--area", "europe", "--node", &eu]).err;
    assert_eq!(warnings, "", "eu recognises the backup that na wrote as this cluster's");
    assert_eq!(version(), 3, "earlier programs would restore it anywhere");
    let verified = world.done(&["backup", "verify", &backup]).out;
    assert!(verified.contains("1 session, 0 revoked users") && verified.contains("area europe"), "{verified}");
    let americas = file("americas.backup");
    world.done(&["backup", &americas, "--quiet"]);
    let doctor =
        |more: &[&str]| world.run(&[&["doctor", "--lasting", "1ms", "--backup", &americas][..], more].concat()).out;
    assert!(doctor(&[]).contains("No backup has the sessions of area europe"), "{}", doctor(&[]));
    assert!(![doctor(&[&backup]), doctor(&["--backup-area", "americas"])].iter().any(|out| out.contains("No backup")));
    for command in ["list", "count"] {
        world.run(&["session", command, "--user", "8"]).reports(0, &["only area americas", "region eu"]);
    }
    assert_eq!(world.done(&["session", "list", "--user", "8"]).out, "No sessions in area americas.\n");

    world.done(&["namespace", "create", "everywhere"]);
    let restore = ["restore", &backup, "--accept-revived"];
    world.run(&restore).reports(1, &["nothing was restored", "region eu", "--leave-area"]);
    world.run(&["import", &lines]).reports(1, &["pinned to area europe", "region eu", "--leave-area"]);
    until("the other region knows the namespace", || {
        world.run(&["namespace", "show", "everywhere", "--node", &eu]).code == 0
    });
    world.run(&["import", &lines, "-n", "everywhere", "--node", &eu]).reports(1, &["--stay area", "--leave-area"]);
    world.run(&["import", &lines, "-n", "everywhere", "--leave-area"]).reports(0, &["Imported 1 session into"]);
    until("the audit log has it", || world.done(&["audit", "show"]).out.contains("leave_area"));
    drop(world);
    a_new_world_needs_its_areas_first(&backup);
}

fn a_new_world_needs_its_areas_first(backup: &str) {
    let world = crate::spec("na,eu", 1).dev();
    let restore = || world.run(&["restore", backup, "--accept-revived", "--node", &world.at(EU_HTTP)]);
    restore().reports(1, &["nothing was restored", "has no areas", "sojourn region areas set europe="]);
    world.done_at(EU_HTTP, &["region", "areas", "set", "americas=na", "europe=eu"]);
    restore().reports(0, &["Restored 1 session in"]);
    assert_eq!(world.json(&["namespace", "show", "default"])["settings"]["consistency"], "strong");
    assert_eq!(world.get("/v1/regions/areas")["stage"], "done", "nothing was written before");
    assert_eq!([world.answer_at(1, "GET european"), world.answer_at(1, "DBSIZE")], ["v", ":0"]);
}

/// What must be equal of a session, wherever it is.
fn shown(world: &Cluster, node: &str, namespace: &str, id: &str) -> Value {
    let session = world.json(&["session", "get", id, "--values", "-n", namespace, "--node", node]);
    ["kind", "user", "fields", "ends_at", "ends_at_latest", "idle_timeout_ms"].map(|name| session[name].clone()).into()
}

fn what_was_ended_stays_so(world: &Cluster, lines: &str) {
    let again = world.run(&["import", lines]);
    again.reports(1, &["Imported 0 sessions", "7 already existed", "2 lines rejected"]);
    let rejected = fs::read_to_string(format!("{lines}.rejected")).expect("written");
    assert_eq!(rejected.matches("was deleted").count(), 2, "{rejected}");
    // Not even if live sessions are overwritten.
    world.run(&["import", lines, "--replace"]).reports(1, &["Imported 7 sessions", "2 lines rejected"]);
    for id in [DESTROYED, REVOKED] {
        assert_eq!(world.answer_at(1, &format!("GET {id}")), "$-1", "{id}");
    }
}

fn another_region_gets_the_same(world: &Cluster, lines: &str) {
    let [na, eu] = [2, EU_HTTP].map(|port| world.at(port));
    world.done(&["namespace", "create", "copy"]);
    until("the other region knows the namespace", || {
        world.run(&["namespace", "show", "copy", "--node", &eu]).code == 0
    });
    let import = || world.run(&["import", lines, "-n", "copy", "--node", &eu]);
    // Users are revoked in one namespace, and ids are destroyed in one.
    import().reports(0, &["Imported 9 sessions into copy"]);
    import().reports(0, &["Imported 0 sessions", "9 already existed"]);
    for (id, _) in SESSIONS.iter().filter(|(id, _)| ![DESTROYED, REVOKED].contains(id)) {
        assert_eq!(shown(world, &eu, "copy", id), shown(world, &na, "default", id), "{id}");
    }
}

fn what_people_write_is_read(world: &Cluster, path: &str) {
    let lines = [
        r#"{"id":"hand:1","value":"v","ttl":60}"#,
        r#"{"id":"hand:2","value":"v","ends_at":"2001-01-01"}"#,
        r#"{"id":"hand:3","value":{"user":7}}"#,
        "sess:4 v",
        r#"{"id":"hand:5","fields":{"a":"1"}}"#,
    ];
    fs::write(path, lines.join("\n")).expect("written");
    world.run(&["import", path]).reports(1, &["Imported 2 sessions", "1 had expired", "2 lines rejected"]);
    let rejected = fs::read_to_string(format!("{path}.rejected")).expect("written");
    let numbers: Vec<u64> = rejected
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).expect("JSON")["line"].as_u64().expect("a number"))
        .collect();
    assert_eq!(numbers, [3, 4], "{rejected}");
    assert_eq!(world.answer_at(1, "HGET hand:5 a"), "1");
}

fn another_world_gets_the_same(world: &Cluster, other: &Cluster, backup: &str) {
    let node = other.first().http.to_string();
    let restore = |file: &str, more: &[&str]| world.run(&[&["restore", file, "--node", &node][..], more].concat());
    assert!(world.run(&["backup", "verify", backup]).out.contains("is complete"));
    restore(backup, &[]).reports(1, &["ago in region na", "--accept-revived"]);

    let whole = fs::read(backup).expect("read");
    let cut = Path::new(backup).with_extension("cut").display().to_string();
    fs::write(&cut, &whole[..whole.len() - 1]).expect("written");
    restore(&cut, &["--accept-revived"]).reports(1, &["nothing was restored", "incomplete"]);

    restore(backup, &["--accept-revived"]).reports(0, &["Restored 9 sessions"]);
    let na = world.at(2);
    for (id, _) in SESSIONS.iter().filter(|(id, _)| ![DESTROYED, REVOKED].contains(id)) {
        assert_eq!(shown(world, &node, "default", id), shown(world, &na, "default", id), "{id}");
    }
    // This world finds users in values, too, since nobody had changed its settings.
    world.done(&["session", "destroy", "others", "--node", &node]);
    restore(backup, &["--accept-revived"])
        .reports(0, &["Restored 0 sessions", "8 already existed", "1 skipped as deleted"]);
}
