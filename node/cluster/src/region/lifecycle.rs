//! Starts a node of a region, waits until it is ready, hands its leaderships over and stops it. Also starts the
//! node's background tasks.

use super::{
    RegionNode,
    expiry::run_expiry,
    host::Host,
    membership::{
        clocks::{Clocks, run_clocks},
        founding::run_founding,
        load::run_load,
        members::run_members,
        replicas::run_replicas,
    },
    node::{Ended, Membership, NodeOptions, Parts, SYSTEM_GROUP, Stats, WeakNode, group_parts, is_shard},
    relocation::{rename::run_moves, slots::run_slots},
    rpc_server::RpcServer,
    shards::Shards,
};
use crate::pipeline::{
    admit::Admission,
    encode::Codec,
    migration::MigrationRouter,
    propose::ShardLeader,
    route::{ShardRouter, request_ids::RequestIds, run_leaders},
};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use sojourn_consensus::{
    peers::Rpc,
    raft::{Agreed, Machine, RaftServer, RunningGroup},
    shard::Leases,
};
use sojourn_core::{ShardId, placement::GroupName};
use sojourn_storage::{
    engine::Storage,
    env::{Env, SlewedClock, spawn},
    log::Log,
};
use std::{
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::sync::{broadcast, watch};

/// How many notices a slow subscriber may lag behind before it misses some.
const NOTICES_BEHIND_MAX: usize = 16_384;

/// How often a node checks whether the log lacks disk space.
const RETRY_SPACE_EVERY: Duration = Duration::from_millis(500);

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
        let rpc_server =
            Arc::new(RpcServer { inbox: RaftServer::default(), clocks: clocks.clone(), node: Mutex::default() });
        rpc.serve(rpc_server.clone());
        let (notices, _) = broadcast::channel(NOTICES_BEHIND_MAX);
        let parts = group_parts(&env, &log, &rpc, &storage, &options, SYSTEM_GROUP);
        let agreed = Arc::new(Agreed::in_format(options.proposer.written.clone()));
        let system = if options.founder {
            let voters = sojourn_core::placement::system_founders(options.founders.iter().map(|member| member.id));
            RunningGroup::bootstrap(parts, agreed, &rpc_server.inbox, voters).await?
        } else {
            RunningGroup::start(parts, agreed, &rpc_server.inbox).await?
        };
        // Only once this node has compared its clock: see `RegionNode::let_lead`, which the shards ask, too.
        system.let_lead(false);
        let request_ids = Arc::new(RequestIds::new(env.random.next_u64()));
        let stats = Stats { started: env.clock.boot(), ..Stats::default() };
        let (shards, leases) = (Shards::default(), Arc::new(Leases::new(env.clock.clone())));
        let host = Arc::new(Host { env, clock, rpc, options, system, shards, leases, router: OnceLock::new() });
        let (load, changing, said_keys, stop_intent) = Default::default();
        let node = Self::new(|node| {
            let propose = Arc::new(ShardLeader::new(host.clone(), request_ids.clone()));
            let route = Arc::new(ShardRouter::new(host.clone(), propose.clone(), request_ids, node));
            Parts {
                admit: Admission::default(),
                encode: Codec::default(),
                migration: Arc::new(MigrationRouter::new(host.clone(), route.clone())),
                route,
                propose,
                host,
                log,
                storage,
                rpc_server,
                membership: Membership { clocks, load, changing, said_keys, stop_intent },
                control_plane: OnceLock::new(),
                notices,
                subscribers: Arc::default(),
                stats,
                erased: Default::default(),
                stopping: AtomicBool::new(false),
                ended: watch::Sender::new(None),
            }
        });
        // Begins before the shards start, which may take long: the first ones need leaders already.
        drop(spawn(run_clocks(node.downgrade())));
        // Every shard on the disk was placed on this node once; `run_replicas` finds out later whether it still is.
        // They start in parallel: each loads its state from the engine and applies the rest of its log.
        let starting = node.log.groups().into_iter().filter(|group| is_shard(*group)).map(|group| {
            let node = node.clone();
            spawn(async move { node.start_shard(ShardId(group - 1), None).await })
        });
        for started in starting.collect::<Vec<_>>() {
            started.await.map_err(io::Error::other)??;
        }
        *node.rpc_server.node.lock() = node.downgrade();
        if node.host.options.founder {
            drop(spawn(run_founding(node.downgrade())));
        }
        drop(spawn(run_replicas(node.downgrade())));
        drop(spawn(run_members(node.downgrade())));
        drop(spawn(run_expiry(node.downgrade())));
        drop(spawn(run_moves(node.downgrade())));
        drop(spawn(run_slots(node.downgrade())));
        drop(spawn(run_space(node.downgrade())));
        drop(spawn(run_load(node.downgrade())));
        drop(spawn(run_leaders(node.downgrade())));
        Ok(node)
    }

    /// Completes once this node can answer.
    pub async fn until_ready(&self) {
        self.founded().await;
        let region = self.host.region();
        self.host.shards.until_held(&self.placed_here(&region)).await;
        for (_, shard) in self.host.shards.all() {
            // A wait without a timeout fails only when the group stops.
            let wait = shard.group.raft().wait(None);
            let _stopped = wait.metrics(|metrics| metrics.current_leader.is_some(), "a leader").await;
        }
    }

    /// Completes with the world's number once this node knows that the region is founded.
    pub async fn founded(&self) -> u128 {
        self.host.system.machine().watch().wait_for(|region| region.world != 0).await.world
    }

    /// Completes when this node cannot go on, with the reason.
    pub async fn ended(&self) -> Ended {
        let mut ended = self.ended.subscribe();
        // Never fails, because the sender lives as long as this node.
        ended.wait_for(Option::is_some).await.ok().and_then(|ended| ended.clone()).unwrap_or(Ended::Removed)
    }

    /// Hands every leadership to another node that can take it. This node goes on answering, by forwarding.
    pub async fn hand_over(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        for (shard, held) in self.host.shards.all() {
            // If this fails, the next leader adds a grace period to deadlines, because it lacks touches that were not
            // logged.
            let _unlogged = held.proposer.log_touches().await;
            hand_over(GroupName::Shard(shard), &held.group, &self.membership.clocks).await;
        }
        hand_over(GroupName::System, &self.host.system, &self.membership.clocks).await;
    }

    /// Hands leaderships to other nodes, then stops the groups and the log.
    pub async fn shut_down(&self) {
        self.hand_over().await;
        for (shard, held) in self.host.shards.all() {
            if let Err(error) = held.group.shut_down().await {
                tracing::warn!(%error, shard = shard.0, "a shard did not stop cleanly");
            }
            self.rpc_server.inbox.remove(shard.0 + 1);
        }
        if let Err(error) = self.host.system.shut_down().await {
            tracing::warn!(%error, "the system group did not stop cleanly");
        }
        self.rpc_server.inbox.remove(SYSTEM_GROUP);
        self.storage.close().await;
        self.log.close().await;
    }
}

/// If this node leads the group, transfers the leadership to the voter that lacks the fewest entries, or else to the
/// next one.
async fn hand_over<M: Machine>(name: GroupName, group: &RunningGroup<M>, clocks: &Clocks) {
    let heirs = group.figures().transfer_candidates();
    for heir in heirs.into_iter().filter(|heir| clocks.apart_ms(*heir).is_none()) {
        match group.transfer_to(heir).await {
            Ok(()) => return tracing::info!(group = %name, to = heir.0, "transferred leadership"),
            Err(error) => tracing::warn!(group = %name, to = heir.0, %error, "leadership transfer failed"),
        }
    }
}

/// Makes the log try again to reserve space while its last attempt found none, so that a full disk needs no restart.
async fn run_space(node: WeakNode) {
    loop {
        tokio::time::sleep(RETRY_SPACE_EVERY).await;
        let Some(node) = node.upgrade() else { return };
        if node.log.is_out_of_space() {
            // Once the groups have saved their state to the engine, the log can delete the entries before it.
            node.host.system.save_soon();
            node.host.shards.all().iter().for_each(|(_, shard)| shard.group.save_soon());
            node.log.retry_space();
        }
    }
}
