//! What all components of a node share: its environment, its replicas, and its view of the region and the cluster.

use super::{
    NodeOptions,
    backend::Unavailable,
    remote::{RemoteRegions, SessionRouter},
    shards::Shards,
};
use sojourn_consensus::{
    peers::Rpc,
    raft::{Agreed, RunningGroup},
    shard::{Leases, WriteError},
};
use sojourn_core::{Key, RegionId, Stamp, control::ControlState, region::RegionState};
use sojourn_proto::wire::WrittenFormat;
use sojourn_storage::env::{Env, SlewedClock};
use std::sync::{Arc, OnceLock};

/// See the module's documentation.
pub(crate) struct Host {
    pub env: Env,
    pub clock: Arc<SlewedClock>,
    pub rpc: Rpc,
    pub options: NodeOptions,
    pub system: Arc<RunningGroup<Agreed<RegionState>>>,
    pub shards: Shards,
    /// The leases under which this node answers clients.
    pub leases: Arc<Leases>,
    /// Routes requests for sessions of other regions; unset if there are none, or while they cannot be reached yet.
    pub router: OnceLock<Arc<SessionRouter>>,
}

impl Host {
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
    pub fn router(&self) -> Result<Option<&Arc<SessionRouter>>, WriteError> {
        match self.router.get() {
            None if self.options.has_neighbours => Err(WriteError::NotLeader),
            router => Ok(router),
        }
    }

    /// The other regions, for requests that are meant for one of them.
    ///
    /// # Errors
    /// This node cannot reach any.
    pub fn remote(&self) -> Result<&dyn RemoteRegions, Unavailable> {
        Ok(&*self.router.get().ok_or(Unavailable::Loading)?.regions)
    }

    /// The primary of `home` for a key; `None` during a handover.
    pub fn primary_region(&self, home: RegionId, key: &Key) -> Option<RegionId> {
        self.router.get().map_or(Some(home), |router| router.acting(home, key))
    }
}
