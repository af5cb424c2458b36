//! Requests about one user fail in a namespace that cannot find its sessions' users, and only there.

use sojourn_client::{Client, NewSession};
use sojourn_test_kit::{cluster::Cluster, until};

/// The commands that go through the HTTP API.
const COMMANDS: [&[&str]; 4] = [
    &["session", "revoke", "7"],
    &["session", "revoke", "7", "--except", "other"],
    &["session", "erase", "7"],
    &["export", "--user", "7"],
];

#[tokio::test(flavor = "multi_thread")]
async fn revocation_erasure_and_export_fail_only_where_users_cannot_be_found() {
    let cluster = &crate::spec("na", 1).dev();
    let client = &Client::connect(vec![cluster.at(0)]).await.expect("connected");
    all_succeed(cluster, client, "an empty namespace").await;
    store_only(cluster, &["SET cached page"]);
    client.create(NewSession::new()).await.expect("created");
    all_succeed(cluster, client, "an anonymous gRPC session").await;

    store_only(cluster, &[r#"SET early '{"user":7}'"#]);
    all_fail(cluster, client, "sojourn namespace set default --fields json --user-path").await;
    // With compression, the check has to decode what it reads.
    cluster.set_default(&[("fields", "json"), ("user_path", "user"), ("compress", "true")]);
    until("the failed revocation takes effect", || cluster.answer_at(1, "EXISTS early") == ":0");

    for (commands, fix) in [
        (&["HSET spring user 7"][..], "they are hashes"),
        (&["SET php user|i:7;", "INCR visits"], "--fields auto"),
        (&[r#"SET nested '{"user":{"id":7}}'"#, "SET guest {}"], "such as user.id"),
    ] {
        store_only(cluster, commands);
        all_fail(cluster, client, fix).await;
    }

    store_only(cluster, &[&format!(r#"SET anonymous '{{"cart":"{}"}}'"#, "x".repeat(5_000)), "SET other page"]);
    all_succeed(cluster, client, "an anonymous JSON session").await;
    store_only(cluster, &["SET lock token EX 60", "INCR hits", "SADD index id"]);
    all_succeed(cluster, client, "keys that are no sessions").await;
    cluster.all(1, 1_500, "SET cache:{} page", "+OK");
    assert_eq!(cluster.answer_at(1, r#"SET rare '{"user":8}'"#), "+OK");
    all_succeed(cluster, client, "one other user among many cached pages").await;
}

fn store_only(cluster: &Cluster, commands: &[&str]) {
    for command in ["FLUSHDB"].iter().chain(commands) {
        let reply = cluster.answer_at(1, command);
        assert!(!reply.starts_with('-'), "{command}: {reply}");
    }
}

async fn all_succeed(cluster: &Cluster, client: &Client, case: &str) {
    assert_eq!(cluster.answer_at(1, "SOJOURN.REVOKE 7"), ":0", "{case}");
    assert_eq!(client.revoke("7").await.expect(case).destroyed, 0);
    for command in COMMANDS {
        let said = cluster.run(command);
        assert_eq!(said.code, 0, "{command:?} with {case}: {said:?}");
    }
}

async fn all_fail(cluster: &Cluster, client: &Client, fix: &str) {
    let reply = cluster.answer_at(1, "SOJOURN.REVOKE 7");
    assert!(reply.starts_with("-ERR namespace default cannot find") && reply.contains(fix), "{reply}");
    match client.revoke("7").await {
        // Hashes may be the gRPC caller's own anonymous sessions.
        revoked if fix == "they are hashes" => assert_eq!(revoked.expect(fix).destroyed, 0),
        revoked => assert!(revoked.expect_err(fix).to_string().contains(fix)),
    }
    for command in COMMANDS {
        let said = cluster.run(command);
        said.reports(1, &[fix]);
        assert!(!said.err.contains("Retrying"), "{said:?}");
    }
    cluster.run(&["session", "erase", "7", "--status"]).reports(1, &[fix]);
}

#[test]
fn the_suggested_settings_spare_the_keys_beside_the_sessions() {
    let cluster = &crate::spec("na", 1).serve();
    let expect = |command: &str, reply: &str| {
        let answer = cluster.served_at(1, command);
        assert!(answer.starts_with(reply), "{command}: {answer}");
    };
    let save = |key: &str| format!(r#"SET {key} '{{"userId":7}}'"#);
    expect(&save("user:session:secret"), "+OK");
    let checked = cluster.run(&["namespace", "check", "default"]);
    checked.prints(0, &["Framework: authjs", "user:session:*"]);
    assert!(!checked.out.contains("secret"), "{checked:?}");
    let command = checked.out.lines().find_map(|line| line.strip_prefix("    sojourn ")).expect("a command");
    let command = format!("{} --idle-timeout 1h", command.replace('\'', ""));
    cluster.done(&Vec::from_iter(command.split(' ')));
    cluster.run(&["namespace", "check", "default"]).prints(0, &["has the settings"]);

    expect(&save("user:account:1"), "+OK");
    expect("HSET user:account:2 userId 7", ":1");
    expect("TTL user:account:1", ":-1");
    expect("RENAME user:account:1 user:session:other", "-ERR the destination is a session");
    until("the session is indexed", || cluster.served_at(1, "SOJOURN.SESSIONS 7") == "*1");
    until("every key is indexed", || cluster.served_at(1, "SOJOURN.SESSIONS 8") == "*0");
    expect("SET user:session:opaque ciphertext", "+OK");
    cluster.run(&["namespace", "show", "default"]).prints(0, &["known user: 1 of 4", "unreadable: 1"]);
    expect("SOJOURN.LOGOUT 7 EXCEPT user:session:secret", "-ERR namespace default cannot find");
    expect("SOJOURN.REVOKE 7", "-ERR namespace default cannot find");
    expect("EXISTS user:session:secret user:account:1 user:account:2", ":2");

    expect("SELECT 1", "+OK");
    let inherited = cluster.run(&["namespace", "show", "db1"]).out;
    assert!(["userId", "user:session", "anonymous", "1h"].iter().all(|it| !inherited.contains(it)), "{inherited}");
    assert!(inherited.contains("auto"), "{inherited}");
}
