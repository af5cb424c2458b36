//! Sessions in Redis, as their libraries wrote them.

pub mod server;
mod topologies;

use crate::{get, now_ms, scan};
use redis::RedisResult;
use serde_json::Value;
use server::Server;
use sojourn_core::{
    Fields, Kind,
    state::{encode_score, list_of},
};
use sojourn_stores::{Found, SessionStore, StoreError, StoredSession};
use std::{collections::BTreeSet, sync::Arc};

const DAY_MS: u64 = 86_400_000;

/// Everything that a scan finds, which may find it twice.
async fn ids(store: &Arc<dyn SessionStore>, count: usize) -> BTreeSet<Vec<u8>> {
    scan(store, count).await.into_iter().map(Vec::from).collect()
}

/// Each record goes in as connect-redis wrote it, is read, removed and written back.
#[tokio::test]
async fn records_of_connect_redis_come_out_and_go_back() {
    let Some(server) = Server::start(&[]) else { return };
    let mut client = server.client().await;
    let records = std::fs::read_dir(crate::records("connect-redis")).expect("records");
    let mut count = 0;
    for file in records {
        let path = file.expect("a record").path();
        let record: Value = serde_json::from_slice(&std::fs::read(&path).expect("a record")).expect("JSON");
        let text = |name: &str| record[name].as_str().expect("text").to_owned();
        let (key, value, id, ttl) = (text("key"), text("value"), text("sid"), record["ttl_s"].as_u64());
        let mut set = redis::cmd("SET");
        set.arg(&key).arg(&value).arg(ttl.map(|ttl| ("EX", ttl)));
        set.exec_async(&mut client).await.expect("written");
        let ends: i64 = redis::cmd("PEXPIRETIME").arg(&key).query_async(&mut client).await.expect("an end");

        let codec = if value.starts_with("b64:") { "b64:base64" } else { "json" };
        let prefix = key.strip_suffix(&id).expect("a prefix");
        for codec in ["", codec] {
            let store = server.store(&[("prefix", prefix), ("codec", codec)]).await;
            let Found::Session(session) = get(&store, &id).await else { panic!("{path:?} is not found") };
            assert_eq!(session.deadline, u64::try_from(ends).ok(), "{path:?}");
            let read = session.as_value().expect("one value");
            if codec.is_empty() {
                assert_eq!(read, value.as_bytes(), "it passes unchanged");
            } else {
                let json: Value = serde_json::from_slice(read).expect("JSON");
                assert!(json["passport"]["user"] == "u-1001" && json["name"] == "Zoë 漢字 😀", "{json}");
            }
            store.destroy(&[id.as_bytes().into()]).await.expect("destroyed");
            assert_eq!(get(&store, &id).await, Found::Nothing);
            store.set(id.as_bytes(), &session).await.expect("written back");
            let again: (String, i64) =
                redis::pipe().get(&key).cmd("PEXPIRETIME").arg(&key).query_async(&mut client).await.expect("both");
            assert_eq!(again, (value.clone(), ends), "{path:?}");
        }
        count += 1;
    }
    assert_eq!(count, 5);
}

/// Spring Session has hashes, and beside them empty strings and sets.
#[tokio::test]
async fn keys_of_every_kind_are_replaced_whole() {
    let Some(server) = Server::start(&[]) else { return };
    let mut client = server.client().await;
    let store = server.store(&[("prefix", "spring:session:sessions:")]).await;
    let session = |fields: &[(&str, &str)]| {
        let pairs = fields.iter().map(|(name, value)| (name.as_bytes().into(), value.as_bytes().into()));
        StoredSession { kind: Kind::Hash, fields: Fields::from_pairs(pairs), deadline: Some(now_ms() + DAY_MS) }
    };
    let (long, short) =
        (session(&[("creationTime", "\u{ac}\u{ed}"), ("sessionAttr:cart", "1")]), session(&[("creationTime", "2")]));
    store.set(b"a", &long).await.expect("written");
    assert_eq!(get(&store, "a").await, Found::Session(long));
    store.set(b"a", &short).await.expect("replaced");
    let others: RedisResult<()> = redis::pipe()
        .set("spring:session:sessions:expires:a", "")
        .sadd("spring:session:sessions:expirations:1", "a")
        .set("spring:session:sessions:text", "text")
        .zadd("spring:session:sessions:ends", "a", 1.5)
        .cmd("XADD")
        .arg(&["spring:session:sessions:odd", "*", "x", "y"])
        .rpush("spring:session:sessions:flash", &["b", "a", "b"][..])
        .query_async(&mut client)
        .await;
    others.expect("written");
    let found = store
        .get(&[&b"expires:a"[..], b"a", b"expirations:1", b"text", b"odd", b"b", b"ends"].map(Into::into))
        .await
        .expect("found");
    assert_eq!(found[..2], [Found::Session(StoredSession::value(*b"", None)), Found::Session(short)]);
    for (at, kind, value) in [(2, Kind::Set, Box::default()), (6, Kind::SortedSet, encode_score(1.5))] {
        let members = StoredSession { kind, fields: Fields::from_pairs([((*b"a").into(), value)]), deadline: None };
        store.set(b"copy", &members).await.expect("written");
        assert_eq!([&found[at], &get(&store, "copy").await], [&Found::Session(members); 2]);
    }
    assert_eq!(found[3], Found::Session(StoredSession::value(*b"text", None)));
    assert!(matches!(found[4], Found::Unreadable(_)) && found[5] == Found::Nothing, "{found:?}");

    let list = |elements: &[&str]| {
        let fields = list_of(elements.iter().map(|element| element.as_bytes()));
        StoredSession { kind: Kind::List, fields, deadline: None }
    };
    assert_eq!(get(&store, "flash").await, Found::Session(list(&["b", "a", "b"])));
    let long = list(&["x"; 2_500]);
    store.set(b"flash", &long).await.expect("replaced");
    assert_eq!(get(&store, "flash").await, Found::Session(long));
}

#[tokio::test]
async fn a_server_that_may_have_forgotten_has_another_run() {
    let Some(mut server) = Server::start(&[]) else { return };
    let store = server.store(&[]).await;
    let first = store.run_id().await.expect("an answer");
    store.set(b"a", &StoredSession::value(*b"{}", None)).await.expect("written");
    assert_eq!(store.run_id().await.as_ref(), Ok(&first));
    redis::cmd("FLUSHDB").exec_async(&mut server.client().await).await.expect("emptied");
    let emptied = store.run_id().await.expect("an answer");
    server.restart().await;
    assert_eq!(BTreeSet::from([first, emptied, store.run_id().await.expect("an answer")]).len(), 3);
}

#[tokio::test]
async fn lifetimes_move_and_end() {
    let Some(server) = Server::start(&[]) else { return };
    let store = server.store(&[]).await;
    let end = now_ms() + DAY_MS;
    assert_eq!(store.touch(b"a", Some(end)).await, Ok(false));
    assert_eq!(store.touch(b"a", None).await, Ok(false));
    store.set(b"a", &StoredSession::value(*b"{}", Some(end))).await.expect("written");
    for deadline in [Some(end + 1), None, Some(end)] {
        assert_eq!(store.touch(b"a", deadline).await, Ok(true));
        assert_eq!(get(&store, "a").await, Found::Session(StoredSession::value(*b"{}", deadline)));
    }
    store.set(b"a", &StoredSession::value(*b"{}", Some(1))).await.expect("written");
    assert_eq!(get(&store, "a").await, Found::Nothing, "what has ended is gone");
}

/// A server that does not tell its version is spoken to as Redis 5 would have to be.
#[tokio::test]
async fn old_servers_are_understood() {
    let Some(server) = Server::start(&["--rename-command", "INFO", "", "--rename-command", "PEXPIRETIME", ""]) else {
        return;
    };
    let store = server.store(&[]).await;
    let end = now_ms() + DAY_MS;
    store.set(b"a", &StoredSession::value(*b"{}", Some(end))).await.expect("written");
    let Found::Session(session) = get(&store, "a").await else { panic!("it is there") };
    assert!(session.deadline.is_some_and(|read| read.abs_diff(end) <= 50), "{session:?} does not end at {end}");
    assert_eq!(ids(&store, 10).await.len(), 1);
}

/// The order in which a server lists keys changes when it is started again.
#[tokio::test]
async fn a_scan_misses_nothing_when_the_server_restarts() {
    let Some(mut server) = Server::start(&[]) else { return };
    let mut client = server.client().await;
    let mut write = redis::pipe();
    for number in 0..3_000 {
        write.set(format!("a*[b]:{number}"), "{}").ignore().set(format!("a-b:{number}"), "no session").ignore();
    }
    write.exec_async(&mut client).await.expect("written");
    let store = server.store(&[("prefix", "a*[b]:")]).await;
    let all: BTreeSet<_> = (0..3_000).map(|number| number.to_string().into_bytes()).collect();
    assert_eq!(ids(&store, 100).await, all);
    let count = store.count().await.expect("a number");
    assert!((2_400..3_600).contains(&count), "{count} are not about 3000");

    let mut first = store.scan(None, 1_500).await.expect("a page");
    assert!(first.ids.len() < 3_000);
    server.restart().await;
    let mut found: BTreeSet<_> = first.ids.drain(..).map(Vec::from).collect();
    while let Some(next) = &first.next {
        first = store.scan(Some(next), 1_500).await.expect("a page of the server's next run");
        found.extend(first.ids.drain(..).map(Vec::from));
    }
    assert_eq!(found, all);
}

#[tokio::test]
async fn what_is_wrong_is_said() {
    let Some(server) = Server::start(&["--maxmemory-policy", "allkeys-lru", "--save", ""]) else { return };
    let mut client = server.client().await;
    let store = server.store(&[]).await;
    let health = store.check().await.expect("it can be used");
    assert!(health.version.starts_with("Redis ") && health.warnings.len() == 2, "{health:?}");
    let keys: u64 = redis::cmd("DBSIZE").query_async(&mut client).await.expect("a number");
    assert_eq!(keys, 0, "checking writes nothing");

    let user = ["SETUSER", "app", "on", ">open", "~sess:*", "+@all", "-hset", "-discard"];
    redis::cmd("ACL").arg(&user).exec_async(&mut client).await.expect("a user");
    let file = server.directory().join("password");
    let login = async |password: &str| {
        std::fs::write(&file, format!("{password}\n")).expect("written");
        let url = format!("redis://app@127.0.0.1:{}", server.port);
        crate::store(&[("url", &*url), ("password_file", file.to_str().expect("a path"))]).await
    };
    let refused = login("wrong").await;
    assert!(matches!(refused.get(&[(*b"a").into()]).await, Err(StoreError::Credentials(_))));
    let app = login("open").await;
    assert_eq!(get(&refused, "a").await, Found::Nothing, "the password is read again");
    let Err(StoreError::Layout(missing)) = app.check().await else { panic!("a right is missing") };
    assert!(missing.ends_with("ACL SETUSER app +hset"), "{missing}");

    let no_memory = ["SET", "maxmemory-policy", "noeviction", "maxmemory", "1"];
    redis::cmd("CONFIG").arg(&no_memory).exec_async(&mut client).await.expect("set");
    let full = store.set(b"a", &StoredSession::value(*b"{}", None)).await.expect_err("no memory");
    assert!(full.is_passing() && full.to_string().contains("maxmemory"), "{full}");
    drop(server);
    let away = store.get(&[(*b"a").into()]).await.expect_err("nobody is there");
    assert!(away.is_passing(), "{away}");
    let unchecked = store.check().await.expect_err("nobody is there").to_string();
    assert!(unchecked.contains("rediss:// uses TLS"), "{unchecked}");
}
