//! What a new cluster does by itself for applications, and what it tells their operator.

use sojourn_test_kit::{
    cluster::{Cluster, eu, na},
    until, until_found,
};
use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    thread::sleep,
    time::Duration,
};

const READS_BOTH: &str = r#"EVAL "return redis.call('exists', KEYS[1], KEYS[2])" 2"#;

#[test]
fn sessions_follow_their_users_and_doctor_names_clients_that_should_change() {
    let cluster = &crate::spec_with_defaults("na,eu", 1).flags(&["--wan-delay", "60ms"]).dev();
    assert_eq!(cluster.served_at(na(0), "SET home 1 EX 3600"), "+OK");
    a_session_follows_its_user(cluster);
    assert_eq!(cluster.redis_at(na(0), &format!("{READS_BOTH} {{hits:7}} {{hits:7}}:blocked")), ":0");
    a_shared_connection_is_named(cluster);
    assert!(!doctor(cluster).contains("hash slots"));
    cluster.redis_at(na(0), &format!("{READS_BOTH} hits:7 hits:7:blocked"));
    until_found(
        "a warning",
        || doctor(cluster),
        |text| text.contains("from 127.0.0.1 uses keys of several hash slots"),
    );
}

fn doctor(cluster: &Cluster) -> String {
    cluster.run_at(na(0) + 1, &["doctor"]).out
}

fn a_session_follows_its_user(cluster: &Cluster) {
    cluster.done(&["namespace", "create", "shop"]);
    assert_eq!(cluster.shown_at(na(0) + 1, &["namespace", "show", "shop"])["settings"]["travel"], "true");
    assert_eq!(cluster.redis_at(na(0), "MSET moved 0 scripted 0"), "+OK");
    let mut count = 0;
    until("the session is rehomed", || {
        count += 1;
        assert_eq!(cluster.redis_at(eu(0), "INCR moved"), format!(":{count}"));
        assert_eq!(
            cluster.redis_at(eu(0), r#"EVAL "return redis.call('incr', KEYS[1])" 1 scripted"#),
            format!(":{count}")
        );
        ["moved", "scripted"].iter().all(|id| cluster.shown_at(eu(0) + 1, &["session", "get", id])["home"] == "eu")
    });
}

fn a_shared_connection_is_named(cluster: &Cluster) {
    assert_eq!(Vec::from_iter(cluster.send(na(0), "EXISTS unknown\r\nEXISTS home\r\n").take(2)), [":0", ":1"]);
    assert!(cluster.metrics(na(0) + 1).contains("sojourn_resp_blocked_replies_total 0\n"), "a pipeline is counted");
    let visitors = AtomicU32::new(0);
    let after_traffic = || {
        let mut shared = TcpStream::connect(cluster.at(na(0))).expect("connected");
        shared.set_nodelay(true).expect("set");
        for _visitor in 0..10 {
            let commands =
                format!("{}EXISTS visitor:{}\r\n", "EXISTS home\r\n".repeat(9), visitors.fetch_add(1, Relaxed));
            shared.write_all(commands.as_bytes()).expect("sent");
            sleep(Duration::from_millis(30));
        }
        assert_eq!(
            BufReader::new(shared).lines().map_while(Result::ok).take(100).filter(|reply| reply == ":1").count(),
            90
        );
        doctor(cluster)
    };
    until_found("a warning", after_traffic, |text| {
        text.contains("replies to 127.0.0.1 in na wait behind other commands")
    });
}
