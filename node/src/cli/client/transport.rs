//! Sends one request to one node, and classifies its failure.
//!
//! reqwest cannot be used: it resolves the path segments `.` and `..` even when escaped, and both are valid user names.

use super::{PORT, with_port};
use crate::cli::profile::Access;
use anyhow::anyhow;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, StatusCode, Uri, header};
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{self, connect::HttpConnector},
    rt::TokioExecutor,
};
use sojourn_admin::EncodedCall;
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    time::Duration,
};
use tokio::{net::lookup_host, time::timeout};
use tokio_rustls::rustls::RootCertStore;
use tower::{
    ServiceExt,
    timeout::{Timeout, error::Elapsed},
};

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
        let unused = crate::cli::profile::trusting(RootCertStore::empty()).map_err(Failure::Fatal)?;
        ("http", CONNECT_TIMEOUT, unused.with_no_client_auth())
    };
    let uri =
        Uri::try_from(format!("{scheme}://{node}{}", call.target)).map_err(|error| Failure::Fatal(error.into()))?;
    let exchange = async |source: Option<IpAddr>| {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_local_address(source);
        let connector = Timeout::new(HttpsConnector::from((tcp, tls.clone())), connect_timeout).map_future(Box::pin);
        let client = legacy::Client::builder(TokioExecutor::new()).retry_canceled_requests(false).build(connector);
        let mut request = Request::builder().method(&call.method).uri(&uri);
        request = request.header(header::HOST, if source.is_some() { "localhost" } else { &node });
        if let Some(authorization) = access.authorization.as_ref().filter(|_| call.is_authenticated) {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        if call.body.is_some() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        let response = client.request(request.body(Full::new(call.body.clone().unwrap_or_default()))?).await?;
        anyhow::Ok(Reply { node: node.clone(), status: response.status(), bytes: response.collect().await?.to_bytes() })
    };
    let attempt = async |source| match timeout(ANSWER_TIMEOUT, exchange(source)).await {
        Ok(reply) => reply.map_err(|error| classify(&error, &node, connect_timeout)),
        Err(late) => Err(Failure::Fatal(anyhow!("node {node} did not answer within {ANSWER_TIMEOUT:?}: {late}"))),
    };
    let source = addresses.first().filter(|_| access.authorization.is_none()).and_then(loopback_source);
    match attempt(source).await {
        Err(Failure::Connect(_)) if source.is_some() => attempt(None).await,
        reply => reply,
    }
}

/// The address to connect from if the node is on this machine but listens elsewhere: callers from the loopback need no login.
fn loopback_source(node: &SocketAddr) -> Option<IpAddr> {
    // Only addresses of this machine can be bound.
    let is_here = !node.ip().is_loopback() && UdpSocket::bind((node.ip(), 0)).is_ok();
    is_here.then(|| if node.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() })
}

fn classify(error: &anyhow::Error, node: &str, connect_timeout: Duration) -> Failure {
    let causes = || error.chain();
    let cause = causes().last().map(ToString::to_string).unwrap_or_default();
    // The libraries export no types for TCP errors, or for a peer that speaks first as a gRPC port does.
    let is_tcp = causes().any(|cause| cause.to_string().starts_with("tcp "));
    let is_not_http = cause.contains("received unexpected message")
        || causes().any(|cause| cause.downcast_ref().is_some_and(hyper::Error::is_parse));
    let is_connect = error.downcast_ref().is_some_and(legacy::Error::is_connect);
    Failure::Fatal(match (is_connect, causes().any(|cause| cause.is::<Elapsed>())) {
        (true, true) => return timed_out(connect_timeout),
        (true, false) if is_tcp => return Failure::Connect(cause),
        (true, false) => return Failure::Handshake(format!("TLS handshake with {node} failed: {cause}")),
        _ if error.is::<hyper::http::Error>() => anyhow!(cause),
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
