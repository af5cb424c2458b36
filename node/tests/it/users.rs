//! Users on a node that trusts nobody, not even on its own machine: what each role may do over each protocol.

use crate::{
    tls::certified,
    wire::{ANSWER_TIMEOUT, Client, NOT_OPENED, WRONG_PASSWORD, shown},
};
use sojourn_test_kit::{
    Said,
    client::transient::is_transient,
    cluster::{Cluster, Spec},
    said, skip,
};
use std::{
    net::Ipv4Addr,
    time::{Duration, Instant},
};

/// Runs `sojourn` as a user with a password, or as nobody. Runs it again if the node's disk stood still for so long that nobody led.
fn sojourn(node: &Cluster, user: Option<(&str, &str)>, new_password: &str, arguments: &[&str]) -> Said {
    let mut command = crate::sojourn();
    command.args(arguments).args(["--node", &node.first().http.to_string()]).env("SOJOURN_NEW_PASSWORD", new_password);
    command.env("SOJOURN_NAMESPACE_PASSWORD", new_password);
    if let Some((user, password)) = user {
        command.args(["--as", user]).env("SOJOURN_PASSWORD", password);
    }
    let began = Instant::now();
    loop {
        let output = said(&mut command);
        if !is_transient(&output.err) || began.elapsed() > ANSWER_TIMEOUT {
            return output;
        }
    }
}

/// Creates the first user. The region may still be founding itself, and may have done it although it did not say so in time.
async fn create_admin(node: &Cluster, name: &str, password: &str) {
    let began = Instant::now();
    loop {
        let created = sojourn(node, None, password, &["user", "create", name, "--role", "admin", "--password"]);
        // Once there is an admin, nobody gets in without a login.
        if created.code == 0 || created.err.contains("require authentication") {
            return;
        }
        assert!(began.elapsed() < ANSWER_TIMEOUT, "{created:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

const ROOT: Option<(&str, &str)> = Some(("root", "r00t"));

#[tokio::test]
async fn each_user_may_do_what_the_role_and_the_grants_say() {
    let node = crate::spec("na", 1).flags(&["--trust-loopback", "false"]).serve();
    create_admin(&node, "root", "r00t").await;
    sojourn(&node, None, "", &["user", "list"]).reports(1, &["require authentication"]);
    sojourn(&node, Some(("root", "root")), "", &["user", "list"]).reports(1, &["invalid user name or password"]);
    for (name, rights) in [("ann", "viewer"), ("ada", "operator")] {
        sojourn(&node, ROOT, "pw", &["user", "create", name, "--role", rights, "--password"]).done();
    }
    for (name, grant) in [("shop", "default:write"), ("report", "default:read")] {
        sojourn(&node, ROOT, "pw", &["user", "create", name, "--grant", grant, "--password"]).done();
    }

    // Roles, over HTTP.
    let (ann, ada) = (Some(("ann", "pw")), Some(("ada", "pw")));
    assert!(sojourn(&node, ann, "", &["cluster", "status"]).done().contains("na-0"));
    let revoke = ["session", "revoke", "7"];
    sojourn(&node, ann, "", &revoke).reports(1, &["requires the role operator"]);
    assert!(sojourn(&node, ada, "", &revoke).done().contains("logged out"));
    let guess = ["session", "count", "--pattern", "a*"];
    sojourn(&node, ann, "", &guess).reports(1, &["requires the role operator"]);
    sojourn(&node, ann, "", &guess[..2]).done();
    sojourn(&node, ada, "", &guess).done();
    sojourn(&node, ada, "", &["user", "list"]).reports(1, &["requires the role admin"]);
    sojourn(&node, Some(("shop", "pw")), "", &["cluster", "status"]).reports(1, &["requires the role viewer"]);

    // Grants, over the Redis protocol.
    let mut shop = Client::connect(node.first().resp).await;
    shop.expect("GET cart", "-NOAUTH Authentication required.").await;
    shop.expect("AUTH shop wrong", WRONG_PASSWORD).await;
    shop.expect("AUTH shop pw", "+OK").await;
    shop.expect("SET cart apples", "+OK").await;
    shop.expect("ACL WHOAMI", r"$4\r\nshop").await;
    let mut report = Client::connect(node.first().resp).await;
    report.expect("AUTH report pw", "+OK").await;
    report.expect("GET cart", r"$6\r\napples").await;
    report.expect("DEL cart", r"-NOPERM User report has no permissions to run the \'del\' command").await;
    for for_others in ["PUBLISH news x", "SCRIPT KILL", "SCRIPT FLUSH", "CONFIG SET notify-keyspace-events Ex"] {
        report.expect_start(for_others, "-NOPERM").await;
    }
    report.expect("SELECT 3", NOT_OPENED).await;

    // The password of a namespace opens that, and makes nobody an operator who comes from this machine.
    sojourn(&node, ROOT, "gate", &["namespace", "set", "default", "--password"]).done();
    let mut anybody = Client::connect(node.first().resp).await;
    anybody.expect("AUTH gate", "+OK").await;
    anybody.expect("GET cart", r"$6\r\napples").await;
    for others in ["CLIENT KILL TYPE normal", "MONITOR", "SLOWLOG GET"] {
        anybody.expect_start(others, "-NOPERM").await;
    }

    // As many connections as permitted.
    sojourn(&node, ROOT, "", &["user", "set", "report", "--connections", "1"]).done();
    let mut second = Client::connect(node.first().resp).await;
    second
        .expect_start("AUTH report pw", "-ERR AUTH refused: user report has reached the limit of 1 connections")
        .await;
    report.expect("AUTH report pw", "+OK").await;
    sojourn(&node, ROOT, "", &["user", "set", "report", "--connections", "0"]).done();

    // As many requests as permitted, of which those in a transaction count once.
    sojourn(&node, ROOT, "", &["user", "set", "report", "--requests-per-second", "4"]).done();
    report.send_raw(b"MULTI\nGET cart\nGET cart\nEXEC\n").await;
    for reply in ["+OK", "+QUEUED", "+QUEUED", r"*2\r\n$6\r\napples\r\n$6\r\napples"] {
        assert_eq!(shown(&report.reply().await), reply);
    }
    sojourn(&node, ROOT, "", &["user", "set", "report", "--requests-per-second", "0"]).done();

    // A password is replaced without an outage, and a token needs none.
    sojourn(&node, ROOT, "pw2", &["user", "set", "shop", "--password"]).done();
    for password in ["pw", "pw2"] {
        Client::connect(node.first().resp).await.expect(&format!("AUTH shop {password}"), "+OK").await;
    }
    sojourn(&node, ROOT, "", &["user", "set", "shop", "--only-new-password"]).done();
    let mut late = Client::connect(node.first().resp).await;
    late.expect("AUTH shop pw", WRONG_PASSWORD).await;
    let token = sojourn(&node, ROOT, "", &["user", "token", "shop", "deploys", "--for", "1h"]).done();
    late.expect(&format!("AUTH shop {}", token.trim()), "+OK").await;
    let nodes = || sojourn_client::Client::builder([node.first().grpc.to_string()]);
    let by_token = nodes().token(token.trim()).expect("a token").connect().await.expect("logged in");
    let created = by_token.create(sojourn_client::NewSession::new()).await.expect("shop may write");
    let reader = nodes().user("report").and_then(|builder| builder.password("pw")).expect("valid");
    let reader = reader.connect().await.expect("logged in");
    assert!(reader.get(&created.id).await.expect("report may read").is_some());
    let refused_write = reader.destroy(&created.id).await.expect_err("report may only read").to_string();
    assert!(refused_write.contains("has read-only access"), "{refused_write}");
    assert!(nodes().token("sojourn_shop_00").expect("a text").connect().await.is_err());
    sojourn(&node, ROOT, "", &["user", "token", "shop", "deploys", "--drop"]).done();
    let mut later = Client::connect(node.first().resp).await;
    later.expect_start(&format!("AUTH shop {}", token.trim()), "-WRONGPASS").await;

    // Whoever is removed is out at once, also somebody who only listens.
    late.ask("SUBSCRIBE __keyevent@0__:set").await;
    sojourn(&node, ROOT, "", &["user", "drop", "shop"]).done();
    anybody.expect("SET cart pears", "+OK").await;
    assert_eq!(late.try_reply().await, None, "a removed user hears of sessions");
    shop.send(&[b"GET", b"cart"]).await;
    assert_eq!(shop.try_reply().await, None, "the connection of a removed user goes on");
}

/// An address of this machine beyond the loopback, from the kernel's list.
fn outside() -> Option<Ipv4Addr> {
    let table = std::fs::read_to_string("/proc/net/fib_trie").expect("Linux has it");
    let lines: Vec<&str> = table.lines().map(str::trim).collect();
    let own = lines.windows(2).filter(|pair| pair[1].ends_with("host LOCAL"));
    own.filter_map(|pair| pair[0].strip_prefix("|-- ")?.parse().ok()).find(|address: &Ipv4Addr| !address.is_loopback())
}

#[tokio::test]
async fn the_first_admin_is_created_wherever_the_node_listens() {
    let Some(outside) = outside() else { return skip("this machine needs an address besides the loopback") };
    let directory = certified(&outside.to_string());
    let [certificate, key] = ["node.pem", "node.key"].map(|name| directory.path().join(name).display().to_string());
    let flags = ["--client-tls-certificate", &certificate, "--client-tls-key", &key];
    let node = Spec { http_host: outside, ..crate::spec("na", 1) }.flags(&flags).serve();
    create_admin(&node, "root", "r00t").await;
    assert!(sojourn(&node, None, "", &["user", "list"]).done().contains("root"));
}

#[tokio::test]
async fn a_thousand_wrong_logins_let_nobody_in() {
    let node = crate::spec("na", 1).flags(&["--trust-loopback", "false"]).serve();
    create_admin(&node, "ada", "right").await;
    // Whoever was let in before is let in during a flood, too.
    let ada = Some(("ada", "right"));
    sojourn(&node, ada, "", &["user", "list"]).done();
    let resp = node.first().resp;
    let guesses = (0..20).map(|client| async move {
        let mut guesser = Client::connect(resp).await;
        for guess in 0..50 {
            guesser.expect_start(&format!("AUTH ada {client}-{guess}"), "-WRONGPASS").await;
        }
    });
    futures::future::join_all(guesses).await;
    let slow = sojourn(&node, ada, "", &["slow", "--limit", "1000"]).done();
    assert!(!slow.contains("AUTH"), "they have waited on purpose: {slow}");
}
