//! Each limit that `docs/reference/redis.md` lists, at that limit and beyond it. No request is retried.

use crate::wire::{Client, bulk, parts, request, shown};
use sojourn_test_kit::{budget, cluster::Cluster};
use std::{cell::Cell, net::SocketAddr, time::Duration};

const ARGUMENTS_MAX: usize = 131_072;
const PAIRS_MAX: usize = ARGUMENTS_MAX / 2;
const MIB: usize = 1 << 20;

/// An unoptimised build on a busy machine needs minutes to look up the most keys in other regions.
const REPLY_TIMEOUT: Duration = Duration::from_secs(900);

#[tokio::test]
async fn requests_at_the_limits_are_served() {
    let cluster = crate::spec("na", 1).serve();
    let client = &mut Client::connect(cluster.first().resp).await;
    sizes(client).await;
    scripts(client).await;
    large_commands_keep_their_order(client).await;
    let keys = names("sess:", ARGUMENTS_MAX + 1);
    expect(client, "MSET", &pairs(&keys[ARGUMENTS_MAX - 1_500..]), "+OK").await;
    beside_saves(&cluster, expect(client, "DEL", &keys[..ARGUMENTS_MAX], ":1500\r")).await;
    expect(client, "DEL", &keys, "-ERR too many arguments").await;
    subscriptions(client).await;
}

#[tokio::test]
#[ignore = "moves hundreds of MiB: run by .ci/full"]
async fn the_largest_requests_are_served_by_three_nodes() {
    let cluster = crate::spec("na", 3).serve();
    let nodes = cluster.regions()[0].resp_addresses();
    beside_saves(&cluster, many_keys(nodes[0], nodes[1])).await;
    let client = &mut Client::connect(nodes[2]).await;
    collections(client).await;
    volumes(client).await;
}

#[test]
#[ignore = "confirms 65 536 logouts: run by .ci/full"]
fn commands_with_the_most_keys_are_served_by_three_regions() {
    let cluster = crate::spec("na,eu,apac", 1).serve();
    let nodes = cluster.resp_addresses();
    // The cluster's links have a runtime of their own, which cannot start inside another.
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        large_commands_keep_their_order(&mut Client::connect(nodes[0][0]).await).await;
        beside_saves(&cluster, many_keys(nodes[0][0], nodes[1][0])).await;
    });
}

#[tokio::test]
#[ignore = "applies entries of 65 536 keys: run by .ci/full"]
async fn the_largest_transactions_are_applied() {
    // A debug build that shares its core cannot apply such an entry before the request times out.
    let _cpu = budget::reserve_all();
    let cluster = crate::spec("na", 1).serve();
    let client = &mut Client::connect(cluster.first().resp).await;
    let keys = names("{one-shard}", PAIRS_MAX + 1);
    expect(client, "MSETNX", &pairs(&keys[1..]), ":1\r").await;
    expect(client, "WATCH", &keys[1..], "+OK").await;
    expect(client, "WATCH", &keys[..1], "-ERR too many watched keys").await;
    queue(client, "DEL", &keys[1..], &[]).await;
    assert!(parts(&expect(client, "EXEC", &[], "*65536\r").await).iter().all(|reply| *reply == b":1\r\n"));
    queue(client, "DEL", &keys[1..], &[]).await;
    expect(client, "DEL", &keys[..1], "-ERR transaction too large").await;
    expect(client, "EXEC", &[], "-EXECABORT").await;
}

#[tokio::test]
#[ignore = "opens up to 20 000 connections: run by .ci/full"]
async fn a_node_accepts_as_many_connections_as_it_reports() {
    sojourn_storage::env::raise_open_files();
    let cluster = crate::spec("na", 1).set("limits.address_connections_max", 0).serve();
    let mut clients = vec![Client::connect(cluster.first().resp).await];
    let setting = expect(&mut clients[0], "CONFIG GET maxclients", &[], "*2\r").await;
    let limit: usize = String::from_utf8_lossy(bulk(parts(&setting)[1])).parse().expect("a number");
    while clients.len() < limit {
        let mut client = Client::connect(cluster.first().resp).await;
        expect(&mut client, "PING", &[], "+PONG").await;
        clients.push(client);
    }
    let refusal = shown(&Client::connect(cluster.first().resp).await.reply().await);
    assert!(refusal.starts_with("-ERR max number of clients reached"), "{refusal}");
    // phpredis begins without a handshake, and would take `-ERR` for a missing key.
    for (first, code) in [("HELLO 3\r\n", "-ERR"), ("*2\r\n$3\r\nGET\r\n$1\r\nk\r\n", "-TRYAGAIN")] {
        let mut late = Client::connect(cluster.first().resp).await;
        late.send_raw(first.as_bytes()).await;
        let refusal = shown(&late.reply().await);
        assert!(refusal.starts_with(&format!("{code} max number of clients reached")), "{refusal}");
    }
    expect(&mut clients[0], "SET k v", &[], "+OK").await;
}

async fn sizes(client: &mut Client) {
    for (bytes, reply) in [(0, "-ERR a session id"), (1, "+OK"), (512, "+OK"), (513, "-ERR a session id")] {
        expect(client, "SET", &pairs(&["k".repeat(bytes)]), reply).await;
    }
    expect(client, "SET k", &["x".repeat(MIB - 2)], "+OK").await;
    expect(client, "SET k", &["x".repeat(MIB - 1)], "-ERR session too large").await;
    expect(client, "ECHO", &["x".repeat(1_088 << 10)], "$1114112\r").await;
    expect(client, "ECHO", &["x".repeat((1_088 << 10) + 1)], "-ERR argument too large").await;
}

async fn scripts(client: &mut Client) {
    // One read for all keys stays far from a script's time limit.
    let script = "local keys = {} for i = 1, tonumber(ARGV[1]) do keys[i] = '{one-shard}' .. i end \
                  return redis.call('EXISTS', unpack(keys)) + #ARGV";
    let reading = |keys: &str| Vec::from([script, "0", keys].map(str::to_owned));
    expect(client, "EVAL", &reading("1024"), ":1\r").await;
    expect(client, "EVAL", &reading("1025"), "-ERR a script can use at most 1024 keys").await;
    expect(client, "EVAL", &[reading("1"), names("", 1_021)].concat(), ":1022\r").await;
    expect(client, "EVAL", &[reading("1"), names("", 1_022)].concat(), "-ERR too many arguments").await;
    expect(client, "SINTER", &names("{one-shard}", 1_024), "*0\r").await;
}

/// The small commands use a key of the large ones' last chunk.
async fn large_commands_keep_their_order(client: &mut Client) {
    let keys = names("ordered:", 1_100);
    let last = &keys[1_099..];
    let pipeline = [
        (command("MSET", &pairs(&keys)), "+OK"),
        (command("INCR", last), ":2"),
        (command("EXISTS", &keys), ":1100"),
        (command("DEL", last), ":1"),
        (command("DEL", &[&keys[..], &keys[..1]].concat()), ":1099"),
        (command("INCR", last), ":1"),
        (command("TOUCH", &keys), ":1"),
    ];
    client.send_raw(&Vec::from_iter(pipeline.iter().flat_map(|(bytes, _)| bytes).copied())).await;
    for (position, (_, reply)) in pipeline.iter().enumerate() {
        assert_eq!(shown(&client.reply().await), *reply, "command {position}");
    }
}

async fn subscriptions(client: &mut Client) {
    for channels in names("channel:", 16_384).chunks(1_024) {
        expect(client, "SUBSCRIBE", channels, "*3\r").await;
        client.replies(channels.len() - 1).await;
    }
    expect(client, "SUBSCRIBE another", &[], "-ERR too many subscriptions").await;
}

/// Half of the keys never exist.
async fn many_keys(first: SocketAddr, second: SocketAddr) {
    let (first, second) = (&mut Client::connect(first).await, &mut Client::connect(second).await);
    let keys = names("sess:", ARGUMENTS_MAX);
    expect(first, "MSET", &pairs(&keys[..PAIRS_MAX]), "+OK").await;
    expect(second, "UNLINK", &keys[..5_536], ":5536\r").await;
    expect(first, "EXISTS", &keys, ":60000\r").await;
    expect(first, "DEL", &keys, ":60000\r").await;
    let values = expect(second, "MGET", &keys, "*131072\r").await;
    assert!(parts(&values).iter().all(|value| *value == b"$-1\r\n"));
}

async fn collections(client: &mut Client) {
    let members = names("", ARGUMENTS_MAX - 1);
    let fields = pairs(&members[..PAIRS_MAX - 1]);
    let scored = Vec::from_iter(fields.iter().rev().cloned());
    for (words, arguments, reply) in [
        ("HSET hash", &fields, ":65535\r"),
        ("HMGET hash", &members, "*131071\r"),
        ("HDEL hash", &members, ":65535\r"),
        ("SADD set", &members, ":131071\r"),
        ("SMISMEMBER set", &members, "*131071\r"),
        ("SREM set", &members, ":131071\r"),
        ("ZADD sorted", &scored, ":65535\r"),
        ("ZMSCORE sorted", &members, "*131071\r"),
        ("ZREM sorted", &members, ":65535\r"),
        // The elements' positions count towards `size_max`.
        ("RPUSH list", &members, "-ERR session too large"),
    ] {
        expect(client, words, arguments, reply).await;
    }
}

/// Each value leaves a little of its MiB for the key and the framing.
async fn volumes(client: &mut Client) {
    let (keys, value) = (names("{one-shard}", 65), ["x".repeat(MIB - 256)]);
    queue(client, "SET", &keys[..25], &value).await;
    expect(client, "EXEC", &[], "-ERR a single write to a shard cannot exceed 24 MiB").await;
    for keys in keys.chunks(24) {
        queue(client, "SET", keys, &value).await;
        expect(client, "EXEC", &[], &format!("*{}\r\n+OK", keys.len())).await;
    }
    let script = "for _, key in ipairs(KEYS) do redis.call('STRLEN', key) end return #KEYS";
    for (count, reply) in [(64, ":64\r"), (65, "-READFAILED the keys to read exceed 64 MiB")] {
        expect(client, "EVAL", &[&[script.to_owned(), count.to_string()][..], &keys[..count]].concat(), reply).await;
    }
    queue(client, "GET", &keys[..64], &[]).await;
    assert!(expect(client, "EXEC", &[], "*64\r").await.len() > 64 * value[0].len());
    assert!(expect(client, "MGET", &keys[..64], "*64\r").await.len() > 64 * value[0].len());
    expect(client, "HMGET missing", &vec![value[0].clone(); 64], "*64\r").await;

    client.send_raw(format!("*2\r\n$4\r\nECHO\r\n${}\r\n", 512 * MIB).as_bytes()).await;
    for _ in 0..512 {
        client.send_raw(&vec![b'x'; MIB]).await;
    }
    client.send_raw(b"\r\n").await;
    assert!(client.reply().await.starts_with(b"-ERR argument too large"));
    expect(client, "PING", &[], "+PONG").await;

    client.send_raw(&command("MGET", &keys)).await;
    assert!(client.try_reply().await.is_none(), "a reply over the limit closes the connection");
}

/// Runs `work` while another namespace saves a session over and over, which must never fail.
async fn beside_saves(cluster: &Cluster, work: impl Future) {
    let (other, is_done) = (&mut Client::connect(cluster.first().resp).await, Cell::new(false));
    expect(other, "SELECT 1", &[], "+OK").await;
    let saves = async {
        while !is_done.get() {
            expect(other, "SET sess:bystander cart EX 3600", &[], "+OK").await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::join!(saves, async {
        work.await;
        is_done.set(true);
    });
}

/// Begins a transaction with one command per key.
async fn queue(client: &mut Client, name: &str, keys: &[String], arguments: &[String]) {
    expect(client, "MULTI", &[], "+OK").await;
    for keys in keys.chunks(512) {
        let commands = Vec::from_iter(keys.iter().map(|key| command(&format!("{name} {key}"), arguments)));
        client.send_raw(&commands.concat()).await;
        assert!(client.replies(keys.len()).await.iter().all(|reply| reply == b"+QUEUED\r\n"));
    }
}

/// Returns the reply, which has to begin with `start`.
async fn expect(client: &mut Client, words: &str, arguments: &[String], start: &str) -> Vec<u8> {
    client.send_raw(&command(words, arguments)).await;
    assert!(!client.is_silent_for(REPLY_TIMEOUT).await, "{words} is not answered");
    let reply = client.reply().await;
    let beginning = String::from_utf8_lossy(&reply[..reply.len().min(200)]);
    assert!(beginning.starts_with(start), "{words} with {} arguments: {beginning}", arguments.len());
    reply
}

fn command(words: &str, arguments: &[String]) -> Vec<u8> {
    request(&Vec::from_iter(words.split(' ').map(str::as_bytes).chain(arguments.iter().map(String::as_bytes))))
}

fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number:x}")).collect()
}

/// Each name followed by the value 1.
fn pairs(names: &[String]) -> Vec<String> {
    names.iter().flat_map(|name| [name.clone(), "1".to_owned()]).collect()
}
