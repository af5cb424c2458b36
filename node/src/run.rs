//! Assembles a node from its configuration, and runs it until a signal stops it.

use crate::{
    certificate_ages,
    config::{Given, InitialPassword, Listen, NodeConfig},
    disk_room, first_admin, health,
    identity::{ConnectedNode, identify_and_connect, remember_world},
    key_ring_file::KeyRingFile,
    node_options::node_options,
    panics::AbortOnPanic,
    rebuild::{self, RebuildRequest},
    reload, self_checks,
    telemetry::{Sender, TraceSender, notify},
};
use anyhow::Context;
use sojourn_admin::{Endpoint, HttpOptions};
use sojourn_cluster::{
    api::Api,
    backend::Backend,
    control::{Control, ControlOptions},
    geo::{
        geo_ip::Geo,
        home_choice::{HomeChooser, Region, Regions, SingleRegion},
    },
    membership::{
        identity::{DataDirectory, NodeIdentity},
        rebuild::NotRebuilt,
    },
    node::{RegionNode, connector::WorldConnector},
    replication::revocations::RevocationSync,
};
use sojourn_consensus::{
    certificates::{Certificates, ClientTls, Protocol},
    peers::{ConnectOptions, TcpEnquiry},
    trace::Tracer,
};
use sojourn_gateway::{
    access::{Gatekeeper, OpenConnections, Refused, random_key},
    audit::{Audit, AuditOptions, Entry},
    client_stream::PortTls,
    connection_limits::ConnectionLimits,
    metrics::{Metrics, RemoteSources},
    slow_operations::SlowOperations,
};
use sojourn_grpc::GrpcOptions;
use sojourn_migrate::{Migrations, SessionMover};
use sojourn_proto::wire::WrittenFormat;
use sojourn_resp::RespOptions;
use sojourn_storage::{
    env::{
        Env, RealEnv, WatchedFiles, before_abort, copies_on_write, memory_bytes, raise_open_files, read_watched_files,
    },
    log::{Log, LogFailure, LogOptions},
};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    sync::watch,
    task::JoinHandle,
};

/// What a starting node is reported to wait for at first.
const READING: &str = "loading its log and state";

/// How long Redis clients wait in the backlog of a node that restarts, before they get `-LOADING`. A load balancer may not have
/// noticed the restart.
const LOADING_WAIT_MAX: Duration = Duration::from_secs(5);

/// Pools grow all at once in a spike, and a connection beyond the backlog waits a second for its retransmission.
const LISTEN_BACKLOG: i32 = 4_096;

/// How long a corrupt node may take to stop in order before it restarts.
const CORRUPT_STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs a node until SIGTERM or SIGINT. `given` is what its configuration was made of: that is read anew on SIGHUP, as
/// certificates and keys are. If it finds corruption, it restarts the process with a `request`.
///
/// # Errors
/// What keeps it from starting, and what to do about it.
pub async fn serve(env: Env, config: NodeConfig, given: Given, request: RebuildRequest) -> anyhow::Result<()> {
    let _abort_on_panic = AbortOnPanic::install(env.corruption.clone());
    // Before the start, which may take long.
    let mut hang_up = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hang_up.recv().await.is_some() {
            read_watched_files();
        }
    });
    let watched = WatchedFiles::new(&env, given.path().map(Into::into));
    let listeners = Listeners::bind(&config.listen).await?;
    let Listen { grpc, resp, http, .. } = config.listen;
    let mut running = start_or_restart(&env, config, listeners, &request).await?;
    let corrupt = running.node.clone();
    before_abort(move || restart_if_corrupt(&corrupt));
    let rebuildable = running.node.clone();
    let ConnectionLimits { resp: redis_clients_max, grpc: grpc_connections_max, http: _ } = running.shares;
    let (node, number) = (&running.name, running.number);
    tracing::info!(%node, number, %grpc, %resp, %http, redis_clients_max, grpc_connections_max, "serving");
    let ready = running.node.clone();
    tokio::spawn(async move {
        ready.until_ready().await;
        tracing::info!("ready");
        notify::tell(notify::READY);
    });
    tokio::spawn(reload::follow(running.node.clone(), given, watched));
    tokio::select! {
        told = told_to_stop() => told?,
        error = running.failed() => {
            restart_if_corrupt(&rebuildable);
            return Err(error);
        }
        () = rebuildable.membership.until_rebuildable() => {
            let _stopped_in_order = tokio::time::timeout(CORRUPT_STOP_TIMEOUT, running.stop()).await;
            restart_if_corrupt(&rebuildable);
            anyhow::bail!(rebuild::ADVICE);
        }
    }
    notify::tell(notify::STOPPING);
    tracing::info!("shutting down: transferring leadership, then draining client connections");
    running.stop().await
}

/// Starts the node, or restarts the process if its files turn out to be corrupt and its peers may help.
async fn start_or_restart(
    env: &Env,
    config: NodeConfig,
    listeners: Listeners,
    request: &RebuildRequest,
) -> anyhow::Result<Running> {
    let mut rebuilt = None;
    let started = Running::start_after(env.clone(), config.clone(), listeners, (request, &mut rebuilt)).await;
    let Some(reason) = env.corruption.reason().filter(|_| started.is_err()) else { return started };
    match rebuilt {
        None | Some(Err(NotRebuilt::Later(_))) => RebuildRequest::of_stopped(&config, request, reason).restart(),
        Some(Ok(()) | Err(NotRebuilt::Refused(_))) => {}
    }
    started.context(rebuild::ADVICE)
}

fn restart_if_corrupt(node: &RegionNode) {
    if let Some(reason) = node.host.env().corruption.reason() {
        RebuildRequest::of_running(node, reason).restart();
    }
}

/// The listening sockets of a node, opened before it reads its disk.
pub struct Listeners {
    /// gRPC clients.
    pub grpc: TcpListener,
    /// Redis clients.
    pub resp: TcpListener,
    /// Probes, metrics and administration.
    pub http: TcpListener,
    /// Other nodes.
    pub peers: TcpListener,
    opened: tokio::time::Instant,
}

impl Listeners {
    /// Opens the sockets at the configured addresses.
    ///
    /// # Errors
    /// An address is in use, or does not belong to this machine.
    pub async fn bind(listen: &Listen) -> anyhow::Result<Self> {
        Ok(Self {
            opened: tokio::time::Instant::now(),
            grpc: bind("listen.grpc", listen.grpc).await?,
            resp: bind("listen.resp", listen.resp).await?,
            http: bind("listen.http", listen.http).await?,
            peers: bind("listen.peers", listen.peers).await?,
        })
    }
}

async fn bind(key: &str, address: SocketAddr) -> anyhow::Result<TcpListener> {
    let listener = TcpListener::bind(address).await;
    // Listening again changes only the backlog.
    let widen = |listener| Ok(rustix::net::listen(&listener, LISTEN_BACKLOG).map(|()| listener)?);
    listener.and_then(widen).with_context(|| {
        format!("cannot listen on {address}: check whether another process uses it, or change `{key}`")
    })
}

/// A node with its endpoints.
pub struct Running {
    name: String,
    number: u64,
    audit: Audit,
    /// Sends traces, if a collector is configured.
    traces: Option<TraceSender>,
    /// How many connections each endpoint accepts.
    shares: ConnectionLimits,
    node: RegionNode,
    /// The node's part in the control group, if there are other regions.
    control: Option<Control>,
    /// The task that keeps the data directory locked and records the node's world in it.
    world_recorder: JoinHandle<anyhow::Result<()>>,
    /// Stops the gRPC and Redis endpoints.
    close: watch::Sender<bool>,
    /// Stops the HTTP endpoint and the one for other nodes.
    stop: watch::Sender<bool>,
    grpc: JoinHandle<Result<(), tonic::transport::Error>>,
    resp: JoinHandle<()>,
    http: JoinHandle<std::io::Result<()>>,
    peers: JoinHandle<()>,
}

impl Running {
    /// Starts a node on the current runtime. If the log fails later, the process ends.
    ///
    /// # Errors
    /// What keeps it from starting, and what to do about it.
    pub async fn start(config: NodeConfig, listeners: Listeners) -> anyhow::Result<Self> {
        Self::start_in(RealEnv::current(), config, listeners).await
    }

    /// The same with other clocks, disks or randomness than the machine's own.
    ///
    /// # Errors
    /// See [`Self::start`].
    pub async fn start_in(env: Env, config: NodeConfig, listeners: Listeners) -> anyhow::Result<Self> {
        Self::start_after(env, config, listeners, (&RebuildRequest::default(), &mut None)).await
    }

    /// The same after a rebuild, if one is requested. Its result is left in `rebuilt`.
    async fn start_after(
        env: Env,
        config: NodeConfig,
        listeners: Listeners,
        (request, rebuilt): (&RebuildRequest, &mut Option<Result<(), NotRebuilt>>),
    ) -> anyhow::Result<Self> {
        sojourn_cluster::status::VERSION.get_or_init(|| crate::VERSION);
        let shares = ConnectionLimits::of(raise_open_files())?;
        let (close, closing) = watch::channel(false);
        let (stop, stopped) = watch::channel(false);
        // Probes are answered from the beginning. If the start fails, `stop` is dropped, which ends the endpoint.
        let endpoint = Endpoint::new(READING);
        let client_tls = config.client_tls.as_ref().map(|options| ClientTls::open(&env, options)).transpose()?;
        let port_tls =
            |protocol| client_tls.as_ref().map(|tls| PortTls { tls: tls.clone(), protocol, is_open: config.insecure });
        let connections = Arc::new(OpenConnections::new(config.address_connections_max));
        let http_options = (shares.http, port_tls(Protocol::Http), connections.clone());
        let http = tokio::spawn(endpoint.clone().serve(
            listeners.http,
            http_options,
            config.resp_proxy,
            Box::pin(is_set(stopped.clone())),
        ));
        let (geo, geo_reload) = match &config.geo.database {
            Some(file) => Geo::open(&env, file).await.map(|(geo, reload)| (geo, Some(reload)))?,
            None => (Geo::built_in()?, None),
        };
        let directory = DataDirectory::open(env.disk.clone(), &config.data_dir)?;
        if let Some(file_system) = copies_on_write(&config.data_dir) {
            tracing::warn!(
                directory = %config.data_dir.display(),
                "{file_system} does not honour preallocated space: if the disk fills up, this node exits instead of \
                 rejecting writes. Use ext4 or XFS, or keep enough space free"
            );
        }
        let certificates = config.tls.as_ref().map(|files| Certificates::open(&env, files)).transpose()?;
        if !request.peers.is_empty() {
            let enquiry =
                TcpEnquiry(ConnectOptions { certificates: certificates.clone(), ..ConnectOptions::default() });
            let result =
                rebuilt.insert(rebuild::rebuild(&env, &config, (&directory, &enquiry, &endpoint), request).await?);
            if result.is_err() {
                env.corruption.raise(&request.reason);
            }
        }
        rebuild::check_directory(&env, &config, &directory).await?;
        let log_options =
            LogOptions { log_bytes_max: config.log_bytes_max, ..LogOptions::new(config.data_dir.join("log")) };
        let log = Log::open(&env, log_options, Arc::new(stop_at_once)).await?;
        let key_ring = config.sealing_keys.as_ref().map(|file| KeyRingFile::open(&env, file)).transpose()?;
        let neighbours = &config.other_regions.neighbours;
        let written = WrittenFormat::default();
        let calling = ConnectOptions {
            out: config.other_regions.outbound_proxy.clone(),
            certificates: certificates.clone(),
            written: written.clone(),
            ..ConnectOptions::default()
        };
        let (tracer, spans) = match &config.tracing.collector {
            Some(_) => {
                let (tracer, spans) = Tracer::tracing(env.random.clone(), config.tracing.share);
                (tracer, Some(spans))
            }
            None => (Tracer::noting(env.random.clone()), None),
        };
        let gate = (!neighbours.is_empty()).then(|| {
            let gate = WorldConnector::new(&env, neighbours.clone(), calling.clone());
            gate.following_with(tracer.clone())
                .comparing_every(config.other_regions.digest_interval)
                .sweeping_every(config.other_regions.sweep_interval)
        });
        let door = (listeners.peers, gate.as_ref(), certificates, written.clone());
        let entered = identify_and_connect(&env, &config, &directory, &log, door, is_set(stopped), &endpoint).await?;
        let ConnectedNode { identity, rpc, peers } = entered;
        rpc.follow_with(tracer.clone());
        endpoint.set_waiting_for(READING.to_owned());
        let (founded, said) = (identity.region.0, config.region.0.0);
        if !neighbours.is_empty() && founded != said {
            tracing::warn!(
                founded,
                said,
                "this region was bootstrapped with a different id than `world.regions` or `region.id` gives: correct \
                 the configuration"
            );
        }
        let own = own_region(&config, &identity);
        let region_directory = gate.as_ref().map(|gate| gate.directory(own.clone()));
        let regions: Arc<dyn Regions> = match &region_directory {
            Some(region_directory) => region_directory.clone(),
            None => Arc::new(SingleRegion::new(own)),
        };
        let abroad = gate.as_ref().map(|gate| RemoteSources { regions: regions.clone(), roster: gate.roster() });
        let guide = Arc::new(HomeChooser::new(geo, regions, config.geo.guide.clone()));
        let name = config.name_of(Some(identity.node));
        let audit = Audit::open(&env, AuditOptions::new(config.data_dir.join("audit"), name.clone()));
        let traces = config.tracing.collector.clone().zip(spans).map(|(collector, spans)| {
            let sender = Sender { node: name.clone(), region: identity.region_name.clone() };
            TraceSender::start(collector, spans, sender)
        });
        let options = node_options(&env, &config, &identity, written);
        let node = RegionNode::start(env.clone(), log, rpc, options).await?;
        node.membership.check_membership().await?;
        if let Some(file) = key_ring {
            file.follow(&env, node.codec.key_ring());
        }
        node.start_codec_tasks();
        if let Some(reload) = geo_reload {
            node.controllers.group().spawn(reload);
        }
        let defaults = sojourn_core::region::NamespaceDefaults::NEW_CLUSTER;
        let founding = ControlOptions {
            failover: config.other_regions.failover,
            lease_ms: config.other_regions.lease_ms,
            automatic_failback: true,
            rehoming: defaults.rehoming,
            consistency: defaults.consistency,
        };
        let control = gate.as_ref().zip(region_directory.as_ref());
        let control = control.map(|(gate, region_directory)| gate.control(&node, region_directory, founding));
        let control = control.map(|control| control.with_areas(config.other_regions.areas(&config.region)));
        if let (Some(gate), Some(region_directory), Some(control)) = (gate, region_directory, control.clone()) {
            tokio::spawn(gate.join(node.clone(), region_directory, control, Arc::new(TcpEnquiry(calling))));
        }
        if neighbours.is_empty() {
            // Its shards compare what they know; with other regions, those do that too.
            node.host.until_handover.spawn(RevocationSync(node.store.clone()));
        }
        let (number, is_restart) = (identity.node.0, identity.world != 0);
        let is_new = !is_restart && config.join.is_none() && !config.other_regions.is_witness;
        if let Some(InitialPassword(password)) = config.initial_admin_password.clone().filter(|_| is_new) {
            tokio::spawn(first_admin::create(node.clone(), control.clone(), password));
        }
        let said_keys = config.other_regions.mint_keys().filter(|_| !config.other_regions.is_witness);
        if let Some(said) = &said_keys {
            node.mint_keys.follow_secret(said.clone());
        }
        let expected = (config.world, config.name.clone(), said_keys);
        let remembers = tokio::spawn(remember_world(node.clone(), directory, identity, expected));
        let metrics = Arc::new(Metrics::new(node.clone(), abroad, control.clone())?);
        let noted = audit.clone();
        let key = random_key(|| node.store.random_u64());
        let gatekeeper = Arc::new(Gatekeeper::new(key, config.trusts_loopback, connections, move |refused| {
            let Refused { protocol, user, address, reason } = refused;
            noted.note(Entry::refused_login(protocol, user.as_deref(), address, &reason.to_string()));
        }));
        metrics.registry().register(Box::new(gatekeeper.metric().clone()))?;
        metrics.registry().register(Box::new(gatekeeper.connections().metric().clone()))?;
        certificate_ages::measure(&config, metrics.registry())?;
        disk_room::measure(config.data_dir.clone(), metrics.registry())?;
        if config.is_dev {
            let dev = prometheus::IntGauge::new("dev_cluster", "1 if `sojourn dev` runs the node. Absent otherwise.")?;
            dev.set(1);
            metrics.registry().register(Box::new(dev))?;
        }
        self_checks::start(&node, &config, metrics.registry())?;
        let (sessions, registry) =
            (Arc::new(metrics.measured(gatekeeper.symptoms().clone())), metrics.registry().clone());
        let migrations = Migrations::start(SessionMover::new(node.clone()));
        let managed = (node.clone(), migrations);
        let slow = SlowOperations::new(tracer, config.tracing.slow_after, Arc::new(node.store.clone()));
        let http_options = HttpOptions {
            gate: gatekeeper.clone(),
            open: config.insecure,
            slow: slow.clone(),
            judge: health::findings,
        };
        match control.clone() {
            Some(control) if config.other_regions.is_witness => {
                endpoint.open_witness(config.region.1.clone(), control, metrics, gatekeeper.clone())
            }
            control => endpoint.open(managed, control, metrics, guide.clone(), audit.clone(), http_options),
        }
        let api = Arc::new(Api::new(sessions.clone(), guide));
        let options = GrpcOptions {
            connections_max: shares.grpc,
            tls: port_tls(Protocol::Grpc),
            audit: audit.clone(),
            slow: slow.clone(),
        };
        let grpc = sojourn_grpc::serve(listeners.grpc, (api, gatekeeper.clone()), options, closing.clone());
        let options = RespOptions {
            opened: Some(listeners.opened),
            clients_max: shares.resp,
            buffer_bytes_max: usize::try_from(config.total_memory_bytes() / 10).unwrap_or(1 << 30),
            cluster: config.resp_cluster,
            proxied: config.resp_proxy,
            primaries: config.resp_primaries.clone(),
            tls: port_tls(Protocol::Redis),
            gate: Some(gatekeeper),
            audit: Some(audit.clone()),
            memory_bytes,
            registry: Some(registry),
            slow: Some(slow),
            ..RespOptions::default()
        };
        let resp = sojourn_resp::serve(listeners.resp, sessions, options, is_set(closing));
        let host = node.host.clone();
        let resp = async move {
            let began = tokio::time::Instant::now();
            while is_restart && host.agreed().is_none() && !host.is_stopping() && began.elapsed() < LOADING_WAIT_MAX {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            resp.await;
        };
        let (grpc, resp) = if config.other_regions.is_witness {
            // Closes both ports.
            drop((grpc, resp));
            (tokio::spawn(async { Ok(()) }), tokio::spawn(async {}))
        } else {
            (tokio::spawn(grpc), tokio::spawn(resp))
        };
        Ok(Self {
            name,
            number,
            audit,
            traces,
            shares,
            node,
            control,
            world_recorder: remembers,
            close,
            stop,
            grpc,
            resp,
            http,
            peers,
        })
    }

    /// The node itself.
    pub fn node(&self) -> &RegionNode {
        &self.node
    }

    /// Completes when the node cannot continue. Returns the reason.
    pub async fn failed(&mut self) -> anyhow::Error {
        tokio::select! {
            ended = self.node.ended() => ended.into(),
            failed = &mut self.world_recorder => match failed {
                Ok(Err(error)) => error,
                Ok(Ok(())) => anyhow::anyhow!("the lock on the data directory was released unexpectedly"),
                Err(error) => error.into(),
            },
        }
    }

    /// Hands leadership to other nodes, lets clients finish their requests, and stops the node.
    ///
    /// # Errors
    /// An endpoint had failed.
    pub async fn stop(self) -> anyhow::Result<()> {
        self.node.hand_over().await;
        self.close.send_replace(true);
        self.resp.await?;
        self.grpc.await??;
        if let Some(control) = self.control {
            control.shut_down().await;
        }

        self.node.shut_down().await;
        self.stop.send_replace(true);
        self.http.await??;
        self.audit.close().await;
        if let Some(traces) = self.traces {
            traces.stop().await;
        }
        // Only connections to peers that do not answer are left.
        self.peers.abort();
        self.world_recorder.abort();
        // After this, the node's ports and data directory can be used again.
        drop((self.peers.await, self.world_recorder.await));
        Ok(())
    }
}

fn own_region(config: &NodeConfig, identity: &NodeIdentity) -> Region {
    let name = identity.region_name.clone();
    Region { id: identity.region, coordinates: config.coordinates_of(&name), name, open: true }
}

fn stop_at_once(failure: LogFailure) {
    tracing::error!(error = %failure, "write-ahead log failed; exiting immediately");
    std::process::exit(74);
}

/// Completes when the flag is set, or when its sender is gone.
async fn is_set(mut flag: watch::Receiver<bool>) {
    let _set_or_closed = flag.wait_for(|set| *set).await;
}

async fn told_to_stop() -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = terminate.recv() => {}
        interrupted = tokio::signal::ctrl_c() => interrupted?,
    }
    Ok(())
}
