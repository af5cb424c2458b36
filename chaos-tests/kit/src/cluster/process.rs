//! One `sojourn serve` process.

use super::{binary::files_below, layout::Layout};
use crate::{
    Child, Launch, Usage,
    client::{admin::ASK_TIMEOUT, resp::Client},
    http_get,
};
use anyhow::Context;
use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    thread::available_parallelism,
};

/// One node: where it listens, and its process unless it is down or runs under `sojourn dev`.
pub struct Node {
    /// Its name, such as `na-0`.
    pub name: String,
    /// For other nodes.
    pub peers: SocketAddr,
    /// For Redis clients.
    pub resp: SocketAddr,
    /// For the client crate.
    pub grpc: SocketAddr,
    /// For probes and metrics.
    pub http: SocketAddr,
    pub(super) launch: Launch,
    pub(super) child: Option<Child>,
}

fn bytes_below(directory: &Path) -> anyhow::Result<u64> {
    // A running engine removes files as it goes. Files may be longer than what is in them: see stat(2).
    Ok(files_below(directory)?.iter().flat_map(fs::metadata).map(|file| file.blocks() * 512).sum())
}

impl Node {
    /// Configures a node, with further keys, and does not start it.
    pub(super) fn new(layout: &Layout, region: usize, position: usize, keys: &[(&'static str, String)]) -> Self {
        let name = format!("{}-{position}", layout.spec.regions[region]);
        let [peers, resp, grpc, http] = layout.addresses(region, position);
        let cores = available_parallelism().map_or(1, usize::from);
        let own = [
            ("node.name", name.clone()),
            ("node.data_dir", layout.directory.join(&name).display().to_string()),
            // The nodes share this machine's cores.
            ("node.threads", (cores / layout.spec.nodes).max(1).to_string()),
            ("listen.peers", peers.to_string()),
            ("listen.resp", resp.to_string()),
            ("listen.grpc", grpc.to_string()),
            ("listen.http", http.to_string()),
        ];
        let launch = layout.launch(&name, "serve", &[&own[..], keys].concat());
        Self { name, peers, resp, grpc, http, launch, child: None }
    }

    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        self.child = Some(Child::start(self.launch.clone())?);
        Ok(())
    }

    /// Its process.
    ///
    /// # Errors
    /// The node is down.
    pub fn child(&self) -> anyhow::Result<&Child> {
        self.child.as_ref().with_context(|| format!("node {} is down", self.name))
    }

    pub(super) fn take_child(&mut self) -> anyhow::Result<Child> {
        self.child.take().with_context(|| format!("node {} is down already", self.name))
    }

    /// Where its data is.
    pub fn data_dir(&self) -> PathBuf {
        self.launch.directory.join(&self.name)
    }

    /// CPU time and memory of a running node.
    pub fn usage(&self) -> Usage {
        self.child().and_then(|child| Ok(child.usage()?)).expect("the node runs")
    }

    /// Whether it says that it can answer for every slot.
    pub fn is_ready(&self) -> bool {
        if !self.http.ip().is_loopback() {
            // The probe would need TLS there.
            return self.connect().and_then(|mut client| client.say("DBSIZE")).is_ok();
        }
        http_get(self.http, "/readyz?scope=local").is_ok_and(|(status, _)| status == 200)
    }

    /// A connection for questions.
    ///
    /// # Errors
    /// It does not listen.
    pub fn connect(&self) -> anyhow::Result<Client> {
        Client::connect(self.resp, ASK_TIMEOUT)
            .with_context(|| format!("node {} does not take Redis clients", self.name))
    }

    /// What its engine takes on the disk, in bytes.
    ///
    /// # Errors
    /// It has none.
    pub fn stored_bytes(&self) -> anyhow::Result<u64> {
        bytes_below(&self.data_dir().join("engine"))
    }

    /// The same for its whole data directory.
    ///
    /// # Errors
    /// It has none.
    pub fn disk_bytes(&self) -> anyhow::Result<u64> {
        bytes_below(&self.data_dir())
    }

    /// The value of one of its metrics.
    ///
    /// # Errors
    /// It does not answer, or has no such metric.
    pub fn metric(&self, name: &str) -> anyhow::Result<f64> {
        let (_, text) = http_get(self.http, "/metrics")?;
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        Ok(line.with_context(|| format!("no metric {name}"))?.trim().parse()?)
    }

    /// The sum of a metric over all its labels.
    ///
    /// # Errors
    /// The node does not answer.
    pub fn metric_sum(&self, name: &str) -> anyhow::Result<f64> {
        let (_, text) = http_get(self.http, "/metrics")?;
        let series =
            text.lines().filter_map(|line| line.strip_prefix(name)).filter(|rest| rest.starts_with([' ', '{']));
        series.map(|rest| Ok(rest.rsplit(' ').next().unwrap_or_default().parse::<f64>()?)).sum()
    }
}
