//! Migrations from other stores, and what their operators are told.

mod interrupted_writes;
mod region_losses;
mod several_stores;
mod store_failovers;

use redis::FromRedisValue;
use sojourn_test_kit::{
    released, required,
    servers::{self, Server},
    until,
};
use std::{net::SocketAddr, thread};

/// A Redis that keeps its data when it is killed.
fn start_redis() -> Option<Server> {
    required("redis-server")?;
    let synced = ["--save", "", "--appendonly", "yes", "--appendfsync", "always"];
    Some(Server::start(|address, directory| servers::redis(address, directory, &synced)).expect("it starts"))
}

/// Sends one command to a Redis or a node.
fn query<T: FromRedisValue>(address: SocketAddr, line: &str) -> redis::RedisResult<T> {
    let (name, arguments) = line.split_once(' ').unwrap_or((line, ""));
    let mut connection = redis::Client::open(format!("redis://{address}"))?.get_connection()?;
    redis::cmd(name).arg(Vec::from_iter(arguments.split_whitespace())).query(&mut connection)
}

fn stored(store: &Server, key: &str) -> Option<String> {
    query(store.address, &format!("GET {key}")).expect("the store answers")
}

#[test]
fn a_migration_in_several_regions_is_named_before_an_upgrade() {
    if !released::are_available() {
        return;
    }
    let (files, directory) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
    let program = released::sojourn(released::SECOND, directory.path()).expect("the release");
    let world = crate::spec("na,eu", 1).program(program).dev();
    let commands: [&[&str]; 3] =
        [&["cluster", "restart-plan"], &["cluster", "ok-to-stop"], &["cluster", "upgrade", "status"]];
    let warns = |command: &[&str]| world.run(command).err.contains("Namespace default is being migrated");
    assert!(!commands.into_iter().any(warns));
    let url = format!("file:{}", files.path().display());
    until("it starts", || world.run(&["migrate", "start", "default", "--url", &url]).code == 0);
    for command in commands {
        until(&format!("{command:?} warns"), || warns(command));
    }
    until("doctor warns", || world.run(&["doctor"]).out.contains("Namespace default is being migrated"));
}

#[test]
fn a_dry_run_names_what_speaks_against_a_migration() {
    let files = tempfile::tempdir().expect("a directory");
    let world = crate::spec("na", 1).dev();
    let url = format!("file:{}", files.path().display());
    let tried = |namespace: &str| world.done(&["migrate", "start", namespace, "--url", &url, "--dry-run"]).out;

    let empty = tried("default");
    assert!(
        empty.contains("check the directory and --extension") && !empty.contains("Cannot start a migration"),
        "{empty}"
    );
    assert!(tried("nobody").contains("no namespace nobody"));
    assert_eq!(world.answer_at(1, "SET own v"), "+OK");
    assert!(tried("default").contains("namespace default is not empty: it has 1 sessions"));

    world.done(&["namespace", "create", "shop"]);
    world.done(&["migrate", "start", "shop", "--url", &url]);
    let back = world.run(&["migrate", "rollback", "shop", "--to", "1"]);
    back.reports(1, &["can only roll back to an earlier phase"]);
    assert!(!back.err.contains("from phase"), "nothing is foretold that does not happen: {back:?}");
}

#[test]
fn a_rollback_or_comparison_that_another_command_ends_fails() {
    let files = tempfile::tempdir().expect("a directory");
    let world = crate::spec("na", 1).dev();
    let url = format!("file:{}", files.path().display());
    let status = || world.json(&["migrate", "status", "default"])["migrations"][0].take();
    let advance = || world.done(&["migrate", "advance", "default", "--force"]);
    world.done(&["migrate", "start", "default", "--url", &url, "--rate", "1"]);
    advance();
    advance();
    until("the empty store is copied", || status()["is_copied"] == true);
    // At that rate, a round through these takes longer than the test.
    (0..200).for_each(|user| assert_eq!(world.answer_at(1, &format!("SET sess:{user} {{}} EX 3600")), "+OK"));
    thread::scope(|scope| {
        let verify = scope.spawn(|| world.run(&["migrate", "verify", "default"]));
        until("the comparison begins", || status()["is_copied"] == false);
        advance();
        verify.join().expect("it ends").reports(1, &["the comparison was not seen to complete", "in phase 4"]);

        let rollback = scope.spawn(|| world.run(&["migrate", "rollback", "default", "--to", "1"]));
        until("the rollback begins", || status()["returns_to"] == 1);
        world.done(&["migrate", "rollback", "default", "--to", "4"]);
        rollback.join().expect("it ends").reports(1, &["the rollback was not seen to complete", "in phase 4"]);
    });
}
