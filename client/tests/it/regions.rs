//! A client that was given one node learns of all regions. It works with its own while that is well, and goes back to it.

use crate::{
    raw,
    region::{Region, SOON, shared},
};
use sojourn_client::{Client, NewSession};
use sojourn_proto::sessions::v1;
use sojourn_test_kit::within;
use std::{
    net::TcpListener,
    time::{Duration, Instant},
};

async fn until_at(client: &Client, region: &str) {
    let began = Instant::now();
    while client.region().as_deref() != Some(region) {
        assert!(began.elapsed() < SOON, "calls go to {region} in time");
        // Clients find out when they are used.
        let _created = client.create(NewSession::new()).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until a region tells clients of another one.
async fn until_told(region: &Region, other: &str) {
    let mut node = raw::client(region, 0).await;
    within(SOON, "regions hear of each other's nodes", async || {
        let asked = raw::request("default", v1::TopologyRequest {});
        let topology = node.topology(asked).await.expect("answered").into_inner();
        topology.regions.iter().any(|told| told.name == other && told.addresses.len() == 3)
    })
    .await;
}

#[tokio::test]
async fn a_client_goes_on_in_the_next_region_and_comes_back() {
    let [mut na, eu] = Region::start_two().await;
    until_told(&na, "eu").await;
    let client = Client::builder([na.address(0)]).deadline(SOON).connect().await.expect("connected");
    let began = Instant::now();
    loop {
        until_at(&client, "na").await;
        let asked = Instant::now();
        let id = client.create(NewSession::new().field("a", "1")).await.expect("created").id;
        let took = asked.elapsed();
        if na.orders(id.expose()).await {
            break;
        }
        // A call goes to the next region if its own puts it off for a second or does not answer, as may happen on a busy machine.
        let is_put_off = took >= Duration::from_secs(1) || client.region().as_deref() != Some("na");
        assert!(is_put_off && began.elapsed() < SOON, "it left its own region after {took:?}");
    }

    na.stop_all().await;
    let id = client.create(NewSession::new().field("a", "1")).await.expect("created in the next region").id;
    assert!(eu.orders(id.expose()).await);
    until_at(&client, "eu").await;
    na.start_all().await;
    until_at(&client, "na").await;

    // One node alone answers, but cannot do what is asked.
    na.stop_nodes(1..3).await;
    let id = client.create(NewSession::new().field("a", "1")).await.expect("created in the next region").id;
    assert!(eu.orders(id.expose()).await);
    until_at(&client, "eu").await;
    na.revive(1).await;
    na.start_node(2).await;
    until_at(&client, "na").await;
}

#[tokio::test]
async fn an_application_starts_while_most_of_its_addresses_hang() {
    // The system takes connections for them, and nobody ever says a word.
    let listeners = [0; 2].map(|port| TcpListener::bind(("127.0.0.1", port)).expect("a port"));
    let hanging = listeners.each_ref().map(|listener| listener.local_addr().expect("its address").to_string());
    let given = hanging.into_iter().chain([shared().await.address(0)]);
    let client = Client::builder(given).deadline(SOON).connect().await.expect("connected");
    client.create(NewSession::new()).await.expect("created");
}
