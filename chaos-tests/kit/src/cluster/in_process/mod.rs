//! Regions of three nodes in this process, with real logs and real sockets.

mod asking;
mod node;
pub mod unsynced;

pub use node::Node;

use super::balance::is_topology_balanced;
use crate::{
    PATIENCE,
    budget::{self, Reservation},
    eventually, free_ports, until_ok, until_seen,
};
use futures::future::join_all;
use sojourn_client::{Builder, Client};
use sojourn_cluster::{backend::Backend, node::RegionNode};
use sojourn_core::{NodeId, ShardId};
use sojourn_node::config::{NodeConfig, Texts};
use std::{
    env, fs,
    net::SocketAddr,
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

/// How many nodes a region has.
pub const NODES: usize = 3;

/// Where a node listens, in the order of its ports.
const LISTENS: [&str; 4] = ["listen.peers", "listen.resp", "listen.grpc", "listen.http"];

const PORTS_PER_REGION: u16 = (NODES * LISTENS.len()) as u16;

/// A region; its nodes crash when this is dropped, or end in order by [`Region::stop`].
pub struct Region {
    members: Vec<Member>,
    directory: PathBuf,
    _cpu: Option<Arc<Reservation>>,
}

struct Member {
    /// What it is configured with, by key.
    texts: Texts,
    config: NodeConfig,
    /// `None` while it is dead.
    alive: Option<Node>,
}

impl Member {
    async fn revive(&mut self) {
        // The node before may not have let go of its ports and its engine yet.
        self.alive = Some(until_ok(async || Node::start(self.config.clone(), unsynced::env).await).await);
    }
}

fn configured(texts: &Texts) -> NodeConfig {
    NodeConfig::from_texts(&[texts]).expect("a good configuration")
}

impl Region {
    /// Starts one with four shards within the [CPU budget](crate::budget), and waits until it is ready and its leaders are balanced.
    pub async fn start() -> Self {
        Self::start_with(|_| ()).await
    }

    /// The same with configurations that `change` was shown.
    pub async fn start_with(change: impl Fn(&mut NodeConfig)) -> Self {
        Self::start_single(4, Some(budget::reserve(NODES)), change).await
    }

    /// The same with so many shards.
    pub async fn start_sharded(shards: u32) -> Self {
        Self::start_single(shards, Some(budget::reserve(NODES)), |_| ()).await
    }

    /// Starts one for many tests. It is outside the budget, because it never ends and so would never return its reservation.
    pub async fn start_shared() -> Self {
        Self::start_single(4, None, |_| ()).await
    }

    async fn start_single(shards: u32, cpu: Option<Reservation>, change: impl Fn(&mut NodeConfig)) -> Self {
        let mut region = Self::prepare("na", free_ports(PORTS_PER_REGION), shards, &[], cpu.map(Arc::new));
        region.members.iter_mut().for_each(|member| change(&mut member.config));
        region.start_all().await;
        region.until_balanced().await;
        region
    }

    /// Two regions of one world, `na` and `eu`, with different numbers of shards.
    pub async fn start_two() -> [Self; 2] {
        Self::start_world([("na", 4), ("eu", 3)]).await
    }

    /// Regions of one world, each with so many shards.
    pub async fn start_world<const N: usize>(regions: [(&str, u32); N]) -> [Self; N] {
        let mut started = Self::prepare_world(regions);
        join_all(started.iter_mut().map(Self::revive_all)).await;
        join_all(started.iter().map(Self::until_ready)).await;
        join_all(started.iter().map(Self::until_balanced)).await;
        started
    }

    /// The same, none of which is started.
    pub fn prepare_world<const N: usize>(regions: [(&str, u32); N]) -> [Self; N] {
        let cpu = Arc::new(budget::reserve(N * NODES));
        let ports = regions.map(|_| free_ports(PORTS_PER_REGION));
        let entrances = (0..N).map(|id| format!("{id}:{}=127.0.0.1:{}", regions[id].0, ports[id]));
        let entrances = entrances.collect::<Vec<_>>().join(",");
        std::array::from_fn(|id| {
            let (name, shards) = regions[id];
            let world = [
                ("region.id", &*id.to_string()),
                ("region.world", "7"),
                ("world.secret", "known to the tests of this world only"),
                ("world.digest_interval", "6s"),
                ("world.sweep_interval", "1s"),
                ("world.regions", &entrances),
            ];
            Self::prepare(name, ports[id], shards, &world, Some(cpu.clone()))
        })
    }

    fn prepare(name: &str, first_port: u16, shards: u32, more: &[(&str, &str)], cpu: Option<Arc<Reservation>>) -> Self {
        let directory = directory();
        let listens = |node: usize| {
            [0, 1, 2, 3].map(|at| format!("127.0.0.1:{}", usize::from(first_port) + node * LISTENS.len() + at))
        };
        let founders = (0..NODES).map(|node| format!("{}:{name}-{node}={}", node + 1, listens(node).join("/")));
        let founders = founders.collect::<Vec<_>>().join(",");
        let members = (0..NODES).map(|node| {
            let own = [
                ("node.id", (node + 1).to_string()),
                ("node.name", format!("{name}-{node}")),
                ("node.data_dir", directory.join(node.to_string()).display().to_string()),
                ("region.name", name.to_owned()),
                ("region.founders", founders.clone()),
                ("region.shards", shards.to_string()),
                // Whatever machine this is, all shards have something to do.
                ("region.spread", shards.to_string()),
            ];
            let more = more.iter().map(|(key, value)| (*key, (*value).to_owned()));
            let texts = own.into_iter().chain(LISTENS.into_iter().zip(listens(node))).chain(more);
            let texts: Texts = texts.map(|(key, value)| (key.to_owned(), value)).collect();
            Member { config: configured(&texts), texts, alive: None }
        });
        Self { members: members.collect(), directory, _cpu: cpu }
    }

    /// Makes the region forget the others of its world from its next start on; what it was told of them.
    pub fn part_from_world(&mut self) -> String {
        let parted = self.members.iter_mut().filter_map(|member| {
            let regions = member.texts.remove("world.regions");
            member.config = configured(&member.texts);
            regions
        });
        parted.last().unwrap_or_default()
    }

    /// Tells it of the others again, from its next start on.
    pub fn join_world(&mut self, regions: &str) {
        for member in &mut self.members {
            member.texts.insert("world.regions".to_owned(), regions.to_owned());
            member.config = configured(&member.texts);
        }
    }

    /// Starts all nodes at the same time: founders wait for a majority of each other.
    pub async fn revive_all(&mut self) {
        join_all(self.members.iter_mut().map(Member::revive)).await;
    }

    /// The same, and waits until the region is ready.
    pub async fn start_all(&mut self) {
        self.revive_all().await;
        self.until_ready().await;
    }

    /// Starts a node on the data and the ports that it had.
    pub async fn revive(&mut self, at: usize) {
        self.members[at].revive().await;
    }

    /// The same, and waits until the region is ready.
    pub async fn start_node(&mut self, at: usize) {
        self.revive(at).await;
        self.until_ready().await;
    }

    /// Ends a node as a crash would: nothing that it was doing is finished. A node of several regions keeps its log open then, as
    /// long as this process lives.
    pub fn kill(&mut self, at: usize) {
        if let Some(member) = self.members.get_mut(at) {
            member.alive = None;
        }
    }

    /// Ends all nodes in that way.
    pub fn kill_all(&mut self) {
        (0..NODES).for_each(|at| self.kill(at));
    }

    /// Stops a node as an operator does, and waits until the others lead all.
    pub async fn stop_node(&mut self, at: usize) {
        self.stop_nodes(at..at + 1).await;
        self.until_ready().await;
    }

    /// Stops some nodes at the same time, so that they can be started again.
    pub async fn stop_nodes(&mut self, nodes: Range<usize>) {
        let alive = self.members[nodes].iter_mut().filter_map(|member| member.alive.take());
        for stopped in join_all(alive.map(Node::stop)).await {
            stopped.expect("it stops in order");
        }
    }

    /// The same for all.
    pub async fn stop_all(&mut self) {
        self.stop_nodes(0..NODES).await;
    }

    /// Stops all nodes but one, which can lead nothing alone.
    pub async fn leave_alone(&mut self, at: usize) {
        for other in (0..NODES).filter(|other| *other != at) {
            // The second one has nobody to hand its leads to.
            drop(self.members[other].alive.take().expect("a living node").stop().await);
        }
    }

    /// Stops all nodes, and removes their data.
    pub async fn stop(mut self) {
        self.stop_all().await;
        // An engine may still be tidying up.
        let _left = fs::remove_dir_all(&self.directory);
    }

    /// Waits until every living node is ready, and knows a living leader of every shard.
    pub async fn until_ready(&self) {
        let lives = |leader: NodeId| self.members[position(leader)].alive.is_some();
        let is_ready = |node: &RegionNode| {
            let topology = node.store.topology();
            let are_led = topology.shards.values().all(|place| place.leader.is_some_and(lives));
            node.host.is_ready() && topology.region.world != 0 && are_led
        };
        eventually("the region is ready", async || self.alive().all(is_ready)).await;
    }

    async fn until_balanced(&self) {
        let is_balanced = |node: &RegionNode| is_topology_balanced(&node.store.topology());
        eventually("leaders are balanced", async || self.alive().all(is_balanced)).await;
    }

    /// The node that leads a shard, once there is one: leaders may change at any time where machines are busy.
    pub fn leader(&self, shard: u32) -> usize {
        let leader = || self.any().store.topology().shards[&ShardId(shard)].leader.ok_or_else(String::new);
        // It may block: nodes have runtimes of their own.
        position(until_seen("the shard has a leader", leader))
    }

    /// The node that leads each shard, once the region is ready.
    pub async fn leaders(&self) -> Vec<usize> {
        self.until_ready().await;
        self.any().store.topology().shards.keys().map(|shard| self.leader(shard.0)).collect()
    }

    /// The nodes that run.
    pub fn alive(&self) -> impl Iterator<Item = &RegionNode> {
        self.members.iter().filter_map(|member| member.alive.as_ref()).map(Node::node)
    }

    fn any(&self) -> &RegionNode {
        self.alive().next().expect("a living node")
    }

    /// A node that lives.
    pub fn node(&self, at: usize) -> &RegionNode {
        self.process(at).node()
    }

    /// A node that is alive, with its runtime.
    pub fn process(&self, at: usize) -> &Node {
        self.members[at].alive.as_ref().expect("it is alive")
    }

    /// Where a node takes Redis clients.
    pub fn resp(&self, at: usize) -> SocketAddr {
        self.members[at].config.listen.resp
    }

    /// Where its administration is.
    pub fn http(&self, at: usize) -> SocketAddr {
        self.members[at].config.listen.http
    }

    /// Where it takes gRPC clients, as these are told.
    pub fn address(&self, at: usize) -> String {
        self.members[at].config.listen.grpc.to_string()
    }

    /// Where it keeps its data.
    pub fn data_dir(&self, at: usize) -> &Path {
        &self.members[at].config.data_dir
    }

    /// How to connect to a namespace at this region, and stay there. Calls may take as long as a busy machine needs.
    pub fn builder(&self, namespace: &str) -> Builder {
        let builder = Client::builder((0..NODES).map(|at| self.address(at))).deadline(PATIENCE);
        builder.namespace(namespace).expect("a good name").only_given_regions()
    }
}

fn position(node: NodeId) -> usize {
    node.0 as usize - 1
}

/// An empty place in `target/tmp`, which the next run of these tests takes again. It cannot go with its region: nodes that crashed may
/// still write, and a log without its directory would end the process and hide what failed.
fn directory() -> PathBuf {
    static MADE: AtomicUsize = AtomicUsize::new(0);
    let tests = env::current_exe().expect("this program");
    let (target, name) =
        super::profile_directory(&tests).parent().zip(tests.file_name()).expect("where cargo puts tests");
    let directory = target.join("tmp").join(name).join(MADE.fetch_add(1, Ordering::Relaxed).to_string());
    if directory.exists() {
        fs::remove_dir_all(&directory).expect("the last run's directory can go");
    }
    directory
}
