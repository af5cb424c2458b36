//! The client of the admin API: picks a node, sends it one of the [`operations`], and decodes the reply.

mod transport;

use super::profile::{Access, HEADING, WhoArgs};
use anyhow::{Context, anyhow, bail};
use futures::future::{BoxFuture, FutureExt};
use hyper::StatusCode;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use sojourn_admin::{
    Call, EncodedCall, PlainText,
    api::{Problem, Status},
    operations,
};
use std::{
    collections::BTreeSet,
    fs::File,
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::Arc,
    time::Duration,
};
use transport::{Failure, Reply};

/// The HTTP addresses of the first region that `sojourn dev` starts.
pub const NODES: &str = "127.0.0.1:7402,127.0.0.1:7412,127.0.0.1:7422";

/// The port of a node whose address has none: the one at which nodes listen unless they are told otherwise.
const PORT: u16 = 7402;

/// How long a node may take to show that it lives, while there are others to ask.
const LIVES_WITHIN: Duration = Duration::from_secs(1);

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

    /// Calls an operation that returns text.
    ///
    /// # Errors
    /// No node is up, or the node has no such page.
    pub async fn text(&self, call: Call<PlainText>) -> anyhow::Result<String> {
        let Reply { node, status, bytes } = self.send(&call.encoded()?).await?;
        if !status.is_success() {
            bail!(answered_oddly(&node, status, &bytes));
        }
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// The status of the region.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn status(&self) -> anyhow::Result<Status> {
        self.call(operations::get_status()).await
    }

    /// Calls an operation that returns JSON.
    ///
    /// # Errors
    /// No node is up, or the node refuses the request. The text says what to do.
    pub async fn call<T: DeserializeOwned>(&self, call: Call<T>) -> anyhow::Result<T> {
        let Reply { node, status, bytes } = self.send(&call.encoded()?).await?;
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
        Box::pin(async move {
            matches!(tokio::time::timeout(LIVES_WITHIN, self.text(operations::check_liveness())).await, Ok(Ok(_)))
        })
    }

    /// Sends a call to the first node that accepts a connection. Only connecting is retried on other nodes: once a
    /// request was sent, it may have been executed.
    async fn send(&self, call: &EncodedCall) -> anyhow::Result<Reply> {
        let access = (*self.access).as_ref().map_err(|error| anyhow!("{error:#}"))?;
        let (mut reasons, mut tls_error) = (BTreeSet::new(), None);
        for node in self.in_order().await {
            match transport::send(access, node, call).boxed().await {
                Ok(reply) => return Ok(reply),
                Err(Failure::Connect(reason)) => drop(reasons.insert(reason)),
                Err(Failure::Handshake(reason)) => tls_error = Some(reason),
                Err(Failure::Fatal(error)) => return Err(error),
            }
        }
        if let Some(tls_error) = tls_error {
            bail!(
                "{tls_error}\n  pass the CA certificate with --ca-cert, and a host name from the node's certificate \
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

/// The address with a port.
fn with_port(address: &str) -> String {
    match address.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, PORT).to_string(),
        Err(_) if address.contains(':') => address.to_owned(),
        Err(_) => format!("{address}:{PORT}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
