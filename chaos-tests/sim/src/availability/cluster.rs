//! Starts three regions of three nodes with automatic failover.

use super::{
    scenario::{Fault, LONG_LEASE, NODES_PER_REGION, Node, REGIONS, Scenario, seconds},
    workload::devices,
};
use crate::{
    Plan,
    clock::Suspended,
    faults,
    scenes::redis,
    seat::{Abroad, FOUNDING},
    world::{End, Running, World},
};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use sojourn_cluster::{
    backend::{Backend, pauses},
    control::ControlOptions,
};
use sojourn_consensus::peers::{
    RemoteRoster,
    simulated::{SimulatedNetwork, Weather},
};
use sojourn_core::{
    NamespaceId, NodeId, RegionId,
    control::{ControlCommand, FailoverMode},
    policy::Policy,
    region::{RegionCommand, RegionOutcome},
};
use sojourn_resp::Server;
use sojourn_storage::env::{Life, millis};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{io::DuplexStream, time::sleep};

/// How much longer than the delay a frame may take.
pub const JITTER: Duration = Duration::from_millis(2);

pub struct Cluster {
    pub regions: Vec<Arc<World>>,
    pub wan: SimulatedNetwork,
    /// The Redis endpoint of each process.
    servers: Mutex<BTreeMap<Node, (Life, Arc<Server>)>>,
    /// Whether nodes index users and enforce the session limit.
    has_users: bool,
}

impl Node {
    pub fn all() -> impl Iterator<Item = Self> {
        (0..REGIONS.len()).flat_map(Self::all_in)
    }

    pub fn all_in(region: usize) -> impl Iterator<Item = Self> {
        (0..NODES_PER_REGION).map(move |machine| Self { region, machine })
    }

    /// Its number in the network between regions, and in the control group.
    pub fn id(self) -> NodeId {
        RemoteRoster::number(RegionId(self.region as u16), NodeId(self.machine as u64 + 1))
    }
}

/// What the Redis listener does in a real process.
async fn detect_pauses(pauses: Arc<pauses::Pauses>) {
    loop {
        pauses.look();
        sleep(pauses::LOOK_EVERY).await;
    }
}

impl Cluster {
    pub fn start(plan: &Plan, scenario: &Scenario, rng: &mut StdRng) -> Self {
        let lease_ms = millis(if scenario.fault == Fault::ShorterLease { LONG_LEASE } else { scenario.lease });
        let founding =
            ControlOptions { lease_ms, rehoming: scenario.is_rehoming, consistency: scenario.consistency, ..FOUNDING };
        let has_large_log = matches!(scenario.fault, Fault::Congestion | Fault::StalledDisks | Fault::SlowDisks);
        let abroad = Abroad::new(vec![NODES_PER_REGION as u64; REGIONS.len()], founding);
        let (wan, abroad) = (abroad.network.clone(), Arc::new(Abroad { has_large_log, ..abroad }));
        let regions = (0..REGIONS.len()).map(|region| {
            let world = faults::set_up(plan, abroad.seat(region, scenario.shards), Suspended::default(), rng);
            faults::calm(&world);
            if !scenario.has_grown {
                faults::switch_on(&world, 50, rng);
            }
            world
        });
        let cluster =
            Self { regions: regions.collect(), wan, servers: Mutex::default(), has_users: scenario.logins.is_some() };
        cluster.set_delay(scenario.delay, scenario.far_region);
        cluster
    }

    pub fn set_delay(&self, longest: Duration, far_region: Option<usize>) {
        let one_way = if far_region.is_some() { longest / 4 } else { longest };
        for (from, to) in Node::all().flat_map(|from| Node::all().map(move |to| (from, to))) {
            if far_region.is_some_and(|far| far == from.region || far == to.region) {
                self.wan.set_extra_delay(from.id(), to.id(), longest - one_way);
            }
        }
        let [delay_us_min, delay_us_max] = [one_way, one_way + JITTER].map(|delay| delay.as_micros() as u64);
        self.wan.set_weather(Weather { delay_us_min, delay_us_max, ..Weather::default() });
    }

    pub fn running(&self, node: Node) -> Option<Running> {
        self.regions[node.region].running(node.machine)
    }

    /// Opens a Redis connection to a node, unless it is down.
    pub fn connect(&self, node: Node) -> Option<DuplexStream> {
        let mut servers = self.servers.lock();
        servers.retain(|_, (life, _)| !life.has_ended());
        // Nodes without clients run the scripts of other regions.
        for (node, running) in Node::all().filter_map(|node| Some((node, self.running(node)?))) {
            servers.entry(node).or_insert_with(|| {
                let server = redis::endpoint(&running);
                drop(running.life.spawn(detect_pauses(server.pauses.clone())));
                if self.has_users {
                    drop(running.clone().spawn(|node| async move { node.start_codec_tasks() }));
                }
                (running.life, server)
            });
        }
        servers.get(&node).map(|(life, server)| redis::open(server, life))
    }

    /// Waits until all nodes vote and have the scenario's settings. Returns the control group's leader.
    pub async fn until_ready(&self, scenario: &Scenario, rng: &mut StdRng) -> Node {
        if scenario.has_grown {
            self.grow(rng).await;
        }
        self.until_bootstrapped().await;
        while self.configure(scenario).await.is_none() {
            sleep(seconds(1)).await;
        }
        if self.has_users {
            // This starts the indexing, which a logout of other devices would wait for.
            drop(self.connect(Node::default()));
        }
        // Shards log the other regions' epochs and wait out inherited key leases, and leases of the old length end.
        sleep(seconds(12)).await;
        self.until_bootstrapped().await
    }

    /// Runs the first region alone and changes a setting there. Then restarts it with the others in its configuration.
    async fn grow(&self, rng: &mut StdRng) {
        let first = &self.regions[0];
        *first.is_alone.lock() = true;
        faults::switch_on(first, 50, rng);
        while self.raise_size_warning().await.is_none() {
            sleep(seconds(1)).await;
        }
        first.end_all(End::Process);
        *first.is_alone.lock() = false;
        self.regions.iter().for_each(|region| faults::switch_on(region, 50, rng));
    }

    /// A default namespace that nobody has changed would simply get the settings of the larger cluster.
    async fn raise_size_warning(&self) -> Option<()> {
        let running = self.running(Node::default())?;
        let namespace = running.node.store.region().namespaces.get(&NamespaceId(0))?.clone();
        running.node.host.agreed()?;
        let policy = Policy { size_warn_bytes: namespace.policy.size_warn_bytes + 1, ..namespace.policy };
        let set = RegionCommand::SetNamespace { name: namespace.name, policy };
        let outcome = running.spawn(|node| async move { node.store.change_region(set).await }).await.ok()?.ok()?;
        (!matches!(outcome, RegionOutcome::Refused(_))).then_some(())
    }

    async fn until_bootstrapped(&self) -> Node {
        loop {
            match self.control_leader().await {
                Some(leader) => return leader,
                None => sleep(seconds(1)).await,
            }
        }
    }

    /// `None` until the control group is complete and all regions hold leases.
    async fn control_leader(&self) -> Option<Node> {
        let running = self.running(Node::default())?;
        let control = running.control?;
        let view = running.life.spawn(async move { control.view().await }).await.ok()?;
        let (state, figures) = view.state.zip(view.figures)?;
        let is_complete = Node::all().all(|node| figures.voters.contains(&node.id()));
        let is_ready = is_complete && state.regions.keys().all(|region| state.is_leased(*region));
        Node::all().find(|node| is_ready && node.id() == figures.leader)
    }

    async fn configure(&self, scenario: &Scenario) -> Option<()> {
        let running = self.running(Node::default())?;
        if scenario.is_ack_geo {
            let namespace = running.node.store.region().namespaces.get(&NamespaceId(0))?.clone();
            let policy = Box::new(Policy { ack_regions: 1, ..namespace.policy });
            running.propose(ControlCommand::SetNamespace { name: namespace.name, over: None, policy }).await?.ok()?;
        }
        if let Some(settings) = scenario.logins
            && running.node.store.region().namespaces.len() == 1
        {
            let (name, policy) = ("devices".to_owned(), Box::new(devices::policy(scenario, settings)));
            running.propose(ControlCommand::CreateNamespace { name, policy }).await?.ok()?;
        }
        if scenario.fault == Fault::ShorterLease {
            let shorten =
                ControlCommand::SetFailover { mode: FailoverMode::Automatic, lease_ms: millis(scenario.lease) };
            running.propose(shorten).await?.ok()?;
        }
        Some(())
    }
}
