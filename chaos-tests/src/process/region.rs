//! A region of real nodes on the loopback, and what may happen to them.

use super::{Child, Launch, binary::files_below, free_addresses, http_get, sojourn_binary, until_done, wait_until};
use crate::{
    admin::{self, ASK_TIMEOUT, standing},
    resp::{Client, Reply},
};
use anyhow::{Context, bail, ensure};
use rustix::process::Signal;
use sojourn_admin::api::{AddMember, Added, Addresses, SpreadSlots, Status};
use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    thread::{available_parallelism, sleep},
    time::Duration,
};
use tempfile::TempDir;

/// How long nodes may take to be ready, on a machine that does other things too.
const READY_TIMEOUT: Duration = Duration::from_secs(180);

/// How long a node may take to hand its work over and end.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

/// How often its status is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The file that says how wrong a node's clock is.
const CLOCK: &str = "clock";

/// What region to start.
#[derive(Clone, Debug)]
pub struct RegionOptions {
    /// Its name.
    pub name: String,
    /// How many nodes.
    pub nodes: usize,
    /// How many shards.
    pub shards: u32,
    /// Another binary than the workspace's own.
    pub program: Option<PathBuf>,
    /// Further keys of the configuration, such as `("limits.log_bytes_max", "67108864")`.
    pub settings: Vec<(&'static str, String)>,
    /// Whether syncs are counted, see [`Launch::trace_syncs`].
    pub trace_syncs: bool,
    /// Where a directory for the data is made.
    pub place: PathBuf,
}

impl Default for RegionOptions {
    fn default() -> Self {
        Self {
            name: "na".to_owned(),
            nodes: 3,
            shards: 4,
            program: None,
            settings: Vec::new(),
            trace_syncs: false,
            place: std::env::temp_dir(),
        }
    }
}

impl RegionOptions {
    pub(super) fn binary(&self) -> anyhow::Result<PathBuf> {
        self.program.clone().map_or_else(sojourn_binary, Ok)
    }
}

/// One node: where it listens, and its process unless it is down.
pub struct Node {
    /// Its number in the region, from 1.
    pub id: usize,
    /// For other nodes.
    pub peers: SocketAddr,
    /// For Redis clients.
    pub resp: SocketAddr,
    /// For the client crate.
    pub grpc: SocketAddr,
    /// For probes and metrics.
    pub http: SocketAddr,
    launch: Launch,
    child: Option<Child>,
}

fn bytes_below(directory: &Path) -> anyhow::Result<u64> {
    // A running engine removes files as it goes. Files may be longer than what is in them: see stat(2).
    Ok(files_below(directory)?.iter().flat_map(fs::metadata).map(|file| file.blocks() * 512).sum())
}

impl Node {
    /// Its process.
    ///
    /// # Errors
    /// The node is down.
    pub fn child(&self) -> anyhow::Result<&Child> {
        self.child.as_ref().with_context(|| format!("node {} is down", self.id))
    }

    fn take_child(&mut self) -> anyhow::Result<Child> {
        self.child.take().with_context(|| format!("node {} is down already", self.id))
    }

    /// Its name, by which operators know it.
    pub fn name(&self, region: &Region) -> String {
        format!("{}-{}", region.name(), self.id - 1)
    }

    /// Where its data is.
    pub fn data_dir(&self) -> PathBuf {
        self.launch.directory.join("data")
    }

    /// Sets its clock so many ms ahead, or behind. See [`Region::allow_wrong_clock`].
    ///
    /// # Errors
    /// The disk is full.
    pub fn set_clock(&self, ahead_ms: i64) -> anyhow::Result<()> {
        Ok(fs::write(self.launch.directory.join(CLOCK), ahead_ms.to_string())?)
    }

    /// Whether it says that it can answer for every slot.
    pub fn is_ready(&self) -> bool {
        self.child.is_some() && http_get(self.http, "/readyz").is_ok_and(|(status, _)| status == 200)
    }

    /// A connection for questions.
    ///
    /// # Errors
    /// It does not listen.
    pub fn connect(&self) -> anyhow::Result<Client> {
        Client::connect(self.resp, ASK_TIMEOUT).with_context(|| format!("node {} does not take Redis clients", self.id))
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
}

/// A running region; all of it ends when this is dropped.
pub struct Region {
    nodes: Vec<Node>,
    options: RegionOptions,
    binary: PathBuf,
    // After the nodes: they are ended before their data goes.
    data: TempDir,
}

impl Region {
    /// Starts a region and waits until every node can answer.
    ///
    /// # Errors
    /// The binary does not build, or a node does not get ready; then the text has the end of its log.
    pub fn start(options: &RegionOptions) -> anyhow::Result<Self> {
        let mut region = Self::begin(options, &free_addresses(options.nodes * 4)?)?;
        region.wait_ready()?;
        Ok(region)
    }

    /// Starts the nodes of a region, four addresses for each: for peers, Redis clients, gRPC and HTTP. Waits for nothing.
    ///
    /// # Errors
    /// The binary does not build, or a node cannot be started.
    pub fn begin(options: &RegionOptions, addresses: &[SocketAddr]) -> anyhow::Result<Self> {
        let binary = options.binary()?;
        let data = tempfile::Builder::new().prefix("sojourn-region-").tempdir_in(&options.place)?;
        let name = &options.name;
        let founders = addresses.chunks(4).zip(0..).map(|(own, position)| {
            format!("{}:{name}-{position}={}/{}/{}/{}", position + 1, own[0], own[1], own[2], own[3])
        });
        let founders = founders.collect::<Vec<_>>().join(",");
        let mut region = Self { nodes: Vec::new(), options: options.clone(), binary, data };
        for (own, id) in addresses.chunks(4).zip(1..) {
            let keys = [("node.id", id.to_string()), ("region.founders", founders.clone())];
            region.prepare(id, own, &keys)?;
        }
        (0..region.nodes.len()).try_for_each(|position| region.start_node(position))?;
        Ok(region)
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.options.name
    }

    /// The ends of the logs of its nodes.
    pub fn tails(&self) -> String {
        let children = self.nodes.iter().filter_map(|node| node.child.as_ref());
        children.map(|child| format!("--- {} of {}\n{}\n", child.name(), self.name(), child.tail())).collect()
    }

    /// Writes the configuration of a node with these keys of its own.
    fn prepare(&mut self, id: usize, addresses: &[SocketAddr], own: &[(&'static str, String)]) -> anyhow::Result<()> {
        let &[peers, resp, grpc, http] = addresses else { bail!("a node listens at four addresses") };
        let directory = self.data.path().join(format!("node-{id}"));
        let cores = available_parallelism().map_or(1, usize::from);
        let keys = [
            ("node.data_dir", directory.join("data").display().to_string()),
            // The nodes share this machine's cores.
            ("node.threads", (cores / self.options.nodes).max(1).to_string()),
            ("region.shards", self.options.shards.to_string()),
            ("listen.peers", peers.to_string()),
            ("listen.resp", resp.to_string()),
            ("listen.grpc", grpc.to_string()),
            ("listen.http", http.to_string()),
        ];
        let keys = keys.iter().chain(own).chain(&self.options.settings);
        let config = directory.join("node.toml");
        fs::create_dir_all(&directory)?;
        fs::write(&config, keys.map(|(key, value)| format!("{key} = {value:?}\n")).collect::<String>())?;
        let arguments = ["serve".into(), "--config".into(), config.into_os_string()];
        let mut launch = Launch::new(format!("sojourn-{id}"), &self.binary, &directory).arguments(arguments);
        launch.trace_syncs = self.options.trace_syncs;
        self.nodes.push(Node { id, peers, resp, grpc, http, launch, child: None });
        Ok(())
    }

    /// Adds a node to the running region as an operator does, without waiting for it. Returns its position.
    ///
    /// # Errors
    /// The region does not let it in, or it cannot be started.
    pub fn add_node(&mut self) -> anyhow::Result<usize> {
        self.add_node_at(&free_addresses(4)?)
    }

    /// The same, at these addresses: for peers, Redis clients, gRPC and HTTP.
    pub(super) fn add_node_at(&mut self, own: &[SocketAddr]) -> anyhow::Result<usize> {
        let position = self.nodes.len();
        let name = format!("{}-{position}", self.name());
        let asked = self.running()?;
        let [peers, resp, grpc, http] = [0, 1, 2, 3].map(|at: usize| own[at].to_string());
        let member = AddMember { node: name.clone(), addresses: Addresses { peers, resp, grpc, http } };
        let Added { id } = serde_json::from_str(&admin::post(asked.http, "/v1/members", &member)?)?;
        let keys = [("join", asked.peers.to_string()), ("node.name", name)];
        self.prepare(usize::try_from(id)?, own, &keys)?;
        self.start_node(position)?;
        Ok(position)
    }

    /// Has all shards share the sessions, as an operator does for a region that grows, and waits until they do.
    ///
    /// # Errors
    /// The region refuses, or they do not in time.
    pub fn spread(&self, timeout: Duration) -> anyhow::Result<()> {
        let json = serde_json::to_string(&SpreadSlots { over: self.options.shards })?;
        admin::request("POST", "/v1/slots/spread", &json).until_done(self.running()?.http, timeout)?;
        let share = |status: &Status| {
            status.slot_moves.is_empty() && status.groups.iter().all(|group| group.slots.is_none_or(|slots| slots > 1))
        };
        self.until("all shards to share the sessions", timeout, share).map(drop)
    }

    /// The region as one of its nodes tells it.
    ///
    /// # Errors
    /// It does not answer.
    pub fn status(&self) -> anyhow::Result<Status> {
        let (status, body) = http_get(self.running()?.http, "/v1/status")?;
        ensure!(status == 200, "no status: {body}");
        Ok(serde_json::from_str(&body)?)
    }

    /// Its status, as soon as it is as it should be.
    ///
    /// # Errors
    /// It is not in time; the text says how it stands.
    pub fn until(
        &self,
        what: &str,
        wait_max: Duration,
        mut is_so: impl FnMut(&Status) -> bool,
    ) -> anyhow::Result<Status> {
        let mut look = || {
            let status = self.status().context("no node tells how the region is")?;
            ensure!(is_so(&status), standing(&status));
            Ok(status)
        };
        // Every node tells of itself for a status: asked without pause, it would be a load of its own.
        until_done(what, wait_max, || look().inspect_err(|_| sleep(LOOK_EVERY)))
    }

    fn running(&self) -> anyhow::Result<&Node> {
        self.nodes.iter().find(|node| node.child.is_some()).context("all nodes are down")
    }

    /// Its nodes; the methods below name them by their position here.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Its first node: a region has one at least.
    pub fn first(&self) -> &Node {
        &self.nodes[0]
    }

    /// Where the nodes that run take Redis clients.
    pub fn resp_addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().filter(|node| node.child.is_some()).map(|node| node.resp).collect()
    }

    /// Where its nodes take the client crate.
    pub fn grpc_addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.grpc.to_string()).collect()
    }

    /// Has a node run another binary from its next start on.
    pub fn set_program(&mut self, position: usize, program: &Path) {
        self.nodes[position].launch.program = program.to_owned();
    }

    /// Has a node heed [`Node::set_clock`] from its next start on.
    pub fn allow_wrong_clock(&mut self, position: usize) {
        self.nodes[position].launch.arguments.extend(["--clock".into(), CLOCK.into()]);
    }

    /// Whether a node that was started has not ended.
    pub fn is_running(&mut self, position: usize) -> bool {
        self.nodes[position].child.as_mut().is_some_and(Child::is_running)
    }

    /// Starts a node that is down, without waiting for it.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn start_node(&mut self, position: usize) -> anyhow::Result<()> {
        let node = &mut self.nodes[position];
        node.child = Some(Child::start(node.launch.clone())?);
        Ok(())
    }

    /// Ends a node with SIGKILL.
    ///
    /// # Errors
    /// It is down already.
    pub fn kill(&mut self, position: usize) -> anyhow::Result<()> {
        Ok(self.nodes[position].take_child()?.kill()?)
    }

    /// Asks a node to end, which hands its leaderships over first.
    ///
    /// # Errors
    /// It is down already, does not end in time or ends with a failure.
    pub fn shut_down(&mut self, position: usize) -> anyhow::Result<()> {
        self.nodes[position].take_child()?.terminate(STOP_TIMEOUT)
    }

    /// Holds a node with SIGSTOP: it is there, and does nothing.
    ///
    /// # Errors
    /// It is down.
    pub fn hold(&self, position: usize) -> anyhow::Result<()> {
        self.nodes[position].child()?.signal(Signal::STOP)
    }

    /// Lets a node that was held go on.
    ///
    /// # Errors
    /// It is down.
    pub fn release(&self, position: usize) -> anyhow::Result<()> {
        self.nodes[position].child()?.signal(Signal::CONT)
    }

    /// Waits until every node that was started can answer.
    ///
    /// # Errors
    /// One ended, or is not ready in time; the text has the end of its log.
    pub fn wait_ready(&mut self) -> anyhow::Result<()> {
        for node in self.nodes.iter_mut().filter(|node| node.child.is_some()) {
            let what = format!("node {} to be ready", node.id);
            let mut ended = false;
            let ready = wait_until(&what, READY_TIMEOUT, || {
                ended = node.child.as_mut().is_none_or(|child| !child.is_running());
                ended || node.is_ready()
            });
            let tail = || node.child.as_ref().map(Child::tail).unwrap_or_default();
            ready.with_context(tail)?;
            ensure!(!ended, "node {} ended:\n{}", node.id, tail());
        }
        Ok(())
    }

    /// Who leads the slot of `key`, as a running node knows it. Waits while its shard chooses a leader: one may hand over at
    /// any time.
    ///
    /// # Errors
    /// Nobody answers, or nobody leads in time.
    pub fn lead(&self, key: &str) -> anyhow::Result<Lead> {
        let mut client = self.running()?.connect()?;
        let Reply::Int(slot) = client.say(&format!("CLUSTER KEYSLOT {key}"))? else {
            bail!("CLUSTER KEYSLOT answers no number")
        };
        let mut led = Ok(None);
        wait_until(&format!("a leader of slot {slot}"), READY_TIMEOUT, || {
            led = client.say("CLUSTER SLOTS").map(|slots| leader(&slots, slot));
            !matches!(led, Ok(None))
        })?;
        let (first_slot, port) = led?.context("nobody leads")?;
        let node = self.nodes.iter().position(|node| node.resp.port() == port);
        Ok(Lead { node: node.with_context(|| format!("port {port} is nobody's"))?, first_slot })
    }
}

/// Who leads some slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lead {
    /// The leader's position.
    pub node: usize,
    /// The first of the slots, by which one shard differs from another.
    pub first_slot: i64,
}

/// The first slot of the range that holds `slot`, and the port of its first node, see CLUSTER SLOTS.
fn leader(slots: &Reply, slot: i64) -> Option<(i64, u16)> {
    let Reply::Array(ranges) = slots else { return None };
    ranges.iter().find_map(|range| {
        let Reply::Array(range) = range else { return None };
        let [Reply::Int(first), Reply::Int(last), Reply::Array(leader), ..] = range.as_slice() else {
            return None;
        };
        let Some(Reply::Int(port)) = leader.get(1) else { return None };
        (*first..=*last).contains(&slot).then_some((*first, u16::try_from(*port).ok()?))
    })
}
