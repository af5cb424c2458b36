//! A node with a certificate for clients: they speak TLS on the same ports as others do without.

use crate::wire::ANSWER_TIMEOUT;
use redis::{AsyncCommands, AsyncConnectionConfig, Client as RedisClient, TlsCertificates};
use sojourn_client::{Client, NewSession};
use sojourn_consensus::certificates::{ClientTls, ClientTlsOptions, Protocol};
use sojourn_gateway::client_stream::{ClientStream, PortTls};
use sojourn_storage::env::RealEnv;
use sojourn_test_kit::said;
use std::{fs, io::ErrorKind};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

/// Runs `sojourn certs` in a directory.
fn certs(directory: &TempDir, arguments: &[&str]) {
    said(crate::sojourn().arg("certs").args(arguments).arg("--dir").arg(directory.path())).done();
}

/// A directory with an authority, and with `node.pem` and `node.key` for this host.
pub fn certified(host: &str) -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    certs(&directory, &["init"]);
    certs(&directory, &["server", "node", "--host", host]);
    directory
}

#[tokio::test]
async fn clients_are_secured_by_the_nodes_certificate_and_may_need_one_themselves() {
    // The Redis client needs it.
    let _chosen_already = sojourn_consensus::certificates::crypto_provider().install_default();
    let directory = certified("127.0.0.1");
    certs(&directory, &["client", "shop"]);
    let file = |name: &str| directory.path().join(name).display().to_string();
    let read = |name: &str| fs::read(file(name)).expect("made");
    let (certificate, key, authority) = (file("node.pem"), file("node.key"), file("authority.pem"));
    let flags =
        ["--client-tls-certificate", &certificate, "--client-tls-key", &key, "--client-tls-authority", &authority];
    // Asks without TLS whether it is ready, as clients on the same machine may.
    let node = crate::spec("na", 1).flags(&flags).serve();

    let connect = async |root: Option<&str>, own: Option<&str>| {
        let client_tls = own.map(|own| redis::ClientTlsConfig {
            client_cert: read(&format!("{own}.pem")),
            client_key: read(&format!("{own}.key")),
        });
        let certificates = TlsCertificates { client_tls, root_cert: root.map(read) };
        let client = RedisClient::build_with_tls(format!("rediss://{}", node.first().resp), certificates)?;
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(ANSWER_TIMEOUT))
            .set_response_timeout(Some(ANSWER_TIMEOUT));
        let mut connection = client.get_multiplexed_async_connection_with_config(&config).await?;
        // The end of a reply comes as well if it is larger than what sockets hold.
        connection.set::<_, _, ()>("large", vec![b'x'; 1_000_000]).await?;
        let all: redis::Value = redis::cmd("MGET").arg(&["large"; 20]).query_async(&mut connection).await?;
        assert!(matches!(all, redis::Value::Array(all) if all.len() == 20));
        connection.set::<_, _, ()>("cart", "apples").await?;
        connection.get::<_, String>("cart").await
    };
    assert_eq!(connect(Some("authority.pem"), Some("shop")).await.expect("both know each other"), "apples");
    assert!(connect(None, Some("shop")).await.is_err(), "nobody vouches for the node");
    assert!(connect(Some("authority.pem"), None).await.is_err(), "nobody vouches for the client");

    let client = Client::builder([node.first().grpc.to_string()]).authority(read("authority.pem"));
    let client = client.certificate(read("shop.pem"), read("shop.key")).connect().await.expect("connected");
    let created = client.create(NewSession::new().field("cart", "pears")).await.expect("created");
    let session = client.get(&created.id).await.expect("an answer").expect("it was just created");
    assert_eq!(session.text("cart"), Some("pears"));
}

/// The clock runs ahead as soon as nothing happens.
#[tokio::test(start_paused = true)]
async fn who_greets_half_or_does_not_read_loses_the_connection() {
    let directory = certified("127.0.0.1");
    let [certificate, key] = ["node.pem", "node.key"].map(|name| directory.path().join(name));
    let options = ClientTlsOptions { certificate, key, authority: None, accepts_tls12: false };
    let tls = ClientTls::open(&RealEnv::current(), &options).expect("good files");
    let port = PortTls { tls, protocol: Protocol::Redis, is_open: false };
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");

    let mut hesitant = TcpStream::connect(address).await.expect("connected");
    hesitant.write_all(&[0x16]).await.expect("written");
    let (stream, peer) = listener.accept().await.expect("a connection");
    let closed = ClientStream::new(stream, peer, Some(&port)).read(&mut [0; 16]).await;
    assert_eq!(closed.expect_err("no greeting").kind(), ErrorKind::TimedOut);

    let _deaf = TcpStream::connect(address).await.expect("connected");
    let (stream, peer) = listener.accept().await.expect("a connection");
    let closed = ClientStream::new(stream, peer, None).write_all(&vec![0; 64 << 20]).await;
    assert_eq!(closed.expect_err("nobody reads").kind(), ErrorKind::TimedOut);

    let mut plain = TcpStream::connect(address).await.expect("connected");
    plain.write_all(&[b'*'; 10_000]).await.expect("written");
    let (stream, _) = listener.accept().await.expect("a connection");
    let mut refused = ClientStream::new(stream, ([10, 0, 0, 1], 7).into(), Some(&port));
    let closed = refused.read(&mut [0; 16]).await;
    assert_eq!(closed.expect_err("it needs TLS").kind(), ErrorKind::PermissionDenied);
    drop(refused);
    let mut told = String::new();
    plain.read_to_string(&mut told).await.expect("an answer that is not taken back");
    assert!(told.contains("rediss://"), "{told}");
}
