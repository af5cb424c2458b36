//! The setting `consistency`, as Redis clients in three distant regions see it.

use sojourn_test_kit::{
    cluster::{CONTINENTS, Cluster, eu, na},
    until,
};
use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    thread::{scope, sleep},
    time::Duration,
};

/// The Redis port of each region's node.
const NA: u16 = na(0);
const EU: u16 = eu(0);
const APAC: u16 = 200 + NA;

/// Sends a command to all regions at once. Returns the replies, sorted.
fn race(world: &Cluster, command: &str) -> Vec<String> {
    let mut replies = scope(|scope| {
        let clients = [NA, EU, APAC].map(|port| scope.spawn(move || world.redis_at(port, command)));
        Vec::from(clients.map(|client| client.join().expect("a reply")))
    });
    replies.sort();
    replies
}

/// How often the node with this Redis port has waited for another region.
fn waits(world: &Cluster, port: u16) -> u64 {
    waits_for(world, port, "")
}

/// The same for the reasons that begin like this.
fn waits_for(world: &Cluster, port: u16, reason: &str) -> u64 {
    let (metrics, series) = (world.metrics(port + 1), format!("sojourn_region_waits_total{{reason=\"{reason}"));
    let lines = metrics.lines().filter(|line| line.starts_with(&series));
    lines.map(|line| line.rsplit(' ').next().and_then(|count| count.parse::<u64>().ok()).expect("a count")).sum()
}

/// Waits until a region gives this reply without asking another.
fn wait_for_local_reply(world: &Cluster, port: u16, command: &str, reply: &str) {
    until(&format!("{command} is answered locally"), || {
        let before = waits(world, port);
        assert_eq!(world.answer_at(port, command), reply);
        waits(world, port) == before
    });
}

#[test]
fn a_new_cluster_behaves_like_one_redis() {
    let world = crate::spec("na,eu,apac", 1).delays(CONTINENTS).dev();
    for port in [NA, EU, APAC] {
        until("it is strong", || {
            world.shown_at(port + 1, &["namespace", "show", "default"])["settings"]["consistency"] == "strong"
        });
    }
    races_have_one_winner(&world, "strong");
    reads_are_current(&world);
    keys_of_two_homes_are_used_together(&world);
    an_id_that_is_used_again_gets_its_home_there(&world);
    a_visitor_extends_and_ends_a_session_with_few_round_trips(&world);

    world.set_default(&[("consistency", "bounded")]);
    races_have_one_winner(&world, "bounded");
    wait_for_local_reply(&world, EU, "GET unknown", "$-1");
}

/// The first `count` lines of the replies to some commands.
fn replies(world: &Cluster, port: u16, commands: &[&str], count: usize) -> String {
    Vec::from_iter(world.send(port, &format!("{}\r\n", commands.join("\r\n"))).take(count)).join(" ")
}

fn keys_of_two_homes_are_used_together(world: &Cluster) {
    let script = r#"EVAL "return redis.call('incr', KEYS[1]) + redis.call('incr', KEYS[2])" 2 {3}a {3}b"#;
    let cases: [(&[&str], &str); 5] = [
        (&["MULTI", "INCR {0}a", "INCR {0}b", "EXEC"], "+OK +QUEUED +QUEUED *2 :2 :11"),
        (&["WATCH {1}a {1}b", "MULTI", "INCR {1}b", "EXEC"], "+OK +OK +QUEUED *1 :11"),
        (&["RENAME {2}a {2}b", "INCR {2}b"], "+OK :2"),
        (&[script], ":13"),
        (&["DEL {4}b", "MULTI", "INCR {4}a", "INCR {4}b", "EXEC"], ":1 +OK +QUEUED +QUEUED *2 :2 :1"),
    ];
    scope(|scope| {
        for (tag, (commands, expected)) in cases.into_iter().enumerate() {
            assert_eq!(world.answer_at(NA, &format!("SET {{{tag}}}a 1")), "+OK");
            assert_eq!(world.answer_at(EU, &format!("SET {{{tag}}}b 10")), "+OK");
            until("apac has both", || world.answer_at(APAC, &format!("EXISTS {{{tag}}}a {{{tag}}}b")) == ":2");
            let port = [NA, EU, APAC][tag % 3];
            scope.spawn(move || assert_eq!(replies(world, port, commands, expected.split(' ').count()), expected));
        }
    });
}

fn an_id_that_is_used_again_gets_its_home_there(world: &Cluster) {
    assert_eq!(replies(world, NA, &["SET reused old", "DEL reused"], 2), "+OK :1");
    assert_eq!(world.answer_at(EU, "GET reused"), "$-1");
    assert_eq!(world.answer_at(EU, "SET reused new NX"), "+OK");
    let before = waits_for(world, EU, "remote_write");
    assert_eq!(world.answer_at(EU, "APPEND reused er"), ":5");
    assert_eq!(waits_for(world, EU, "remote_write"), before);
    assert_eq!(world.answer_at(NA, "GET reused"), "newer");
}

fn a_visitor_extends_and_ends_a_session_with_few_round_trips(world: &Cluster) {
    assert_eq!(world.answer_at(NA, "SET visited value EX 3600"), "+OK");
    let deadline = |port| world.answer_at(port, "PEXPIRETIME visited")[1..].parse::<u64>().expect("a time");
    let first = deadline(NA);
    until("an extension waits for nobody", || {
        wait_for_local_reply(world, EU, "GET visited", "value");
        let before = waits(world, EU);
        assert_eq!(world.answer_at(EU, "EXPIRE visited 3600"), ":1");
        waits(world, EU) == before
    });
    let confirmed = deadline(EU);
    assert!(confirmed > first);
    until("the extension has arrived", || deadline(NA) >= confirmed);

    let before = waits_for(world, NA, "logout");
    assert_eq!(world.answer_at(EU, "DEL visited"), ":1");
    assert_eq!(waits_for(world, NA, "logout"), before, "eu has confirmed it by itself");
}

fn races_have_one_winner(world: &Cluster, prefix: &str) {
    for number in 0..3 {
        assert_eq!(race(world, &format!("SET {prefix}:lock:{number} owner NX EX 600")), ["$-1", "$-1", "+OK"]);
        assert_eq!(race(world, &format!("INCR {prefix}:counter:{number}")), [":1", ":2", ":3"]);
    }
}

fn reads_are_current(world: &Cluster) {
    // Replication to apac takes 150 ms, so each of these reads would be stale without a recall.
    wait_for_local_reply(world, APAC, "GET session", "$-1");
    assert_eq!(world.answer_at(NA, "SET session first NX EX 3600"), "+OK");
    wait_for_local_reply(world, APAC, "GET session", "first");
    assert_eq!(world.answer_at(NA, "SET session second EX 3600"), "+OK");
    wait_for_local_reply(world, APAC, "GET session", "second");
    world.change_at(EU, "DEL session", ":1", ":0");
    assert_eq!(world.answer_at(APAC, "GET session"), "$-1");
}

#[test]
fn a_partitioned_region_confirms_no_logout_and_blocks_no_login_elsewhere() {
    let world = crate::spec("na,eu,apac", 1).delays(CONTINENTS).dev();
    world.set_default(&[("consistency", "local")]);
    // Long enough that no failover happens in this test.
    world.done(&["region", "policy", "--lease", "5m"]);
    wait_for_local_reply(&world, NA, "GET visitor", "$-1");
    assert_eq!(world.answer_at(APAC, "SET session value EX 3600"), "+OK");
    until("apac holds the longer lease", || {
        let metrics = world.metrics(APAC + 1);
        let mut leases = metrics.lines().filter(|line| line.starts_with("sojourn_lease_remaining_seconds"));
        leases.any(|line| line.rsplit(' ').next().and_then(|left| left.parse::<f64>().ok()) > Some(200.0))
    });

    for link in ["na-apac", "eu-apac"] {
        world.dev(&["wan", "cut", link]).done();
    }
    let reply = world.redis_at(APAC, "DEL session");
    assert!(reply.starts_with("-NOREPLICAS"), "{reply}");
    assert_eq!(world.answer_at(NA, "SET visitor value NX EX 3600"), "+OK");

    world.dev(&["wan", "heal"]).done();
    assert_eq!(world.served_at(APAC, "DEL session"), ":0", "the retry is confirmed");
}

#[test]
fn later_commands_start_while_one_waits() {
    // Two regions never fail over by themselves, so a shared connection does not give up early.
    let world = &crate::spec("na,eu", 1).dev();
    // A slow start counts as a process pause. For so long after one, a connection starts nothing beside a command that waits.
    sleep(Duration::from_secs(2));
    assert_eq!(world.served_at(EU, "SET cart 1"), "+OK");
    assert_eq!(world.served_at(NA, "SET own 0"), "+OK");
    world.wait_for_count(NA, 2);
    // Any leases from the lookups of these keys are recalled.
    assert_eq!(world.answer_at(NA, "SET own 0"), "+OK");
    world.dev(&["stop", "eu"]).done();
    let mut shared = TcpStream::connect(world.at(NA)).expect("connected");
    shared.write_all(b"INCR cart\r\n").expect("written");
    until("it is forwarded", || waits_for(world, NA, "remote_write") > 0);
    shared.write_all(b"SET own 1\r\nGET cart\r\nPING\r\n").expect("written");
    until("the independent write is applied", || world.redis_at(NA, "GET own") == "1");
    shared.set_nonblocking(true).expect("set");
    assert!(shared.peek(&mut [0]).is_err(), "the first command is still waiting");
    shared.set_nonblocking(false).expect("set");
    let replies = Vec::from_iter(BufReader::new(shared).lines().map(|line| line.expect("a reply")).take(2));
    assert!(replies[0].starts_with("-INDOUBT region eu "), "{replies:?}");
    assert_eq!(replies[1], "+OK");
}

#[test]
fn subscribers_are_counted_on_all_nodes_that_a_message_reaches() {
    let world = crate::spec("na", 3).dev();
    let mut subscribers = [0, 1, 1].map(|node| world.send(na(node), "SUBSCRIBE news\r\n"));
    subscribers.iter_mut().for_each(|lines| assert_eq!(lines.nth(5).as_deref(), Some(":1")));
    let counted = || replies(&world, na(2), &["PUBSUB NUMSUB news other"], 7);
    until("all are counted", || counted() == "*4 $4 news :3 $5 other :0");
    drop(subscribers);
    until("none is left", || counted() == "*4 $4 news :0 $5 other :0");
    let error = world.redis_at(na(0), r#"EVAL "return redis.call('xadd', 'k')" 0"#);
    assert!(error.contains("does not support 'xadd'"), "{error}");
}
