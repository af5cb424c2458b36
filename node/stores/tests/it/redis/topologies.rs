//! Servers behind TLS and behind Sentinel, and a cluster.

use super::{ids, server::Server};
use crate::{get, store};
use redis::{RedisResult, aio::MultiplexedConnection};
use sojourn_stores::{Found, StoreError, StoredSession};
use sojourn_test_kit::{PATIENCE, eventually, free_ports, retried};
use std::collections::BTreeSet;

#[tokio::test]
async fn tls_trusts_whom_ca_file_names() {
    let directory = tempfile::tempdir().expect("a directory");
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let [certificate, key] =
        [("certificate.pem", own.cert.pem()), ("key.pem", own.signing_key.serialize_pem())].map(|(name, text)| {
            let path = directory.path().join(name);
            std::fs::write(&path, text).expect("written");
            path.to_str().expect("a path").to_owned()
        });
    let port = free_ports(1).to_string();
    let tls =
        ["--tls-port", &port, "--tls-cert-file", &certificate, "--tls-key-file", &key, "--tls-auth-clients", "no"];
    let Some(_server) = Server::start(&[&tls[..], &["--tls-ca-cert-file", &certificate]].concat()) else { return };
    let url = format!("rediss://127.0.0.1:{port}");
    let trusting = store(&[("url", &url), ("ca_file", &certificate)]).await;
    assert_eq!(get(&trusting, "a").await, Found::Nothing);
    let refused = store(&[("url", &url)]).await.get(&[(*b"a").into()]).await.expect_err("nobody vouches for it");
    assert!(matches!(&refused, StoreError::Setting { setting, .. } if setting == "ca_file"), "{refused}");
}

#[tokio::test]
async fn sentinel_names_the_primary_and_its_successor() {
    let Some(primary) = Server::start(&["--repl-diskless-sync-delay", "0"]) else { return };
    let replica = Server::start(&["--replicaof", "127.0.0.1", &primary.port.to_string()]).expect("installed");
    let file = primary.directory().join("sentinel.conf");
    std::fs::write(&file, format!("sentinel monitor main 127.0.0.1 {} 1\n", primary.port)).expect("written");
    let sentinel = Server::start(&[file.to_str().expect("a path"), "--sentinel"]).expect("installed");
    let behind = store(&[("url", &format!("redis+sentinel://127.0.0.1:1,127.0.0.1:{}/main/2", sentinel.port))]).await;
    let session = StoredSession::value(*b"{}", None);
    retried(PATIENCE, StoreError::is_passing, async || behind.set(b"a", &session).await).await.expect("written");
    let direct = store(&[("url", &format!("redis://127.0.0.1:{}/2", primary.port))]).await;
    assert_eq!(get(&direct, "a").await, Found::Session(session));

    let mut admin = sentinel.client().await;
    ask(&mut admin, "ACL SETUSER default resetpass >own").await;
    let (url, password) =
        (format!("redis+sentinel://127.0.0.1:{}/main/2", sentinel.port), file.with_extension("password"));
    std::fs::write(&password, "own\n").expect("written");
    store(&[("url", &url)]).await.get(&[(*b"a").into()]).await.expect_err("Sentinel has its own password");
    let with_password = store(&[("url", &url), ("sentinel_password_file", password.to_str().expect("a path"))]).await;
    assert_eq!(get(&with_password, "a").await, get(&direct, "a").await);
    ask(&mut admin, "ACL SETUSER default nopass").await;

    // The former primary never learns of this, and goes on accepting writes.
    ask(&mut replica.client().await, "REPLICAOF NO ONE").await;
    ask(&mut sentinel.client().await, "SENTINEL REMOVE main").await;
    ask(&mut sentinel.client().await, &format!("SENTINEL MONITOR main 127.0.0.1 {} 1", replica.port)).await;
    let successor = replica.store(&[]).await.server_id().await;
    assert_ne!(successor, direct.server_id().await);
    eventually("the store follows", async || behind.server_id().await == successor).await;
}

async fn ask(client: &mut MultiplexedConnection, command: &str) -> String {
    let (name, arguments) = command.split_once(' ').expect("arguments");
    let arguments: Vec<_> = arguments.split(' ').collect();
    let answer: RedisResult<String> = redis::cmd(name).arg(arguments).query_async(client).await;
    answer.expect("it answers")
}

#[tokio::test]
async fn a_cluster_is_one_store() {
    let arguments = ["--cluster-enabled", "yes", "--cluster-node-timeout", "2000", "--save", ""];
    // The default, 10 000 above the server's own port, may be in use.
    let bus = sojourn_test_kit::free_ports(3);
    let start = |port: u16| Server::start(&[&arguments[..], &["--cluster-port", &port.to_string()]].concat());
    let servers: Vec<_> = (bus..bus + 3).filter_map(start).collect();
    let [first, ..] = &*servers else { return };
    for (server, slots) in servers.iter().zip(["0 5460", "5461 10922", "10923 16383"]) {
        let mut client = server.client().await;
        ask(&mut client, &format!("CLUSTER ADDSLOTSRANGE {slots}")).await;
        if server.port != first.port {
            ask(&mut client, &format!("CLUSTER MEET 127.0.0.1 {} {bus}", first.port)).await;
        }
    }
    for server in &servers {
        let mut client = server.client().await;
        let is_formed = async || ask(&mut client, "CLUSTER INFO").await.contains("cluster_state:ok");
        eventually("the cluster forms", is_formed).await;
        // From now on nobody is taken for dead who only has no processor.
        ask(&mut client, "CONFIG SET cluster-node-timeout 600000").await;
    }

    let cluster = store(&[("url", &format!("redis+cluster://127.0.0.1:1,127.0.0.1:{}", first.port))]).await;
    let all: Vec<Box<[u8]>> = (0..300).map(|number| number.to_string().into_bytes().into()).collect();
    for id in &all {
        cluster.set(id, &StoredSession::value(id.clone(), None)).await.expect("written");
    }
    let found = cluster.get(&all).await.expect("found");
    assert_eq!(found, all.iter().map(|id| Found::Session(StoredSession::value(id.clone(), None))).collect::<Vec<_>>());
    assert_eq!(ids(&cluster, 20).await, all.iter().map(|id| id.to_vec()).collect::<BTreeSet<_>>());
    assert_eq!(cluster.count().await, Ok(300));
    let health = cluster.check().await.expect("it can be used");
    assert_eq!(health.warnings.len(), 1, "{health:?} should warn that nothing is saved");
    cluster.destroy(&all).await.expect("destroyed");
    assert_eq!(cluster.count().await, Ok(0));

    let one_node = first.store(&[]).await;
    let refused = one_node.get(&all).await.expect_err("two thirds are elsewhere");
    assert!(refused.to_string().contains("redis+cluster"), "{refused}");
}
