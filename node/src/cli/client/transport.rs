//! Sends one request to one node, and classifies its failure.

use super::{PORT, with_port};
use crate::{address::host, cli::profile::Access};
use anyhow::anyhow;
use bytes::Bytes;
use reqwest::{StatusCode, header, redirect, retry};
use sojourn_admin::EncodedCall;
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    time::Duration,
};
use tokio::{net::lookup_host, time::timeout};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// How long to wait for a connection. With TLS, the handshake adds as much again.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long to wait for an answer. This is longer than a node waits for its region.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Reply {
    /// The address that answered.
    pub node: String,
    pub status: StatusCode,
    pub bytes: Bytes,
}

pub enum Failure {
    /// There was no connection, so another node may be tried.
    Connect(String),
    /// TLS failed before the request was sent, so another node may be tried.
    Handshake(String),
    /// The request is invalid, or may have been executed.
    Fatal(anyhow::Error),
}

pub async fn send(access: &Access, node: &str, call: &EncodedCall) -> Result<Reply, Failure> {
    let (is_secure, node) = access.way_to(node);
    let node = with_port(node);
    let resolved = timeout(CONNECT_TIMEOUT, lookup_host(&node)).await.map_err(|_| timed_out(CONNECT_TIMEOUT))?;
    let addresses: Vec<_> = resolved.map_err(|error| Failure::Connect(error.to_string()))?.collect();
    let (scheme, connect_timeout, tls) = if is_secure {
        ("https", 2 * CONNECT_TIMEOUT, access.tls().map_err(Failure::Fatal)?.clone())
    } else {
        // Without a configuration, reqwest would load the system's CA certificates.
        let unused = ClientConfig::builder().with_root_certificates(RootCertStore::empty());
        ("http", CONNECT_TIMEOUT, unused.with_no_client_auth())
    };
    let exchange = async |source: Option<IpAddr>| {
        // Credentials and session ids go to the named node only, and at most once.
        let client = reqwest::Client::builder().no_proxy().redirect(redirect::Policy::none()).retry(retry::never());
        let client = client.http1_only().tls_backend_preconfigured(tls.clone());
        let client = client.connect_timeout(connect_timeout).timeout(ANSWER_TIMEOUT);
        let client = client.resolve_to_addrs(host(&node), &addresses).local_address(source).build()?;
        let mut request = client.request(call.method.clone(), format!("{scheme}://{node}{}", call.target));
        request = request.header(header::HOST, if source.is_some() { "localhost" } else { &node });
        if let Some(authorization) = access.authorization.as_ref().filter(|_| call.is_authenticated) {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        if let Some(body) = &call.body {
            request = request.header(header::CONTENT_TYPE, "application/json").body(body.clone());
        }
        let response = request.send().await?;
        Ok::<_, reqwest::Error>(Reply { node: node.clone(), status: response.status(), bytes: response.bytes().await? })
    };
    let source = addresses.first().filter(|_| access.authorization.is_none()).and_then(loopback_source);
    let reply = match exchange(source).await {
        Err(error) if source.is_some() && error.is_connect() && !error.is_timeout() => exchange(None).await,
        reply => reply,
    };
    reply.map_err(|error| classify(&error, &node, connect_timeout))
}

/// The address to connect from if the node is on this machine but listens elsewhere: callers from the loopback need no login.
fn loopback_source(node: &SocketAddr) -> Option<IpAddr> {
    // Only addresses of this machine can be bound.
    let is_here = !node.ip().is_loopback() && UdpSocket::bind((node.ip(), 0)).is_ok();
    is_here.then(|| if node.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() })
}

fn classify(error: &reqwest::Error, node: &str, connect_timeout: Duration) -> Failure {
    let causes = || anyhow::Chain::new(error);
    let cause = causes().last().map(ToString::to_string).unwrap_or_default();
    // The libraries export no types for TCP errors, or for a peer that speaks first as a gRPC port does.
    let is_tcp = causes().any(|cause| cause.to_string().starts_with("tcp "));
    let is_not_http = cause.contains("received unexpected message")
        || causes().any(|cause| cause.downcast_ref().is_some_and(hyper::Error::is_parse));
    Failure::Fatal(match (error.is_connect(), error.is_timeout()) {
        (true, true) => return timed_out(connect_timeout),
        (true, false) if is_tcp => return Failure::Connect(cause),
        (true, false) => return Failure::Handshake(format!("TLS handshake with {node} failed: {cause}")),
        (false, true) => anyhow!("node {node} did not answer within {ANSWER_TIMEOUT:?}: deadline has elapsed"),
        _ if error.is_builder() => anyhow!(cause),
        _ if is_not_http => anyhow!("{node} does not speak HTTP: use the node's HTTP port ({PORT} by default)"),
        _ => anyhow!(cause)
            .context(format!("the connection to node {node} was lost; the request may or may not have been executed")),
    })
}

fn timed_out(after: Duration) -> Failure {
    Failure::Connect(format!("timed out after {after:?}"))
}

#[cfg(test)]
mod tests {
    use crate::cli::client::Client;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{TcpListener, TcpSocket},
    };

    async fn error_at(node: String) -> String {
        format!("{:#}", Client::of(node).status().await.expect_err("no node"))
    }

    #[tokio::test]
    async fn errors_name_their_cause() {
        for (scheme, reply, expected) in [
            // The SETTINGS frame with which a gRPC port begins.
            ("http", "\0\0\0\x04\0\0\0\0\0", "does not speak HTTP"),
            ("http", "", "may or may not have been executed"),
            ("http", "HTTP/1.1 307 Temporary Redirect\r\nLocation: /other\r\n\r\n", "(307 Temporary Redirect)"),
            ("https", "HTTP/1.1 400 Bad Request\r\n\r\n", "TLS handshake with"),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let node = format!("{scheme}://{}", listener.local_addr().unwrap());
            let server = async move {
                let (mut stream, _) = listener.accept().await.unwrap();
                assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
                stream.write_all(reply.as_bytes()).await.unwrap();
            };
            let (error, ()) = tokio::join!(error_at(node), server);
            assert!(error.contains(expected), "{error}");
        }
    }

    #[tokio::test]
    async fn a_closed_port_is_not_a_tls_error() {
        let closed = TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let error = error_at(format!("https://{}", closed.local_addr().unwrap())).await;
        assert!(error.starts_with("cannot connect to a node"), "{error}");
    }
}
