//! What clients of a cluster are told while shards have no leader.

use crate::wire::{Client, parts, shown};
use sojourn_cluster::backend::REQUEST_TIMEOUT;
use sojourn_test_kit::cluster::in_process::Region;
use std::time::{Duration, Instant};

/// So it is for a moment whenever a lead changes hands. A node that is left alone stays in that moment.
#[tokio::test(flavor = "multi_thread")]
async fn clients_of_a_cluster_wait_for_a_leader_as_others_do() {
    let mut region = Region::start_with(|config| config.resp_cluster = true).await;
    region.leave_alone(0).await;
    let address = region.resp(0);
    let mut client = Client::connect(address).await;
    let left = Instant::now();
    while !shown(&client.call(&[b"CLUSTER", b"INFO"]).await).contains("cluster_slots_ok:0") {
        assert!(left.elapsed() < Duration::from_secs(120), "a node that is alone knows no leader");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    let slots = client.call(&[b"CLUSTER", b"SLOTS"]).await;
    let number = |reply: &[u8]| String::from_utf8_lossy(&reply[1..]).trim().parse::<u16>().expect("an integer");
    let mut covered = 0;
    for range in parts(&slots).into_iter().map(parts) {
        covered += number(range[1]) - number(range[0]) + 1;
        assert_eq!(number(parts(range[2])[1]), address.port(), "the node names itself");
    }
    assert_eq!(covered, 16384, "clients do not connect to a cluster with slots that nobody has");

    let waits = async |command: &str| {
        let (mut client, asked) = (Client::connect(address).await, Instant::now());
        // Not `ask`, which would repeat the command for as long as there is no leader.
        client.send(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>()).await;
        let said = shown(&client.reply().await);
        assert!(said.starts_with("-CLUSTERDOWN") && asked.elapsed() >= REQUEST_TIMEOUT / 2, "{command}: {said}");
    };
    // The last two would leave out the shards that nobody leads, and say nothing of it.
    tokio::join!(waits("SET cart apples"), waits("GET cart"), waits("DBSIZE"), waits("SCAN 0"));
}
