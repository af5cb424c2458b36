//! The Rust client in a region that is cut off from the others, although the application still reaches them.

use sojourn_client::{Client, NewSession, Put};
use sojourn_test_kit::{
    cluster::{eu, na},
    until,
};
use std::{thread::sleep, time::Duration};

#[test]
fn a_client_waits_for_its_own_region_instead_of_reading_the_successors_older_copy() {
    let cluster = crate::spec_with_defaults("na,eu,apac", 1).flags(&["--wan-delay", "10ms"]).dev();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    assert_eq!(cluster.served_at(na(0), "SET probe 1"), "+OK");
    let builder = Client::builder([cluster.first().grpc.to_string()]).deadline(Duration::from_secs(30));
    let client = runtime.block_on(builder.connect()).expect("connected");
    let id = runtime.block_on(client.create(NewSession::new().field("cart", "replicated"))).expect("created").id;
    until("both are replicated", || cluster.redis_at(eu(0), "DBSIZE") == ":2");

    for link in ["na-eu", "na-apac"] {
        cluster.dev(&["wan", "cut", link]).done();
    }
    runtime.block_on(client.put(&id, Put::new().field("cart", "acknowledged"))).expect("saved");
    // Until the lease has ended. Waiting for the successor could outlast the 9 s after which clients are meant to leave.
    sleep(Duration::from_secs(3));
    let reading = runtime.spawn(async move { client.get(&id).await });
    // Longer than the client waits for a region in other trouble.
    sleep(Duration::from_millis(2_500));
    cluster.dev(&["wan", "heal"]).done();
    let session = runtime.block_on(reading).expect("no panic").expect("read").expect("it exists");
    assert_eq!(session.text("cart"), Some("acknowledged"));
}
