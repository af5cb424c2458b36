//! The state of one node: its Raft groups, and what it knows about the groups that other nodes lead. `lifecycle`
//! starts and stops it.

use super::{
    admin::{activity::ActivityCounter, stop_intent::OwnStopIntent},
    erasure::Erased,
    failover::control_group::ControlPlane,
    host::Host,
    membership::clocks::Clocks,
    rpc_server::RpcServer,
    subscribers::Subscribers,
};
use crate::pipeline::{
    admit::Admission, encode::Codec, migration::MigrationRouter, propose::ShardLeader, route::ShardRouter,
};
use parking_lot::Mutex;
use sojourn_consensus::{
    peers::Rpc,
    raft::{GroupOptions, GroupParts},
    shard::{Intervals, Notice, ProposerOptions, Sessions},
};
use sojourn_core::{
    NodeId, RegionId, ShardId,
    control::Founding,
    minted_ids::MintKey,
    node_count::Advice,
    placement::GroupName,
    policy::touch_interval_ms,
    region::{Addresses, Member, RegionRefusal, RegionState, SaidKeys},
    routing::Coordinates,
};
use sojourn_proto::wire::WrittenFormat;
use sojourn_storage::{
    engine::{Storage, StorageOptions, blocking},
    env::Env,
    log::{GroupId, Log},
    scrub::scrub,
};
use std::{
    collections::BTreeSet,
    ops::Deref,
    path::PathBuf,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::{broadcast, watch};

/// The number of the system group, the Raft group for the region's own state; shard `n` is group `n + 1`.
pub(crate) const SYSTEM_GROUP: GroupId = 0;

/// See [`GroupOptions::commit_news_delay`]. Clients are answered by a shard's leader, so hardly anybody waits for
/// followers to apply an entry. From fifty entries a second on, no append is sent only to announce a commit.
const SHARD_COMMIT_NEWS_DELAY: Duration = Duration::from_millis(25);

/// The number of the control group, which spans all regions, from its first [`Founding`]. Each later founding has a
/// group of its own, with a lower number. All are higher than the number of any shard's group.
const CONTROL_GROUP: GroupId = GroupId::MAX;

/// The number of the control group's Raft group from this founding.
pub(crate) fn control_group(founding: Founding) -> GroupId {
    CONTROL_GROUP - founding.number()
}

/// The founding to which a Raft group belongs; `None` if it is not the control group.
pub(crate) fn founding_of(group: GroupId) -> Option<Founding> {
    Founding::new(CONTROL_GROUP - group)
}

/// Whether a Raft group is that of a shard.
pub(crate) fn is_shard(group: GroupId) -> bool {
    group != SYSTEM_GROUP && founding_of(group).is_none()
}

/// The shard that a group is for; `None` for the system group.
pub(crate) fn shard_of(group: GroupName) -> Option<ShardId> {
    if let GroupName::Shard(shard) = group { Some(shard) } else { None }
}

/// How a node takes part in its region.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// The id of the world that the region belongs to, or that this node would found.
    pub world: u128,
    /// The region.
    pub region: RegionId,
    /// The region's name.
    pub region_name: String,
    /// Where the region is on the globe, if configured.
    pub coordinates: Option<Coordinates>,
    /// Whether there are other regions. If so, the node answers no client until it has a `SessionRouter` that reaches
    /// them, because a session that is missing here may exist there.
    pub has_neighbours: bool,
    /// Whether other regions may follow the shards, which keep their latest changes for them.
    pub is_followed: bool,
    /// This node's number.
    pub node: NodeId,
    /// The disk's id, drawn at random when the data directory was created.
    pub disk: u128,
    /// Where this node is reached.
    pub addresses: Addresses,
    /// Whether the node takes part in founding the region, if that has not happened yet. Set only if the node's disk
    /// still has every vote that the node ever cast, or if it never voted.
    pub founder: bool,
    /// The members that found the region.
    pub founders: Vec<Member>,
    /// The key that signs the session ids minted by the region. Used only at the founding; drawn at random if `None`.
    pub mint_key: Option<MintKey>,
    /// How many shards there are, when the region is founded.
    pub shard_count: u32,
    /// How many of them share the slots at the founding.
    pub spread: u32,
    /// How many voters each group should have, when the region is founded.
    pub replicas: u32,
    /// Where the engine keeps the groups' state on disk, and how much of it may be in memory.
    pub storage: StorageOptions,
    /// The directory for snapshots that are being sent or received.
    pub snapshots: PathBuf,
    /// Timeouts and sizes of the Raft groups.
    pub group: GroupOptions,
    /// Limits of the shards' proposers.
    pub proposer: ProposerOptions,
}

/// Why a node cannot go on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Ended {
    /// It was removed from the region.
    #[error("this node was removed from the region; to rejoin, start it with an empty data directory and `--join`")]
    Removed,
    /// The region refuses it.
    #[error(transparent)]
    Refused(RegionRefusal),
    /// Its disk failed.
    #[error("the disk failed: {0}")]
    Disk(String),
}

/// A running node of a region. Cheap to clone.
#[derive(Clone)]
pub struct RegionNode(Arc<Parts>);

/// A reference that does not keep a node running, for its background tasks.
#[derive(Clone, Default)]
pub(crate) struct WeakNode(Weak<Parts>);

/// The components of a node.
pub struct Parts {
    pub(crate) host: Arc<Host>,
    /// The stages of the [request pipeline](crate::pipeline).
    pub(crate) admit: Admission,
    pub(crate) encode: Codec,
    pub(crate) migration: Arc<MigrationRouter>,
    pub(crate) route: Arc<ShardRouter>,
    pub(crate) propose: Arc<ShardLeader>,
    pub(crate) log: Log,
    pub(crate) storage: Storage,
    pub(crate) rpc_server: Arc<RpcServer>,
    pub(crate) membership: Membership,
    /// This node's access to the control group, if there are other regions.
    pub(crate) control_plane: OnceLock<Weak<dyn ControlPlane>>,
    pub(crate) notices: broadcast::Sender<Arc<Notice>>,
    pub(crate) subscribers: Arc<Subscribers>,
    pub(crate) stats: Stats,
    /// The last erasure of files.
    pub(crate) erased: Erased,
    pub(crate) stopping: AtomicBool,
    pub(crate) ended: watch::Sender<Option<Ended>>,
}

impl Deref for RegionNode {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.0
    }
}

impl WeakNode {
    pub fn upgrade(&self) -> Option<RegionNode> {
        self.0.upgrade().map(RegionNode)
    }
}

/// What a node keeps for its part in the region's membership.
pub(crate) struct Membership {
    /// How the clocks of this node and of the others differ.
    pub clocks: Arc<Clocks>,
    /// How busy this node is, and what it last advised about the number of nodes.
    pub load: Mutex<Load>,
    /// Groups in which this node is carrying out a membership change.
    pub changing: Mutex<BTreeSet<GroupName>>,
    /// The keys for minted ids that this node's configuration says now, if any.
    pub said_keys: Mutex<Option<SaidKeys>>,
    pub stop_intent: OwnStopIntent,
}

/// What a node counts for its status and metrics.
#[derive(Default)]
pub(crate) struct Stats {
    /// When this node started, on the boot clock.
    pub started: Duration,
    /// Counts what this node does.
    pub activity_counter: OnceLock<Weak<dyn ActivityCounter>>,
    /// How many local copies of other regions' sessions were found to differ from the original and were repaired.
    pub repaired: Arc<AtomicU64>,
    /// How often this node checked which tombstones every region has, by result.
    pub collections: Arc<CollectionCounts>,
}

/// What a node last measured and advised.
#[derive(Default)]
pub(crate) struct Load {
    /// The share of its processors that the node used in the last whole minute, in thousandths; `None` in its first.
    pub busy_permille: Option<u16>,
    /// What the node last advised as leader of the system group.
    pub advice: Option<Advice>,
}

/// How often this node has checked which tombstones every region has, since it started.
#[derive(Default)]
pub struct CollectionCounts {
    /// With a result.
    pub ended: AtomicU64,
    /// Without a result: a region did not answer, did not act for itself, or had not caught up.
    pub left: AtomicU64,
}

impl RegionNode {
    pub(crate) fn new(parts: impl FnOnce(WeakNode) -> Parts) -> Self {
        Self(Arc::new_cyclic(|node| parts(WeakNode(node.clone()))))
    }

    pub(crate) fn downgrade(&self) -> WeakNode {
        WeakNode(Arc::downgrade(&self.0))
    }

    /// Whether this node can answer clients: the region is founded, other regions (if any) can be reached, and the
    /// node has waited for its first lease, holds all of its shards, knows their leaders and is not stopping.
    pub fn is_ready(&self) -> bool {
        let region = self.host.region();
        let led = |shard: &ShardId| self.host.shards.get(*shard).is_some_and(|shard| shard.group.leader().is_some());
        // Who is ready is given shards to lead, and would refuse their requests without a lease.
        let may_answer = self.host.router().is_ok() && !self.host.leases.is_first_awaited();
        region.world != 0 && may_answer && !self.is_stopping() && self.placed_here(&region).iter().all(led)
    }

    /// The version in which the region writes, and this node speaks.
    pub fn written(&self) -> &WrittenFormat {
        self.host.written()
    }

    /// The log that all groups of this node share, for metrics.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Reads all stored data once, slowly, to find corruption.
    ///
    /// # Errors
    /// It cannot be read.
    pub async fn scrub(&self) -> std::io::Result<()> {
        let (env, storage, log) = (&self.host.env, &self.storage, &self.log);
        let (own_env, engine, log) = (env.clone(), storage.engine().clone(), log.clone());
        blocking(env, "scrub", async move { scrub(&own_env, &*engine, &log).await }).await
    }

    /// The sessions of one shard as this replica holds them, for audits.
    pub fn sessions(&self, shard: ShardId) -> Option<Arc<Sessions>> {
        self.host.shards.get(shard).map(|shard| shard.group.machine().clone())
    }

    /// What it takes to start the replica of a group on this node.
    pub(crate) fn parts(&self, group: GroupId) -> GroupParts {
        group_parts(&self.host.env, &self.log, &self.host.rpc, &self.storage, &self.host.options, group)
    }

    /// Looks up how often touches are logged: by the namespace's current policy, or else by the session's idle
    /// timeout.
    pub(crate) fn touch_intervals(&self) -> Intervals {
        let system = self.host.system.clone();
        Arc::new(move |namespace, idle_timeout_ms| {
            let region = system.machine().now();
            let policy = region.namespaces.get(&namespace).map(|namespace| namespace.policy.touch_interval_ms);
            touch_interval_ms(policy.flatten(), idle_timeout_ms)
        })
    }

    /// The shards of which this node should hold a replica, by the region's placement.
    pub(crate) fn placed_here(&self, region: &RegionState) -> BTreeSet<ShardId> {
        let placed = region.placement.iter().filter(|(_, voters)| voters.contains(&self.host.options.node));
        placed.filter_map(|(group, _)| shard_of(*group)).collect()
    }

    /// Whether this node is stopping: it hands over its leaderships and takes no new ones.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Reports that this node cannot go on. Only the first reason is kept.
    pub(crate) fn end(&self, reason: Ended) {
        tracing::error!(%reason, "fatal error; stopping this node");
        self.ended.send_if_modified(|ended| ended.is_none() && ended.replace(reason).is_none());
    }
}

pub(crate) fn group_parts(
    env: &Env,
    log: &Log,
    rpc: &Rpc,
    storage: &Storage,
    options: &NodeOptions,
    group: GroupId,
) -> GroupParts {
    // Other nodes act on the state of the other groups, so they should learn of a commit soon.
    let news_delay = if is_shard(group) { SHARD_COMMIT_NEWS_DELAY } else { options.group.commit_news_delay };
    GroupParts {
        node: options.node,
        group,
        log: log.clone(),
        rpc: rpc.clone(),
        env: env.clone(),
        engine: storage.engine().clone(),
        snapshots: options.snapshots.clone(),
        options: GroupOptions { commit_news_delay: news_delay, ..options.group.clone() },
    }
}
