//! Nodes that return after a change.

use sojourn_test_kit::{client::admin, cluster::na, until};
use std::{thread::sleep, time::Duration};

#[test]
fn a_node_follows_a_leader_that_joined_while_it_was_down() {
    let mut cluster = crate::spec("na", 3).serve();
    let region = &mut cluster.regions_mut()[0];
    region.kill(2).expect("it ran");
    until("the others accept a fourth node", || region.add_node().is_ok());
    region.wait_ready().expect("it has joined");
    cluster.run(&["cluster", "drain", "na-1"]).done();
    until("it leads", || cluster.run(&["cluster", "transfer-leader", "system", "na-3"]).code == 0);
    cluster.run(&["namespace", "create", "later", "--db", "1"]).done();
    let region = &mut cluster.regions_mut()[0];
    region.start_node(2).expect("started");
    region.wait_ready().expect("it catches up");
    until("it has the later metadata", || {
        admin::get::<serde_json::Value>(region.nodes()[2].http, "/v1/namespaces/later").is_ok()
    });
}

#[test]
fn lowering_the_touch_interval_after_a_crash_shortens_no_session() {
    let mut cluster = crate::spec("na", 1).serve();
    assert_eq!(cluster.served_at(na(0), "SET session 1 EX 3600"), "+OK");
    sleep(Duration::from_millis(50));
    assert_eq!(cluster.redis_at(na(0), "EXPIRE session 3600"), ":1");
    let confirmed = cluster.redis_at(na(0), "PEXPIRETIME session");
    let region = &mut cluster.regions_mut()[0];
    region.kill(0).and_then(|()| region.start_node(0)).and_then(|()| region.wait_ready()).expect("restarted");
    cluster.run(&["namespace", "set", "default", "--touch-interval", "always"]).done();
    // A write logs the deadline that the leader assumes.
    assert_eq!(cluster.served_at(na(0), "INCR session"), ":2");
    let assumed = cluster.redis_at(na(0), "PEXPIRETIME session");
    assert!(assumed.len() == confirmed.len() && assumed >= confirmed, "{assumed} is before {confirmed}");
}
