//! Migrations whose region is lost and returns.

use super::start_redis;
use crate::dev::{World, entry, eu, na};
use sojourn_test_kit::until;

/// Each copy is a new session to a returning region's reconciliation, which prefers the later of two.
#[test]
fn an_unreplicated_copy_from_phase_3_does_not_replace_a_save_in_phase_4() {
    let Some(store) = start_redis() else { return };
    let world = World::start(300, &["--nodes", "1"]);
    let at_eu = |arguments: &[&str]| world.run_at(eu(0) + 1, arguments);
    let phase =
        || world.shown_at(eu(0) + 1, &["migrate", "status", "default"])["migrations"][0]["currentPhase"].clone();
    let advance_to = |next: u8| {
        until("the next phase", || {
            let now = phase().as_u64();
            now == Some(next.into()) || now.is_some() && at_eu(&["migrate", "advance", "default"]).code == 0
        });
    };
    let region_na = || entry(&world.shown_at(eu(0) + 1, &["region", "status"])["regions"], "region", "na").clone();
    // So that na still writes when it is cut off.
    world.done(&["region", "policy", "--failover", "operator"]);
    until("na needs no lease", || region_na()["leased"] == false);
    world.done(&["migrate", "start", "default", "--url", &format!("redis://{}", store.address)]);
    [2, 3].into_iter().for_each(advance_to);
    assert_eq!(world.answer_at(na(0), "SET sess:1 first EX 3600"), "+OK");
    until("eu has the copy", || world.shown_at(eu(0) + 1, &["session", "count"])["sessions"] == 1);

    ["na-eu", "na-apac"].into_iter().for_each(|pair| drop(world.dev(&["wan", "cut", pair]).done()));
    // This leaves the successor's copy equal to the old store's session.
    assert_eq!(world.answer_at(na(0), "SET sess:1 first KEEPTTL"), "+OK");
    world.dev(&["kill", "na-0"]).done();
    until("na is failed over", || {
        region_na()["phase"] == "open" || at_eu(&["region", "failover", "na", "--force", "--yes"]).code == 0
    });
    advance_to(4);
    assert_eq!(world.answer_at(eu(0), "SET sess:1 second EX 3600"), "+OK");

    world.dev(&["wan", "heal"]).done();
    world.dev(&["start", "na-0"]).done();
    until("na has returned", || {
        let na = region_na();
        na["phase"] == "returning" && na["diverged"] == false
    });
    until("na serves again", || {
        drop(at_eu(&["region", "failback", "na"]));
        region_na()["phase"] == "serving"
    });
    assert_eq!(world.answer_at(na(0), "GET sess:1"), "second");
}
