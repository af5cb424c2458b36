//! Publish and subscribe, keyspace events and SCAN from a node that leads nothing, through changes of leaders; and what
//! transactions hold then.

use crate::wire::{Client, bulk, parts, shown};
use sojourn_core::Slot;
use sojourn_test_kit::cluster::in_process::{NODES, Region};
use std::collections::BTreeSet;

/// Moves all leads away from a node by stopping and starting it; returns its number.
async fn node_without_leads(region: &mut Region) -> usize {
    const NODE: usize = 2;
    for _try in 0..10 {
        region.stop_node(NODE).await;
        region.start_node(NODE).await;
        // On a busy machine it may take so long to come back that it is given some again.
        if !region.leaders().await.contains(&NODE) {
            return NODE;
        }
    }
    panic!("a node that came back leads nothing yet")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_leads_nothing_tells_everything() {
    let mut region = Region::start().await;
    let follower = node_without_leads(&mut region).await;
    clusters_have_primaries_and_replicas_apart(&region, follower).await;
    messages_and_events_arrive(&region, follower).await;
    events_and_scans_go_on_through_a_change_of_leaders(&mut region, follower).await;
    region.stop().await;
}

/// Clients ask replicas for `READONLY` and primaries not, so no node may be told as both.
async fn clusters_have_primaries_and_replicas_apart(region: &Region, follower: usize) {
    // While a shard has no leader, nobody is its primary.
    region.until_ready().await;
    let mut client = Client::connect(region.resp(follower)).await;
    let slots = client.call(&[b"CLUSTER", b"SLOTS"]).await;
    let (mut primaries, mut replicas) = (BTreeSet::new(), BTreeSet::new());
    for range in parts(&slots) {
        let mut nodes = parts(range).split_off(2).into_iter().map(|node| shown(parts(node)[1]));
        primaries.extend(nodes.next());
        replicas.extend(nodes);
    }
    assert!(!primaries.is_empty() && primaries.is_disjoint(&replicas), "{primaries:?} and {replicas:?}");
    assert_eq!(primaries.len() + replicas.len(), NODES, "one leads nothing");
    // StackExchange.Redis would believe that there is only database 0.
    assert!(client.ask("CLUSTER NODES").await.starts_with('$'));
    client.expect("CLIENT SETINFO lib-name SE.Redis-DC", "+OK").await;
    client.expect("CLUSTER NODES", "-ERR This instance has cluster support disabled").await;
}

async fn next(client: &mut Client) -> String {
    shown(&client.reply().await)
}

async fn messages_and_events_arrive(region: &Region, follower: usize) {
    let mut listener = Client::connect(region.resp(follower)).await;
    listener.expect("SUBSCRIBE news", r"*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1").await;
    listener.expect("PSUBSCRIBE __keyevent@0__:*", r"*3\r\n$10\r\npsubscribe\r\n$16\r\n__keyevent@0__:*\r\n:2").await;
    // RESP2: nothing but subscriptions now.
    listener.expect_start("GET x", "-ERR Can\\'t execute \\'get\\'").await;
    listener.expect("PING", r"*2\r\n$4\r\npong\r\n$0").await;
    let mut speaker = Client::connect(region.resp(0)).await;
    // Nobody listens at this node, but the message goes to all.
    speaker.expect("PUBLISH news hello", ":0").await;
    assert_eq!(next(&mut listener).await, r"*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$5\r\nhello");
    let steps = [
        ("SET ev v", "set"),
        ("EXPIRE ev 100", "expire"),
        ("PERSIST ev", "persist"),
        ("APPEND ev w", "append"),
        ("DEL ev", "del"),
        ("HSET ev f v g w", "hset"),
        ("HDEL ev f", "hdel"),
        ("HDEL ev g", "hdel del"),
        // Told when the logged expiry is applied, not when somebody looks.
        ("SET ev v PX 50", "set expire expired"),
        ("RPUSH ev a b", "rpush"),
        ("LPOP ev", "lpop"),
        ("LPOP ev", "lpop del"),
    ];
    for (command, events) in steps {
        speaker.ask(command).await;
        for event in events.split(' ') {
            let told = next(&mut listener).await;
            let is_right = told.contains(&format!("__keyevent@0__:{event}\\r")) && told.ends_with(r"$2\r\nev");
            assert!(is_right, "{command}: {told}");
        }
    }
    listener.expect("PUNSUBSCRIBE", r"*3\r\n$12\r\npunsubscribe\r\n$16\r\n__keyevent@0__:*\r\n:1").await;
    listener.expect("UNSUBSCRIBE", r"*3\r\n$11\r\nunsubscribe\r\n$4\r\nnews\r\n:0").await;
    listener.expect("GET nothing", "$-1").await;
}

async fn events_and_scans_go_on_through_a_change_of_leaders(region: &mut Region, follower: usize) {
    const KEYS: usize = 300;
    let mut client = Client::connect(region.resp(follower)).await;
    let all: BTreeSet<String> = (0..KEYS).map(|number| format!("scanned:{number}")).collect();
    let words: Vec<&[u8]> = all.iter().flat_map(|key| [key.as_bytes(), b"v"]).collect();
    assert_eq!(client.call(&[&[b"MSET".as_slice()], words.as_slice()].concat()).await, b"+OK\r\n");
    let mut listener = Client::connect(region.resp(follower)).await;
    listener.ask("PSUBSCRIBE __keyevent@0__:set").await;
    let mut seen = BTreeSet::new();
    let (mut cursor, mut pages) = (scan(&mut client, "0", &mut seen).await, 1);
    let mut changed = false;
    while cursor != "0" {
        if pages == 3 {
            // A cursor means the same at every node and under every leader.
            region.stop_node(0).await;
            changed = true;
        }
        let mut other = Client::connect(region.resp(1 + pages % 2)).await;
        cursor = scan(&mut other, &cursor, &mut seen).await;
        pages += 1;
    }
    assert!(changed && seen.is_superset(&all), "seen {} of {KEYS} in {pages} pages", seen.len());
    client.expect("SET after v", "+OK").await;
    // What was told before the leader changed may still be on its way.
    while !next(&mut listener).await.ends_with(r"__keyevent@0__:set\r\n$5\r\nafter") {}
    region.start_node(0).await;
}

async fn scan(client: &mut Client, cursor: &str, seen: &mut BTreeSet<String>) -> String {
    let reply = client.call(&[b"SCAN", cursor.as_bytes(), b"COUNT", b"20", b"MATCH", b"scanned:*"]).await;
    let [next, keys] = parts(&reply)[..] else { panic!("no scan: {}", shown(&reply)) };
    seen.extend(parts(keys).into_iter().map(|key| String::from_utf8(bulk(key).to_vec()).expect("text")));
    String::from_utf8(bulk(next).to_vec()).expect("a cursor")
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_hold_at_every_node_and_through_a_change_of_leaders() {
    let mut region = Region::start().await;
    let mut clients = Client::connect_all(&region, NODES).await;
    watched_keys_stop_exec(&mut clients).await;
    listeners_hear_of_what_was_done(&region, &mut clients[0]).await;
    one_of_many_sets_all_keys_and_the_others_none(&mut clients).await;
    members_that_move_are_always_in_one_set(&mut clients).await;
    each_element_is_popped_once(&mut clients).await;
    keys_of_several_shards_run_in_order(&mut clients[1]).await;
    // What was watched before the leader went is checked by the next one.
    clients[1].expect("SET {w}1 a", "+OK").await;
    clients[1].expect("WATCH {w}1", "+OK").await;
    clients[2].expect("WATCH {w}1", "+OK").await;
    region.stop_node(0).await;
    for at in [1, 2] {
        clients[at].queue(&["INCR {w}2", "SET {w}1 b"]).await;
    }
    clients[1].expect("EXEC", r"*2\r\n:1\r\n+OK").await;
    clients[2].expect("EXEC", "*-1").await;
    clients[2].expect("GET {w}2", r"$1\r\n1").await;
    region.stop().await;
}

async fn watched_keys_stop_exec(clients: &mut [Client]) {
    clients[0].expect("SET {x}w 1", "+OK").await;
    clients[0].expect("WATCH {x}w", "+OK").await;
    clients[2].expect("SET {x}w 2", "+OK").await;
    clients[0].transact(&["SET {x}w 3"], "*-1").await;
    clients[1].expect("GET {x}w", r"$1\r\n2").await;
    clients[0].expect("WATCH {x}w", "+OK").await;
    clients[0].queue(&["SET elsewhere 3"]).await;
    clients[0].expect_start("EXEC", "-CROSSSLOT").await;
}

async fn listeners_hear_of_what_was_done(region: &Region, speaker: &mut Client) {
    let mut listener = Client::connect(region.resp(1)).await;
    listener.ask("SUBSCRIBE done").await;
    let cancelled = ["WATCH {p}", "SET {p} 1", "MULTI", "SET {p} 2", "PUBLISH done never", "EXEC"];
    for line in cancelled.into_iter().chain(["MULTI", "SET {p} 3", "PUBLISH done now", "EXEC"]) {
        speaker.ask(line).await;
    }
    assert_eq!(next(&mut listener).await, r"*3\r\n$7\r\nmessage\r\n$4\r\ndone\r\n$3\r\nnow");
}

/// Although the keys are in four shards.
async fn one_of_many_sets_all_keys_and_the_others_none(clients: &mut [Client]) {
    let asked = clients.iter_mut().enumerate().map(|(at, client)| async move {
        client.ask(&format!("MSETNX nx:1 {at} nx:2 {at} nx:3 {at} nx:4 {at}")).await
    });
    let replies = futures::future::join_all(asked).await;
    let winners: Vec<usize> = (0..replies.len()).filter(|at| replies[*at] == ":1").collect();
    let [winner] = winners[..] else { panic!("one should have them: {replies:?}") };
    let value = format!(r"\r\n$1\r\n{winner}");
    clients[0].expect("MGET nx:1 nx:2 nx:3 nx:4", &format!("*4{}", value.repeat(4))).await;
}

async fn members_that_move_are_always_in_one_set(clients: &mut [Client]) {
    const COUNT: usize = 20;
    let [mover, reader, ..] = clients else { panic!("two clients") };
    let members: Vec<String> = (0..COUNT).map(|number| number.to_string()).collect();
    mover.expect(&format!("SADD {{m}}a {}", members.join(" ")), &format!(":{COUNT}")).await;
    let moves = async {
        for member in &members {
            mover.expect(&format!("SMOVE {{m}}a {{m}}b {member}"), ":1").await;
        }
    };
    let counts = async {
        for _ in 0..COUNT {
            let all = reader.ask("SUNION {m}a {m}b").await;
            assert!(all.starts_with(&format!(r"*{COUNT}\r\n")), "{all}");
            reader.expect("SINTERCARD 2 {m}a {m}b", ":0").await;
        }
    };
    tokio::join!(moves, counts);
}

async fn each_element_is_popped_once(clients: &mut [Client]) {
    const COUNT: usize = 20;
    let elements: Vec<String> = (0..COUNT).map(|number| number.to_string()).collect();
    clients[0].expect(&format!("RPUSH {{m}}list {}", elements.join(" ")), &format!(":{COUNT}")).await;
    let popped = clients.iter_mut().map(|client| async move {
        let mut popped = Vec::new();
        loop {
            match client.ask("LMPOP 2 {m}none {m}list LEFT").await.as_str() {
                "*-1" => return popped,
                element => popped.push(element.to_owned()),
            }
        }
    });
    let mut popped = futures::future::join_all(popped).await.concat();
    let count = popped.len();
    popped.sort_unstable();
    popped.dedup();
    assert_eq!((count, popped.len()), (COUNT, COUNT), "{popped:?}");
}

async fn keys_of_several_shards_run_in_order(client: &mut Client) {
    let keys = ["order:1", "order:2", "order:3", "order:4", "order:5"];
    let slots: BTreeSet<u16> = keys.iter().map(|key| Slot::of(key.as_bytes()).number() / 4_096).collect();
    assert!(slots.len() > 1, "the keys lie in several shards");
    client.expect("MULTI", "+OK").await;
    for key in keys {
        client.expect(&format!("SET {key} v"), "+QUEUED").await;
        client.expect(&format!("GET {key}"), "+QUEUED").await;
    }
    client.expect("EXEC", &format!("*10{}", r"\r\n+OK\r\n$1\r\nv".repeat(5))).await;
    client.expect_start(&format!("SUNION {}", keys.join(" ")), "-CROSSSLOT").await;
}
