//! Constructs the components of a node, registers their handlers, and starts their controllers.

use super::{
    RegionNode,
    server::{LocalServer, Services},
};
use crate::{
    admin::Operator,
    cleanup::{
        expiry::Expiry, log_space::LogSpace, session_limit::SessionLimit, transactions::TransactionCleanup,
        user_erasure::Eraser, user_index::UserIndex,
    },
    controller::Supervisor,
    failover::isolation::IsolationReset,
    failover::{self_check::QuorumProbe, unsettled_pages},
    host::{
        Host, NodeOptions,
        clocks::{ClockCheck, Clocks},
        options::SYSTEM_GROUP,
        storage::{LocalStorage, group_parts},
    },
    membership::{
        Membership,
        bootstrap::Bootstrap,
        load::LoadMonitor,
        members::Members,
        mint_keys::MintKeys,
        replicas::{ReplicaPlacement, Replicas},
    },
    metadata::Metadata,
    pipeline::{
        encode::{
            Codec,
            key_ring::KeyRing,
            resealing::{Reencryption, Resealing},
            rotation::KeyRotation,
        },
        rename::RenameRecovery,
        route::{ShardRouter, leaders::LeaderRefresh},
        store::Store,
    },
    relocation::{drain::RegionDrain, slots::SlotMigration},
    routing::{RemoteRegions, SessionRouter, follow_user::LEAVING_MAX, in_transit::InTransit},
    rpc::{Handlers, Peers},
    shards::Shards,
    status::Reporter,
};
use futures::future::BoxFuture;
use sojourn_consensus::{
    peers::Rpc,
    raft::{Agreed, RaftServer, RunningGroup},
    shard::Leases,
};
use sojourn_core::{control::ControlState, region::RegionState};
use sojourn_storage::{
    engine::Storage,
    env::{Env, SlewedClock, WatchReceiver},
    log::Log,
};
use std::{
    io,
    sync::{Arc, OnceLock},
};
use tokio::sync::{Semaphore, watch};

impl RegionNode {
    /// Starts the replicas that are on this node's disk, and from then on those that the region places on this node.
    ///
    /// # Errors
    /// Unreadable log or snapshot: the text says what to do.
    pub fn start(env: Env, log: Log, rpc: Rpc, options: NodeOptions) -> BoxFuture<'static, io::Result<Self>> {
        // Boxed, so that it is compiled in this crate and not where it is awaited.
        Box::pin(Self::start_here(env, log, rpc, options))
    }

    async fn start_here(env: Env, log: Log, rpc: Rpc, options: NodeOptions) -> io::Result<Self> {
        let clock = Arc::new(SlewedClock::start(&*env.clock));
        let storage = Storage::open(&env, &options.storage)?;
        let clocks = Arc::new(Clocks::new(env.clock.clone(), clock.clone(), options.proposer.written.clone()));
        let (inbox, services) = (Arc::<RaftServer>::default(), Arc::<Services>::default());
        rpc.follow_format(&options.proposer.written);
        rpc.serve(Arc::new(LocalServer::new(inbox.clone(), &clocks, options.proposer.written.clone(), &services)));
        let parts = group_parts(&env, &log, &rpc, &storage, &options, SYSTEM_GROUP);
        let agreed = Arc::new(Agreed::in_format(options.proposer.written.clone()));
        let system = if options.founder {
            let voters = sojourn_core::placement::system_founders(options.founders.iter().map(|member| member.id));
            RunningGroup::bootstrap(parts, agreed, &inbox, voters).await?
        } else {
            RunningGroup::start(parts, agreed, &inbox).await?
        };
        // Only once this node has compared its clock: see `Host::let_lead`, which the shards ask, too.
        system.let_lead(false);
        let group = system.clone();
        let controllers = Supervisor::new(move || group.leading_term().is_some());
        let host = Arc::new(Host {
            peers: Peers { rpc, written: options.proposer.written.clone() },
            leases: Arc::new(Leases::new(env.clock.clone())),
            health: Default::default(),
            memory_full: Default::default(),
            pauses: Arc::default(),
            shards: Shards::default(),
            router: OnceLock::new(),
            has_lost_data: OnceLock::new(),
            until_handover: controllers.group(),
            ended: watch::Sender::new(None),
            env,
            clock,
            clocks,
            options,
            system,
        });
        let storage =
            Arc::new(LocalStorage { host: host.clone(), log, engine: storage, inbox, erased: Default::default() });
        let node = Self::assemble(storage.clone(), controllers, services);
        // Begins before the shards start, which may take long: the first ones need leaders already.
        host.until_handover.spawn(ClockCheck { host: host.clone() });
        let (route, notices) = (node.store.route.clone(), node.store.pubsub.notices.clone());
        let replicas = Arc::new(Replicas { host, storage, route, notices });
        replicas.start_stored().await?;
        node.serve(&replicas);
        node.start_controllers(replicas);
        Ok(node)
    }

    fn assemble(storage: Arc<LocalStorage>, controllers: Arc<Supervisor>, services: Arc<Services>) -> Self {
        let host = storage.host.clone();
        let metadata = Arc::new(Metadata { host: host.clone(), control_plane: OnceLock::new() });
        let (key_ring, resealing) = (Arc::<KeyRing>::default(), Arc::<Resealing>::default());
        let (ring, progress) = (key_ring.clone(), resealing.clone());
        let sealing = move |region: &RegionState| progress.status(&ring.keys(), region);
        let reporter = Arc::new(Reporter::new(host.clone(), storage.log.clone(), sealing));
        let codec = Arc::new_cyclic(|codec| {
            let store = Store::new(host.clone(), metadata.clone(), codec.clone());
            Codec { store, reporter: reporter.clone(), key_ring, resealing }
        });
        let store = codec.store.clone();
        Self {
            membership: Arc::new(Membership {
                host: host.clone(),
                route: store.route.clone(),
                metadata: metadata.clone(),
                reporter: reporter.clone(),
            }),
            operator: Arc::new(Operator {
                host: host.clone(),
                store: store.clone(),
                metadata: metadata.clone(),
                reporter: reporter.clone(),
            }),
            mint_keys: Arc::new(MintKeys::new(host.clone(), metadata.clone(), reporter.clone(), controllers.group())),
            migration: store.migration.clone(),
            host,
            storage,
            metadata,
            reporter,
            store,
            codec,
            controllers,
            services,
        }
    }

    fn serve(&self, replicas: &Arc<Replicas>) {
        let mut handlers = Handlers::new(self.host.written().clone());
        self.storage.serve(&mut handlers);
        self.metadata.serve(&mut handlers);
        self.reporter.serve(&mut handlers);
        self.store.serve(&mut handlers);
        self.membership.serve(&mut handlers);
        self.operator.serve(&mut handlers);
        replicas.serve(&mut handlers);
        unsettled_pages::serve(&self.host, &mut handlers);
        let _first = self.services.local.set((handlers, self.membership.clone()));
    }

    fn start_controllers(&self, replicas: Arc<Replicas>) {
        let Self { host, storage, metadata, reporter, store, .. } = self;
        let (until_handover, until_shutdown) = (&host.until_handover, self.controllers.group());
        if host.options.founder {
            until_shutdown.spawn(Bootstrap { host: host.clone() });
        }
        until_handover.spawn(ReplicaPlacement { replicas, region: host.system.machine().watch() });
        until_handover.spawn(Members::new(host.clone(), metadata.clone(), reporter.clone()));
        if host.options.is_witness {
            return;
        }
        let drain = RegionDrain { host: host.clone(), propose: store.propose.clone() };
        until_shutdown.spawn(Expiry { host: host.clone(), drain });
        until_shutdown.spawn(RenameRecovery::new(self.pipeline()));
        until_handover.spawn(SlotMigration::new(host.clone(), store.route.clone(), metadata.clone()));
        until_shutdown.spawn(LogSpace { host: host.clone(), log: storage.log.clone() });
        until_shutdown.spawn(LoadMonitor::new(host.clone(), reporter.clone()));
        until_shutdown.spawn(QuorumProbe { host: host.clone(), route: store.route.clone() });
        if host.options.has_neighbours {
            until_handover.spawn(TransactionCleanup::new(host.clone()));
            until_handover.spawn(IsolationReset {
                host: host.clone(),
                metadata: self.metadata.clone(),
                connected_since: None,
            });
        }
        until_handover.spawn(LeaderRefresh { route: store.route.clone() });
    }

    /// Starts the controllers that need encryption keys. Called once, after the key ring is loaded.
    pub fn start_codec_tasks(&self) {
        if self.host.options.is_witness {
            return;
        }
        let controllers = self.controllers.group();
        controllers.spawn(KeyRotation { codec: self.codec.clone() });
        controllers.spawn(Reencryption::new(self.codec.clone()));
        controllers.spawn(SessionLimit::new(self.store.clone()));
        controllers.spawn(UserIndex { codec: self.codec.clone(), metadata: self.metadata.clone() });
        if !self.host.options.has_neighbours {
            self.eraser().start(&controllers, None);
        }
    }

    pub(super) fn eraser(&self) -> Eraser {
        Eraser { codec: self.codec.clone(), metadata: self.metadata.clone(), storage: self.storage.clone() }
    }

    /// Connects this node to the other regions, and to the control group's state, which says which region acts for
    /// which home region.
    pub fn connect_regions(&self, regions: Arc<dyn RemoteRegions>, world: WatchReceiver<Option<Arc<ControlState>>>) {
        let Host { env, options, system, router, leases, .. } = &*self.host;
        // Set only once.
        let _open = router.set(Arc::new(SessionRouter {
            here: options.region,
            writer: Arc::<ShardRouter>::downgrade(&self.store.route),
            written: self.host.written().clone(),
            agreed: system.clone(),
            regions,
            world,
            leases: leases.clone(),
            contact: Default::default(),
            isolation_ended: Default::default(),
            env: env.clone(),
            clock: self.host.clock.clone(),
            in_transit: InTransit::default(),
            handover_heard: None.into(),
            departures: Arc::new(Semaphore::new(LEAVING_MAX)),
            waits: Default::default(),
            plants: env.planted_bugs,
        }));
    }
}
