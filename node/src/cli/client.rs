//! A client for a node's administration API: small HTTP/1 requests with JSON in both directions.

use super::profile::{Access, HEADING, WhoArgs};
use crate::address::host;
use anyhow::{Context, anyhow, bail};
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use sojourn_admin::api::{Problem, Status};
use std::{
    collections::BTreeSet,
    fs::File,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    path::Path,
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpSocket, TcpStream, lookup_host},
};
use tokio_rustls::rustls::pki_types::ServerName;

/// The HTTP addresses of the first region that `sojourn dev` starts.
pub const NODES: &str = "127.0.0.1:7402,127.0.0.1:7412,127.0.0.1:7422";

/// The port of a node whose address has none: the one at which nodes listen unless they are told otherwise.
const PORT: u16 = 7402;

/// How long to wait for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a node may take to show that it lives, while there are others to ask.
const LIVES_WITHIN: Duration = Duration::from_secs(1);

/// How long to wait for an answer. This is longer than a node waits for its region.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

/// Selects the nodes to ask.
#[derive(Clone, Debug, clap::Args)]
pub struct NodeArgs {
    /// HTTP address of the node to contact; with several, the first reachable one is used
    #[arg(long, global = true, value_name = "HOST:PORT,...", env = "SOJOURN_NODE", default_value = NODES,
          value_delimiter = ',', hide_env_values = true, help_heading = HEADING)]
    node: Vec<String>,
    #[command(flatten)]
    who: WhoArgs,
}

impl NodeArgs {
    /// Whether `--node` was typed. What the environment says counts less than a world of the file.
    fn is_typed(&self) -> bool {
        let nodes = self.node.join(",");
        nodes != NODES && std::env::var("SOJOURN_NODE").ok().as_ref() != Some(&nodes)
    }
}

/// A node has refused a request.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct Refused {
    status: StatusCode,
    text: String,
}

impl Refused {
    /// Whether the same request will never be carried out.
    pub fn is_final(&self) -> bool {
        matches!(
            self.status,
            StatusCode::BAD_REQUEST
                | StatusCode::UNAUTHORIZED
                | StatusCode::FORBIDDEN
                | StatusCode::NOT_FOUND
                | StatusCode::UNPROCESSABLE_ENTITY
        )
    }

    /// Whether the cluster's current state is in the way.
    pub fn is_conflict(&self) -> bool {
        self.status == StatusCode::CONFLICT
    }

    /// Whether other requests about the same will fail as well: it does not exist, or the caller may not. Nodes of earlier builds do
    /// not know all paths, which says nothing about other ones.
    pub fn is_hopeless(&self) -> bool {
        let is_hopeless =
            [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN, StatusCode::NOT_FOUND].contains(&self.status);
        is_hopeless && !self.text.starts_with("there is no /")
    }
}

/// A client for the administration API.
#[derive(Clone)]
pub struct Client {
    nodes: Vec<String>,
    who: WhoArgs,
    /// How to ask, or why that is not known: the first request says so.
    access: Arc<anyhow::Result<Access>>,
    /// The node that last showed that it lives.
    lively: Arc<Mutex<Option<String>>>,
}

impl Client {
    /// Uses the nodes that the arguments name.
    pub fn new(args: &NodeArgs) -> Self {
        let mut access = args.who.access();
        let nodes = access.as_ref().ok().and_then(|access| access.nodes.clone()).filter(|_| !args.is_typed());
        let nodes = nodes.unwrap_or_else(|| args.node.clone());
        if let Ok(access) = &mut access {
            // The usual nodes are on this machine, for which they have no certificate and need none.
            access.is_secure &= nodes.join(",") != NODES;
            // Nodes tell the addresses of others without `https://`.
            access.is_secure |= nodes.iter().any(|node| node.starts_with("https://"));
        }
        Self { nodes, who: args.who.clone(), access: Arc::new(access), lively: Arc::default() }
    }

    /// Uses one node of this machine.
    pub fn of(node: String) -> Self {
        Self {
            nodes: vec![node],
            who: WhoArgs::default(),
            access: Arc::new(Ok(Access::default())),
            lively: Arc::default(),
        }
    }

    /// The same client without a login, for nodes that this authority certifies; `None` if its certificate cannot be read here.
    pub fn trusting(&self, authority: &Path) -> Option<Self> {
        let _readable = File::open(authority).ok()?;
        Some(Self { access: Arc::new(Ok(Access::trusting(authority))), ..self.clone() })
    }

    /// Who asks.
    pub fn who(&self) -> &WhoArgs {
        &self.who
    }

    /// The same client, which also asks the other nodes of the region if those that it knows are down.
    pub async fn with_members(&self) -> Self {
        let mut all = self.clone();
        // Without an answer there is nothing to add.
        if let Ok(Status { members, .. }) = self.status().await {
            let others = members.into_iter().map(|member| member.addresses.http);
            all.nodes.extend(others.filter(|node| !self.nodes.contains(node)));
        }
        all
    }

    /// Asks another node first from now on: one that takes connections may still answer nothing.
    pub fn turn_to_another(&mut self) {
        if !self.nodes.is_empty() {
            self.nodes.rotate_left(1);
            *self.lively.lock() = None;
        }
    }

    /// The nodes that are asked, by their HTTP addresses.
    pub fn nodes(&self) -> &[String] {
        &self.nodes
    }

    /// The same client, for one node only.
    #[must_use]
    pub fn at(&self, node: &str) -> Self {
        Self { nodes: vec![node.to_owned()], ..self.clone() }
    }

    /// `GET path`, for pages that are text.
    ///
    /// # Errors
    /// No node is up, or the node has no such page.
    pub async fn text(&self, path: &str) -> anyhow::Result<String> {
        let access = (*self.access).as_ref().map_err(|error| anyhow!("{error:#}"))?;
        let (node, host, stream) = self.connect(access).await?;
        let request = Request::builder().uri(path).header(header::HOST, host).body(Full::new(Bytes::new()))?;
        let answered = tokio::time::timeout(ANSWER_TIMEOUT, exchange(stream, request)).await;
        let answered = answered.with_context(|| format!("node {node} did not answer within {ANSWER_TIMEOUT:?}"))?;
        let (status, bytes) = answered.with_context(|| format!("the connection to node {node} was lost"))?;
        if !status.is_success() {
            bail!(answered_oddly(&node, status, &bytes));
        }
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// `GET path`.
    ///
    /// # Errors
    /// No node is up, or the node refuses the request. The text says what to do.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.call(Method::GET, path, None::<&()>).await
    }

    /// `GET /v1/status`.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn status(&self) -> anyhow::Result<Status> {
        self.get("/v1/status").await
    }

    /// `POST path`.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn post<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> anyhow::Result<T> {
        self.call(Method::POST, path, Some(body)).await
    }

    /// `PATCH path`.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn patch<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> anyhow::Result<T> {
        self.call(Method::PATCH, path, Some(body)).await
    }

    /// `DELETE path`.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn delete<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.call(Method::DELETE, path, None::<&()>).await
    }

    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&impl Serialize>,
    ) -> anyhow::Result<T> {
        let body = body.map(serde_json::to_vec).transpose()?;
        let access = (*self.access).as_ref().map_err(|error| anyhow!("{error:#}"))?;
        let (node, host, stream) = self.connect(access).await?;
        let mut request = Request::builder().method(method).uri(path).header(header::HOST, host);
        if let Some(authorization) = &access.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        if body.is_some() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        let request = request.body(Full::new(Bytes::from(body.unwrap_or_default())))?;
        let answered = tokio::time::timeout(ANSWER_TIMEOUT, exchange(stream, request)).await;
        let answered = answered.with_context(|| format!("node {node} did not answer within {ANSWER_TIMEOUT:?}"))?;
        let (status, bytes) = answered.map_err(|error| broke_off(&node, error))?;
        if status.is_success() {
            return serde_json::from_slice(&bytes).with_context(|| {
                format!(
                    "cannot parse the reply of node {node}, which may run another version: use the matching `sojourn` \
                     binary"
                )
            });
        }
        let text = match serde_json::from_slice::<Problem>(&bytes) {
            Ok(Problem { error, mend }) if mend.is_empty() => error,
            Ok(Problem { error, mend }) => format!("{error}\n  {mend}"),
            Err(_) => answered_oddly(&node, status, &bytes),
        };
        Err(Refused { status, text }.into())
    }

    /// The nodes, with one that lives in front. A frozen one takes connections and answers nothing.
    async fn in_order(&self) -> Vec<&String> {
        let (mut nodes, last): (Vec<&String>, _) = (self.nodes.iter().collect(), self.lively.lock().clone());
        nodes.sort_by_key(|node| Some(*node) != last.as_ref());
        if nodes.len() == 1 {
            return nodes;
        }
        for at in 0..nodes.len() {
            if self.at(nodes[at]).lives().await {
                *self.lively.lock() = Some(nodes[at].clone());
                nodes.rotate_left(at);
                break;
            }
        }
        nodes
    }

    fn lives(self) -> BoxFuture<'static, bool> {
        Box::pin(async move { matches!(tokio::time::timeout(LIVES_WITHIN, self.text("/livez")).await, Ok(Ok(_))) })
    }

    /// Connects to the first node that accepts a connection. Only connecting is retried on other nodes: once a
    /// request was sent, it may have been executed. Returns the node's address and what to call its host.
    async fn connect(&self, access: &Access) -> anyhow::Result<(String, String, Box<dyn Stream>)> {
        let (mut reasons, mut disbelief) = (BTreeSet::new(), None);
        for node in self.in_order().await {
            let (is_secure, address) = access.way_to(node);
            let address = with_port(address);
            let reached = reach(&address, access.authorization.is_none());
            let (host_name, stream) = match tokio::time::timeout(CONNECT_TIMEOUT, reached).await {
                Ok(Ok(reached)) => reached,
                Ok(Err(error)) => {
                    reasons.insert(error.to_string());
                    continue;
                }
                Err(_) => {
                    reasons.insert(format!("timed out after {CONNECT_TIMEOUT:?}"));
                    continue;
                }
            };
            if !is_secure {
                return Ok((address, host_name, Box::new(stream)));
            }
            let name = ServerName::try_from(host(&address).to_owned())?;
            match tokio::time::timeout(CONNECT_TIMEOUT, access.connector()?.connect(name, stream)).await {
                Ok(Ok(stream)) => return Ok((address, host_name, Box::new(stream))),
                Ok(Err(error)) => disbelief = Some(format!("TLS handshake with {address} failed: {error}")),
                Err(_) => disbelief = Some(format!("TLS handshake with {address} timed out")),
            }
        }
        if let Some(disbelief) = disbelief {
            bail!(
                "{disbelief}\n  pass the CA certificate with --ca-cert, and a host name from the node's certificate \
                 with --node; prefix the address with http:// to connect without TLS"
            );
        }
        let mend = if self.nodes.join(",") == NODES {
            "start a local cluster with `sojourn dev`, or pass a running node's HTTP address with --node or \
             SOJOURN_NODE"
        } else {
            "check that a node is running there, and that its HTTP port (`listen.http`) is reachable from this machine"
        };
        let reasons = reasons.into_iter().collect::<Vec<_>>().join("; ");
        bail!("cannot connect to a node at {}: {reasons}\n  {mend}", self.nodes.join(", "))
    }
}

/// Connects to a node. Returns what to call its host, too.
async fn reach(address: &str, has_no_login: bool) -> io::Result<(String, TcpStream)> {
    if has_no_login && let Some(stream) = reach_here(address).await {
        return Ok(("localhost".to_owned(), stream));
    }
    Ok((address.to_owned(), TcpStream::connect(address).await?))
}

/// Connects from the loopback to a node of this machine that listens at another address. By that the node knows that somebody here asks,
/// who needs no login. `None` if it is elsewhere.
async fn reach_here(address: &str) -> Option<TcpStream> {
    let node = lookup_host(address).await.ok()?.next().filter(|node| !node.ip().is_loopback())?;
    // Only addresses of this machine can be taken.
    let _taken = UdpSocket::bind((node.ip(), 0)).ok()?;
    let (socket, loopback) = match node {
        SocketAddr::V4(_) => (TcpSocket::new_v4(), IpAddr::from(Ipv4Addr::LOCALHOST)),
        SocketAddr::V6(_) => (TcpSocket::new_v6(), IpAddr::from(Ipv6Addr::LOCALHOST)),
    };
    let socket = socket.ok()?;
    socket.bind(SocketAddr::new(loopback, 0)).ok()?;
    socket.connect(node).await.ok()
}

/// The error of a connection that ended before the answer had.
fn broke_off(node: &str, error: anyhow::Error) -> anyhow::Error {
    // A gRPC port begins to speak by itself. The library has no better name for that.
    let speaks_first = || format!("{error:#}").contains("received unexpected message");
    if error.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_parse) || speaks_first() {
        return anyhow!("{node} does not speak HTTP: use the node's HTTP port ({PORT} by default)");
    }
    error.context(format!("the connection to node {node} was lost; the request may or may not have been executed"))
}

/// The error of an answer that is not in JSON. Nodes tell those who need TLS in a line of text.
fn answered_oddly(node: &str, status: StatusCode, bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    match text.lines().next().filter(|line| status == StatusCode::BAD_REQUEST && !line.starts_with('<')) {
        Some(told) => {
            format!(
                "node {node} rejected the request: {told}\n  select a profile with credentials (--world), or pass \
                 --as and --ca-cert"
            )
        }
        None => format!("unexpected reply from {node} ({status}): check that this is the HTTP port of a Sojourn node"),
    }
}

/// Text as one segment of a path, or as a value in a query.
pub fn encoded(text: &str) -> String {
    let letter = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'-' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(letter).collect()
}

/// The address with a port.
fn with_port(address: &str) -> String {
    match address.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, PORT).to_string(),
        Err(_) if address.contains(':') => address.to_owned(),
        Err(_) => format!("{address}:{PORT}"),
    }
}

/// A connection with or without TLS.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

async fn exchange(stream: Box<dyn Stream>, request: Request<Full<Bytes>>) -> anyhow::Result<(StatusCode, Bytes)> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let connection = tokio::spawn(connection);
    let response = sender.send_request(request).await?;
    let status = response.status();
    let bytes = response.into_body().collect().await?.to_bytes();
    connection.abort();
    Ok((status, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{io::AsyncWriteExt, net::TcpListener};

    #[tokio::test]
    async fn a_grpc_port_is_told_from_that_of_http() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let server = async {
            let (mut stream, _) = listener.accept().await.expect("a caller");
            // The settings by which HTTP/2 begins.
            stream.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.expect("sent");
            stream
        };
        let (client, _open) = tokio::join!(TcpStream::connect(address), server);
        let answered = exchange(Box::new(client.expect("connected")), Request::new(Full::default())).await;
        let told = broke_off("na-0:7400", answered.expect_err("no HTTP")).to_string();
        assert!(told.contains("does not speak HTTP"), "{told}");
    }

    #[test]
    fn an_address_without_a_port_has_the_usual_one() {
        for (typed, called) in [
            ("na-1", "na-1:7402"),
            ("na-1:7412", "na-1:7412"),
            ("10.0.0.1", "10.0.0.1:7402"),
            ("10.0.0.1:7412", "10.0.0.1:7412"),
            ("fd00::1", "[fd00::1]:7402"),
            ("[fd00::1]", "[fd00::1]:7402"),
            ("[fd00::1]:7412", "[fd00::1]:7412"),
        ] {
            assert_eq!(with_port(typed), called);
        }
    }
}
