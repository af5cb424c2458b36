//! Faults that clients and settings bring about.

use super::{Fault, Ward};
use sojourn_test_kit::until;
use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

pub fn at_one_node(directory: &Path) -> Vec<&'static str> {
    let data_dir = directory.join(".data/dev");
    let ward = Ward::new(crate::spec("na", 1).directory(&data_dir).dev(), directory);
    ward.world.set_default(&[("fields", "json"), ("user_path", "user")]);
    let faults: [Fault; 8] = [
        ("too many sessions", |ward| a_namespace_is_full(ward, "--max-sessions", "3")),
        ("too many bytes", |ward| a_namespace_is_full(ward, "--max-bytes", "20B")),
        ("save of 3 MB", a_save_is_huge),
        ("hash beyond its limit", a_hash_outgrows_its_limit),
        ("timeouts that contradict each other", timeouts_contradict),
        ("sizes that contradict each other", sizes_contradict),
        ("flood", sessions_flood_in),
        ("refused logins", logins_fail),
    ];
    ward.go_through(faults)
}

/// Requests that go on until this is dropped.
pub struct Visits(Arc<AtomicBool>);

impl Drop for Visits {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Visits {
    /// Sends `first`, then what `request` makes of one number after the other. Each is answered in one line.
    pub fn begin(port: u16, first: &str, request: fn(usize) -> String) -> Self {
        const AT_ONCE: usize = 30;
        let is_over = Arc::new(AtomicBool::new(false));
        let visits = Self(is_over.clone());
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("connected");
        stream.write_all(first.as_bytes()).expect("written");
        thread::spawn(move || {
            let mut answers = BufReader::new(stream.try_clone().expect("cloned")).lines();
            for from in (0..).step_by(AT_ONCE).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                stream.write_all((from..from + AT_ONCE).map(request).collect::<String>().as_bytes()).expect("written");
                answers.by_ref().take(AT_ONCE).for_each(drop);
                thread::sleep(Duration::from_millis(100));
            }
        });
        visits
    }
}

fn set(ward: &Ward, settings: &[&str]) {
    ward.world.done(&[&["namespace", "set", "default"], settings].concat());
}

fn ask(ward: &Ward, words: &[&str]) -> String {
    let bulks: String = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    ward.world.send(1, &format!("*{}\r\n{bulks}", words.len())).next().expect("answered")
}

fn a_namespace_is_full(ward: &Ward, limit: &str, most: &str) {
    set(ward, &[limit, most]);
    let mut count = 0..;
    let mut log_in = || ask(ward, &["SET", &format!("{limit}:{:?}", count.next()), r#"{"user":7}"#, "EX", "3600"]);
    until("nobody can log in", || log_in().starts_with("-OOM"));
    ward.mend(
        ("critical", "namespace_full"),
        "Namespace default is full and rejects new sessions",
        &format!("sojourn namespace set default {limit} "),
    );
    until("a user can log in", || log_in() == "+OK");
    set(ward, &[limit, "none"]);
}

fn a_save_is_huge(ward: &Ward) {
    let save = |bytes| ask(ward, &["SET", "ada's", &format!(r#"{{"user":"ada","cart":"{}"}}"#, "x".repeat(bytes))]);
    assert!(save(10) == "+OK" && save(3_000_000).starts_with("-ERR"));
    let problem = "for user ada in namespace default was rejected: its size of 2.9 MiB exceeds the limit of 1.0 MiB. \
                   Largest fields: cart (2.9 MiB)";
    assert!(ward.mend(("warning", "saves_refused"), problem, "sojourn session list ").contains(" ada "));
    // The application keeps less now, though more than the namespace wants.
    set(ward, &["--size-max", "200KiB"]);
    assert!(save(300_000).starts_with("-ERR"));
    ward.mend(
        ("warning", "saves_refused"),
        "for user ada in namespace default was rejected: its size of 293",
        "sojourn namespace set ",
    );
    assert_eq!(save(300_000), "+OK");
}

/// Only its shard knows how large it would be.
fn a_hash_outgrows_its_limit(ward: &Ward) {
    let add = |field| ask(ward, &["HSET", "hash", field, &"x".repeat(300_000)]);
    assert!(add("one") == ":1" && add("two").starts_with("-ERR"));
    ward.mend(
        ("warning", "saves_refused"),
        "fields: one (293.0 KiB), two",
        "sojourn namespace set default --size-max 1MiB ",
    );
    assert_eq!(add("two"), ":1");
}

fn timeouts_contradict(ward: &Ward) {
    set(ward, &["--idle-timeout", "3h", "--idle-timeout-max", "2h"]);
    ward.mend(("warning", "contradiction"), "idle_timeout exceeds", "sojourn namespace set default --idle-timeout 2h ");
}

fn sizes_contradict(ward: &Ward) {
    set(ward, &["--size-warn", "2MiB"]);
    ward.mend(
        ("warning", "contradiction"),
        "rejected without a prior warning",
        "sojourn namespace set default --size-warn ",
    );
}

fn sessions_flood_in(ward: &Ward) {
    ward.world.done(&["user", "create", "crawler", "--grant", "default:write"]);
    let token = ward.world.done(&["user", "token", "crawler", "one"]).out;
    let token = token.split_whitespace().find(|word| word.starts_with("sojourn_")).expect("a token");
    for (id, value) in [("user", r#"{"user":"ada"}"#), ("guest", "{}"), ("buyer", "{}")] {
        assert_eq!(ask(ward, &["SET", id, value, "EX", "3600"]), "+OK");
    }
    let login = format!("AUTH crawler {token}\r\n");
    let _flood = Visits::begin(ward.world.base_port + 1, &login, |visit| format!("SET visit:{visit} {{}} EX 3600\r\n"));
    let said = ward.named(("warning", "flood"), " Most saves come from user crawler at 127.0.0.1 (");
    // Earlier use would count as part of the request that created them.
    thread::sleep(std::time::Duration::from_millis(2_100));
    assert_eq!(
        [ask(ward, &["EXPIRE", "guest", "3600"]), ask(ward, &["SET", "buyer", r#"{"cart":1}"#, "KEEPTTL"])],
        [":1", "+OK"]
    );
    let slower = said["problem"].as_str().and_then(|problem| problem.split('`').nth(1)).expect("a line");
    ward.paste(&format!("{slower} --node {}", ward.world.at(ward.port())));
    let pruned = ward.paste(said["remedy"].as_str().expect("a line"));
    assert!(pruned.starts_with("Deleted ") && pruned.ends_with(" sessions.\n"), "{pruned}");
    assert_eq!(
        [ask(ward, &["EXISTS", "user", "guest", "buyer"]), ask(ward, &["EXISTS", "visit:0", "visit:99"])],
        [":3", ":0"]
    );
    ward.is_well("though the crawler goes on");
}

fn logins_fail(ward: &Ward) {
    let world = &ward.world;
    thread::scope(|scope| {
        for _ in 0..25 {
            scope.spawn(|| assert!(world.redis_at(1, "AUTH crawler outdated").starts_with("-WRONGPASS")));
        }
    });
    let said = ward.named(("warning", "guessing"), "rejected 25 logins, 25 of them from 127.0.0.1");
    // They share a line, which takes up to ten seconds.
    until("the audit log says as whom", || ward.paste(said["remedy"].as_str().expect("a line")).contains("crawler"));
}
