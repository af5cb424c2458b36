//! What all components of a node share: its environment, its replicas, and its view of the region and the cluster.

pub(crate) mod clocks;
mod erasure;
pub mod led_shards;
pub(crate) mod options;
pub mod storage;

pub use options::NodeOptions;

use crate::{
    backend::{
        RETRY_AFTER_MS, Unavailable,
        admit::memory_full::{MemoryFull, MemoryPressure},
        pauses::Pauses,
    },
    controller::ControllerGroup,
    health::OwnHealth,
    routing::{RemoteRegions, SessionRouter, waits::WaitReason},
    rpc::{Peers, region_client::RegionClient},
    shards::Shards,
};
use clocks::Clocks;
use options::shard_of;
use sojourn_consensus::{
    raft::{Agreed, RunningGroup},
    shard::{Leases, Sessions, WriteError},
};
use sojourn_core::{
    Key, NodeId, RegionId, ShardId, Stamp,
    control::ControlState,
    lease::Connectivity,
    region::{RegionRefusal, RegionState},
};
use sojourn_proto::wire::WrittenFormat;
use sojourn_storage::env::{Env, SlewedClock};
use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};
use tokio::sync::watch;

/// See the module's documentation.
pub struct Host {
    /// Whether this node reaches a quorum, and can commit.
    pub health: OwnHealth,
    /// What the nodes of the region have reported about their memory.
    pub(crate) memory_full: MemoryFull,
    pub(crate) pauses: Arc<Pauses>,
    pub(crate) env: Env,
    pub(crate) clock: Arc<SlewedClock>,
    /// How the clocks of this node and of the others differ.
    pub(crate) clocks: Arc<Clocks>,
    /// The other nodes of this region.
    pub(crate) peers: Peers,
    /// The controllers that stop when this node begins to hand over its leaderships.
    pub until_handover: ControllerGroup,
    pub(crate) ended: watch::Sender<Option<Ended>>,
    pub(crate) options: NodeOptions,
    pub(crate) system: Arc<RunningGroup<Agreed<RegionState>>>,
    pub(crate) shards: Shards,
    /// The leases under which this node answers clients.
    pub(crate) leases: Arc<Leases>,
    /// Routes requests for sessions of other regions; unset if there are none, or while they cannot be reached yet.
    pub(crate) router: OnceLock<Arc<SessionRouter>>,
    /// Whether this region has started again with empty data directories. Set by the control group, which can tell.
    pub(crate) has_lost_data: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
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

impl Host {
    /// The clock, disk, randomness and task spawner that this node uses.
    pub fn env(&self) -> &Env {
        &self.env
    }

    /// The error for all clients' requests in a region that has lost its data. It has none of the namespaces' settings, which protect
    /// logouts, and no other region would get what it stores.
    pub(crate) fn refusal_without_data(&self) -> Option<Unavailable> {
        let is_outside = self.router.get()?.world.borrow().is_none();
        (is_outside && self.has_lost_data.get()?()).then(|| Unavailable::NotActing {
            region: self.options.region.0,
            name: self.options.region_name.clone(),
            retry_after_ms: RETRY_AFTER_MS,
        })
    }

    /// The region's number and name, and this node's number in it.
    pub fn identity(&self) -> (RegionId, String, NodeId) {
        let NodeOptions { region, region_name, node, .. } = &self.options;
        (*region, region_name.clone(), *node)
    }

    /// The region's number.
    pub fn here(&self) -> RegionId {
        self.options.region
    }

    /// The leases under which this node answers clients.
    pub fn leases(&self) -> &Arc<Leases> {
        &self.leases
    }

    /// Whether this node can answer clients: the region is founded, other regions (if any) can be reached, and the
    /// node has waited for its first lease, holds all of its shards, knows their leaders and is not stopping.
    pub fn is_ready(&self) -> bool {
        let region = self.region();
        // Clients do not need a shard that was just added.
        let led = |shard: &ShardId| {
            region.forming.contains(shard)
                || self.shards.get(*shard).is_some_and(|shard| shard.group.leader().is_some())
        };
        // Who is ready is given shards to lead, and would refuse their requests without a lease.
        let may_answer = self.router().is_ok() && !self.leases.is_first_awaited();
        region.world != 0 && may_answer && !self.is_stopping() && self.placed_here(&region).iter().all(led)
    }

    /// Whether this node reaches enough regions to hold a lease.
    pub fn connectivity(&self) -> Connectivity {
        self.router.get().map_or(Connectivity::Connected, |router| router.connectivity())
    }

    /// Records that it does.
    pub(crate) fn note_connected(&self, world: &ControlState) {
        if let Some(router) = self.router.get() {
            router.contact.lock().note(world.failover.lease_ms, self.leases.now_ms());
        }
    }

    /// Whether this node has given up its lease because no shard has a quorum.
    pub fn is_quorum_lost(&self) -> bool {
        self.health.is_quorum_lost() && self.world().is_some_and(|world| world.is_leased(self.here()))
    }

    /// Whether any node of the region is that short of memory.
    pub(crate) fn has_memory_pressure(&self, level: MemoryPressure) -> bool {
        self.memory_full.holds(level, || self.env.clock.boot())
    }

    pub(crate) fn report_memory_pressure(&self, level: MemoryPressure) {
        self.memory_full.report(level, self.env.clock.boot());
    }

    /// Completes once this node can answer.
    pub async fn until_ready(&self) {
        self.founded().await;
        let region = self.region();
        self.shards.until_held(&self.placed_here(&region)).await;
        for (_, shard) in self.shards.all().into_iter().filter(|(id, _)| !region.forming.contains(id)) {
            // A wait without a timeout fails only when the group stops.
            let wait = shard.group.raft().wait(None);
            let _stopped = wait.metrics(|metrics| metrics.current_leader.is_some(), "a leader").await;
        }
    }

    /// The sessions of one shard as this replica holds them, for audits.
    pub fn sessions(&self, shard: ShardId) -> Option<Arc<Sessions>> {
        self.shards.get(shard).map(|shard| shard.group.machine().clone())
    }

    /// The shards of which this node should hold a replica, by the region's placement.
    pub(crate) fn placed_here(&self, region: &RegionState) -> BTreeSet<ShardId> {
        let placed = region.placement.iter().filter(|(_, voters)| voters.contains(&self.options.node));
        placed.filter_map(|(group, _)| shard_of(*group)).collect()
    }

    /// Reports that this node cannot go on. Only the first reason is kept.
    pub(crate) fn end(&self, reason: Ended) {
        tracing::error!(%reason, "fatal error; stopping this node");
        self.ended.send_if_modified(|ended| ended.is_none() && ended.replace(reason).is_none());
    }

    /// Completes with the world's number once this node knows that the region is founded.
    pub async fn founded(&self) -> u128 {
        self.system.machine().watch().wait_for(|region| region.world != 0).await.world
    }

    /// Whether this node leads the system group, and so coordinates what its region does about other regions.
    pub fn is_coordinator(&self) -> bool {
        self.system.leading_term().is_some()
    }

    /// Whether every region acts for itself, as far as this node knows, and has settled what was written while others
    /// acted for it. Until then slots have to stay where they are, because sessions are being looked for in all
    /// shards.
    pub(crate) fn is_world_settled(&self) -> bool {
        self.world().is_none_or(|world| world.may_move_slots())
    }

    /// Whether this node is stopping: it hands over its leaderships and takes no new ones.
    pub fn is_stopping(&self) -> bool {
        self.until_handover.is_stopped()
    }

    /// Completes when the region's metadata changes next.
    pub(crate) async fn region_changed(&self) {
        self.system.machine().watch().changed().await;
    }

    /// The version in which the region writes.
    pub fn written(&self) -> &WrittenFormat {
        &self.options.proposer.written
    }

    /// The current time, as this node would stamp a log entry.
    pub fn now_ms(&self) -> Stamp {
        self.clock.read_ms(&*self.env.clock)
    }

    /// The region's agreed state as this node has applied it, which may be from before the founding.
    pub fn region(&self) -> Arc<RegionState> {
        self.system.machine().now()
    }

    /// The control group's state, if this node knows one.
    pub fn world(&self) -> Option<Arc<ControlState>> {
        self.router.get()?.world.borrow().clone()
    }

    /// The region's agreed state, which says which shard serves which slot. `None` until this node has applied the
    /// founding of the region: by an older slot table it would send writes to shards where nobody looks for them
    /// later. Also `None` while the node cannot reach the other regions, if there are any.
    pub fn agreed(&self) -> Option<Arc<RegionState>> {
        Some(self.region()).filter(|region| region.world != 0 && self.router().is_ok())
    }

    /// The router for sessions of other regions; `None` if there are no other regions.
    ///
    /// # Errors
    /// There are other regions, and this node cannot reach them yet.
    pub(crate) fn router(&self) -> Result<Option<&Arc<SessionRouter>>, WriteError> {
        match self.router.get() {
            None if self.options.has_neighbours => Err(WriteError::NotLeader),
            router => Ok(router),
        }
    }

    /// The other regions, for requests that are meant for one of them.
    ///
    /// # Errors
    /// This node cannot reach any.
    pub(crate) fn remote(&self) -> Result<&dyn RemoteRegions, Unavailable> {
        Ok(&*self.router.get().ok_or(Unavailable::Loading)?.regions)
    }

    /// The client for typed calls to other regions.
    pub(crate) fn region_client(&self) -> Result<&RegionClient, Unavailable> {
        self.remote()?.client().ok_or(Unavailable::Loading)
    }

    /// The other regions, once this node is connected to them.
    pub(crate) fn other_regions(&self) -> Vec<RegionId> {
        self.remote().map(RemoteRegions::regions).unwrap_or_default()
    }

    /// How often this node has waited for another region since it started.
    pub fn region_waits(&self) -> impl Iterator<Item = (WaitReason, u64)> {
        WaitReason::ALL
            .map(|reason| (reason, self.router.get().map_or(0, |router| router.waits.get(reason))))
            .into_iter()
    }

    /// The primary of `home` for a key; `None` during a handover.
    pub fn primary_region(&self, home: RegionId, key: &Key) -> Option<RegionId> {
        self.router.get().map_or(Some(home), |router| router.acting(home, key))
    }
}
