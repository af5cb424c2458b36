//! Clients that keep copies of what they read hear of changes, whichever node made them.

use super::same::{Both, Compared};
use crate::wire::{Client, shown};
use sojourn_cluster::backend::Backend;
use sojourn_core::{
    Command, Key, Op, Request,
    policy::{FieldsFormat, Policy},
    region::DEFAULT_NAMESPACE,
};
use sojourn_test_kit::{
    cluster::{eu, in_process::Region},
    eventually, until_seen,
};
use std::time::{Duration, Instant};

const SILENCE: Duration = Duration::from_millis(100);

/// A node refuses `BCAST` until each of its replicas has applied an entry, which may be after the region is ready.
async fn until_all_replicas_run(region: &Region) {
    let shards = || region.alive().flat_map(|node| Vec::from_iter(node.store.topology().shards.values().cloned()));
    eventually("all replicas run", async || shards().all(|place| place.applied.is_some())).await;
}

async fn tracking(region: &Region, node: usize, options: &str) -> Client {
    if options.contains("BCAST") {
        until_all_replicas_run(region).await;
    }
    let mut client = Client::connect(region.resp(node)).await;
    client.ask("HELLO 3").await;
    client.expect(&format!("CLIENT TRACKING ON {options}"), "+OK").await;
    client
}

async fn expect_invalid(client: &mut Client, key: &str) {
    let message = format!(">2\\r\\n$10\\r\\ninvalidate\\r\\n*1\\r\\n${}\\r\\n{key}", key.len());
    assert_eq!(shown(&client.reply().await), message);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_read_is_told_to_be_old() {
    let region = Region::start().await;
    let mut writer = Client::connect(region.resp(1)).await;
    changes_of_other_nodes_are_told_once(&region, &mut writer).await;
    a_busy_client_hears_too(&region, &mut writer).await;
    changes_of_this_node_are_told_before_they_are_answered(&region).await;
    clients_choose_what_to_hear_of(&region, &mut writer).await;
    another_connection_hears_instead(&region, &mut writer).await;
    the_end_of_a_session_is_told(&region).await;
    region.stop().await;
}

async fn changes_of_other_nodes_are_told_once(region: &Region, writer: &mut Client) {
    let mut reader = tracking(region, 0, "").await;
    for (key, write, change) in [
        ("value", "SET value 1", "SET value 2"),
        ("hash", "HSET hash f 1", "HSET hash f 2"),
        ("missing", "PING", "SET missing 1"),
        ("old", "SET old 1", "RENAME old {old}er"),
    ] {
        writer.ask(write).await;
        reader.ask(&format!("EXISTS {key}")).await;
        writer.ask(change).await;
        expect_invalid(&mut reader, key).await;
        writer.ask(&format!("SET {key} again")).await;
        assert!(reader.is_silent_for(SILENCE).await, "{key} was not read again");
    }
    writer.ask("MSET {many}1 1 {many}2 1").await;
    for line in ["MULTI", "GET {many}1", "MGET {many}1 {many}2", "EXEC"] {
        reader.ask(line).await;
    }
    writer.ask("DEL {many}1 {many}2").await;
    // The node may hear of their creation after it has answered, and of the two in different moments.
    let mut told = [shown(&reader.reply().await), shown(&reader.reply().await)];
    told.sort();
    assert!(told[0].ends_with("{many}1") && told[1].ends_with("{many}2"), "{told:?}");
    reader.ask("GET value").await;
    reader.send(&[b"RESET"]).await;
    // On a busy machine its node may have heard only now that the value was written before it was read.
    while shown(&reader.reply().await) != "+RESET" {}
    writer.ask("SET value 3").await;
    assert!(reader.is_silent_for(SILENCE).await, "RESET ends it");
}

/// Its requests come without a pause.
async fn a_busy_client_hears_too(region: &Region, writer: &mut Client) {
    let mut reader = tracking(region, 2, "").await;
    reader.ask("GET busy").await;
    reader.send(&[b"PING"]).await;
    writer.ask("SET busy 1").await;
    loop {
        reader.send(&[b"PING"]).await;
        match shown(&reader.reply().await).as_str() {
            "+PONG" => {}
            message => return assert!(message.ends_with("busy"), "{message}"),
        }
    }
}

/// The next request of an application may come over another connection, and must not see the session as it was.
async fn changes_of_this_node_are_told_before_they_are_answered(region: &Region) {
    let (mut writer, mut reader) = (tracking(region, 0, "").await, tracking(region, 0, "").await);
    for number in 0..20 {
        let key = format!("session{number}");
        for client in [&mut writer, &mut reader] {
            client.expect(&format!("GET {key}"), "_").await;
        }
        writer.expect(&format!("SET {key} 1"), "+OK").await;
        let heard = [reader.ask("PING").await, reader.ask("PING").await, shown(&reader.reply().await)];
        assert!(heard[..2].iter().any(|reply| reply.ends_with(&key)), "{heard:?}");
        expect_invalid(&mut writer, &key).await;
    }
    writer.expect("FLUSHDB", "+OK").await;
    assert_eq!(shown(&writer.reply().await), r">2\r\n$10\r\ninvalidate\r\n_");
}

async fn clients_choose_what_to_hear_of(region: &Region, writer: &mut Client) {
    let mut choosing = tracking(region, 0, "OPTIN").await;
    choosing.ask("GET first").await;
    choosing.expect("CLIENT CACHING YES", "+OK").await;
    choosing.ask("GET second").await;
    choosing.ask("GET third").await;
    writer.ask("MSET first 1 second 1 third 1").await;
    expect_invalid(&mut choosing, "second").await;
    assert!(choosing.is_silent_for(SILENCE).await);

    let mut all = tracking(region, 0, "BCAST PREFIX news:").await;
    writer.ask("MSET other:1 1 news:1 1").await;
    expect_invalid(&mut all, "news:1").await;
    assert!(all.is_silent_for(SILENCE).await);

    let mut own = tracking(region, 0, "NOLOOP").await;
    own.ask("GET own").await;
    own.expect("SET own 1", "+OK").await;
    assert!(own.is_silent_for(SILENCE).await);
    writer.ask("SET own 2").await;
    expect_invalid(&mut own, "own").await;
}

/// Clients without RESP3 read through one connection and hear through another.
async fn another_connection_hears_instead(region: &Region, writer: &mut Client) {
    let mut reader = Client::connect(region.resp(0)).await;
    assert!(reader.ask("CLIENT TRACKING ON").await.starts_with("-ERR"), "nobody could be told");
    let (mut older, mut newer) = (Client::connect(region.resp(0)).await, Client::connect(region.resp(0)).await);
    let numbers = [older.ask("CLIENT ID").await, newer.ask("CLIENT ID").await];
    let redirect = |number: &str| format!("CLIENT TRACKING ON REDIRECT {}", &number[1..]);
    older.ask("SUBSCRIBE __redis__:invalidate").await;
    newer.ask("HELLO 3").await;

    reader.expect(&redirect(&numbers[1]), "+OK").await;
    reader.ask("GET shared").await;
    writer.ask("SET shared 1").await;
    expect_invalid(&mut newer, "shared").await;

    reader.expect(&redirect(&numbers[0]), "+OK").await;
    reader.expect("CLIENT GETREDIR", &numbers[0]).await;
    reader.expect("GET shared", r"$1\r\n1").await;
    writer.ask("SET shared 2").await;
    let message = r"*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n*1\r\n$6\r\nshared";
    assert_eq!(shown(&older.reply().await), message);
    assert!(reader.is_silent_for(SILENCE).await && newer.is_silent_for(SILENCE).await);

    drop(older);
    while !reader.ask("CLIENT TRACKINGINFO").await.contains("broken_redirect") {
        reader.ask("GET shared").await;
        writer.ask("INCR shared").await;
    }
}

async fn the_end_of_a_session_is_told(region: &Region) {
    let policy =
        Policy { database: Some(0), fields: FieldsFormat::Json, user_path: "user".to_owned(), ..Policy::default() };
    region.set_namespace("default", policy.clone()).await;
    let mut reader = loop {
        let mut reader = tracking(region, 2, "").await;
        let began = Instant::now();
        reader.expect("SET brief 1 PX 300", "+OK").await;
        if reader.ask("GET brief").await != "_" {
            break reader;
        }
        // On a busy machine it may be over before it is read.
        assert!(began.elapsed() >= Duration::from_millis(300), "it is over after {:?}", began.elapsed());
    };
    expect_invalid(&mut reader, "brief").await;

    reader.expect(r#"SET login {\"user\":\"ada\"}"#, "+OK").await;
    reader.ask("GET login").await;
    let key = Key::new(DEFAULT_NAMESPACE, b"login").expect("an id");
    let op = Op::Revoke { user: b"ada".as_slice().into(), epoch: 1, count_max: 10 };
    let revoke = Command {
        request: Request::default(),
        key,
        rules: policy.rules(false),
        touched: None,
        based_on: Vec::new(),
        op,
    };
    region.node(0).store.write(vec![revoke]).await.pop().expect("an outcome").expect("the region answers");
    expect_invalid(&mut reader, "login").await;
    reader.expect("GET login", "_").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tracking_is_described_as_redis_does() {
    let Some(redis) = crate::redis_server() else { return };
    let region = Region::start().await;
    until_all_replicas_run(&region).await;
    let mut both = Both::connect(region.resp(0), &redis).await;
    both.ask(Compared::Roughly, "HELLO 3", "handshake").await;
    for line in [
        "CLIENT TRACKING",
        "CLIENT TRACKING MAYBE",
        "CLIENT TRACKINGINFO",
        "CLIENT GETREDIR",
        "CLIENT CACHING YES",
        "CLIENT TRACKING ON PREFIX a",
        "CLIENT TRACKING ON OPTIN OPTOUT",
        "CLIENT TRACKING ON BCAST OPTIN",
        "CLIENT TRACKING ON FOO",
        "CLIENT TRACKING ON REDIRECT",
        "CLIENT TRACKING ON REDIRECT x",
        "CLIENT TRACKING ON REDIRECT 999999",
        "CLIENT TRACKING ON OPTIN NOLOOP",
        "CLIENT TRACKINGINFO",
        "CLIENT GETREDIR",
        "CLIENT CACHING NO",
        "CLIENT CACHING YES",
        "CLIENT TRACKINGINFO",
        "CLIENT TRACKING ON BCAST",
        "CLIENT TRACKING OFF",
        "CLIENT TRACKING ON OPTOUT",
        "CLIENT CACHING YES",
        "CLIENT CACHING NO",
        "CLIENT TRACKINGINFO",
        "CLIENT TRACKING OFF",
        "CLIENT TRACKING ON BCAST PREFIX a PREFIX b",
        "CLIENT TRACKINGINFO",
        "CLIENT TRACKING ON BCAST PREFIX ab",
        "CLIENT TRACKING OFF",
        "CLIENT TRACKINGINFO",
    ] {
        both.ask(Compared::Exactly, line, "tracking").await;
    }
    both.assert_same();
    region.stop().await;
}

/// Its last node still answers, but cannot send the logouts that the region has acknowledged.
#[test]
#[ignore = "six nodes and three invalidation periods: run by .ci/full"]
fn caches_are_invalidated_while_another_region_has_no_quorum() {
    let world = crate::spec("na,eu", 3).dev();
    let lines = until_seen("all replicas run", || {
        let mut lines = world.send(eu(0), "HELLO 3\r\nCLIENT TRACKING ON BCAST\r\n");
        let reply = lines.find(|line| line.starts_with(['+', '-'])).expect("a reply");
        if reply == "+OK" { Ok(lines) } else { Err(reply) }
    });
    for node in ["na-1", "na-2"] {
        world.dev(&["kill", node]).done();
    }
    // One could be due to a leader change.
    assert_eq!(Vec::from_iter(lines.take(12)), [">2", "$10", "invalidate", "_"].repeat(3));
}
