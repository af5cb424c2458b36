//! Requests during the loss of a region. No command under test is retried.

use sojourn_test_kit::{
    cluster::{eu, na},
    until,
};
use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    thread::{scope, sleep},
    time::Duration,
};

#[test]
fn requests_wait_for_the_successor_unless_their_connection_is_shared() {
    let cluster = &crate::spec_with_defaults("na,eu,apac", 1).flags(&["--wan-delay", "10ms"]).dev();
    assert_eq!(cluster.served_at(na(0), "SET home 1"), "+OK");
    assert_eq!(cluster.served_at(eu(0), "MSET eu:read 2 eu:counter 5 eu:saved 1 eu:ended 1"), "+OK");
    until("they are replicated", || cluster.redis_at(na(0), "KEYS eu:*") == "*4");
    // For so long after a node has reached the other regions, shared connections wait too.
    sleep(Duration::from_secs(6));
    cluster.dev(&["stop", "eu-0"]).done();
    let requests = [
        ("GET eu:read", "2"),
        (r#"EVAL "return redis.call('get', 'eu:read')" 0"#, "2"),
        ("INCR eu:counter", ":6"),
        ("SET eu:saved 2", "+OK"),
        ("DEL eu:ended", ":1"),
        ("SET new 1 NX", "+OK"),
    ];
    scope(|scope| {
        for (command, reply) in requests {
            scope.spawn(move || assert_eq!(cluster.redis_at(na(0), command), reply, "{command}"));
        }
        let mut shared = TcpStream::connect(cluster.at(na(0))).expect("connected");
        for command in ["EXISTS eu:read\r\n", "EXISTS home\r\n", "EXISTS home\r\n"] {
            shared.write_all(command.as_bytes()).expect("sent");
            sleep(Duration::from_millis(300));
        }
        let replies = Vec::from_iter(BufReader::new(shared).lines().map_while(Result::ok).take(3));
        assert!(replies[0].starts_with("-CLUSTERDOWN") && replies[1..] == [":1", ":1"], "{replies:?}");
    });
}

#[test]
fn a_login_outwaits_the_loss_of_the_other_of_two_regions() {
    let cluster = crate::spec_with_defaults("na,eu", 1).dev();
    assert_eq!(cluster.served_at(na(0), "SET before 1 NX"), "+OK");
    cluster.dev(&["stop", "eu-0"]).done();
    assert_eq!(cluster.redis_at(na(0), "SET after 1 NX"), "+OK");
    until("the alert gives the command", || {
        cluster.get("/v1/status")["findings"].to_string().contains("sojourn region failover eu --force")
    });
}
