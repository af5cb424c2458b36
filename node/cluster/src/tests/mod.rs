//! Whole regions in one process, in virtual time: their nodes come, move, crash and go while clients write.

pub(crate) mod changes;
pub(crate) mod clocks;
mod coalescing;
pub(crate) mod encoding;
pub(crate) mod feeds;
mod growth;
mod idle;
mod isolation;
pub(crate) mod joining;
pub(crate) mod killed_leaders;
mod late_saves;
mod layers;
pub(crate) mod leader_balance;
pub(crate) mod leases;
pub(crate) mod leaving;
mod lookups;
pub(crate) mod memory;
mod migrating_requests;
pub(crate) mod mint_keys;
pub(crate) mod missed_rollbacks;
mod missing_ids;
mod own_copy;
pub(crate) mod rebalance;
mod rebuilds;
pub(crate) mod revocations;
pub(crate) mod slots;
pub(crate) mod turns;
mod user_index;

use crate::{
    admin::AdminError,
    backend::Backend,
    host::NodeOptions,
    membership::{
        bootstrap::enter_as_founder,
        identity::{DataDirectory, Expected, IdentityError, NodeIdentity},
        join::{self, JoinError, NotJoinedYet},
    },
    node::RegionNode,
    routing::Deadline,
    routing::RemoteRegions,
    rpc::messages::join::JoinQuestion,
};
use sojourn_consensus::{
    peers::{
        Rpc, RpcOptions,
        links::{LinkOptions, Scope},
        simulated::SimulatedNetwork,
    },
    raft::GroupOptions,
    shard::ProposerOptions,
};
use sojourn_core::{
    Answer, Command, Condition, Expiry, Key, NamespaceId, NodeId, Op, Outcome, Projection, Query, RegionId, ShardId,
    placement::GroupName,
    policy::Policy,
    region::{Addresses, Member},
};
use sojourn_storage::{
    engine::{EngineKind, StorageOptions},
    env::{
        Env, PlantedBugs, WatchSender, simulate,
        simulated::{SimulatedDisk, VirtualEnv},
        simulated_u64, spawn,
    },
    log::{Log, LogOptions},
};
use std::{
    collections::BTreeMap,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::Instant;

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
enum NotStarted {
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Entrance(#[from] JoinError),
}

/// How a node without an identity enters the region.
#[derive(Clone, Copy)]
enum By {
    Founding(u64),
    Joining(u64),
}

struct Running {
    node: RegionNode,
    id: NodeId,
    _directory: DataDirectory,
}

/// A region. Nodes are numbered by their machine, which for founders is also their number in the region.
pub(crate) struct World {
    network: SimulatedNetwork,
    seams: Arc<VirtualEnv>,
    founders: u64,
    disks: BTreeMap<u64, SimulatedDisk>,
    clocks: BTreeMap<u64, Arc<clocks::MachineClock>>,
    running: BTreeMap<u64, Running>,
    /// The nodes that run, for the clients of a [`Load`].
    reachable: Arc<parking_lot::Mutex<Vec<RegionNode>>>,
    seed: u64,
    /// Whether its nodes have to reach other regions before they answer.
    has_neighbours: bool,
    /// Whether they call each other through the link layer.
    has_links: bool,
}

const SHARDS: u32 = 4;

pub(crate) fn member(number: u64) -> Member {
    let addresses = Addresses { peers: number.to_string(), ..Addresses::default() };
    Member { id: NodeId(number), name: format!("n{number}"), addresses, draining: false, disk: None }
}

impl World {
    fn new(seed: u64, founders: u64) -> Self {
        simulate(seed);
        let seams = Arc::new(VirtualEnv::start());
        let (disks, clocks, running, reachable) = Default::default();
        let network = SimulatedNetwork::default();
        Self {
            network,
            seams,
            founders,
            disks,
            clocks,
            running,
            reachable,
            seed,
            has_neighbours: false,
            has_links: false,
        }
    }

    /// A region whose founders all run.
    pub(crate) async fn founded(seed: u64, founders: u64) -> Self {
        Self::bootstrapped(Self::new(seed, founders)).await
    }

    async fn bootstrapped(mut world: Self) -> Self {
        let numbers: Vec<u64> = (1..=world.founders).collect();
        world.found(&numbers).await;
        world.until("all shards have leaders", |world| world.all_ready()).await;
        world.set_bounded().await;
        world
    }

    /// A lone region begins with `strong`. Tests that [connect](Self::connect) other regions ask for that if they need it.
    async fn set_bounded(&self) {
        use sojourn_core::region::{RegionCommand, RegionState};

        let namespaces = RegionState::default().namespaces;
        for default in namespaces.values().cloned() {
            let change = RegionCommand::SetNamespace { name: default.name, policy: default.policy };
            self.node(1).metadata.change(change).await.expect("agreed");
        }
        let is_applied = |world: &Self| world.running.values().all(|it| it.node.host.region().namespaces == namespaces);
        self.until("all nodes have the setting", is_applied).await;
    }

    /// A region of three nodes that lead as many shards each as they should.
    pub(crate) async fn balanced(seed: u64) -> Self {
        let world = Self::founded(seed, 3).await;
        world.until("led evenly", |world| world.leads() == [1, 1, 2]).await;
        world
    }

    /// Gives all nodes other regions, of which the control group says nothing.
    fn connect(&self, regions: Arc<dyn RemoteRegions>) {
        let world = WatchSender::new(None);
        self.running.values().for_each(|running| running.node.connect_regions(regions.clone(), world.subscribe()));
    }

    /// Starts some founders at the same time.
    async fn found(&mut self, numbers: &[u64]) {
        let starting = numbers.iter().map(|number| self.start(*number, By::Founding(*number)));
        let starting: Vec<_> = starting.collect();
        for (number, started) in numbers.iter().zip(futures::future::join_all(starting).await) {
            self.running.insert(*number, started.expect("started"));
        }
        self.tell_clients();
    }

    async fn join(&mut self, number: u64, by_way_of: u64) {
        let joined = self.start(number, By::Joining(by_way_of)).await.expect("joined");
        self.running.insert(number, joined);
        self.tell_clients();
    }

    async fn restart(&mut self, number: u64) {
        self.found(&[number]).await;
    }

    /// Clients use the nodes that run now from here on.
    fn tell_clients(&self) {
        *self.reachable.lock() = self.running.values().map(|running| running.node.clone()).collect();
    }

    fn start(&mut self, number: u64, by: By) -> impl Future<Output = Result<Running, NotStarted>> + use<> {
        let seed = self.seed * 100 + number;
        let disk = self.disks.entry(number).or_insert_with(|| SimulatedDisk::new(seed)).reopen();
        let env = Env { clock: self.clock(number), ..VirtualEnv::on(&disk) };
        enter(self.network.clone(), env, (self.founders, self.has_neighbours), self.has_links, number, by)
    }

    /// Cuts the power of a node; what it had not synced may be lost.
    async fn crash(&mut self, number: u64) {
        let Some(running) = self.running.remove(&number) else { return };
        self.network.attach(running.id, None);
        let disk = self.disks[&number].crash();
        self.disks.insert(number, disk);
        // Its tasks end; nothing reaches the disk any more.
        // All at once: a group that went on and read its log would abort this process.
        let (host, shards) = (&running.node.host, running.node.host.shards.all());
        let shards = shards.into_iter().map(|(_, shard)| async move { shard.group.raft().shutdown().await });
        let _failed = futures::future::join(futures::future::join_all(shards), host.system.raft().shutdown()).await;
        self.tell_clients();
    }

    /// Throws away what a node that does not run had on its disk.
    fn lose_disk(&mut self, number: u64) {
        assert!(!self.running.contains_key(&number));
        self.disks.insert(number, SimulatedDisk::new(self.seed * 1000 + number));
    }

    pub(crate) fn delay_syncs(&self, delay: Duration) {
        for disk in self.disks.values() {
            disk.set_sync_delay(Some(Arc::new(move |_| Box::pin(tokio::time::sleep(delay)))));
        }
    }

    pub(crate) fn node(&self, number: u64) -> &RegionNode {
        &self.running[&number].node
    }

    pub(crate) fn any(&self) -> &RegionNode {
        &self.running.values().next().expect("a running node").node
    }

    fn all_ready(&self) -> bool {
        self.running.values().all(|running| running.node.host.is_ready())
    }

    /// Waits until `test` holds, a few minutes of virtual time at most.
    pub(crate) async fn until(&self, what: &str, test: impl Fn(&Self) -> bool) {
        for _ in 0..1_500 {
            if test(self) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let status = self.any().reporter.status().await;
        panic!("never {what}; seed {}; placement {:?}; groups {:?}", self.seed, status.region.placement, status.groups);
    }

    /// How many shards each running node leads, lowest first.
    pub(crate) fn leads(&self) -> Vec<usize> {
        let mut leads: Vec<usize> = self.running.values().map(|running| running.node.host.shards.led().len()).collect();
        leads.sort_unstable();
        leads
    }

    /// The running machine that leads a shard.
    pub(crate) fn leader(&self, shard: u32) -> Option<u64> {
        let leads = |running: &Running| running.node.host.shards.get(ShardId(shard)).is_some_and(|shard| shard.leads());
        self.running.iter().find(|(_, running)| leads(running)).map(|(number, _)| *number)
    }

    /// Whether every group has exactly the voters that it should have, and nothing is under way.
    fn settled(&self) -> bool {
        let region = self.any().host.system.machine().now();
        let statuses: Vec<_> = self.running.values().map(|running| running.node.reporter.node_status()).collect();
        region.placement.iter().all(|(group, voters)| {
            statuses.iter().any(|status| {
                status.replicas.get(group).is_some_and(|of| {
                    let strangers = *group != GroupName::System && !of.learners.is_empty();
                    of.leader == Some(of.node) && of.voters == *voters && !of.changing() && !strangers
                })
            })
        })
    }
}

async fn enter(
    network: SimulatedNetwork,
    env: Env,
    (founders, has_neighbours): (u64, bool),
    has_links: bool,
    number: u64,
    by: By,
) -> Result<Running, NotStarted> {
    let directory = DataDirectory::open(env.disk.clone(), Path::new("/data"))?;
    let known = directory.read(&Expected::default())?;
    let log = open_log(&env).await;
    directory.check_log(known.as_ref(), &log)?;
    let disk = known.as_ref().map_or_else(|| env.random.next_u128(), |identity| identity.disk);
    let founders: Vec<Member> = (1..=founders).map(member).collect();
    let own = member(number);
    let (identity, rpc) = match (known, by) {
        (Some(identity), _) => {
            let rpc = call_as(&network, &env, identity.node, has_links);
            (identity, rpc)
        }
        (None, By::Joining(by_way_of)) => {
            let (name, addresses) = (own.name, own.addresses.clone());
            let question = JoinQuestion::Join { region: Some("na".to_owned()), name, addresses, disk };
            let asking = network.node(NodeId(number));
            let (identity, _) = join::join(&asking, &by_way_of.to_string(), question, disk).await?;
            let rpc = call_as(&network, &env, identity.node, has_links);
            (identity, rpc)
        }
        (None, By::Founding(id)) => {
            let rpc = call_as(&network, &env, NodeId(id), has_links);
            let asking = network.node(NodeId(id));
            let region = (RegionId(0), "na");
            let (identity, _) = enter_as_founder(&asking, &founders, region, NodeId(id), disk).await?;
            (identity, rpc)
        }
    };
    directory.write(&identity).await?;
    let world = if identity.world == 0 { env.random.next_u128().max(1) } else { identity.world };
    let mut options = NodeOptions {
        has_neighbours,
        addresses: own.addresses,
        ..options_of(&NodeIdentity { world, ..identity.clone() }, founders, SHARDS)
    };
    options.group =
        GroupOptions { snapshot_entries: 200, keep_entries: 20, unsaved_bytes_max: 64 << 10, ..options.group };
    let node = RegionNode::start(env.clone(), log, rpc, options);
    Ok(Running { node: node.await.expect("a node"), id: identity.node, _directory: directory })
}

pub(crate) async fn open_log(env: &Env) -> Log {
    let options = LogOptions { segment_bytes: 256 << 10, log_bytes_max: 16 << 20, ..LogOptions::new("/data/log") };
    // A log that fails belongs to a node whose power was cut.
    Log::open(env, options, Arc::new(|_| {})).await.expect("a log")
}

fn call_as(network: &SimulatedNetwork, env: &Env, id: NodeId, has_links: bool) -> Rpc {
    let (env, direct, options) = (env.clone(), Arc::new(network.node(id)), RpcOptions::default());
    let links = LinkOptions { scope: Scope::Local, may_relay: true, health: Arc::default() };
    let rpc = if has_links { Rpc::over_links(env, direct, options, links) } else { Rpc::new(env, direct, options) };
    rpc.serve(Arc::new(NotJoinedYet));
    network.attach(id, Some(rpc.receiver()));
    rpc
}

/// The options of a node with a simulated disk.
pub(crate) fn options_of(identity: &NodeIdentity, founders: Vec<Member>, shards: u32) -> NodeOptions {
    NodeOptions {
        world: identity.world,
        region: identity.region,
        region_name: identity.region_name.clone(),
        coordinates: None,
        has_neighbours: false,
        is_witness: false,
        is_followed: true,
        node: identity.node,
        disk: identity.disk,
        addresses: member(identity.node.0).addresses,
        zone: None,
        founder: identity.founder,
        founders,
        mint_key: None,
        shard_count: shards,
        spread: shards,
        replicas: 3,
        storage: StorageOptions {
            kind: EngineKind::Files,
            directory: "/data/engine".into(),
            memory_bytes_max: 64 << 20,
        },
        snapshots: "/data/snapshots".into(),
        group: GroupOptions {
            heartbeat: Duration::from_millis(200),
            election_min: Duration::from_millis(600),
            election_max: Duration::from_millis(1_200),
            log_room_bytes_min: 16 << 10,
            ..GroupOptions::default()
        },
        // At the end of a segment, only one more is ready. A large session has to fit into that.
        proposer: ProposerOptions { log_room_bytes_min: 32 << 10, ..ProposerOptions::default() },
    }
}

pub(crate) fn key(number: u64) -> Key {
    Key::new(NamespaceId(0), format!("key-{number}").as_bytes()).expect("a key")
}

pub(crate) fn set(number: u64, value: u64) -> Command {
    Command::internal(key(number), set_op(&value.to_be_bytes(), Expiry::Never))
}

fn set_op(value: &[u8], expiry: Expiry) -> Op {
    Op::Set { value: value.into(), expiry, condition: Condition::Always, get: false, owner: None }
}

/// Clients that write until the load is stopped. Each writes ever higher values to a key of its own, through one node
/// after the other.
struct Load {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<Vec<AtomicU64>>,
    gap_ms_max: Arc<AtomicU64>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

const CLIENTS: u64 = 6;

impl Load {
    fn start(world: &World) -> Self {
        let mut load = Self {
            stop: Arc::default(),
            acknowledged: Arc::new((0..CLIENTS).map(|_| AtomicU64::new(0)).collect()),
            gap_ms_max: Arc::default(),
            tasks: Vec::new(),
        };
        for client in 0..CLIENTS {
            let (nodes, stop) = (world.reachable.clone(), load.stop.clone());
            let (acknowledged, gap_ms_max) = (load.acknowledged.clone(), load.gap_ms_max.clone());
            load.tasks.push(spawn(async move {
                let mut last = Instant::now();
                for value in 1.. {
                    let node = {
                        let nodes = nodes.lock();
                        nodes[usize::try_from(value + client).expect("small") % nodes.len()].clone()
                    };
                    if node.store.write_one(set(client, value)).await == Ok(Outcome::Done) {
                        acknowledged[client as usize].store(value, Ordering::Relaxed);
                        let gap_ms = u64::try_from(last.elapsed().as_millis()).expect("a short test");
                        gap_ms_max.fetch_max(gap_ms, Ordering::Relaxed);
                        last = Instant::now();
                    }
                    if stop.load(Ordering::Relaxed) {
                        return;
                    }
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            }));
        }
        load
    }

    /// The longest time that a client waited between two acknowledged writes since the last call.
    fn gap_ms(&self) -> u64 {
        self.gap_ms_max.swap(0, Ordering::Relaxed)
    }

    /// Ends the load and checks that every node answers with what was acknowledged, or later.
    async fn check(self, world: &World) {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.expect("a client that ends");
        }
        for running in world.running.values() {
            for client in 0..CLIENTS {
                let value = stored(read_again(&running.node, key(client)).await);
                let acknowledged = self.acknowledged[client as usize].load(Ordering::Relaxed);
                assert!(acknowledged > 0, "client {client} got nothing done");
                assert!(value >= acknowledged, "node {:?} lost {acknowledged} of client {client}: {value}", running.id);
            }
        }
    }
}

fn stored(answer: Answer) -> u64 {
    let Answer::Record(Some(view)) = answer else { panic!("no session: {answer:?}") };
    let value = view.fields.get(b"").expect("a value").to_vec();
    u64::from_be_bytes(value.try_into().expect("eight bytes"))
}

/// A read that is repeated while its shard has no leader.
async fn read_again(node: &RegionNode, key: Key) -> Answer {
    let mut last = None;
    for _ in 0..20 {
        match node.store.read_one(None, Query::Get { key: key.clone(), projection: Projection::Whole }).await {
            Ok(answer) => return answer,
            Err(refused) => last = Some(refused),
        }
    }
    let held = node.host.shards.all().into_iter().map(|(id, shard)| (id, shard.group.figures()));
    let held: Vec<_> = held.collect();
    panic!("no answer to a read in 100 s of virtual time but {last:?}; this node holds {held:?}");
}
