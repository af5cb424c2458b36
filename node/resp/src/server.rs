//! The options of the Redis endpoint, and the state that its connections share.

use super::{
    buffers::Buffers, chunks, clients::Clients, command_plan, error::Error, primary::Primary, saves::Saves,
    scripting::Loaded, stats::Stats, subscriptions::Hub,
};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use sojourn_cluster::{
    backend::{Backend, Read, Topology, caller::Caller, pauses::Pauses},
    drafting::Queues,
};
use sojourn_core::{Key, Projection, Query, ShardId, View, policy::Namespace, region::Member};
use sojourn_gateway::{
    access::{Gatekeeper, OpenConnections, random_key},
    audit::Audit,
    client_stream::PortTls,
    slow_operations::SlowOperations,
};
use std::{
    collections::BTreeMap,
    hash::{BuildHasher, RandomState},
    net::{IpAddr, SocketAddr},
    ops::Deref,
    sync::Arc,
    time::Duration,
};

/// Options of the Redis endpoint.
#[derive(Clone)]
pub struct RespOptions {
    /// When the listener was opened, if that was some time before it is served.
    pub opened: Option<tokio::time::Instant>,
    /// The most connections. Further ones receive an error and are closed.
    pub clients_max: usize,
    /// The memory for the unread replies and unprocessed requests of all connections.
    pub buffer_bytes_max: usize,
    /// Whether to reply `-MOVED` for keys that another node leads, as cluster-aware clients expect. Otherwise every
    /// node serves every key.
    pub cluster: bool,
    /// Whether each connection begins with a PROXY protocol header of version 2 that has the client's address.
    pub proxied: bool,
    /// The names of the primary for clients that ask a Sentinel for all primaries.
    pub primaries: Vec<String>,
    /// The certificate for clients, if there is one.
    pub tls: Option<PortTls>,
    /// Checks logins. Without one, connections from the node's own machine are trusted, and failures are not recorded.
    pub gate: Option<Arc<Gatekeeper>>,
    /// Where administration is recorded.
    pub audit: Option<Audit>,
    /// Returns what a connection may do in addition to reading and writing sessions.
    pub permissions: Arc<dyn Fn(&Namespace, IpAddr) -> Permissions + Send + Sync>,
    /// Returns the memory of the process in bytes, for `INFO`; 0 if unknown.
    pub memory_bytes: fn() -> u64,
    /// The registry for the endpoint's metrics.
    pub registry: Option<prometheus::Registry>,
    /// Where slow commands are noted besides `SLOWLOG`.
    pub slow: Option<Arc<SlowOperations>>,
    /// How long connections may finish their current requests when the node stops.
    pub stop_within: Duration,
}

/// See [`RespOptions::permissions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permissions {
    /// `FLUSHDB` and `FLUSHALL`, which destroy all sessions of the namespace.
    pub flush: bool,
    /// `MONITOR`, `CLIENT KILL` and `SLOWLOG`, which show or affect other clients. Only for those who are trusted; users need the
    /// role of an operator instead.
    pub watch_others: bool,
    /// Whether `MONITOR` shows ids and values as they are rather than hashed.
    pub show_ids: bool,
}

impl Default for RespOptions {
    fn default() -> Self {
        Self {
            opened: None,
            clients_max: 20_000,
            buffer_bytes_max: 1 << 30,
            cluster: false,
            proxied: false,
            primaries: vec!["mymaster".to_owned()],
            tls: None,
            gate: None,
            audit: None,
            permissions: Arc::new(|_, peer| Permissions {
                flush: true,
                watch_others: peer.to_canonical().is_loopback(),
                show_ids: false,
            }),
            memory_bytes: || 0,
            registry: None,
            slow: None,
            stop_within: Duration::from_secs(2),
        }
    }
}

/// An endpoint, as one connection uses it.
pub struct Server {
    /// The region, which executes reads and writes. It knows whose they are.
    pub backend: Arc<dyn Backend>,
    /// The connection, as the region knows it.
    pub caller: Caller,
    shared: Arc<Endpoint>,
}

impl Deref for Server {
    type Target = Endpoint;

    fn deref(&self) -> &Endpoint {
        &self.shared
    }
}

/// The state that all connections of an endpoint share.
pub struct Endpoint {
    /// The region, for work that outlasts a connection.
    pub region: Arc<dyn Backend>,
    /// The endpoint's options.
    pub options: RespOptions,
    /// Counters.
    pub stats: Stats,
    /// The open connections.
    pub clients: Clients,
    /// The memory that they hold.
    pub buffers: Buffers,
    /// Subscriptions.
    pub hub: Arc<Hub>,
    /// Checks logins.
    pub gate: Arc<Gatekeeper>,
    /// Users' revocation epochs, learned from refused writes.
    pub epochs: Epochs,
    /// Scripts that clients loaded.
    pub scripts: Loaded,
    /// Who may change a session next of those who have to read it first.
    pub queues: Queues,
    /// Saves that were merged with what others had changed.
    pub saves: Saves,
    /// Detects pauses of the process.
    pub pauses: Arc<Pauses>,
    /// What Sentinel clients are told.
    pub primary: Primary,
    /// The address that the endpoint listens on.
    pub address: SocketAddr,
    hashing: RandomState,
}

impl Server {
    /// An endpoint at `address` without connections.
    pub fn new(backend: Arc<dyn Backend>, options: RespOptions, address: SocketAddr) -> Arc<Self> {
        let gate = options.gate.clone().unwrap_or_else(|| {
            let (key, connections) = (random_key(|| backend.random_u64()), Arc::new(OpenConnections::new(None)));
            Arc::new(Gatekeeper::new(key, true, connections, |_| {}))
        });
        let shared = Arc::new(Endpoint {
            pauses: backend.pauses(),
            region: Arc::clone(&backend),
            buffers: Buffers::new(options.buffer_bytes_max),
            options,
            stats: Stats::default(),
            clients: Clients::default(),
            hub: Arc::default(),
            gate,
            epochs: Epochs::default(),
            scripts: Loaded::default(),
            queues: Queues::default(),
            saves: Saves::default(),
            primary: Primary::default(),
            address,
            hashing: RandomState::new(),
        });
        let server = Arc::new(Self { backend, caller: Caller::default(), shared });
        server.backend.set_interpreter(Arc::<Self>::downgrade(&server));
        server
    }

    /// The same endpoint for a new connection.
    pub(crate) fn for_connection(&self) -> Arc<Self> {
        let caller = Caller::default();
        let backend = self.region.for_caller(caller.clone()).unwrap_or_else(|| Arc::clone(&self.region));
        Arc::new(Self { backend, caller, shared: Arc::clone(&self.shared) })
    }

    /// A hash to show instead of an id. It is the same for the same id until the node restarts, and different on
    /// other nodes.
    pub fn hashed_id(&self, id: &[u8]) -> String {
        format!("#{:016x}", self.hashing.hash_one(id))
    }

    /// The topology of the region, as this node knows it.
    pub fn topology(&self) -> Arc<Topology> {
        self.backend.topology()
    }

    /// The sessions under `keys`, read in one call.
    pub fn views<'a>(
        &self,
        keys: impl IntoIterator<Item = &'a Key>,
        projection: &Projection,
    ) -> BoxFuture<'static, Vec<Result<Option<Box<View>>, Error>>> {
        let reads = keys.into_iter().map(|key| command_plan::get(key.clone(), projection.clone()));
        let backend = Arc::clone(&self.backend);
        let answers = chunks::run(Vec::from_iter(reads), move |chunk| backend.read(chunk));
        let view =
            |answer: Result<_, _>| answer.map_err(Error::from).and_then(command_plan::view).map_err(Error::of_read);
        Box::pin(async move { answers.await.into_iter().map(view).collect() })
    }

    /// The node to which clients of a cluster are sent for a shard: its leader. While the shard has none, as whenever its lead changes
    /// hands, it is this node, where commands wait for the next. Clients take a slot without a node for a broken cluster.
    pub fn node_for<'a>(&self, topology: &'a Topology, shard: ShardId) -> Option<&'a Member> {
        let this_node = || topology.region.members.get(&topology.this_node).filter(|_| self.options.cluster);
        topology.leader(shard).or_else(this_node)
    }

    /// Whether commands on a whole namespace, such as `SCAN`, see the sessions of a shard here. Clients of a cluster send them to
    /// every node and add up the answers.
    pub fn speaks_for(&self, topology: &Topology, shard: ShardId) -> bool {
        !self.options.cluster || self.node_for(topology, shard).is_none_or(|node| node.id == topology.this_node)
    }

    /// A read of `query` from each shard that this node speaks for.
    pub fn of_own_shards(&self, query: &Query) -> Vec<Read> {
        let topology = self.topology();
        let mut reads = topology.of_all_shards(query);
        reads.retain(|read| read.shard.is_none_or(|shard| self.speaks_for(&topology, shard)));
        reads
    }
}

/// The revocation epochs of users, as far as this node has learned them. Others count as 0.
///
/// Redis clients do not send revocation epochs, so their writes carry the one that the node knows. If it is too low,
/// the region refuses the write, and the refusal contains the current epoch.
///
/// Users are known by a hash only, since their sessions may stay in another area.
#[derive(Debug, Default)]
pub struct Epochs(Mutex<BTreeMap<u64, u64>>, RandomState);

impl Epochs {
    /// The most users to remember.
    const USERS_MAX: usize = 10_000;

    /// The last known revocation epoch of `user`.
    pub fn get(&self, namespace: u32, user: &[u8]) -> u64 {
        let epochs = self.0.lock();
        if epochs.is_empty() {
            return 0;
        }
        epochs.get(&self.1.hash_one((namespace, user))).copied().unwrap_or(0)
    }

    /// Remembers the revocation epoch of `user`.
    pub fn set(&self, namespace: u32, user: &[u8], epoch: u64) {
        let mut epochs = self.0.lock();
        if epochs.len() >= Self::USERS_MAX {
            epochs.clear();
        }
        epochs.insert(self.1.hash_one((namespace, user)), epoch);
    }
}
