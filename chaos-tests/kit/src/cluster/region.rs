//! A region of real nodes on the loopback, and what may happen to them.

use super::{Cluster, Node, READY_TIMEOUT, Spec, Supervisor, balance::is_status_balanced, layout::Layout};
use crate::{
    Child, Request,
    client::{
        admin::{self, standing},
        resp::Reply,
    },
    until_done, wait_until,
};
use anyhow::{Context, bail, ensure};
use rustix::process::Signal;
use sojourn_admin::api::{AddMember, Addresses, SpreadSlots, Status};
use sojourn_node::config::environment_name;
use std::{
    net::SocketAddr,
    path::Path,
    sync::Arc,
    thread::sleep,
    time::{Duration, Instant},
};

/// How long a node may take to hand its work over and end.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

/// How long a new region may take to balance its leaders. A node retries a failed transfer after ten seconds.
const BALANCE_TIMEOUT: Duration = Duration::from_secs(30);

/// How often its status is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// A running region; all of it ends when this is dropped.
pub struct Region {
    nodes: Vec<Node>,
    /// Its position in the cluster.
    number: usize,
    /// The configuration keys that connect its nodes to other regions.
    keys: Vec<(&'static str, String)>,
    // After the nodes: they are ended before their data goes.
    layout: Arc<Layout>,
}

impl Region {
    /// Starts a cluster of one region, and returns that region.
    ///
    /// # Errors
    /// See [`Cluster::start`].
    pub fn start(spec: &Spec) -> anyhow::Result<Self> {
        ensure!(spec.regions.len() == 1 && spec.supervisor == Supervisor::Test, "this spec needs `Cluster::start`");
        Ok(Cluster::start(spec)?.regions.remove(0))
    }

    /// Configures the initial members, and starts none.
    pub(super) fn new(layout: Arc<Layout>, number: usize, keys: Vec<(&'static str, String)>) -> Self {
        let founders = (0..layout.spec.nodes).map(|position| {
            let addresses = layout.addresses(number, position).map(|address| address.to_string()).join("/");
            format!("{}:{}-{position}={addresses}", position + 1, layout.spec.regions[number])
        });
        let founders = Vec::from_iter(founders).join(",");
        let nodes = (0..layout.spec.nodes).map(|position| {
            let own = [("node.id", (position + 1).to_string()), ("region.founders", founders.clone())];
            Node::new(&layout, number, position, &[&own[..], &keys[..]].concat())
        });
        Self { nodes: nodes.collect(), number, keys, layout }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.layout.spec.regions[self.number]
    }

    /// The ends of the logs of its nodes.
    pub fn tails(&self) -> String {
        self.nodes.iter().flat_map(|node| &node.child).map(Child::named_tail).collect()
    }

    /// Configures a node that joins through `member`.
    fn joining(&self, position: usize, member: &Node, keys: &[(&'static str, String)]) -> Node {
        let join = [("join", member.peers.to_string())];
        Node::new(&self.layout, self.number, position, &[&join[..], &self.keys[..], keys].concat())
    }

    /// Starts a node that joins through the first one without being announced. It ends when it is dropped.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn join(&self, position: usize, keys: &[(&'static str, String)]) -> anyhow::Result<Node> {
        let mut node = self.joining(position, self.first(), keys);
        node.start()?;
        Ok(node)
    }

    /// Adds a node to the running region as an operator does, without waiting for it. Returns its position.
    ///
    /// # Errors
    /// The region does not let it in, or it cannot be started.
    pub fn add_node(&mut self) -> anyhow::Result<usize> {
        let (position, asked) = (self.nodes.len(), self.running()?);
        let node = self.joining(position, asked, &[]);
        let [peers, resp, grpc, http] = [node.peers, node.resp, node.grpc, node.http].map(|at| at.to_string());
        let member = AddMember { node: node.name.clone(), addresses: Addresses { peers, resp, grpc, http } };
        admin::post(asked.http, "/v1/members", &member)?;
        self.nodes.push(node);
        self.start_node(position)?;
        Ok(position)
    }

    /// Has all shards share the sessions, as an operator does for a region that grows, and waits until they do.
    ///
    /// # Errors
    /// The region refuses, or they do not in time.
    pub fn spread(&self, timeout: Duration) -> anyhow::Result<()> {
        let json = serde_json::to_string(&SpreadSlots { over: self.layout.spec.shards })?;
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
        Ok(serde_json::from_str(&Request::get("/v1/status").ask(self.running()?.http)?.body)?)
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

    /// Sets a configuration key of one node from its next start on.
    pub fn configure(&mut self, position: usize, key: &str, value: &str) {
        self.nodes[position].launch.environment.extend([(environment_name(key), value.to_owned())]);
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
        self.nodes[position].start()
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
            let what = format!("node {} to be ready", node.name);
            let mut ended = false;
            let ready = wait_until(&what, READY_TIMEOUT, || {
                ended = node.child.as_mut().is_none_or(|child| !child.is_running());
                ended || node.is_ready()
            });
            let tail = || node.child.as_ref().map(Child::tail).unwrap_or_default();
            ready.with_context(tail)?;
            ensure!(!ended, "node {} ended:\n{}", node.name, tail());
        }
        Ok(())
    }

    /// Waits until a new region has stopped transferring leaderships. It is no error if that is never seen: the status may need a login,
    /// and shards keep their leaders while replication from another region lags.
    pub(super) fn wait_balanced(&self) {
        let deadline = Instant::now() + BALANCE_TIMEOUT;
        let is_balancing =
            || admin::get(self.first().http, "/v1/status").is_ok_and(|status| !is_status_balanced(&status));
        while self.nodes.len() > 1 && Instant::now() < deadline && is_balancing() {
            sleep(LOOK_EVERY);
        }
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
    slots.as_sequence()?.iter().find_map(|range| {
        let [Reply::Int(first), Reply::Int(last), leader, ..] = range.as_sequence()? else { return None };
        let Reply::Int(port) = leader.as_sequence()?.get(1)? else { return None };
        (*first..=*last).contains(&slot).then_some((*first, u16::try_from(*port).ok()?))
    })
}
