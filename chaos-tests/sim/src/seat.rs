//! Which region a simulated one is: alone, or one of several that a simulated wide-area network joins.

use super::regions::contacts::Contacts;
use sojourn_cluster::{
    control::{Control, ControlOptions},
    geo::home_choice::Region,
    node::{RegionNode, connector::WorldConnector},
    replication::StreamBounds,
    rpc::directory::Neighbour,
};
use sojourn_consensus::peers::{
    Inbound, Receiver, RemoteRoster,
    simulated::{Living, SimulatedNetwork},
};
use sojourn_core::{
    NodeId, RegionId,
    control::{Admitted, ControlCommand, FailoverMode},
    lease::LEASE_MS_DEFAULT,
    minted_ids::MintKey,
    policy::Consistency,
    region::{Addresses, Member},
};
use sojourn_migrate::{Migrations, SessionMover, SimulatedStores};
use sojourn_storage::env::{Env, Life, tasks};
use std::{sync::Arc, time::Duration};

/// Names of regions, in the order of their numbers.
pub const NAMES: [&str; 5] = ["na", "eu", "apac", "sa", "af"];

/// The key by which all regions know minted ids.
pub const MINT_KEY: [u8; 32] = [7; 32];

/// The settings of a new cluster.
pub const FOUNDING: ControlOptions = ControlOptions {
    failover: FailoverMode::Automatic,
    lease_ms: LEASE_MS_DEFAULT,
    automatic_failback: true,
    rehoming: false,
    consistency: Consistency::Strong,
};

/// The contract assumes links that are not congested. Most frames are tiny, and relays multiply them after a jump in delay.
const WINDOW_FRAMES: usize = 1_024;

/// How often regions find out which tombstones are known everywhere, in virtual time.
const SWEEP_EVERY: Duration = Duration::from_millis(700);

/// How often every copy is compared with what its region has, in virtual time.
const COMPARE_EVERY: Duration = Duration::from_millis(900);

/// A region's place in its world. Cheap to clone.
#[derive(Clone)]
pub struct Seat {
    /// Its number.
    pub region: RegionId,
    /// Its name.
    pub name: String,
    /// Nodes that found it.
    pub nodes: u64,
    /// Shards that share its slots.
    pub shards: u32,
    /// The other regions, if there are some.
    pub abroad: Option<Arc<Abroad>>,
}

/// What the regions of a cluster share.
pub struct Abroad {
    /// The network between regions: nodes are known there by [`RemoteRoster::number`].
    pub network: SimulatedNetwork,
    /// What went over it when.
    pub contacts: Contacts,
    /// How many nodes each region has.
    pub sizes: Vec<u64>,
    /// How much streams carry at a time.
    pub bounds: StreamBounds,
    /// What the world is founded with.
    pub founding: ControlOptions,
    /// The stores from which a namespace is migrated, if one is.
    pub old_stores: Option<SimulatedStores>,
    /// Whether tombstone collection and anti-entropy run as seldom as in production.
    pub has_default_intervals: bool,
    /// Whether the log has to take a backlog at once, or while a stalled disk prepares no further segment.
    pub has_large_log: bool,
}

impl Abroad {
    /// Regions of these sizes that run as in production.
    pub fn new(sizes: Vec<u64>, founding: ControlOptions) -> Self {
        // A batch has to fit into a segment of the simulation's small log.
        let mut bounds = StreamBounds::default();
        bounds.batch.bytes_max = 32 << 10;
        let (network, contacts) = (SimulatedNetwork::with_window(WINDOW_FRAMES), Contacts::start());
        Self {
            network,
            contacts,
            sizes,
            bounds,
            founding,
            old_stores: None,
            has_default_intervals: true,
            has_large_log: false,
        }
    }

    /// The seat of a region. The number after the last one is that of a witness, which has one node.
    pub fn seat(self: &Arc<Self>, site: usize, shards: u32) -> Seat {
        let (nodes, abroad) =
            (self.sizes.get(site).copied().unwrap_or(1), (self.sizes.len() > 1).then(|| self.clone()));
        Seat { region: RegionId(site as u16), name: NAMES[site].to_owned(), nodes, shards, abroad }
    }
}

impl Seat {
    /// A region that is alone.
    pub fn alone(nodes: u64, shards: u32) -> Self {
        Self { region: RegionId(0), name: "na".to_owned(), nodes, shards, abroad: None }
    }

    /// What a trace calls it; nothing if it is alone.
    pub fn label(&self) -> String {
        self.abroad.as_ref().map(|_| self.name.clone()).unwrap_or_default()
    }

    /// What a node is called.
    pub fn name_of(&self, node: NodeId) -> String {
        format!("{}-{}", self.name, node.0)
    }

    /// Where a node is reached: networks know nodes by their numbers.
    pub fn addresses(&self, node: NodeId) -> Addresses {
        let number = if self.abroad.is_some() { RemoteRoster::number(self.region, node) } else { node };
        Addresses { peers: number.0.to_string(), ..Addresses::default() }
    }

    /// A founder as the founding writes it down.
    pub fn founder(&self, node: NodeId) -> Member {
        let (name, addresses) = (self.name_of(node), self.addresses(node));
        Member { id: node, name, addresses, draining: false, disk: Some(u128::from(node.0)) }
    }

    /// What `region add --witness` proposes for this site.
    pub fn admission_as_witness(&self) -> ControlCommand {
        let entrances = [self.addresses(NodeId(1)).peers].into();
        let admitted = Admitted { name: self.name.clone(), entrances, is_witness: true };
        ControlCommand::Admit { region: self.region, admitted }
    }

    /// See [`RemoteRegions::mint_key`].
    pub fn mint_key(&self) -> Option<MintKey> {
        self.abroad.as_ref().map(|_| MintKey::new(MINT_KEY))
    }

    /// The gate of a node that starts; `questions` answers those that come over the same network.
    pub fn gate(&self, env: &Env, node: NodeId, life: &Life, questions: Arc<dyn Receiver>) -> Option<WorldConnector> {
        let abroad = self.abroad.as_ref()?;
        let number = RemoteRoster::number(self.region, node);
        let network = abroad.network.node(number);
        let others = (0..).map(RegionId).zip(&abroad.sizes).filter(|(region, _)| *region != self.region);
        let neighbours = others.map(|(region, nodes)| {
            let entrances = (1..=*nodes).map(|node| RemoteRoster::number(region, NodeId(node)).0.to_string()).collect();
            (region, Neighbour { name: NAMES[usize::from(region.0)].to_owned(), entrances })
        });
        let gate = WorldConnector::over(env, neighbours.collect(), abroad.bounds, |_| Arc::new(network));
        let gate = if abroad.has_default_intervals {
            gate
        } else {
            gate.sweeping_every(SWEEP_EVERY).comparing_every(COMPARE_EVERY)
        };
        let receiver = Arc::new(Porch {
            frames: gate.receiver(),
            questions,
            region: self.region,
            contacts: abroad.contacts.clone(),
        });
        abroad.network.attach(number, Some(Arc::new(Living { life: life.clone(), receiver })));
        Some(gate)
    }

    /// Joins a node to the other regions, if there are some. Returns its parts in the control group and in a migration.
    pub fn join(&self, gate: WorldConnector, node: &RegionNode) -> Option<(Control, Option<Migrations>)> {
        let abroad = self.abroad.as_ref()?;
        let (_, _, number) = node.host.identity();
        let directory =
            gate.directory(Region { id: self.region, name: self.name.clone(), coordinates: None, open: true });
        let enquiry = Arc::new(abroad.network.node(RemoteRoster::number(self.region, number)));
        let control = gate.control(node, &directory, abroad.founding);
        drop(tasks::spawn(gate.join(node.clone(), directory, control.clone(), enquiry)));
        let mover = abroad.old_stores.clone().map(|stores| SessionMover::with_stores(node.clone(), stores));
        Some((control, mover.map(Migrations::start)))
    }

    /// A node is down: nobody abroad reaches it.
    pub fn leave(&self, node: NodeId) {
        if let Some(abroad) = &self.abroad {
            abroad.network.attach(RemoteRoster::number(self.region, node), None);
        }
    }
}

/// Where a node is reached from other regions: calls of theirs, and questions of whoever looks for it.
struct Porch {
    frames: Arc<dyn Receiver>,
    questions: Arc<dyn Receiver>,
    region: RegionId,
    contacts: Contacts,
}

impl Receiver for Porch {
    fn receive(&self, inbound: Inbound) {
        if let Inbound::Frame { from, .. } = &inbound
            && let Some(from) = RemoteRoster::region_of(*from)
        {
            self.contacts.note(from, self.region);
        }
        self.frames.receive(inbound);
    }

    fn asked(&self, question: bytes::Bytes) -> futures::future::BoxFuture<'static, Option<Vec<u8>>> {
        self.questions.asked(question)
    }
}
