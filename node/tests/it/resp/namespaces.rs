//! What a namespace's policy decides at the endpoint: who comes in, which ids and sizes, and what is read out of values.

use super::saves::crossing_saves_keep_each_others_changes;
use crate::wire::{Client, NOT_OPENED, WRONG_PASSWORD};
use sojourn_cluster::{
    api::passwords,
    backend::{Backend, Read},
};
use sojourn_core::{
    Answer, NamespaceId, Query,
    policy::{FieldsFormat, Policy},
    query::Filter,
};
use sojourn_test_kit::cluster::in_process::Region;
use std::collections::BTreeMap;

fn with_password(text: &str) -> Policy {
    Policy { password_hash: passwords::hash(text.as_bytes(), &[7; 16]), ..Policy::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_decides_what_comes_in() {
    let region = Region::start().await;
    passwords_and_numbers_choose_the_namespace(&region).await;
    only_ids_of_ours_where_the_policy_says_so(&region).await;
    sizes_are_refused_with_the_largest_keys(&region).await;
    a_full_namespace_takes_what_exists_only(&region).await;
    users_and_labels_come_out_of_json(&region).await;
    lifetimes_are_the_namespaces(&region).await;
    crossing_saves_keep_each_others_changes(&region).await;
    region.stop().await;
}

async fn passwords_and_numbers_choose_the_namespace(region: &Region) {
    region.create_namespace("shop", Policy { database: Some(1), ..with_password("sesame") }).await;
    region.create_namespace("blog", Policy { database: Some(2), ..with_password("other") }).await;
    let mut client = Client::connect(region.resp(1)).await;
    // From this machine the default namespace is open.
    client.expect("SET mine default", "+OK").await;
    client.expect("ACL WHOAMI", r"$7\r\ndefault").await;
    client.expect("ACL USERS", r"*1\r\n$7\r\ndefault").await;
    client.expect("SELECT 1", NOT_OPENED).await;
    client.expect("SELECT 16", "-ERR DB index is out of range").await;
    // A transaction that cannot go to its database writes nothing to another one.
    client.expect("MULTI", "+OK").await;
    client.expect("SELECT 10", "-ERR this database has not been created yet: SELECT it once before MULTI").await;
    client.expect("SET mine 10", "+QUEUED").await;
    client.expect("EXEC", "-EXECABORT Transaction discarded because of previous errors.").await;
    client.expect("GET mine", r"$7\r\ndefault").await;
    // Databases that nobody has named are there, each with sessions of its own.
    client.expect("SELECT 9", "+OK").await;
    client.expect("SET only-in-9 1", "+OK").await;
    client.expect("SELECT 0", "+OK").await;
    client.expect("EXISTS only-in-9", ":0").await;
    client.expect("COPY mine mine DB 9", ":1").await;
    client.expect("COPY mine mine DB 1", NOT_OPENED).await;
    client.expect("AUTH wrong", WRONG_PASSWORD).await;
    client.expect("AUTH shop other", WRONG_PASSWORD).await;
    client.expect("AUTH sesame", "+OK").await;
    client.expect("ACL WHOAMI", r"$4\r\nshop").await;
    client.expect("GET mine", "$-1").await;
    client.expect("SET mine shop", "+OK").await;
    client.expect("AUTH blog other", "+OK").await;
    client.expect("GET mine", "$-1").await;
    // What a password opened stays open.
    client.expect("SELECT 1", "+OK").await;
    client.expect("GET mine", r"$4\r\nshop").await;
    client.expect("SELECT 0", "+OK").await;
    client.expect("GET mine", r"$7\r\ndefault").await;
    client.expect("RESET", "+RESET").await;
    client.expect_start("SELECT 1", "-NOPERM").await;
    let mut hello = Client::connect(region.resp(2)).await;
    hello.expect_start("HELLO 3 AUTH shop sesame SETNAME app", "%7").await;
    hello.expect("GET mine", r"$4\r\nshop").await;
    hello.expect("CLIENT GETNAME", r"$3\r\napp").await;
    let mut listed = Client::connect(region.resp(2)).await;
    listed.expect("AUTH default sesame", "+OK").await;
    listed.expect("DBSIZE", ":1").await;
    listed.expect("FLUSHALL", "+OK").await;
    listed.expect("DBSIZE", ":0").await;
    client.expect("GET mine", r"$7\r\ndefault").await;
}

async fn only_ids_of_ours_where_the_policy_says_so(region: &Region) {
    let policy = Policy { database: Some(3), foreign_ids: false, ..Policy::default() };
    let mut client = Client::in_new_namespace(region, 0, "minted", policy).await;
    for command in ["SET id v", "HSET id f v", "SADD id m", "ZADD id 1 m", "INCR id", "APPEND id v"] {
        client
            .expect(command, "-ERR this namespace does not accept client-supplied session ids (`foreign_ids` is false)")
            .await;
    }
    client.expect("GET id", "$-1").await;
}

async fn sizes_are_refused_with_the_largest_keys(region: &Region) {
    let policy = Policy {
        database: Some(4),
        fields: FieldsFormat::Json,
        size_warn_bytes: 100,
        size_error_bytes: 200,
        size_bytes_max: 300,
        ..Policy::default()
    };
    let mut client = Client::in_new_namespace(region, 0, "sized", policy).await;
    let json = |length: usize| format!(r#"{{"cart":"{}","user":7}}"#, "x".repeat(length));
    for length in [10, 110, 220] {
        assert_eq!(client.call(&[b"SET", b"sized", json(length).as_bytes()]).await, b"+OK\r\n");
    }
    let refused = client.call(&[b"SET", b"sized", json(300).as_bytes()]).await;
    assert_eq!(
        String::from_utf8_lossy(&refused),
        "-ERR session too large: 320 bytes exceeds the namespace limit of 300; largest: cart 306, user 5\r\n"
    );
    let reply = client.ask("HSET hash small @20 large @290").await;
    assert!(reply.ends_with("largest: large 295, small 25"), "{reply}");
    let info = client.ask("INFO stats").await;
    for figure in ["sojourn_size_warnings:1", "sojourn_size_errors:1", "sojourn_size_refusals:2"] {
        assert!(info.contains(figure), "{figure}: {info}");
    }
}

async fn a_full_namespace_takes_what_exists_only(region: &Region) {
    let policy = Policy { database: Some(5), sessions_max: 3, ..Policy::default() };
    let mut client = Client::in_new_namespace(region, 0, "small", policy).await;
    let mut refused = String::new();
    // What is counted may be a second old.
    for number in 0..10_000 {
        refused = client.ask(&format!("SET full:{number} v")).await;
        if refused != "+OK" {
            break;
        }
    }
    assert!(refused.starts_with("-OOM the namespace small is full"), "{refused}");
    client.expect("SET full:0 again", "+OK").await;
    client.expect("GET full:0", r"$5\r\nagain").await;
}

async fn users_and_labels_come_out_of_json(region: &Region) {
    let label_paths = BTreeMap::from([("role".to_owned(), "passport.role".to_owned())]);
    let policy = Policy {
        database: Some(6),
        fields: FieldsFormat::Json,
        user_path: "passport.user".to_owned(),
        label_paths,
        redact: vec!["password".to_owned(), "card.number".to_owned()],
        ..Policy::default()
    };
    let mut client = Client::in_new_namespace(region, 2, "express", policy).await;
    let login = |user: u32, role: &str| {
        format!(r#"{{"passport":{{"user":{user},"role":"{role}"}},"password":"p","card":{{"number":1,"kind":"x"}}}}"#)
    };
    for (id, user, role) in [("sess:a", 7, "admin"), ("sess:b", 7, "user"), ("sess:c", 8, "admin")] {
        assert_eq!(client.call(&[b"SET", id.as_bytes(), login(user, role).as_bytes()]).await, b"+OK\r\n");
    }
    let stored = client.ask("GET sess:a").await;
    assert!(!stored.contains("password") && !stored.contains("number") && stored.contains("kind"), "{stored}");
    assert_eq!(
        ids(region, Filter { user: Some(b"7".as_slice().into()), ..Filter::default() }).await,
        ["sess:a", "sess:b"]
    );
    let admins = Filter { label: Some((b"role".as_slice().into(), b"admin".as_slice().into())), ..Filter::default() };
    assert_eq!(ids(region, admins.clone()).await, ["sess:a", "sess:c"]);
    // A logout that takes the user out of the value takes the session out of the index.
    assert_eq!(client.call(&[b"SET", b"sess:a", b"{}"]).await, b"+OK\r\n");
    assert_eq!(ids(region, admins).await, ["sess:c"]);
    // What is no JSON is nobody's.
    client.expect("SET sess:c plain", "+OK").await;
    client.expect("GET sess:c", r"$5\r\nplain").await;
    assert_eq!(ids(region, Filter { user: Some(b"8".as_slice().into()), ..Filter::default() }).await, [""; 0]);
    // Who was logged out everywhere logs in again, whatever the application writes sessions with.
    for user in ["9", "10"] {
        let revoked = client.ask(&format!("SOJOURN.REVOKE {user}")).await;
        assert!(!revoked.starts_with('-'), "{revoked}");
    }
    client.expect("MULTI", "+OK").await;
    client.call(&[b"SET", b"sess:d", login(9, "user").as_bytes()]).await;
    client.expect("EXPIRE sess:d 100", "+QUEUED").await;
    client.expect("EXEC", r"*2\r\n+OK\r\n:1").await;
    let script = b"return redis.call('set', KEYS[1], ARGV[1])";
    assert_eq!(client.call(&[b"EVAL", script, b"1", b"sess:e", login(10, "user").as_bytes()]).await, b"+OK\r\n");
}

async fn ids(region: &Region, filter: Filter) -> Vec<String> {
    let node = region.node(1);
    let namespace: NamespaceId = node.store.topology().region.namespace("express").expect("it exists");
    let shards: Vec<_> = node.store.topology().shards.keys().copied().collect();
    let query = |shard| Read {
        shard: Some(shard),
        query: Query::Scan { namespace, filter: filter.clone(), from: None, count: 100, until: None },
    };
    let mut ids = Vec::new();
    for answer in region.read(1, &shards.into_iter().map(query).collect::<Vec<_>>()).await {
        let Answer::Page { lines, next: None } = answer else { panic!("no page: {answer:?}") };
        ids.extend(lines.into_iter().map(|line| String::from_utf8(line.id.to_vec()).expect("text")));
    }
    ids.sort();
    ids
}

async fn lifetimes_are_the_namespaces(region: &Region) {
    const HOUR_MS: u64 = 60 * 60 * 1_000;
    let policy =
        Policy { database: Some(7), idle_timeout_ms: HOUR_MS, idle_timeout_ms_max: 2 * HOUR_MS, ..Policy::default() };
    let mut client = Client::in_new_namespace(region, 1, "timed", policy).await;
    for (command, seconds) in
        [("SET t v", 3_600), ("SET t v EX 100", 100), ("SET t v EX 90000", 7_200), ("SET t w", 3_600)]
    {
        client.expect(command, "+OK").await;
        let ttl: i64 = client.ask("TTL t").await[1..].parse().expect("a number");
        assert!((seconds - 60..=seconds).contains(&ttl), "{command}: {ttl}");
    }
    client.expect("HSET h f v", ":1").await;
    let ttl: i64 = client.ask("TTL h").await[1..].parse().expect("a number");
    assert!((3_540..=3_600).contains(&ttl), "HSET: {ttl}");
    // Each command of a transaction goes by the rules of the namespace in which it works.
    client.transact(&["SET t v", "SELECT 0", "SET t v"], r"*3\r\n+OK\r\n+OK\r\n+OK").await;
    client.expect("SELECT 7", "+OK").await;
    let ttl: i64 = client.ask("TTL t").await[1..].parse().expect("a number");
    assert!((3_540..=3_600).contains(&ttl), "SET before SELECT: {ttl}");
}
