//! Turns what nodes report into the input of [`sojourn_core::forecast`], for `doctor` and other readers of the API.

use super::{RegionStatus, Regions, Status, region_status::UNREACHABLE_AFTER_MS};
use sojourn_core::{
    NodeId, RegionId,
    control::{
        Cause, ControlState, FailoverMode, FailoverPolicy, Handover, Phase, Region, Successors, WayBack, Witness,
    },
    forecast::{Cluster, Group},
};
use std::collections::{BTreeMap, BTreeSet};

/// The API names a witness, but does not give its id.
const WITNESS: RegionId = RegionId(u16::MAX);

impl Regions {
    /// The id of a region or of the witness in [`Self::to_cluster`].
    pub fn id_of(&self, name: &str) -> Option<RegionId> {
        let region = self.regions.iter().find(|region| region.region == name).map(|region| RegionId(region.id));
        region.or(self.witness.as_ref().filter(|witness| witness.region == name).map(|_| WITNESS))
    }

    /// The cluster, without the regions' own Raft groups. Areas and preferred successors are left out too, so a forecast says
    /// whether sessions get a new primary, and only a [plan](super::FailOverPlan) says which.
    pub fn to_cluster(&self) -> Cluster {
        let is_automatic = self.failover == "automatic";
        let failover = FailoverPolicy {
            mode: if is_automatic { FailoverMode::Automatic } else { FailoverMode::Operator },
            mode_version: is_automatic.into(),
            lease_ms: self.lease_ms,
            // A region's own switch shows only in its condition.
            serves_in_isolation: self.keep_serving || self.regions.iter().any(|it| it.state() == "isolated"),
            ..FailoverPolicy::default()
        };
        let witnesses = self.witness.iter().map(|witness| Witness {
            id: WITNESS,
            name: witness.region.clone(),
            mark: 0,
            entrances: BTreeSet::new(),
            voter: Some(NodeId::default()),
            behind: witness.behind.iter().filter_map(|name| self.id_of(name)).collect(),
            behind_since: 0,
        });
        let metadata = ControlState {
            failover,
            regions: self.regions.iter().map(|it| (RegionId(it.id), self.to_region(it, &failover))).collect(),
            witnesses: witnesses.collect(),
            ..ControlState::default()
        };
        let mut cluster = Cluster { metadata, ..Cluster::default() };
        for voter in self.control.iter().flat_map(|control| &control.voters) {
            let Some(node) = self.id_of(&voter.region).map(|site| (site, NodeId(voter.node))) else { continue };
            cluster.voters.insert(node);
            cluster.down_nodes.extend(voter.silent.then_some(node));
        }
        let silent = self.regions.iter().filter(|region| region.silent_ms > Some(UNREACHABLE_AFTER_MS));
        cluster.down_sites.extend(silent.map(|region| RegionId(region.id)));
        cluster.infer_lost_quorums();
        cluster
    }

    /// The last node of a region without a quorum is still heard, but the region does not serve.
    pub fn has_lost_most_voters(&self, name: &str) -> bool {
        let voters = self.control.iter().flat_map(|control| &control.voters).filter(|voter| voter.region == name);
        let (all, silent) = (voters.clone().count(), voters.filter(|voter| voter.silent).count());
        all > 1 && 2 * silent > all
    }

    fn to_region(&self, status: &RegionStatus, failover: &FailoverPolicy) -> Region {
        let id = RegionId(status.id);
        let primaries = Vec::from_iter(status.acting.iter().filter_map(|acts| self.id_of(&acts.region)));
        let successors = Successors::even(&primaries).unwrap_or(Successors::one(id));
        let cause = match status.cause.as_deref() {
            Some("operator") => Cause::Operator { force: false },
            Some("operator_force") => Cause::Operator { force: true },
            Some("failback") => Cause::Failback,
            _ => Cause::Lost,
        };
        let handover = Handover {
            cause,
            since: 0,
            holders: BTreeSet::from_iter((cause != Cause::Failback).then_some(id)),
            released: BTreeSet::new(),
            given_up: BTreeSet::from_iter((cause == Cause::Operator { force: true }).then_some(id)),
            reports: BTreeMap::new(),
        };
        Region {
            id,
            name: status.region.clone(),
            adopted: status.leased.then_some(failover.mode_version),
            phase: match status.phase.as_str() {
                "serving" => Phase::Serving,
                "fenced" => Phase::Fenced(handover),
                "gathering" | "catching_up" => Phase::Gathering(handover),
                "returning" => Phase::Returning(successors),
                _ => Phase::Open(successors),
            },
            away: status.away,
            diverged: status.diverged,
            way_back: match status.way_back.as_str() {
                "never" => WayBack::Never { since: 0 },
                _ => WayBack::Merge,
            },
            ..Region::default()
        }
    }
}

impl Status {
    /// Appends this region's Raft groups to `cluster`, in their order, and adds its nodes that are down.
    pub fn add_to(&self, cluster: &mut Cluster, region: RegionId) {
        let ids = BTreeMap::from_iter(self.members.iter().map(|member| (&member.node, NodeId(member.id))));
        for group in &self.groups {
            let mut added = Group { region, is_shard: group.group != "system", ..Group::default() };
            for (position, voter) in (0..).zip(&group.replicas).filter(|(_, replica)| replica.votes) {
                // One that is no longer a member still counts for the size of the quorum.
                let known = ids.get(&voter.node).copied();
                let id = known.unwrap_or(NodeId(u64::MAX - position));
                added.voters.insert(id);
                added.lagging.extend(known.is_none().then_some(id));
            }
            cluster.groups.push(added);
        }
        let down = self.members.iter().filter(|member| member.state == "down");
        cluster.down_nodes.extend(down.map(|member| (region, NodeId(member.id))));
    }
}
