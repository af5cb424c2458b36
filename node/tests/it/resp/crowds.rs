//! Many connections, and subscribers that do not read: bounded in memory, and of no effect on others.

use crate::wire::Client;
use sojourn_test_kit::{cluster::Cluster, within};
use std::time::Duration;

/// How long a node may count a connection that is over.
const GONE_MAX: Duration = Duration::from_secs(60);

/// Idle connections to one node.
const IDLE: usize = 10_000;

/// What a connection may take of the node's memory once it has been served and waits.
const IDLE_BYTES_MAX: u64 = 12 << 10;

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_and_deaf_subscribers_cost_little() {
    sojourn_storage::env::raise_open_files();
    let node = crate::spec("na", 1).serve();
    ten_thousand_idle_connections_are_served(&node).await;
    a_subscriber_that_does_not_read_is_cut(&node).await;
}

async fn ten_thousand_idle_connections_are_served(node: &Cluster) {
    let before = node.first().usage().resident_bytes;
    let mut idle = Vec::with_capacity(IDLE);
    for _ in 0..IDLE {
        let mut client = Client::connect(node.first().resp).await;
        client.expect("PING", "+PONG").await;
        idle.push(client);
    }
    let each = node.first().usage().resident_bytes.saturating_sub(before) / IDLE as u64;
    assert!(each <= IDLE_BYTES_MAX, "an idle connection takes {each} bytes");
    let mut busy = Client::connect(node.first().resp).await;
    busy.expect("SET among v", "+OK").await;
    busy.expect("GET among", r"$1\r\nv").await;
    let clients = busy.ask("INFO clients").await;
    assert!(clients.contains(&format!("connected_clients:{}\\r", IDLE + 1)), "{clients}");
    idle[IDLE / 2].expect("GET among", r"$1\r\nv").await;
    drop(idle);
    let is_alone = async || busy.ask("INFO clients").await.contains("connected_clients:1\\r");
    within(GONE_MAX, "connections that were closed are not counted", is_alone).await;
}

async fn a_subscriber_that_does_not_read_is_cut(node: &Cluster) {
    let mut deaf = Client::connect(node.first().resp).await;
    deaf.ask("SUBSCRIBE loud").await;
    let mut listener = Client::connect(node.first().resp).await;
    listener.ask("SUBSCRIBE loud").await;
    let mut speaker = Client::connect(node.first().resp).await;
    let before = node.first().usage().resident_bytes;
    let message = vec![b'x'; 1_000_000];
    // More than may wait for a subscriber and than sockets hold.
    for _ in 0..100 {
        speaker.call(&[b"PUBLISH", b"loud", &message]).await;
        listener.reply().await;
    }
    let grown = node.first().usage().resident_bytes.saturating_sub(before) >> 20;
    assert!(grown < 160, "the node grew by {grown} MiB");
    let is_cut = async || speaker.ask("PUBSUB NUMSUB loud").await == r"*2\r\n$4\r\nloud\r\n:1";
    within(GONE_MAX, "who does not read is not subscribed", is_cut).await;
}
