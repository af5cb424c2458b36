//! The setting `consistency`, as Redis clients in three distant regions see it.

use super::{
    dev::{World, eu, na},
    region_faults::FAR_APART,
};
use sojourn_test_kit::until;
use std::thread::scope;

/// The Redis port of each region's node.
const NA: u16 = na(0);
const EU: u16 = eu(0);
const APAC: u16 = 200 + NA;

fn start(consistency: &str) -> World {
    let world = World::start(300, &FAR_APART);
    world.set_default(&[("consistency", consistency)]);
    world
}

/// Sends a command to all regions at once. Returns the replies, sorted.
fn race(world: &World, command: &str) -> Vec<String> {
    let mut replies = scope(|scope| {
        let clients = [NA, EU, APAC].map(|port| scope.spawn(move || world.redis_at(port, command)));
        Vec::from(clients.map(|client| client.join().expect("a reply")))
    });
    replies.sort();
    replies
}

/// How often the node with this Redis port has waited for another region.
fn waits(world: &World, port: u16) -> u64 {
    let metrics = world.metrics(port + 1);
    let lines = metrics.lines().filter(|line| line.starts_with("sojourn_region_waits_total{"));
    lines.map(|line| line.rsplit(' ').next().and_then(|count| count.parse::<u64>().ok()).expect("a count")).sum()
}

/// Waits until a region gives this reply without asking another.
fn wait_for_local_reply(world: &World, port: u16, command: &str, reply: &str) {
    until(&format!("{command} is answered locally"), || {
        let before = waits(world, port);
        assert_eq!(world.answer_at(port, command), reply);
        waits(world, port) == before
    });
}

#[test]
fn a_strong_namespace_behaves_like_one_redis() {
    let world = start("strong");
    for number in 0..3 {
        assert_eq!(race(&world, &format!("SET lock:{number} owner NX EX 600")), ["$-1", "$-1", "+OK"]);
        assert_eq!(race(&world, &format!("INCR counter:{number}")), [":1", ":2", ":3"]);
    }

    // Replication to apac takes 150 ms, so each of these reads would be stale without a recall.
    wait_for_local_reply(&world, APAC, "GET session", "$-1");
    assert_eq!(world.answer_at(NA, "SET session first NX EX 3600"), "+OK");
    wait_for_local_reply(&world, APAC, "GET session", "first");
    assert_eq!(world.answer_at(NA, "SET session second EX 3600"), "+OK");
    wait_for_local_reply(&world, APAC, "GET session", "second");
    world.change_at(EU, "DEL session", ":1", ":0");
    assert_eq!(world.answer_at(APAC, "GET session"), "$-1");
}

#[test]
fn a_partitioned_region_confirms_no_logout_and_blocks_no_login_elsewhere() {
    let world = start("local");
    // Long enough that no failover happens in this test.
    world.done(&["region", "policy", "--lease", "5m"]);
    wait_for_local_reply(&world, NA, "GET visitor", "$-1");
    assert_eq!(world.answer_at(APAC, "SET session value EX 3600"), "+OK");
    until("apac holds the longer lease", || {
        let metrics = world.metrics(APAC + 1);
        let mut leases = metrics.lines().filter(|line| line.starts_with("sojourn_lease_remaining_seconds"));
        leases.any(|line| line.rsplit(' ').next().and_then(|left| left.parse::<f64>().ok()) > Some(200.0))
    });

    for link in ["na-apac", "eu-apac"] {
        world.dev(&["wan", "cut", link]).done();
    }
    let reply = world.redis_at(APAC, "DEL session");
    assert!(reply.starts_with("-NOREPLICAS"), "{reply}");
    assert_eq!(world.answer_at(NA, "SET visitor value NX EX 3600"), "+OK");

    world.dev(&["wan", "heal"]).done();
    until("the retry is confirmed", || world.redis_at(APAC, "DEL session") == ":0");
}
