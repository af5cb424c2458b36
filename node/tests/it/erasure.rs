//! Exports and erases one user, and searches every node's files for their data.

use sojourn_test_kit::{
    cluster::{Cluster, eu, na},
    until, until_found, wait_until,
};
use std::{process::Command, thread, time::Duration};

/// The Redis port of the third region.
const APAC: u16 = 201;

/// Neither shares four bytes with itself or with other data, so LZ4 leaves its first occurrence in each block as it is.
const ERASED: &str = "Zq8Xr4Jw7Kv2Yp9";
const KEPT: &str = "Bn3Hd6Gf5Tm1Lc0";

fn login(id: &str, user: &str, marker: &str) -> String {
    format!(r#"SET {id} '{{"cookie":{{}},"user":"{user}","mail":"{marker}"}}' EX 3600"#)
}

/// The files of a node that contain the marker.
fn files_with(world: &Cluster, node: &str, marker: &str) -> String {
    sojourn_test_kit::said(Command::new("grep").args(["-rlF", marker]).arg(world.data_dir.join(node))).out
}

fn until_complete(world: &Cluster) {
    let is_complete = || {
        thread::sleep(Duration::from_secs(1));
        world.run(&["session", "erase", "alice", "--status"]).code == 0
    };
    // A second rewrite waits for a multiple of the time that the first one took.
    wait_until("the erasure is complete", Duration::from_secs(600), is_complete).expect("in time");
}

#[test]
fn an_erased_user_is_in_no_file_and_no_restore() {
    let world = crate::spec("na", 1).dev();
    assert_eq!(world.answer_at(na(0), &login("before-the-path", "alice", ERASED)), "+OK");
    world.set_default(&[("fields", "json"), ("user_path", "user")]);
    for line in [login("a", "alice", ERASED), login("b", "bob", KEPT)] {
        assert_eq!(world.answer_at(na(0), &line), "+OK");
    }
    let (earlier, line) =
        (world.data_dir.join("earlier").display().to_string(), world.done(&["export", "--user", "bob"]).out);
    // As if it had been saved under another `user_path`.
    std::fs::write(&earlier, line.replace(r#"\"bob\""#, r#"\"alice\""#).replace(r#""id":"b""#, r#""id":"c""#))
        .expect("written");
    let backup = world.data_dir.join("backup").display().to_string();
    world.done(&["backup", &backup]);
    let export = until_found(
        "all is indexed",
        || world.done(&["export", "--user", "alice"]),
        |said| !said.err.contains("indexing"),
    );
    assert_eq!([ERASED, KEPT].map(|marker| export.out.matches(marker).count()), [2, 0]);
    crate::accidents::terminate(&world, 0);
    world.dev(&["start", "na-0"]).done();
    let before = files_with(&world, "na-0", ERASED);
    assert!(before.contains("/engine/") && before.contains("/log/"), "{before}");
    assert!(world.answer_at(na(0), "GETEX a EX 3600").contains(ERASED));

    world.run(&["session", "erase", "alice", "--status"]).reports(1, &["no reachable region knows"]);
    assert_eq!(world.json(&["session", "erase", "alice"])["destroyed"], 2);
    until_complete(&world);
    world.run(&["restore", &backup, "--undelete", "--accept-revived"]).reports(0, &["Restored 0 sessions"]);
    let said = world.run(&["import", &earlier]);
    assert!((said.out + &said.err).contains("revoked"));
    assert_eq!(world.answer_at(na(0), "EXISTS c"), ":0");
    assert_eq!(files_with(&world, "na-0", ERASED), "");
    assert!(files_with(&world, "na-0", KEPT).contains("/engine/"));
    let audit = world.done(&["audit", "export"]).out;
    assert!(audit.contains("session.erase") && audit.contains("session.export") && !audit.contains("alice"), "{audit}");
    assert_eq!(world.answer_at(na(0), &login("again", "alice", "new")), "+OK");

    let Some(store) = crate::redis_server() else { return };
    let url = format!("redis://{}", store.address);
    let mut client = redis::Client::open(&*url).expect("an address");
    let value = r#"{"cookie":{},"user":"alice"}"#;
    until("it is stored", || redis::cmd("SETEX").arg("sess:a").arg(3_600).arg(value).exec(&mut client).is_ok());
    world.done(&["namespace", "create", "shop", "--fields", "json", "--user-path", "user"]);
    world.done(&["migrate", "start", "shop", "--url", &url]);
    world.done(&["session", "erase", "alice", "-n", "shop"]);
    assert_eq!(redis::cmd("EXISTS").arg("sess:a").query(&mut client), Ok(0));
}

#[test]
#[ignore = "waits for a failover and a failback: run by .ci/full"]
fn an_erasure_reaches_the_conflict_log_other_areas_and_a_region_that_was_down() {
    let world =
        crate::spec("na,eu,apac", 1).delays(&[("na", "eu", 100), ("na", "apac", 100), ("eu", "apac", 100)]).dev();
    world.done(&["region", "areas", "set", "west=na,eu", "east=apac"]);
    world.set_default(&[("fields", "json"), ("user_path", "user"), ("stay", "area"), ("consistency", "local")]);
    assert_eq!(world.answer_at(APAC, &login("east", "alice", ERASED)), "+OK");
    let conflicts = || world.json(&["region", "conflicts"]).to_string();
    for (user, marker) in [("alice", ERASED), ("bob", KEPT)] {
        until("two regions have created one id at once", || {
            let (world, line) = (&world, &login(&rand::random::<u64>().to_string(), user, marker));
            thread::scope(|scope| {
                for port in [na(0), eu(0)] {
                    scope.spawn(move || world.redis_at(port, line));
                }
            });
            conflicts().contains(marker)
        });
    }
    assert!(world.done(&["export", "--user", "alice"]).err.contains("--user alice --area east"));
    world.dev(&["kill", "apac-0"]).done();
    assert!(["na-0", "eu-0", "apac-0"].iter().all(|node| !files_with(&world, node, ERASED).is_empty()));

    let erasure = world.json(&["session", "erase", "alice"]);
    assert!(erasure["regions"]["apac"] == "unreachable" && erasure["complete"] == false, "{erasure}");
    until_found("only the entries of others are left", conflicts, |left| left.contains(KEPT) && !left.contains(ERASED));
    until_found(
        "the other regions do not wait",
        || {
            thread::sleep(Duration::from_secs(2));
            ["na-0", "eu-0"].map(|node| files_with(&world, node, ERASED)).concat()
        },
        String::is_empty,
    );
    world.run(&["session", "erase", "alice", "--status"]).reports(1, &["not complete"]);
    world.dev(&["start", "apac-0"]).done();
    until_complete(&world);
    assert_eq!(files_with(&world, ".", ERASED), "");
}

#[test]
fn dropping_a_namespace_deletes_its_conflict_log_entries() {
    let world = &crate::spec("na,eu", 1).dev();
    world.done(&["namespace", "create", "shop", "--db", "1", "--consistency", "local"]);
    until("eu has the namespace", || world.run_at(eu(0) + 1, &["namespace", "list"]).out.contains("shop"));
    world.dev(&["wan", "cut", "na-eu"]).done();
    for port in [na(0), eu(0)] {
        assert_eq!(
            world
                .send(port, &format!("SELECT 1\r\n{}\r\n", login("id", "alice", &format!("{ERASED}{port}"))))
                .nth(1)
                .as_deref(),
            Some("+OK")
        );
    }
    world.dev(&["wan", "heal"]).done();
    let has_entry = || world.json(&["region", "conflicts"]).to_string().contains(ERASED);
    until("the conflict is logged", has_entry);
    world.done(&["namespace", "set", "shop", "--fields", "json", "--user-path", "user"]);
    until("it is found by its user", || {
        world.json(&["region", "conflicts", "--user", "alice"]).to_string().contains(ERASED)
    });
    world.done(&["namespace", "drop", "shop", "--yes"]);
    until("the entry is gone", || !has_entry());
}

#[test]
#[ignore = "waits for a failover and a return: run by .ci/full"]
fn a_returning_region_indexes_the_sessions_that_it_brings_back() {
    let world = crate::spec("na,eu,apac", 1).dev();
    world.set_default(&[("consistency", "local")]);
    assert_eq!(world.answer_at(APAC, "SET a {}"), "+OK");
    until("it is replicated", || world.redis_at(na(0), "KEYS a") == "*1");
    for link in ["na-apac", "eu-apac"] {
        world.dev(&["wan", "cut", link]).done();
    }
    assert_eq!(world.answer_at(APAC, &login("a", "alice", ERASED)), "+OK");
    world.dev(&["kill", "apac"]).done();
    until("it is failed over", || world.json(&["region", "status"]).to_string().contains(r#""phase":"open""#));
    world.dev(&["wan", "heal"]).done();
    world.done(&["namespace", "set", "default", "--fields", "json", "--user-path", "user"]);
    world.run(&["session", "erase", "alice"]);
    world.dev(&["start", "apac"]).done();
    until_complete(&world);
    assert_eq!(files_with(&world, ".", ERASED), "");
}
