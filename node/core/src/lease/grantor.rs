//! One node's part in granting region leases. It keeps nothing on disk, so a slow disk delays no lease.

use super::Grants;
use crate::{
    control::ControlState,
    ids::{NodeId, RegionId},
};
use std::collections::{BTreeMap, BTreeSet};

/// A node's request for its region's leases. It is also its heartbeat, so a node that needs no lease sends it too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseRequest {
    /// The sender, by its number between regions.
    pub node: NodeId,
    /// The version of the cluster metadata that determines the epochs, the lease length and the grantors.
    pub seen: u64,
    /// [`ControlState::leasable_homes`] in that version, or none.
    pub homes: BTreeSet<RegionId>,
    /// Whether the sender's shards commit, and the grantors answer it in time.
    pub is_healthy: bool,
}

/// A grantor's answer to a [`super::Poll`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrantReport {
    /// It may have granted any lease just before it started, this long ago.
    pub uptime_ms: u64,
    /// How long ago it last granted a lease, by home region and holder.
    pub quiet_ms: BTreeMap<(RegionId, RegionId), u64>,
}

/// What a node has promised since its process started.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Grantor {
    grants: Grants,
    /// No lease is granted on the basis of older cluster metadata.
    version_min: u64,
    is_synced: bool,
}

impl Grantor {
    /// A grantor that starts at `now_ms`. It has forgotten the polls that it answered, and grants nothing until [`Self::sync`].
    pub fn new(now_ms: u64) -> Self {
        Self { grants: Grants::new(now_ms), version_min: 0, is_synced: false }
    }

    /// Takes a version that a quorum has confirmed as current since the start. No earlier poll had a higher one.
    pub fn sync(&mut self, version: u64) {
        (self.version_min, self.is_synced) = (self.version_min.max(version), true);
    }

    /// Whether [`Self::sync`] was called.
    pub fn is_synced(&self) -> bool {
        self.is_synced
    }

    /// Grants all leases of a request, or none. The later of the request's metadata and `known` decides, so a grantor
    /// that lags stops nobody.
    pub fn grant(&mut self, known: &ControlState, holder: RegionId, request: &LeaseRequest, now_ms: u64) -> bool {
        let is_current = request.seen >= known.version
            || request.seen >= known.last_change_of_hands.max(known.grantors.since)
                && request.homes.is_subset(&known.leasable_homes(holder));
        let is_granted = self.is_synced && is_current && request.seen.max(known.version) >= self.version_min;
        if is_granted {
            request.homes.iter().for_each(|home| self.grants.note(*home, holder, now_ms));
        }
        is_granted
    }

    /// Reports the leases so far, and from now on refuses those that the committed `version` rules out.
    pub fn report(&mut self, version: u64, now_ms: u64) -> GrantReport {
        self.version_min = self.version_min.max(version);
        let quiet_ms = self.grants.latest_ms.iter().map(|(lease, at_ms)| (*lease, now_ms.saturating_sub(*at_ms)));
        GrantReport { uptime_ms: now_ms.saturating_sub(self.grants.since_ms), quiet_ms: quiet_ms.collect() }
    }

    /// What this grantor alone has granted.
    pub fn grants(&self) -> &Grants {
        &self.grants
    }
}
