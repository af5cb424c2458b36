//! The world: how this region works with the other regions.
//!
//! - `directory`: every node knows the nodes of the other regions and which of them lead shards; `contacts` asks for that.
//! - `streams`: the leader of a shard follows the change streams of shards in other regions, whose leaders send what
//!   changes.
//! - `remote_sessions`: requests for sessions whose writes another region orders go to that region, unless it is among the
//!   `silent_regions`.
//! - `control`: one Raft group across all regions keeps the state that they agree on.
//! - `failover` and `namespaces`: apply that agreed state to the shards and to the namespaces of this region.
//! - `residency`: drops and erases sessions that stay in another area.
//! - `revocations`: brings revocations to shards and regions that missed them.
//! - `tombstone_collection`: finds out which tombstones every region has, so that they can be deleted.
//! - `routing`: chooses the home region of a new session.

pub(crate) mod contacts;
pub mod control;
pub(crate) mod directory;
pub(crate) mod failover;
pub(crate) mod namespaces;
pub(crate) mod remote_sessions;
pub(crate) mod residency;
pub mod revocations;
pub mod routing;
pub mod rpc_messages;
pub(crate) mod rpc_server;
mod silent_regions;
pub mod streams;
mod surveys;
pub(crate) mod tombstone_collection;
pub(crate) mod undone;

pub use directory::{Neighbour, RegionDirectory};
pub use streams::sender::StreamBounds;

use crate::region::{RegionNode, membership::join::NotJoinedYet};
use contacts::Contacts;
use control::{Control, ControlOptions};
use futures::future::BoxFuture;
use namespaces::run_namespaces;
use remote_sessions::RemoteClient;
use revocations::run_revocations;
use routing::home_choice::Region;
use rpc_server::RpcServer;
use sojourn_consensus::{
    peers::{
        ConnectOptions, Enquiry, Inbound, Network, Receiver, RemoteIdentity, RemoteRoster, Rpc, RpcOptions, TcpNetwork,
        Traffic, detours::Detours,
    },
    trace::Tracer,
};
use sojourn_core::{Bug, RegionId};
use sojourn_storage::env::Env;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use streams::{
    followers::{Followers, run_followers},
    sender::StreamSender,
};
use tombstone_collection::TombstoneCollector;

/// The connection to other regions, before this node knows its own identity.
pub struct WorldConnector {
    neighbours: BTreeMap<RegionId, Neighbour>,
    roster: Arc<RemoteRoster>,
    rpc: Rpc,
    receiver: Arc<dyn Receiver>,
    bounds: StreamBounds,
    compare_every: Duration,
    sweep_every: Duration,
}

/// How often replicas are compared with their source region by default.
pub const COMPARE_EVERY: Duration = Duration::from_secs(60);

/// How often a region by default finds out which tombstones every region has.
pub const SWEEP_EVERY: Duration = Duration::from_secs(60);

impl WorldConnector {
    /// A connector to these regions; `calling` says how connections to them are opened.
    pub fn new(env: &Env, neighbours: BTreeMap<RegionId, Neighbour>, calling: ConnectOptions) -> Self {
        let network = |roster| Arc::new(TcpNetwork::abroad(roster, calling)) as Arc<dyn Network>;
        Self::over(env, neighbours, StreamBounds::default(), network)
    }

    /// The same over another network and with other stream bounds, for simulations.
    pub fn over(
        env: &Env,
        neighbours: BTreeMap<RegionId, Neighbour>,
        bounds: StreamBounds,
        network: impl FnOnce(Arc<RemoteRoster>) -> Arc<dyn Network>,
    ) -> Self {
        let names = neighbours.iter().map(|(id, neighbour)| (*id, neighbour.name.clone())).collect();
        let roster = Arc::new(RemoteRoster::new(names));
        let direct = network(roster.clone());
        let detours = (neighbours.len() > 1 && !env.planted_bugs.has(Bug::NoDetours))
            .then(|| Detours::new(env.clone(), direct.clone(), roster.clone()));
        let network = detours.clone().map_or(direct, |detours| Arc::new(detours));
        let rpc = Rpc::new(env.clone(), network, RpcOptions { page_bytes: bounds.part_bytes, ..RpcOptions::default() });
        let receiver = detours.map_or(rpc.receiver(), |detours| detours.receiver(rpc.receiver()));
        Self { neighbours, roster, rpc, receiver, bounds, compare_every: COMPARE_EVERY, sweep_every: SWEEP_EVERY }
    }

    /// Compares every replica with its source region once per `compare_every`.
    #[must_use]
    pub fn comparing_every(self, compare_every: Duration) -> Self {
        Self { compare_every, ..self }
    }

    /// Finds out once per `sweep_every` which tombstones every region has.
    #[must_use]
    pub fn sweeping_every(self, sweep_every: Duration) -> Self {
        Self { sweep_every, ..self }
    }

    /// Follows the requests that come from other regions.
    #[must_use]
    pub fn following_with(self, tracer: Tracer) -> Self {
        self.rpc.follow_with(tracer);
        self
    }

    /// The directory of the other regions. It is empty until their nodes have answered.
    pub fn directory(&self, own: Region) -> Arc<RegionDirectory> {
        Arc::new(RegionDirectory::new(own, self.neighbours.clone(), self.roster.clone()))
    }

    /// The part that `node` plays in the control group.
    pub fn control(&self, node: RegionNode, directory: &Arc<RegionDirectory>, options: ControlOptions) -> Control {
        Control::new(node, self.rpc.clone(), directory, options)
    }

    /// The nodes of other regions that may call this one.
    pub fn roster(&self) -> Arc<RemoteRoster> {
        self.roster.clone()
    }

    /// Receives the frames that nodes of other regions send.
    pub fn receiver(&self) -> Arc<dyn Receiver> {
        Arc::new(Counted { roster: self.roster.clone(), receiver: self.receiver.clone() })
    }
}

/// Counts the bytes that other regions send, then hands their frames on.
struct Counted {
    roster: Arc<RemoteRoster>,
    receiver: Arc<dyn Receiver>,
}

/// Every frame is preceded by its length, which is counted too.
const LENGTH_BYTES: u64 = 4;

impl Receiver for Counted {
    fn receive(&self, inbound: Inbound) {
        if let Inbound::Frame { from, bytes, .. } = &inbound {
            let received_bytes = bytes.len() as u64 + LENGTH_BYTES;
            self.roster.count(*from, Traffic { sent_bytes: 0, received_bytes });
        }
        self.receiver.receive(inbound);
    }
}

/// Connects `node` to the other regions as soon as it knows that its own region was founded. The tasks that this
/// starts run until `directory` is dropped.
pub fn join(
    connector: WorldConnector,
    node: RegionNode,
    directory: Arc<RegionDirectory>,
    control: Control,
    enquiry: Arc<dyn Enquiry>,
) -> BoxFuture<'static, ()> {
    // Boxed, so that it is compiled in this crate and not where it is awaited.
    Box::pin(async move {
        let WorldConnector { neighbours: _, roster, rpc, receiver: _, bounds, compare_every, sweep_every } = connector;
        let world = node.founded().await;
        let (region, region_name, number) = node.identity();
        roster.introduce(RemoteIdentity { world, region: region.0, region_name, node: number.0 });
        let followers = Arc::new(Followers::default());
        let sources = StreamSender::new(node.clone(), rpc.clone(), bounds);
        let contacts =
            Contacts { node: node.clone(), directory: Arc::downgrade(&directory), enquiry, rpc: rpc.clone() };
        rpc.serve(Arc::new(RpcServer {
            node: node.clone(),
            sources,
            followers: followers.clone(),
            control: control.remote_control(),
            contacts: contacts.clone(),
        }));
        let serving = Serving(rpc.clone());
        node.connect_regions(
            Arc::new(RemoteClient::new(rpc.clone(), directory.clone(), node.env().clone(), node.written().clone())),
            control.watch(),
        );
        control.start(world).await;
        failover::start(&node, &directory, &rpc, &control);
        let env = node.env().clone();
        let (others, directory) = (directory.others(), Arc::downgrade(&directory));
        let collector = TombstoneCollector {
            node: node.clone(),
            directory: directory.clone(),
            rpc: rpc.clone(),
            control: control.clone(),
            every: sweep_every,
        };
        env.spawn("world-residency", residency::run_residency(collector.clone()));
        env.spawn("world-tombs", collector.run());
        let known = directory.clone();
        env.spawn("world-revocations", run_revocations(node.clone(), move || known.strong_count() > 0));
        env.spawn("world-namespaces", run_namespaces(node.clone(), directory.clone(), control));
        for region in others {
            env.spawn("world-contact", contacts.clone().keep(region));
        }
        let (streams, how) = ((rpc, followers), (bounds, compare_every));
        env.spawn("world-followers", async move {
            run_followers(node, directory, streams, how).await;
            drop(serving);
        });
    })
}

/// Ends the service for other regions when it is dropped. The service has the node, and the node has the connections that lead to
/// the service, so neither would ever be freed.
struct Serving(Rpc);

impl Drop for Serving {
    fn drop(&mut self) {
        self.0.serve(Arc::new(NotJoinedYet));
    }
}
