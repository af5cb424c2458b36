//! Requests that queue in a frozen node, from clients that stay connected. No command under test is retried.

use sojourn_test_kit::{
    cluster::{Cluster, eu, na},
    until,
};
use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    thread::sleep,
    time::{Duration, Instant},
};

const REFUSED: &str = "a session with this id was destroyed";

struct Client(BufReader<TcpStream>);

impl Client {
    fn connect(cluster: &Cluster, port: u16) -> Self {
        let stream = TcpStream::connect(cluster.at(port)).expect("connected");
        stream.set_read_timeout(Some(Duration::from_secs(30))).expect("set");
        Self(BufReader::new(stream))
    }

    fn send(&mut self, commands: &str) {
        self.0.get_mut().write_all(format!("{commands}\r\n").as_bytes()).expect("sent");
    }

    fn reply(&mut self) -> String {
        let mut line = String::new();
        assert!(self.0.read_line(&mut line).expect("a reply") > 0, "disconnected");
        if line.starts_with('$') && !line.starts_with("$-1") { self.reply() } else { line.trim_end().to_owned() }
    }
}

/// Each takes a round trip to the successor, so the last ones start seconds after the node has resumed.
const TRANSACTIONS: usize = 25;

/// Sends each command on a connection of its own.
fn queue<const N: usize>(cluster: &Cluster, port: u16, commands: [&str; N]) -> [Client; N] {
    commands.map(|command| {
        let mut client = Client::connect(cluster, port);
        client.send(command);
        client
    })
}

/// The sleep is longer than the time for which a node can be cut off before it counts as isolated.
#[test]
fn a_region_that_resumes_answers_its_queue_and_undoes_no_logout() {
    let cluster = &crate::spec_with_defaults("na,eu,apac", 1).flags(&["--wan-delay", "80ms"]).dev();
    assert_eq!(
        cluster.served_at(eu(0), "MSET s:read 1 s:touched 1 s:ended 1 s:saved 1 s:gone alice s:reused alice"),
        "+OK"
    );
    until("they are replicated", || cluster.redis_at(na(0), "KEYS s:*") == "*6");
    cluster.dev(&["stop", "eu-0"]).done();
    let thaw = Instant::now() + Duration::from_secs(10);
    let pages = ["GET s:read", "EXPIRE s:touched 3600", "DEL s:ended", "SET s:new 1", "SET lock 1 NX", "GET s:reused"];
    let mut pages = queue(cluster, eu(0), pages);
    let transactions = ["MULTI\r\nSET s:gone alice\r\nEXEC"; TRANSACTIONS].join("\r\n");
    let [mut late_save, mut shared, mut logout] = queue(
        cluster,
        eu(0),
        ["SET s:gone alice", &format!("GET s:read\r\n{transactions}"), "SET s:saved 2\r\nDEL s:saved"],
    );
    assert!(cluster.served_at(na(0), "DEL s:gone s:reused").starts_with(':'));
    sleep(thaw.saturating_duration_since(Instant::now()));
    cluster.dev(&["cont", "eu-0"]).done();

    assert_eq!(pages.each_mut().map(Client::reply), ["1", ":1", ":1", "+OK", "+OK", "$-1"]);
    let [.., login_form] = &mut pages;
    login_form.send("SET s:reused anonymous");
    assert_eq!(login_form.reply(), "+OK", "a save after a read that found nothing is a new session");
    let reply = late_save.reply();
    assert!(reply.starts_with('-'), "{reply}");
    assert_eq!([logout.reply(), logout.reply()], ["+OK", ":1"]);
    shared.send("ECHO end");
    while shared.reply() != "end" {}
    assert_eq!(cluster.served_at(na(0), "EXISTS s:gone"), ":0");
}

#[test]
fn a_save_that_queued_in_a_frozen_node_does_not_undo_a_logout() {
    let cluster = &crate::spec_with_defaults("na", 3).dev();
    assert_eq!(cluster.served_at(na(0), "MSET gone alice reused alice kept 1"), "+OK");
    cluster.dev(&["stop", "na-0"]).done();
    let thaw = Instant::now() + Duration::from_secs(4);
    let script = r#"EVAL "return redis.call('set', KEYS[1], 'alice')" 1 gone"#;
    let mut saves = queue(cluster, na(0), ["SET gone alice", script, "SET kept 2"]);
    let [mut connecting, mut login_form] = queue(cluster, na(0), ["SELECT 0", "GET reused"]);
    assert!(cluster.served_at(na(1), "DEL gone reused").starts_with(':'));
    sleep(thaw.saturating_duration_since(Instant::now()));
    cluster.dev(&["cont", "na-0"]).done();

    assert_eq!(connecting.reply(), "+OK");
    connecting.send("SET gone alice");
    assert_eq!(login_form.reply(), "$-1");
    login_form.send("SET reused anonymous");
    assert_eq!(login_form.reply(), "+OK", "a save after a read that found nothing is a new session");
    let [plain, scripted, kept] = saves.each_mut().map(Client::reply);
    assert!(plain.contains(REFUSED) && scripted.contains(REFUSED), "{plain}; {scripted}");
    assert_eq!(kept, "+OK");
    let values = ["gone", "kept"].map(|key| cluster.served_at(na(1), &format!("GET {key}")));
    assert_eq!(values, ["$-1", "2"]);
}

/// Too short for an election. Each node is frozen in turn, so the save waits in the socket of a client or of a peer.
#[test]
fn a_save_that_a_short_freeze_has_held_does_not_undo_a_logout() {
    let cluster = &crate::spec_with_defaults("na", 3).dev();
    for frozen in 0..3 {
        let (keys, name) = ([0, 1, 2].map(|node| format!("{{a}}{frozen}{node}")), format!("na-{frozen}"));
        keys.iter().for_each(|key| assert_eq!(cluster.served_at(na(0), &format!("SET {key} alice")), "+OK"));
        let [mut savers, mut deleters] =
            [0, 1].map(|next| [0, 1, 2].map(|at| Client::connect(cluster, na((at + next) % 3))));
        for client in savers.iter_mut().chain(&mut deleters) {
            client.send("EXISTS {a}");
            assert_eq!(client.reply(), ":0");
        }
        cluster.dev(&["stop", &name]).done();
        savers.iter_mut().zip(&keys).for_each(|(saver, key)| saver.send(&format!("SET {key} late")));
        sleep(Duration::from_millis(200));
        deleters.iter_mut().zip(&keys).for_each(|(deleter, key)| deleter.send(&format!("DEL {key}")));
        sleep(Duration::from_millis(50));
        cluster.dev(&["cont", &name]).done();
        for ((saver, deleter), key) in savers.iter_mut().zip(&mut deleters).zip(&keys) {
            let (saved, deleted) = (saver.reply(), deleter.reply());
            assert!((saved == "+OK" || saved.contains(REFUSED)) && deleted == ":1", "{saved}; {deleted}");
            assert_eq!(cluster.served_at(na(0), &format!("GET {key}")), "$-1", "{key} while {name} was frozen");
        }
    }
}

/// Each request follows the reply to the one before, on two connections of a pool.
#[test]
fn writes_that_are_sent_after_a_pause_and_a_delete_are_applied() {
    let cluster = &crate::spec_with_defaults("na", 1).dev();
    assert_eq!(cluster.served_at(na(0), "MSET cache 1 count 1 lock 1 {a}spent 1 {a}credit 100"), "+OK");
    let [mut deleter, mut writer] = queue(cluster, na(0), ["PING"; 2]);
    assert_eq!([deleter.reply(), writer.reply()], ["+PONG"; 2]);
    cluster.dev(&["stop", "na-0"]).done();
    sleep(Duration::from_secs(4));
    cluster.dev(&["cont", "na-0"]).done();

    let lock = r#"EVAL "return redis.call('exists', KEYS[1]) < 1 and redis.call('setex', KEYS[1], 120, 'me')" 1 lock"#;
    let transfer = "MULTI\r\nDECRBY {a}credit 30\r\nINCRBY {a}spent 30\r\nEXEC";
    let cases: [(_, _, &[&str]); 4] = [
        ("cache", "SET cache new EX 300", &["+OK"]),
        ("count", "INCR count", &[":1"]),
        ("lock", lock, &["+OK"]),
        ("{a}spent", transfer, &["+OK", "+QUEUED", "+QUEUED", "*2", ":70", ":30"]),
    ];
    for (key, write, replies) in cases {
        deleter.send(&format!("DEL {key}"));
        assert_eq!(deleter.reply(), ":1");
        writer.send(write);
        assert_eq!(Vec::from_iter(replies.iter().map(|_| writer.reply())), replies, "{write}");
    }
}

/// A logout with a late save and a cache's refill are the same requests. Only the namespace can say which they are.
#[test]
fn a_save_after_a_delayed_read_and_a_delete_is_refused_unless_its_key_is_no_session() {
    let cluster = &crate::spec_with_defaults("na", 1).dev();
    let mut pools = ["SELECT 0", "SELECT 1"].map(|select| queue(cluster, na(0), [select; 2]));
    for [page, other] in &mut pools {
        page.send("SET key old EX 3600");
        assert_eq!([page.reply(), page.reply(), other.reply()], ["+OK"; 3]);
    }
    cluster.done(&["namespace", "set", "db1", "--session-keys", "none"]);
    cluster.dev(&["stop", "na-0"]).done();
    pools.iter_mut().for_each(|[page, _]| page.send("GET key"));
    sleep(Duration::from_secs(2));
    cluster.dev(&["cont", "na-0"]).done();

    let [session, cache] = pools.map(|[mut page, mut other]| {
        assert_eq!(page.reply(), "old");
        other.send("DEL key");
        assert_eq!(other.reply(), ":1");
        page.send("SET key new EX 3600");
        page.reply()
    });
    assert!(session.contains(REFUSED) && cache == "+OK", "{session}; {cache}");
}

#[test]
fn a_save_that_queues_at_a_starting_node_undoes_no_logout() {
    let cluster = &crate::spec_with_defaults("na", 3).dev();
    assert_eq!(cluster.served_at(na(1), "SET s:gone alice EX 3600"), "+OK");
    cluster.dev(&["kill", "na-0"]).done();
    assert_eq!(cluster.served_at(na(1), "GET s:gone"), "alice");
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.dev(&["start", "na-0"]).done());
        let began = Instant::now();
        while TcpStream::connect(cluster.at(na(0))).is_err() {
            assert!(began.elapsed() < Duration::from_secs(60), "the port stays closed");
            sleep(Duration::from_millis(1));
        }
        let [mut save] = queue(cluster, na(0), ["SET s:gone alice EX 3600"]);
        sleep(Duration::from_millis(10));
        assert_eq!(cluster.redis_at(na(1), "DEL s:gone"), ":1");
        let reply = save.reply();
        assert_eq!(cluster.served_at(na(1), "EXISTS s:gone"), ":0", "the save was answered with {reply}");
    });
}
