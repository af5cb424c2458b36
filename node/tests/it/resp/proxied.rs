//! Redis clients behind a load balancer that says whose connections it passes on.

use crate::wire::{ANSWER_TIMEOUT, Client, shown};
use sojourn_proto::sessions::{
    detail_of,
    v1::{ClearRequest, RevokeRequest, sessions_client::SessionsClient},
};
use sojourn_test_kit::{cluster::in_process::Region, retried};
use std::{fs, net::SocketAddr, path::Path};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tonic::Status;

/// The header of version 2 for a connection from `client`, as HAProxy's `send-proxy-v2` writes it.
fn header(client: [u8; 4], port: u16) -> Vec<u8> {
    let fixed: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c";
    [fixed, &client, &[10, 0, 0, 1], &port.to_be_bytes(), &6_379_u16.to_be_bytes()].concat()
}

async fn through_a_balancer(node: SocketAddr, client: [u8; 4], port: u16) -> Client {
    let mut connection = Client::connect(node).await;
    connection.send_raw(&header(client, port)).await;
    connection
}

/// Asks as long as that is the advice: a leader may be looked for.
async fn done<T>(ask: impl AsyncFnMut() -> Result<T, Status>) {
    let is_for_now = |status: &Status| detail_of(status).is_some_and(|advice| advice.retryable);
    retried(ANSWER_TIMEOUT, is_for_now, ask).await.expect("done");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_is_who_the_balancer_says() {
    let mut region = Region::start_with(|config| {
        config.resp_proxy = true;
        config.address_connections_max = Some(1);
    })
    .await;
    // The balancer runs on this machine, and so does this client of it.
    let mut local = through_a_balancer(region.resp(0), [127, 0, 0, 1], 51_234).await;
    local.expect("SET proxied yes", "+OK").await;
    let line = local.ask("CLIENT INFO").await;
    assert!(line.contains(" addr=127.0.0.1:51234 "), "{line}");
    // Another client of the same balancer does not: the default namespace is closed to it.
    let mut remote = through_a_balancer(region.resp(0), [81, 2, 69, 142], 51_235).await;
    remote.expect_start("GET proxied", "-NOAUTH").await;
    let line = local.ask("CLIENT LIST").await;
    assert!(line.contains(" addr=81.2.69.142:51235 "), "{line}");
    // Each of them has one address, though all come through the balancer's.
    let mut second = through_a_balancer(region.resp(0), [81, 2, 69, 142], 51_236).await;
    let refused = shown(&second.reply().await);
    assert!(refused.starts_with("-ERR max number of clients reached: 81.2.69.142 has reached its limit"), "{refused}");
    through_a_balancer(region.resp(0), [81, 2, 69, 143], 51_235).await.expect_start("PING", "-NOAUTH").await;
    // Others can end its connection.
    local.expect("CLIENT KILL ADDR 81.2.69.142:51235", ":1").await;
    assert_eq!(remote.try_reply().await, None);
    // Its health checks have a header too. That gives their client no rights of this machine.
    for (path, client, status) in
        [("/readyz", [81, 2, 69, 144], 200), ("/v1/status", [81, 2, 69, 145], 401), ("/v1/status", [127, 0, 0, 1], 200)]
    {
        let mut stream = TcpStream::connect(region.http(0)).await.expect("connected");
        let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
        stream.write_all(&[&header(client, 51_237)[..], request.as_bytes()].concat()).await.expect("sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).await.expect("answered");
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{path}: {response}");
    }
    assert_eq!(sojourn_test_kit::Request::get("/readyz").send(region.http(0)).expect("answered").status, 200);
    // Who comes past the balancer is turned away, and nobody else notices.
    let mut direct = Client::connect(region.resp(0)).await;
    direct.send(&[b"GET", b"proxied"]).await;
    assert_eq!(direct.try_reply().await, None);
    local.expect("GET proxied", r"$3\r\nyes").await;
    local.expect("FLUSHDB", "+OK").await;
    let mut by_grpc = SessionsClient::connect(format!("http://{}", region.address(0))).await.expect("connected");
    done(async || by_grpc.clear(ClearRequest {}).await).await;
    by_grpc.revoke(RevokeRequest::default()).await.expect_err("a user has a name");
    done(async || by_grpc.revoke(RevokeRequest { user: b"amy".as_slice().into(), wait_ms: None }).await).await;
    local.expect("SOJOURN.REVOKE \"\"", "-ERR the user name must not be empty; no sessions were revoked").await;
    region.stop_node(0).await;
    what_clients_do_to_others_is_recorded(region.data_dir(0));
    region.stop().await;
}

/// A connection was ended, a namespace cleared, and a user logged out.
fn what_clients_do_to_others_is_recorded(data_dir: &Path) {
    let log = fs::read_to_string(data_dir.join("audit/audit-000000000001.jsonl")).expect("a log");
    let said = |line: &str, words: &[&str]| words.iter().all(|word| line.contains(word));
    let by_whom = r#""who":"local","role":"admin","from":"127.0.0.1""#;
    for words in [
        [by_whom, r#""action":"client.kill""#, r#""clients":"ADDR 81.2.69.142:51235""#, r#""outcome":"begun""#],
        [by_whom, r#""action":"client.kill""#, r#""port":"redis""#, r#""outcome":"done""#],
        [by_whom, r#""action":"namespace.clear""#, r#""port":"redis""#, r#""outcome":"done""#],
        [by_whom, r#""action":"namespace.clear""#, r#""port":"grpc""#, r#""outcome":"done""#],
        [by_whom, r#""action":"session.revoke""#, r##""user":"#"##, r#""outcome":"done""#],
        [by_whom, r#""action":"session.revoke""#, r#""port":"grpc""#, r#""outcome":"refused""#],
    ] {
        assert!(log.lines().any(|line| said(line, &words)), "{words:?} in {log}");
    }
    assert!(!log.contains("amy"), "{log}");
}
