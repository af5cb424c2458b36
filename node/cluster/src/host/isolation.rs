//! Detects that a shard's sessions may be changing without this node's replica learning of it.
//!
//! Knowing a leader proves nothing: with pre-votes, a partitioned replica goes on naming the last one.

use super::Host;
use sojourn_consensus::raft::Role;
use sojourn_core::{RegionId, ShardId};
use std::time::Duration;

/// Longer than an election.
const GROUP_SILENCE_MAX: Duration = Duration::from_secs(2);

/// Longer than the interval of discovery plus its relay around a partitioned link.
const REGION_SILENCE_MAX: Duration = Duration::from_secs(5);

impl Host {
    /// See [`Backend::is_isolated`](crate::backend::Backend::is_isolated).
    pub(crate) fn is_isolated(&self, shard: ShardId) -> bool {
        let Some(replica) = self.shards.get(shard) else { return true };
        let status = replica.group.figures();
        let silence = match status.role {
            Role::Leader => Duration::from_millis(status.quorum_silent_ms()),
            _ => replica.group.since_any_leader(),
        };
        silence > GROUP_SILENCE_MAX || !replica.group.machine().vouches(&self.leases) || self.has_silent_primary()
    }

    /// A region that has been failed over does not count, as its successors make the changes.
    fn has_silent_primary(&self) -> bool {
        let Some(client) = self.router.get().and_then(|router| router.regions.client()) else { return false };
        let (world, now) = (self.world(), self.env.clock.boot());
        let is_primary = |region: &RegionId| {
            world.as_ref().is_none_or(|world| world.regions.values().any(|home| home.holders().contains(region)))
        };
        let is_silent = |region| client.directory.heard(region).is_none_or(|at| at + REGION_SILENCE_MAX < now);
        client.directory.others().into_iter().filter(is_primary).any(is_silent)
    }
}
