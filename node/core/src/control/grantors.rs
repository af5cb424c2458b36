//! The nodes that grant region leases. They follow the control group's voters.
//!
//! A change of the grantors or of the lease length takes three entries. Holders go by the new terms from the first one on,
//! so only a failover waits for the change.
//!
//! 1. `SetGrantors` or `SetFailover` states the new terms.
//! 2. `SealGrantors`: a majority of the former grantors knows of them, so nobody gets a lease under the old terms.
//! 3. `ExpireLeases`: the longest lease has passed since then.
//!
//! The first grantors replace the leader, which stops granting when it applies step 1. That needs no step 2.

use super::{ControlRefusal, ControlState, Phase, Region};
use crate::{
    ids::{NodeId, RegionId},
    lease::assumed_ms,
};
use std::collections::BTreeSet;

/// See the module's documentation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grantors {
    /// By their numbers between regions. Empty while the leader grants leases.
    pub nodes: BTreeSet<NodeId>,
    /// The version in which the terms last changed.
    pub since: u64,
    /// The former sets of grantors that may not know of that.
    pub unsealed: Vec<BTreeSet<NodeId>>,
    /// Whether leases under earlier terms may still be valid.
    pub has_older_leases: bool,
}

impl ControlState {
    /// Whether grantors have replaced the leader. That happens only in format 13 and later.
    pub fn has_grantors(&self) -> bool {
        !self.grantors.nodes.is_empty()
    }

    /// The home regions for which `holder` may get a lease. A named successor gets it while it catches up, which saves a
    /// round trip: its shards use it only once they have logged that they are primary.
    pub fn leasable_homes(&self, holder: RegionId) -> BTreeSet<RegionId> {
        if self.is_awaited(holder) {
            return BTreeSet::new();
        }
        let is_leasable = |home: &&Region| {
            home.holders().contains(&holder)
                || matches!(&home.phase, Phase::CatchingUp { successors, .. } if successors.regions().contains(&holder))
        };
        self.regions.values().filter(is_leasable).map(|home| home.id).collect()
    }

    /// How long after its request any lease has certainly ended.
    pub fn longest_lease_ms(&self) -> u64 {
        assumed_ms(self.regions.values().map(|home| home.lease_ms_max).max().unwrap_or_default())
    }

    pub(super) fn set_grantors(&mut self, nodes: BTreeSet<NodeId>) -> Result<(), ControlRefusal> {
        if nodes.is_empty() || nodes == self.grantors.nodes {
            return Err(ControlRefusal::Changed { now: self.version });
        }
        self.change_lease_terms();
        self.grantors.nodes = nodes;
        Ok(())
    }

    pub(super) fn change_lease_terms(&mut self) {
        if self.has_grantors() && !self.grantors.unsealed.contains(&self.grantors.nodes) {
            self.grantors.unsealed.push(self.grantors.nodes.clone());
        }
        (self.grantors.since, self.grantors.has_older_leases) = (self.version + 1, true);
    }

    pub(super) fn seal_grantors(&mut self, since: u64) -> Result<(), ControlRefusal> {
        if since != self.grantors.since || self.grantors.unsealed.is_empty() {
            return Err(ControlRefusal::Changed { now: self.version });
        }
        self.grantors.unsealed.clear();
        Ok(())
    }

    pub(super) fn expire_leases(&mut self, since: u64, waited_ms: u64) -> Result<(), ControlRefusal> {
        let is_sealed = since == self.grantors.since && self.grantors.unsealed.is_empty();
        if !is_sealed || !self.grantors.has_older_leases || waited_ms < self.longest_lease_ms() {
            return Err(ControlRefusal::Changed { now: self.version });
        }
        self.grantors.has_older_leases = false;
        let lease_ms = self.failover.granted_ms();
        self.regions.values_mut().for_each(|home| home.lease_ms_max = lease_ms);
        Ok(())
    }
}
