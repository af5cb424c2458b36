//! Spring Session beside a real Redis: what its repositories are answered, and what its listeners are told.
//!
//! Debian has no package of Spring or Lettuce, so `spring.txt` has the commands that they send. Sources: Spring Session 4.1
//! `RedisSessionRepository`, `RedisIndexedSessionRepository` and `SortedSetRedisSessionExpirationStore`, Spring Data Redis 4
//! `RedisTemplate`, Lettuce 7 `RedisHandshake`.

use super::same::{Both, run_table};
use crate::wire::{Client, bulk, parts, shown};
use sojourn_test_kit::{cluster::in_process::Region, servers::Server};
use std::net::SocketAddr;

/// The node that the application is connected to. Nobody has changed which events it tells.
const NODE: usize = 1;

/// Compares both repositories, and what is told of their sessions.
pub async fn compare_sessions(region: &Region, redis: &Server) {
    greet(region).await;
    Client::connect(redis.address).await.expect("CONFIG SET notify-keyspace-events Egx", "+OK").await;
    let (mut by_ours, mut by_redis) = (listen(region.resp(NODE)).await, listen(redis.address).await);

    let table = include_str!("spring.txt").split_once("# Listeners were told of that\n");
    let (until_one_expires, afterwards) = table.expect("two parts");
    let mut both = Both::connect(region.resp(NODE), redis).await;
    run_table(&mut both, "3", until_one_expires).await;
    let mut wanted: Vec<String> = Vec::new();
    while wanted.last().is_none_or(|last| !last.starts_with("__keyevent@0__:expired")) {
        wanted.push(hear(&mut by_redis).await);
    }
    let mut heard = Vec::new();
    for _ in &wanted {
        heard.push(hear(&mut by_ours).await);
    }
    // Shards tell their events in any order.
    wanted.sort();
    heard.sort();
    assert_eq!(heard, wanted, "ours and those of Redis");
    run_table(&mut both, "3", afterwards).await;
    both.assert_same();
}

/// What is asked when an application starts. Redis 7.0 knows less of it, so this is not compared.
async fn greet(region: &Region) {
    let mut client = Client::connect(region.resp(NODE)).await;
    assert!(client.ask("HELLO 3").await.starts_with('%'));
    client.expect("CLIENT SETINFO lib-name Lettuce(spring-data-redis_v4.1.0)", "+OK").await;
    client.expect("CLIENT SETINFO lib-ver 7.6.0.RELEASE/0123abc", "+OK").await;
    // Lettuce goes on without.
    let refused = client.ask("CLIENT MAINT_NOTIFICATIONS on moving-endpoint-type internal-ip").await;
    assert!(refused.starts_with("-ERR unknown subcommand"), "{refused}");
    // All events are on, so Spring has nothing to set.
    client.expect("CONFIG GET notify-keyspace-events", r"%1\r\n$22\r\nnotify-keyspace-events\r\n$3\r\nAKE").await;
}

/// Subscribes to sessions that are created, deleted or expire.
async fn listen(address: SocketAddr) -> Client {
    let mut listener = Client::connect(address).await;
    listener.ask("HELLO 3").await;
    listener.ask("PSUBSCRIBE spring:session:event:0:created:*").await;
    listener.ask("SUBSCRIBE __keyevent@0__:del __keyevent@0__:expired").await;
    // Each channel is confirmed by itself.
    listener.reply().await;
    listener
}

/// The channel and the text of the next message about Spring's sessions.
async fn hear(listener: &mut Client) -> String {
    loop {
        let message = listener.reply().await;
        let [.., channel, text] = parts(&message)[..] else { panic!("no message: {}", shown(&message)) };
        let told = format!("{} {}", shown(bulk(channel)), shown(bulk(text)));
        // Other tables have left keys that expire.
        if told.contains("spring:session:") {
            return told;
        }
    }
}
