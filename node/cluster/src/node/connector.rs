//! Connects a node to the other regions: builds the transport, registers the remote handlers, and starts the controllers.

use super::{RegionNode, server::RemoteServer};
use crate::{
    admin::restore,
    cleanup::{residency::ResidencyEnforcement, tombstones::TombstoneCollector, user_erasure, user_index},
    control::{Control, ControlOptions, namespaces::NamespaceSync, witness::WitnessHeartbeat},
    failover::{self, driver::Driver, self_check::HealthReport},
    geo::home_choice::Region,
    membership::discovery::Discovery,
    pipeline::remote_requests::RemoteRequests,
    relocation::former_origins::FormerOrigins,
    replication::{
        followers::{Followers, Replication},
        revocations::{self, RevocationSync},
        sender::{StreamBounds, StreamSender},
    },
    rpc::{
        Handlers, Peers,
        directory::{Neighbour, RegionDirectory},
        region_client::RegionClient,
    },
    status::RegionClockCheck,
};
use futures::future::BoxFuture;
use sojourn_consensus::{
    peers::{
        ConnectOptions, Enquiry, Inbound, Network, Receiver, RemoteIdentity, RemoteRoster, Rpc, RpcOptions, TcpNetwork,
        Traffic,
        links::{LinkOptions, Scope},
    },
    trace::Tracer,
};
use sojourn_core::{Bug, RegionId};
use sojourn_storage::env::Env;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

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
        let may_relay = !env.planted_bugs.has(Bug::NoDetours);
        let links = LinkOptions { scope: Scope::Remote, may_relay, health: roster.links.clone() };
        let options = RpcOptions { page_bytes: bounds.part_bytes, ..RpcOptions::default() };
        let rpc = Rpc::over_links(env.clone(), network(roster.clone()), options, links);
        let receiver = rpc.receiver();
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
    pub fn control(&self, node: &RegionNode, directory: &Arc<RegionDirectory>, options: ControlOptions) -> Control {
        let (store, storage) = (node.store.clone(), node.storage.clone());
        Control::new(store, storage, self.peers(node), directory.clone(), node.controllers.group(), options)
    }

    fn peers(&self, node: &RegionNode) -> Peers {
        Peers { rpc: self.rpc.clone(), written: node.host.written().clone() }
    }

    /// Connects `node` to the other regions as soon as it knows that its own region was founded.
    pub fn join(
        self,
        node: RegionNode,
        directory: Arc<RegionDirectory>,
        control: Control,
        enquiry: Arc<dyn Enquiry>,
    ) -> BoxFuture<'static, ()> {
        // Boxed, so that it is compiled in this crate and not where it is awaited.
        Box::pin(async move {
            let RegionNode { host, store, storage, reporter, .. } = &node;
            let (world, peers) = (host.founded().await, self.peers(&node));
            self.rpc.follow_format(host.written());
            let (region, region_name, number) = host.identity();
            self.roster.introduce(RemoteIdentity { world, region: region.0, region_name, node: number.0 });
            let followers = Arc::new(Followers::default());
            let discovery =
                Discovery { host: host.clone(), directory: directory.clone(), enquiry, peers: peers.clone() };
            if host.options.is_witness {
                return self.join_as_witness(&node, world, discovery, control).await;
            }
            let collector = TombstoneCollector {
                host: host.clone(),
                store: store.clone(),
                counts: reporter.tombstone_check_counts().clone(),
                directory: directory.clone(),
                peers: peers.clone(),
                control: control.clone(),
                every: self.sweep_every,
            };

            let mut handlers = self.handlers(&node, control.clone());
            followers.serve_remote(&mut handlers);
            directory.serve_remote(&mut handlers);
            discovery.serve_remote(&mut handlers);
            collector.serve_remote(&mut handlers);
            RemoteServer::start(&node, &self.rpc, handlers, &control);
            let client = RegionClient::new(peers.clone(), directory.clone(), host.env.clone());
            control.recall(world).await;
            node.connect_regions(Arc::new(client), control.watch());
            control.start(&node.metadata);

            let controllers = node.controllers.group();
            let driver = Driver {
                host: host.clone(),
                store: store.clone(),
                directory: directory.clone(),
                peers: peers.clone(),
                control: control.clone(),
            };
            failover::start(driver, &controllers);
            controllers.spawn(HealthReport::new(host.clone(), storage.log.clone()));
            controllers.spawn(ResidencyEnforcement::new(
                store.clone(),
                storage.clone(),
                control.clone(),
                collector.clone(),
            ));
            node.eraser().start(&controllers, Some(collector.clone()));
            controllers.spawn(collector);
            controllers.spawn(FormerOrigins(store.clone()));
            controllers.spawn(RegionClockCheck { host: host.clone(), reporter: reporter.clone() });
            controllers.spawn(RevocationSync(store.clone()));
            controllers.spawn(NamespaceSync::new(store.clone(), control));
            discovery.start(&controllers);
            controllers.spawn(Replication {
                host: host.clone(),
                directory,
                peers,
                followers,
                repaired: reporter.repaired_copies(),
                bounds: self.bounds,
                compare_every: self.compare_every,
                streams: Default::default(),
            });
        })
    }

    /// A witness neither makes nor answers a call that concerns sessions.
    async fn join_as_witness(&self, node: &RegionNode, world: u128, discovery: Discovery, control: Control) {
        let mut handlers = Handlers::new(node.host.written().clone());
        node.metadata.serve_remote(&mut handlers);
        node.membership.serve_remote(&mut handlers);
        discovery.directory.serve_remote(&mut handlers);
        discovery.serve_remote(&mut handlers);
        RemoteServer::start(node, &self.rpc, handlers, &control);
        control.recall(world).await;
        control.start(&node.metadata);
        let controllers = node.controllers.group();
        controllers.spawn(WitnessHeartbeat::new(control));
        discovery.start(&controllers);
    }

    fn handlers(&self, node: &RegionNode, control: Control) -> Handlers {
        let mut handlers = Handlers::new(node.host.written().clone());
        node.metadata.serve_remote(&mut handlers);
        node.membership.serve_remote(&mut handlers);
        node.reporter.serve_remote(&mut handlers);
        node.codec.serve_remote(&mut handlers);
        node.mint_keys.serve_remote(&mut handlers);
        node.operator.serve_remote(&mut handlers);
        restore::serve_remote(&node.codec, &mut handlers);
        user_erasure::serve_remote(&node.store, &mut handlers);
        user_index::serve_remote(&node.host, &mut handlers);
        crate::pipeline::user_sessions::serve_remote(&node.store, &mut handlers);
        revocations::serve_remote(&node.store, &mut handlers);
        Arc::new(RemoteRequests { store: node.store.clone() }).serve_remote(&mut handlers);
        let sender = StreamSender::new(node.host.clone(), node.store.route.clone(), self.peers(node), self.bounds);
        sender.serve_remote(&mut handlers, move |region| control.is_barred(region));
        handlers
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
