//! Errors as client libraries read them: which codes they repeat a command for, and which they take for a missing key.

use crate::wire::{Client, shown};
use sojourn_test_kit::{
    cluster::{eu, na},
    said, until,
};
use std::{thread::scope, time::Instant};

/// The script by which the Node package 0.5.0 and 0.6.0 saves, as an inline argument.
const NODE_PACKAGE_SCRIPT: &str = concat!(
    r"\nlocal value = redis.call('GETRANGE', KEYS[1], 0, -1)",
    r"\nif value == '' and redis.call('EXISTS', KEYS[1]) == 0 then return 0 end",
    r"\nlocal digest = redis.sha1hex(value)",
    r"\nif digest ~= ARGV[1] then return {value, digest} end",
    r"\nredis.call('SET', KEYS[1], unpack(ARGV, 2))",
    r"\nreturn 1",
);

#[test]
fn an_applied_write_that_is_unsafe_to_repeat_gets_a_code_that_no_client_retries() {
    const SHA1_OF_0: &str = "b6589fc6ab0dc82cf12099d1c2d40ab994e8410c";
    let save = format!(r#"EVAL "{NODE_PACKAGE_SCRIPT}" 1 $ {SHA1_OF_0} 1"#);
    // Each sets its key from 0 to 1. The error is in the last of so many lines.
    let cases = [
        ("INCR $", 1, "-INDOUBT"),
        ("GETSET $ 1", 1, "-INDOUBT"),
        ("SET $ 1 GET", 1, "-INDOUBT"),
        (r#"EVAL "return redis.call('incrby', KEYS[1], 1)" 1 $"#, 1, "-INDOUBT"),
        ("MULTI\r\nINCR $\r\nEXPIRE $ 3600\r\nEXEC", 4, "-INDOUBT"),
        ("MULTI\r\nINCR $\r\nEXEC", 4, "-INDOUBT"),
        ("WATCH $\r\nMULTI\r\nSET $ 1\r\nEXEC", 4, "-INDOUBT"),
        ("SET $ 1", 1, "-NOREPLICAS"),
        ("MULTI\r\nSET $ 1\r\nEXPIRE $ 3600\r\nEXEC", 4, "-NOREPLICAS"),
        (&save, 1, "-NOREPLICAS"),
    ];
    let world = &crate::spec("na,eu", 1).dev();
    for number in 0..cases.len() {
        assert_eq!(world.served_at(na(0), &format!("SET key:{number} 0")), "+OK");
    }
    world.wait_for_count(eu(0), cases.len());
    world.set_default(&[("ack", "geo")]);
    world.dev(&["wan", "cut", "na-eu"]).done();
    scope(|scope| {
        for (number, (commands, lines, code)) in cases.iter().enumerate() {
            scope.spawn(move || {
                let requests = format!("{commands}\r\n").replace('$', &format!("key:{number}"));
                let reply = world.send(na(0), &requests).nth(lines - 1).expect("a reply");
                assert!(reply.starts_with(&format!("{code} the write is durable in its own")), "{commands}: {reply}");
                assert_eq!(reply.ends_with("(outcome unknown)"), *code == "-INDOUBT", "{commands}: {reply}");
            });
        }
    });
    world.dev(&["wan", "heal"]).done();
    for number in 0..cases.len() {
        until("it is applied once", || world.redis_at(eu(0), &format!("GET key:{number}")) == "1");
    }
}

#[tokio::test]
async fn a_rate_limit_delays_reads_of_sessions_and_no_refusal_looks_like_a_miss() {
    let node = crate::spec("na", 1).serve();
    let mut client = Client::connect(node.first().resp).await;
    client.expect("HSET session user ada", ":1").await;
    let mut create = crate::sojourn();
    create.args("user create shop --grant default:write --requests-per-second 10 --password --node".split(' '));
    said(create.arg(node.first().http.to_string()).env("SOJOURN_NEW_PASSWORD", "a-long-password")).done();
    client.expect("AUTH shop a-long-password", "+OK").await;

    for (command, served, code) in [
        ("GET absent", "$-1", "-RATELIMIT"),
        ("HSET session user ada", ":0", "-RATELIMIT"),
        ("DEL absent", ":0", "-RATELIMIT"),
        ("PING", "+PONG", "-ERR"),
    ] {
        client.send_raw(format!("{command}\r\n").repeat(100).as_bytes()).await;
        let replies = client.replies(100).await;
        let refusals = Vec::from_iter(replies.iter().map(|reply| shown(reply)).filter(|reply| reply != served));
        let is_right = |reply: &String| reply.starts_with(&format!("{code} rate limit exceeded: user shop"));
        assert!(!refusals.is_empty() && refusals.iter().all(is_right), "{command}: {refusals:?}");
    }
    for (command, reply) in [("SELECT 0", "+OK"), ("MULTI", "+OK"), ("EXEC", "*0")] {
        client.expect(command, reply).await;
    }
    let began = Instant::now();
    for _ in 0..30 {
        client.expect("HVALS session", r"*1\r\n$3\r\nada").await;
    }
    assert!(began.elapsed().as_secs() >= 1, "the limit holds for reads too");
}
