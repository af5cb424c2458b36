//! Answers "what happens if": who serves each home region's sessions after a loss or a change, what waits, and what can be lost.
//!
//! Plans, `doctor`, `ok-to-stop`, readiness and the dashboard all ask [`predict`]. It has no failover rules of its own: `replay`
//! runs the cluster's on a copy of the metadata. `cargo sim --forecasts` compares the answers with what then happens.
//!
//! It describes the state after all automatic failovers, and before any failback.

mod replay;
#[cfg(test)]
mod tests;

use crate::{
    control::{AUTOMATIC_REGIONS_MIN, Cause, ControlCommand, ControlState, FailoverMode, Region},
    ids::{NodeId, RegionId},
    lease::is_majority,
    policy::DEFAULT_NAMESPACE,
};
use std::collections::{BTreeMap, BTreeSet};

/// A node, by its region or witness and its id there.
pub type Node = (RegionId, NodeId);

/// What is known of a cluster. What is not listed as failed counts as healthy.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// The cluster metadata.
    pub metadata: ControlState,
    /// The voters of the control group. Without any, it has no quorum.
    pub voters: BTreeSet<Node>,
    /// The Raft groups of the regions, as far as they are known.
    pub groups: Vec<Group>,
    /// Nodes that are down.
    pub down_nodes: BTreeSet<Node>,
    /// Regions and witnesses that are down.
    pub down_sites: BTreeSet<RegionId>,
    /// Regions that cannot commit. Their remaining nodes still vote in the control group.
    pub without_quorum: BTreeSet<RegionId>,
    /// Those that run, but reach no other site.
    pub cut_off: BTreeSet<RegionId>,
}

/// A Raft group of one region.
#[derive(Clone, Debug, Default)]
pub struct Group {
    /// Its region.
    pub region: RegionId,
    /// Whether it holds sessions, unlike the system group.
    pub is_shard: bool,
    /// Its voters.
    pub voters: BTreeSet<NodeId>,
    /// Those of them that run, but are too far behind to help with a commit.
    pub lagging: BTreeSet<NodeId>,
}

/// A loss or a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Nothing more happens.
    Nothing,
    /// These nodes stop, such as those of a zone.
    NodesLost(BTreeSet<Node>),
    /// A region or the witness stops.
    SiteLost(RegionId),
    /// One loses its links to all others.
    SiteCutOff(RegionId),
    /// An operator fails a region over, and waits for it or its lease.
    Failover(RegionId),
    /// An operator gives a region up.
    ForcedFailover {
        /// The region.
        region: RegionId,
        /// The region in which the command runs.
        from: RegionId,
    },
}

/// The answer of [`predict`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    /// Whether the control group has a quorum.
    pub has_control_quorum: bool,
    /// The positions in [`Cluster::groups`] of those without a quorum.
    pub stopped_groups: BTreeSet<usize>,
    /// The sessions of each home region.
    pub homes: BTreeMap<RegionId, Home>,
}

/// What becomes of the sessions of one home region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Home {
    /// The region that serves them, or why they wait.
    pub primary: Result<RegionId, Outage>,
    /// Whether the home region serves them without a lease, perhaps beside another primary.
    pub is_served_in_isolation: bool,
    /// Whether the new primary may lack acknowledged saves.
    pub may_lose_saves: bool,
    /// Whether it may lack acknowledged logouts, even of namespaces with the default settings.
    pub may_undo_logouts: bool,
}

/// Why sessions wait until a site returns or an operator acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Outage {
    /// The primary is lost.
    #[error("automatic failover needs three regions or a witness")]
    TooFewSites,
    /// The primary is lost.
    #[error("failover is manual")]
    ManualFailover,
    /// The primary is lost.
    #[error("the remaining sites have no majority")]
    NoMajority,
    /// The primary is lost, and may still write.
    #[error("not all regions hold a lease yet")]
    NotLeased,
    /// The primary is lost, and the other region [may lack logouts](ControlState::is_behind).
    #[error("the other region has not caught up yet")]
    SuccessorBehind,
    /// The primary is lost, and data residency or reconciliation rules out all others.
    #[error("no other region may take over")]
    NoSuccessor,
    /// The primary is lost, and a failover needs a report from every shard of another region.
    #[error("the failover waits for a region in which a group has no quorum")]
    RegionDegraded,
    /// The primary runs.
    #[error("their primary gets no lease without a majority of the control group")]
    NoLease,
    /// The primary serves its other shards, so it is not failed over.
    #[error("some shards have no quorum")]
    ShardsStopped,
}

/// What happens if `event` hits `cluster`.
pub fn predict(cluster: &Cluster, event: &Event) -> Forecast {
    let mut after = cluster.clone();
    match event {
        Event::Nothing | Event::Failover(_) => {}
        Event::NodesLost(nodes) => after.down_nodes.extend(nodes),
        // Giving a region up does not stop it.
        Event::ForcedFailover { region, .. } if !cluster.is_live(*region) => {}
        Event::SiteLost(site) | Event::ForcedFailover { region: site, .. } => after.down_sites.extend([site]),
        Event::SiteCutOff(site) => after.cut_off.extend([site]),
    }
    let stopped_groups = (0..).zip(&after.groups).filter(|(_, group)| !after.has_quorum(group)).map(|(at, _)| at);
    let stopped_groups = stopped_groups.collect();
    let live = BTreeSet::from_iter(after.metadata.sites().filter(|site| after.is_live(*site)));
    let degraded = BTreeSet::from_iter(live.iter().copied().filter(|site| after.is_degraded(*site)));
    let mut has_control_quorum = after.has_control_quorum();
    match *event {
        Event::Failover(region) if has_control_quorum => replay::fence(&mut after.metadata, region),
        Event::ForcedFailover { region, from } => {
            has_control_quorum =
                replay::force(&mut after.metadata, region, (!has_control_quorum).then_some(from), &live);
        }
        Event::Nothing | Event::NodesLost(_) | Event::SiteLost(_) | Event::SiteCutOff(_) | Event::Failover(_) => {}
    }
    if has_control_quorum {
        replay::run(&mut after.metadata, &live, &degraded);
    }
    let outcome =
        Outcome { before: &cluster.metadata, was_cut_off: &cluster.cut_off, after: &after, live, has_control_quorum };
    let homes = after.metadata.regions.values().map(|home| (home.id, outcome.home(home))).collect();
    Forecast { has_control_quorum, stopped_groups, homes }
}

impl Forecast {
    /// The home regions whose sessions wait, and why.
    pub fn outages(&self) -> impl Iterator<Item = (RegionId, Outage)> {
        self.homes.iter().filter_map(|(id, home)| Some((*id, home.primary.err()?)))
    }
}

impl Cluster {
    /// A healthy cluster in which each site has one vote.
    pub fn of(metadata: ControlState) -> Self {
        let voters = metadata.sites().map(|site| (site, NodeId::default())).collect();
        Self { metadata, voters, ..Self::default() }
    }

    /// The same cluster once all regions have adopted this failover mode.
    #[must_use]
    pub fn with_failover(mut self, mode: FailoverMode) -> Self {
        let lease_ms = self.metadata.failover.lease_ms;
        self.metadata.apply(ControlCommand::SetFailover { mode, lease_ms });
        let regions = self.metadata.members().map(|region| region.id).collect();
        replay::adopt(&mut self.metadata, &regions);
        self
    }

    /// For those who do not know the regions' own groups: one that has lost most of its voters has no quorum. Its last node is still
    /// heard.
    pub fn infer_lost_quorums(&mut self) {
        let has_lost_most = |site: &RegionId| {
            let voters = Vec::from_iter(self.voters.iter().filter(|voter| voter.0 == *site));
            let down = voters.iter().filter(|voter| self.down_nodes.contains(voter)).count();
            voters.len() > 1 && 2 * down > voters.len()
        };
        let lost = Vec::from_iter(self.metadata.members().map(|region| region.id).filter(has_lost_most));
        self.without_quorum.extend(lost);
    }

    fn is_up(&self, node: Node) -> bool {
        !self.down_sites.contains(&node.0) && !self.down_nodes.contains(&node)
    }

    fn has_quorum(&self, Group { region, voters, lagging, .. }: &Group) -> bool {
        is_majority(&voters.difference(lagging).copied().filter(|node| self.is_up((*region, *node))).collect(), voters)
    }

    fn has_control_quorum(&self) -> bool {
        let reached = self.voters.iter().filter(|voter| self.is_up(**voter) && !self.cut_off.contains(&voter.0));
        is_majority(&reached.copied().collect(), &self.voters)
    }

    fn shards(&self, region: RegionId) -> impl Iterator<Item = &Group> {
        self.groups.iter().filter(move |group| group.region == region && group.is_shard)
    }

    /// One shard with a quorum keeps a region in service.
    fn is_running(&self, site: RegionId) -> bool {
        let has_shard = self.shards(site).next().is_none() || self.shards(site).any(|shard| self.has_quorum(shard));
        let mut voters = self.voters.iter().filter(|voter| voter.0 == site);
        let is_lost_witness = self.metadata.is_witness(site) && !voters.any(|voter| self.is_up(*voter));
        has_shard && !is_lost_witness && !self.down_sites.contains(&site) && !self.without_quorum.contains(&site)
    }

    fn is_degraded(&self, region: RegionId) -> bool {
        self.groups.iter().any(|group| group.region == region && !self.has_quorum(group))
    }

    fn is_live(&self, site: RegionId) -> bool {
        self.is_running(site) && !self.cut_off.contains(&site)
    }
}

/// The cluster after the replay.
struct Outcome<'a> {
    before: &'a ControlState,
    /// The sites that were cut off before the event, and so may have older metadata than `before`.
    was_cut_off: &'a BTreeSet<RegionId>,
    after: &'a Cluster,
    /// The sites that run and reach each other.
    live: BTreeSet<RegionId>,
    has_control_quorum: bool,
}

impl Outcome<'_> {
    fn home(&self, home: &Region) -> Home {
        let known = self.before.regions.get(&home.id).unwrap_or(home);
        let is_served_in_isolation = self.serves_in_isolation(home.id);
        let primary = match self.primary(home) {
            Err(_) if is_served_in_isolation => self.with_all_shards(home.id),
            primary => primary,
        };
        let former = known.handover().map_or_else(|| known.holders(), |handover| handover.holders.clone());
        let mut lost = former.iter().filter(|old| !self.live.contains(old) && primary.is_ok_and(|new| new != **old));
        // It has nothing of what its successors have done.
        let is_stale = primary == Ok(home.id) && self.has_missed_failover(known);
        let may_lose_saves = is_stale || lost.clone().next().is_some();
        let may_undo_logouts =
            is_stale || lost.any(|old| self.serves_in_isolation(*old) || !self.has_logouts_of(*old, home.id));
        Home { primary, is_served_in_isolation, may_lose_saves, may_undo_logouts }
    }

    fn primary(&self, home: &Region) -> Result<RegionId, Outage> {
        let serve = |holder: &RegionId| match () {
            () if !self.after.is_running(*holder) => Err(self.why_no_failover(*holder, None)),
            () if self.lacks_lease(*holder) && !self.serves_in_isolation(*holder) => Err(Outage::NoLease),
            () => self.with_all_shards(*holder),
        };
        let holders: Result<Vec<RegionId>, Outage> = home.holders().iter().map(serve).collect();
        holders?.first().copied().ok_or_else(|| {
            let former = home.handover().and_then(|handover| handover.holders.first().copied());
            self.why_no_failover(former.unwrap_or(home.id), home.handover().map(|handover| handover.cause))
        })
    }

    fn with_all_shards(&self, region: RegionId) -> Result<RegionId, Outage> {
        let is_whole = self.after.shards(region).all(|shard| self.after.has_quorum(shard));
        if is_whole { Ok(region) } else { Err(Outage::ShardsStopped) }
    }

    fn lacks_lease(&self, region: RegionId) -> bool {
        // A region that is cut off does not learn that a recreated control group no longer counts it as leased.
        match self.after.cut_off.contains(&region) {
            true => self.before.is_leased(region),
            false => self.after.metadata.is_leased(region) && !self.has_control_quorum,
        }
    }

    /// It then serves all sessions of which it is the primary, also those that it has taken over.
    fn serves_in_isolation(&self, region: RegionId) -> bool {
        let may_serve = |own: &Region| own.may_serve_in_isolation() || self.has_missed_failover(own);
        self.before.failover.serves_in_isolation
            && self.before.regions.get(&region).is_some_and(may_serve)
            && self.after.is_running(region)
            && self.lacks_lease(region)
    }

    /// A region goes by its own copy of the metadata, in which it is still primary if it was fenced while it was cut off.
    fn has_missed_failover(&self, region: &Region) -> bool {
        region.away && self.was_cut_off.contains(&region.id)
    }

    /// Whether some live region has confirmed each logout of a lost primary.
    fn has_logouts_of(&self, primary: RegionId, home: RegionId) -> bool {
        let state = self.before;
        let witnesses = state.logout_witnesses(primary, home, DEFAULT_NAMESPACE);
        let unable = witnesses.iter().filter(|region| !self.live.contains(region) || state.is_behind(**region));
        state.is_leased(primary) && unable.count() < state.logout_quorum(witnesses.len())
    }

    /// Only names the reason: the replay has decided. `cause` is that of a handover that cannot finish.
    fn why_no_failover(&self, lost: RegionId, cause: Option<Cause>) -> Outage {
        let state = &self.after.metadata;
        let (sites, is_automatic) = (state.sites().count(), state.failover.mode == FailoverMode::Automatic);
        match () {
            () if cause.is_some()
                && self.has_control_quorum
                && self.live.iter().any(|it| self.after.is_degraded(*it)) =>
            {
                Outage::RegionDegraded
            }
            () if cause == Some(Cause::Operator { force: true }) && self.has_control_quorum => Outage::NoSuccessor,
            () if sites < AUTOMATIC_REGIONS_MIN => Outage::TooFewSites,
            () if !is_automatic => Outage::ManualFailover,
            () if !self.has_control_quorum || 2 * self.live.len() <= sites => Outage::NoMajority,
            () if !state.is_leased(lost) => Outage::NotLeased,
            () if state.members().any(|other| other.id != lost && state.is_behind(other.id)) => Outage::SuccessorBehind,
            () if !state.is_automatic(lost) => Outage::NoMajority,
            () => Outage::NoSuccessor,
        }
    }
}
