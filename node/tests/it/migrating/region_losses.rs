//! Migrations whose region is lost in phase 3 with unreplicated copies, and returns in phase 4.

use super::start_redis;
use serde_json::Value;
use sojourn_test_kit::{
    client::cli::entry,
    cluster::{Cluster, eu, na},
    until,
};

#[test]
fn unreplicated_copies_undo_neither_saves_nor_logouts_of_the_successor() {
    let Some(store) = start_redis() else { return };
    let world = in_phase_3(&format!("redis://{}", store.address), &["updated", "reused"]);
    // The first two leave the successor's copies equal to the old store's sessions.
    lose_na_after(
        &world,
        &["SET sess:updated first KEEPTTL", "DEL sess:reused", "SET sess:reused first EX 3600", "SET sess:new first"],
    );
    assert_eq!(world.answer_at(eu(0), "DEL sess:new"), ":1");
    until("the copy is resumed", || run_at_eu(&world, &["migrate", "resume", "default"]));
    advance_to(&world, 4, &[]);
    for id in ["updated", "reused"] {
        assert_eq!(world.answer_at(eu(0), &format!("SET sess:{id} second EX 3600")), "+OK");
    }

    bring_na_back(&world);
    assert_eq!(world.answer_at(na(0), "GET sess:updated"), "second");
    assert_eq!(world.answer_at(na(0), "GET sess:reused"), "second");
    assert_eq!(world.answer_at(na(0), "EXISTS sess:new"), ":0");
}

#[test]
#[ignore = "a migration, a failover and a failback: run by .ci/full"]
fn an_unreplicated_copy_does_not_replace_a_save_after_a_forced_advance() {
    let Some(store) = start_redis() else { return };
    let world = in_phase_3(&format!("redis://{}", store.address), &["1"]);
    lose_na_after(&world, &["SET sess:1 second EX 3600"]);
    advance_to(&world, 4, &["--force"]);
    assert_eq!(world.answer_at(eu(0), "SET sess:1 third EX 3600"), "+OK");

    bring_na_back(&world);
    assert_eq!(world.answer_at(na(0), "GET sess:1"), "third");
}

/// A cluster in which all regions have copies of the sessions `ids`. Copying is paused, so a failover starts no round.
fn in_phase_3(url: &str, ids: &[&str]) -> Cluster {
    let world = crate::spec("na,eu,apac", 1).dev();
    // So that na still writes when it is cut off.
    world.done(&["region", "policy", "--failover", "operator"]);
    until("na needs no lease", || region_na(&world)["leased"] == false);
    world.done(&["migrate", "start", "default", "--url", url]);
    [2, 3].into_iter().for_each(|phase| advance_to(&world, phase, &[]));
    for id in ids {
        assert_eq!(world.answer_at(na(0), &format!("SET sess:{id} first EX 3600")), "+OK");
    }
    until("eu has the copies", || world.shown_at(eu(0) + 1, &["session", "count"])["sessions"] == ids.len());
    until("the copy is paused", || run_at_eu(&world, &["migrate", "pause", "default"]));
    world
}

/// Fails na over after it has acknowledged `commands` that no other region has received.
fn lose_na_after(world: &Cluster, commands: &[&str]) {
    ["na-eu", "na-apac"].into_iter().for_each(|pair| drop(world.dev(&["wan", "cut", pair]).done()));
    for command in commands {
        let answer = world.answer_at(na(0), command);
        assert!(answer == "+OK" || answer == ":1", "{command}: {answer}");
    }
    world.dev(&["kill", "na-0"]).done();
    until("na is failed over", || {
        region_na(world)["phase"] == "open" || run_at_eu(world, &["region", "failover", "na", "--force", "--yes"])
    });
}

fn bring_na_back(world: &Cluster) {
    world.dev(&["wan", "heal"]).done();
    world.dev(&["start", "na-0"]).done();
    until("na has returned", || {
        let na = region_na(world);
        na["phase"] == "returning" && na["diverged"] == false
    });
    until("na serves again", || {
        run_at_eu(world, &["region", "failback", "na"]);
        region_na(world)["phase"] == "serving"
    });
}

fn advance_to(world: &Cluster, next: u8, flags: &[&str]) {
    until("the next phase", || {
        let status = world.shown_at(eu(0) + 1, &["migrate", "status", "default"]);
        let phase = status["migrations"][0]["currentPhase"].as_u64();
        phase == Some(next.into())
            || phase.is_some() && run_at_eu(world, &[&["migrate", "advance", "default"], flags].concat())
    });
}

/// Whether the command succeeded.
fn run_at_eu(world: &Cluster, arguments: &[&str]) -> bool {
    world.run_at(eu(0) + 1, arguments).code == 0
}

fn region_na(world: &Cluster) -> Value {
    entry(&world.shown_at(eu(0) + 1, &["region", "status"])["regions"], "region", "na").clone()
}
