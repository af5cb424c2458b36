//! What was destroyed stays so, whichever command is used.

use crate::wire::Client;
use sojourn_cluster::backend::Backend;
use sojourn_core::{
    NamespaceId, RegionId, Slot,
    minted_ids::Minted,
    policy::{AfterDestroy, Policy},
};
use sojourn_test_kit::cluster::in_process::Region;
use std::time::{SystemTime, UNIX_EPOCH};

/// An id that Sojourn has just minted.
fn mint(region: &Region, random: u128) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as u64;
    let minted = Minted { region: RegionId(0), absolute_deadline: now + 30 * 86_400_000 };
    let key = region.node(0).store.topology().region.mint_key.clone();
    let id = key.mint(NamespaceId(0), minted, random, Slot::new(5).expect("a slot"));
    String::from_utf8(id.into_vec()).expect("base64")
}

const LOCK: &str = "\"if redis.call('set', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return 1 else return 0 end\" 1";
const LOCK_OR_EXTEND: &str = "\"if (redis.call('exists', KEYS[1]) == 0 and ARGV[3] == 'yes') or \
     redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('set', KEYS[1], ARGV[1], 'PX', ARGV[2]) end\" 1";

const DESTROYED: &str = "-ERR a session with this id was destroyed or has expired, and the id must not be used again";
const FULL: &str = "-OOM the namespace tight is full: its max_sessions is 1";

#[tokio::test(flavor = "multi_thread")]
async fn no_command_uses_an_id_that_must_not_be_used() {
    let region = Region::start().await;
    a_minted_id_that_was_destroyed_stays_so(&region).await;
    a_session_ends_when_its_id_states_after_a_transaction_too(&region).await;
    forged_ids_are_refused(&region).await;
    nothing_is_lost_on_its_way_to_a_destroyed_set(&region).await;
    a_full_namespace_takes_no_sessions_by_other_ways(&region).await;
    region.stop().await;
}

async fn a_minted_id_that_was_destroyed_stays_so(region: &Region) {
    let (id, mut client) = (mint(region, 1), Client::connect(region.resp(0)).await);
    client.expect(&format!("SET {id} v"), "+OK").await;
    client.expect(&format!("DEL {id}"), ":1").await;
    // Ids in all shards: some of them are in that of the minted one.
    let others: Vec<String> = (0..12).map(|number| format!("other:{number}")).collect();
    let mut ways = vec![
        format!("SET {id} x"),
        format!("MSETNX {id} x"),
        format!("EVAL {LOCK} {id} x 60000"),
        format!("EVAL {LOCK_OR_EXTEND} {id} x 60000 yes"),
    ];
    for other in &others {
        client.expect(&format!("SET {other} x"), "+OK").await;
        ways.extend([format!("RENAME {other} {id}"), format!("COPY {other} {id} REPLACE")]);
    }
    for way in ways {
        client.expect(&way, DESTROYED).await;
        client.expect(&format!("GET {id}"), "$-1").await;
    }
    for other in others {
        client.expect(&format!("GET {other}"), r"$1\r\nx").await;
    }
    let reply = format!(r"*3\r\n{DESTROYED}\r\n:0\r\n+OK");
    client.transact(&[&format!("SET {id} x"), &format!("EXPIRE {id} 60"), "SET near w"], &reply).await;
    client.expect(&format!("GET {id}"), "$-1").await;
}

async fn a_session_ends_when_its_id_states_after_a_transaction_too(region: &Region) {
    let (id, mut client) = (mint(region, 2), Client::connect(region.resp(1)).await);
    client.expect(&format!("SET {id} v"), "+OK").await;
    client.transact(&[&format!("SET {id} w"), &format!("EXPIRE {id} 34560000")], r"*2\r\n+OK\r\n:1").await;
    let ttl: u64 = client.ask(&format!("TTL {id}")).await[1..].parse().expect("seconds");
    assert!((29 * 86_400..=30 * 86_400).contains(&ttl), "{ttl}");
}

async fn forged_ids_are_refused(region: &Region) {
    let mut forged = mint(region, 3).into_bytes();
    forged[20] = if forged[20] == b'A' { b'B' } else { b'A' };
    let (id, mut client) = (String::from_utf8(forged).expect("base64"), Client::connect(region.resp(0)).await);
    client.expect("SET near v", "+OK").await;
    client.expect("SET far v", "+OK").await;
    for way in [
        format!("SET {id} x"),
        format!("MSETNX {id} x"),
        format!("RENAME near {id}"),
        format!("RENAME far {id}"),
        format!("COPY near {id}"),
        format!("COPY far {id}"),
        format!("EVAL {LOCK} {id} x 60000"),
        format!("EVAL {LOCK_OR_EXTEND} {id} x 60000 yes"),
    ] {
        let reply =
            "-ERR invalid session id: it has the format of a minted id, but was not generated for this namespace";
        client.expect(&way, reply).await;
    }
}

async fn nothing_is_lost_on_its_way_to_a_destroyed_set(region: &Region) {
    let policy = Policy { database: Some(7), after_destroy: AfterDestroy::Refuse, ..Policy::default() };
    let mut client = Client::in_new_namespace(region, 0, "final", policy).await;
    client.expect("SADD {f}a x y", ":2").await;
    client.expect("SADD {f}b z", ":1").await;
    client.expect("SMOVE {f}a {f}b x", ":1").await;
    client.expect("DEL {f}b", ":1").await;
    client.expect_start("SMOVE {f}a {f}b y", "-ERR SMOVE requires an existing destination").await;
    client.expect("SISMEMBER {f}a y", ":1").await;
    client.expect("SUNIONSTORE {f}b {f}a", DESTROYED).await;
    client.queue(&["SET {f}b v", "SADD {f}a w", "SINTERCARD 1 {f}a"]).await;
    client.expect("EXEC", &format!(r"*3\r\n{DESTROYED}\r\n:1\r\n:2")).await;
}

async fn a_full_namespace_takes_no_sessions_by_other_ways(region: &Region) {
    let policy = Policy { database: Some(8), sessions_max: 1, ..Policy::default() };
    let mut client = Client::in_new_namespace(region, 0, "tight", policy).await;
    client.expect("SET there v", "+OK").await;
    // What is counted may be a second old.
    let mut number = 0;
    while client.ask(&format!("SET {number} v")).await == "+OK" {
        number += 1;
    }
    for way in [
        "MSETNX new v".to_owned(),
        "COPY there new".to_owned(),
        format!("EVAL {LOCK} new x 3600000"),
        format!("EVAL {LOCK_OR_EXTEND} new x 3600000 yes"),
    ] {
        client.expect(&way, FULL).await;
    }
    client.transact(&["SET new v", "SET there w"], &format!(r"*2\r\n{FULL}\r\n+OK")).await;
    client.expect(&format!("EVAL {LOCK} lock x 60000"), ":1").await;
    client.expect("RENAME there moved", "+OK").await;
}
