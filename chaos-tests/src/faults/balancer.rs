//! How an application reaches the nodes: a connection pool behind a load balancer that checks `/readyz`.

use super::{
    history::{Probe, Recorder},
    network::Network,
    operator::Operator,
    topology::Host,
};
use anyhow::{Context, bail};
use parking_lot::Mutex;
use rand::seq::SliceRandom;
use sojourn_test_kit::client::resp::{Reply, exchange, said};
use std::{
    collections::{BTreeMap, BTreeSet},
    io::ErrorKind,
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};

/// The manual's advice.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// HAProxy's `inter 2s fall 2 rise 2`.
const CHECK_INTERVAL_S: f64 = 2.0;
const CHECKS_TO_CHANGE: u32 = 2;

/// The probes between two checks only go into the history.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

pub struct Balancer {
    operator: Operator,
    down: Mutex<BTreeSet<Host>>,
    /// The node that an operator has taken out of rotation.
    pub disabled: Mutex<Option<Host>>,
    idle: Mutex<BTreeMap<Host, Vec<TcpStream>>>,
}

impl Balancer {
    pub fn new(operator: Operator) -> Self {
        Self { operator, down: Mutex::default(), disabled: Mutex::default(), idle: Mutex::default() }
    }

    /// Checks a node's health until it is cancelled.
    pub async fn watch(self: Arc<Self>, host: Host, recorder: Recorder) {
        let (mut check_at, mut contrary) = (rand::random_range(0.0..CHECK_INTERVAL_S), 0);
        loop {
            let is_ready = self.operator.check_ready(host).await.is_ok();
            let at = recorder.now();
            if at >= check_at {
                check_at = at + CHECK_INTERVAL_S;
                let mut down = self.down.lock();
                contrary = if is_ready == down.contains(&host) { contrary + 1 } else { 0 };
                if contrary == CHECKS_TO_CHANGE {
                    contrary = 0;
                    if !down.remove(&host) {
                        down.insert(host);
                    }
                }
            }
            let region_is_up = !self.in_rotation(host.region).is_empty();
            recorder.lock().probes.push(Probe { at, host, is_ready, region_is_up });
            sleep(PROBE_INTERVAL).await;
        }
    }

    pub fn network(&self) -> &Network {
        &self.operator.0
    }

    pub fn has_all_nodes(&self) -> bool {
        self.down.lock().is_empty()
    }

    /// The home region, or the next one that has a ready node.
    pub fn nearest_ready(&self, home: usize) -> usize {
        let mut regions = (0..self.network().regions).map(|steps| self.network().next_region(home, steps));
        regions.find(|region| !self.in_rotation(*region).is_empty()).unwrap_or(home)
    }

    /// A connection to a ready node, or to any if none is ready. A refused connection goes to the next node, as with `redispatch`.
    pub async fn connect(&self, region: usize) -> anyhow::Result<Connection> {
        let mut hosts = self.in_rotation(region);
        if hosts.is_empty() {
            hosts.extend(self.operator.0.hosts_of(region));
        }
        hosts.shuffle(&mut rand::rng());
        for host in hosts {
            if let Ok(connection) = self.connect_to(host).await {
                return Ok(connection);
            }
        }
        bail!("no node accepts connections")
    }

    pub async fn connect_to(&self, host: Host) -> anyhow::Result<Connection> {
        let stream = match self.pooled(host) {
            Some(stream) => stream,
            None => timeout(CONNECT_TIMEOUT, self.operator.0.connect(host)).await??,
        };
        Ok(Connection { host, stream })
    }

    pub fn release(&self, Connection { host, stream }: Connection) {
        self.idle.lock().entry(host).or_default().push(stream);
    }

    /// Like the pools of client libraries, this one discards connections that the server has closed.
    fn pooled(&self, host: Host) -> Option<TcpStream> {
        let is_open =
            |stream: &TcpStream| stream.try_read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        std::iter::from_fn(|| self.idle.lock().get_mut(&host)?.pop()).find(is_open)
    }

    fn in_rotation(&self, region: usize) -> Vec<Host> {
        let is_up = |host: &Host| !self.down.lock().contains(host) && *self.disabled.lock() != Some(*host);
        self.operator.0.hosts_of(region).filter(is_up).collect()
    }
}

/// An error that the node has sent, unlike a timeout or a broken connection.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ErrorReply(pub String);

pub struct Connection {
    pub host: Host,
    stream: TcpStream,
}

impl Connection {
    /// One attempt. An error among the replies of `EXEC` fails it too. After a timeout, the connection must be dropped.
    pub async fn call(&mut self, command: &[&[u8]]) -> anyhow::Result<Reply> {
        let reply = timeout(CLIENT_TIMEOUT, exchange(&mut self.stream, command)).await.ok().context("timeout")??;
        let parts = if let Reply::Array(parts) = &reply { &parts[..] } else { std::slice::from_ref(&reply) };
        if let Some(Reply::ServerError(error)) = parts.iter().find(|part| matches!(part, Reply::ServerError(_))) {
            bail!(ErrorReply(said(error)));
        }
        Ok(reply)
    }
}
