//! What the regions of a world have agreed on, in JSON.

use super::{areas::staying, region_drain::Draining, region_status::RegionStatus};
use serde::{Deserialize, Serialize};
use sojourn_cluster::{
    control::{Figures, View},
    pipeline::shard_report::SessionsByHome,
};
use sojourn_consensus::peers::RemoteRoster;
use sojourn_core::{
    NodeId, RegionId, Stamp,
    control::{ControlState, FailoverMode, TOMBSTONES_MAX_DEFAULT},
};
use std::collections::BTreeMap;

/// The cluster as the answering node knows it. The state can be stale while the control group has no leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Regions {
    /// Region of the answering node.
    pub here: String,
    /// Version of the cluster metadata; 0 before the first change and in a single-region cluster.
    pub version: u64,
    /// Who starts a failover: the control group or an operator.
    #[cfg_attr(test, schemars(with = "crate::openapi::RegionsFailover"))]
    pub failover: String,
    /// Whether an automatic failover is undone automatically.
    #[serde(default)]
    pub automatic_failback: bool,
    /// Whether the cluster's policy lets a region without a lease keep serving.
    #[serde(default)]
    pub keep_serving: bool,
    /// The last 64 failovers, newest first.
    #[serde(default)]
    pub history: Vec<super::Incident>,
    /// Lease duration.
    pub lease_ms: u64,
    /// How many tombstones a region keeps for an unreachable region.
    #[serde(default)]
    pub tombstones_max: u64,
    /// Null if the leader of the control group does not respond.
    pub control: Option<ControlGroup>,
    /// Why this region cannot join the cluster.
    pub problem: Option<String>,
    /// Namespaces whose settings here contradict the cluster's, each with a fix.
    #[serde(default)]
    pub contradictions: Vec<String>,
    /// Entries in the conflict log; null if a shard did not respond within 1 s.
    pub conflicts: Option<u64>,
    /// Namespaces with data residency.
    #[serde(default)]
    pub staying: Vec<String>,
    /// Regions that were added, but have not connected yet.
    #[serde(default)]
    pub admitted: Vec<super::AddRegion>,
    /// The third site of two regions, which only votes.
    #[serde(default)]
    pub witness: Option<WitnessStatus>,
    /// All regions, ordered by id.
    pub regions: Vec<RegionStatus>,
}

/// A witness. The voters of the control group show whether it is reachable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WitnessStatus {
    /// Its name.
    pub region: String,
    /// Regions that may lack logouts, and so would not take over automatically.
    pub behind: Vec<String>,
}

/// The cross-region Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ControlGroup {
    /// Its leader.
    pub leader: Voter,
    /// Current Raft term.
    pub term: u64,
    /// One voter per region.
    pub voters: Vec<Voter>,
}

/// A voter of the control group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Voter {
    /// Region name.
    pub region: String,
    /// Node id in that region.
    pub node: u64,
    /// Node name, if known.
    #[serde(default)]
    pub name: Option<String>,
    /// Whether the leader cannot reach it.
    #[serde(default)]
    pub silent: bool,
}

impl Voter {
    /// The node's name, or else its region and number.
    pub fn label(&self) -> String {
        self.name.clone().unwrap_or_else(|| format!("{}/{}", self.region, self.node))
    }
}

/// The name of a failover mode: `automatic` or `operator`.
fn mode_name(mode: FailoverMode) -> &'static str {
    match mode {
        FailoverMode::Automatic => "automatic",
        FailoverMode::Operator => "operator",
    }
}

pub(super) fn name_of(state: &ControlState, region: RegionId) -> String {
    state.name_of(region).map_or_else(|| region.0.to_string(), String::clone)
}

impl Regions {
    /// The answer of a node of region `here`. Without a `view`, the region is the only one of its world.
    pub fn new(here: &str, id: RegionId, view: Option<&View>) -> Self {
        let nothing = ControlState::default();
        let state = view.and_then(|view| view.state.as_deref()).unwrap_or(&nothing);
        let figures = view.and_then(|view| view.figures.as_ref());
        let regions = state.regions.values().map(|region| RegionStatus::new(state, region, id, figures));
        let alone = view.is_none().then(|| RegionStatus::alone(here, id));
        Self {
            here: here.to_owned(),
            version: state.version,
            failover: mode_name(state.failover.mode).to_owned(),
            automatic_failback: state.failover.automatic_failback,
            keep_serving: state.failover.serves_in_isolation,
            history: state.incidents.iter().rev().map(|incident| super::Incident::new(state, incident)).collect(),
            lease_ms: state.failover.lease_ms,
            tombstones_max: state.failover.tombstones_max.unwrap_or(TOMBSTONES_MAX_DEFAULT),
            control: figures.map(|figures| ControlGroup::new(state, figures)),
            problem: view.and_then(|view| view.complaint.clone()),
            contradictions: Vec::new(),
            conflicts: None,
            staying: staying(state),
            admitted: Vec::from_iter(state.admitted.iter().map(|(id, admitted)| super::AddRegion {
                region: admitted.name.clone(),
                number: id.0,
                nodes: admitted.entrances.iter().cloned().collect(),
                witness: admitted.is_witness,
            })),
            witness: state.witness().map(|witness| WitnessStatus {
                region: witness.name.clone(),
                behind: state.members().filter(|it| state.is_behind(it.id)).map(|it| it.name.clone()).collect(),
            }),
            regions: alone.into_iter().chain(regions).collect(),
        }
    }

    /// How many regions and witnesses take part in decisions.
    pub fn sites(&self) -> usize {
        self.regions.iter().filter(|region| region.phase != "forgotten").count() + usize::from(self.witness.is_some())
    }

    /// Fills in which of the regions that are away were away for too long to return with their data at `now`.
    #[must_use]
    pub fn at(mut self, view: Option<&View>, now: Stamp) -> Self {
        let Some(state) = view.and_then(|view| view.state.as_deref()) else { return self };
        let foreign_ms = state.namespaces.values().map(|known| known.policy.foreign_absolute_ms);
        let foreign_ms_min = foreign_ms.min().unwrap_or(u64::MAX);
        for region in &mut self.regions {
            let known = state.regions.get(&RegionId(region.id)).filter(|known| known.diverged);
            region.outlasted = known.is_some_and(|known| known.is_outlasted(now, foreign_ms_min));
        }
        self
    }

    /// Fills in how many sessions have each region as their home region, and where those of drained regions go.
    #[must_use]
    pub fn with_homes(mut self, view: Option<&View>, homes: Option<&SessionsByHome>) -> Self {
        let (Some(homes), none) = (homes, BTreeMap::new()) else { return self };
        for region in &mut self.regions {
            let sessions = homes.get(&RegionId(region.id)).unwrap_or(&none);
            region.homes = Some(sessions.values().sum());
            let drained = view.and_then(|view| Some((view.state.as_deref()?, view.here))).filter(|_| region.draining);
            region.drain = drained.map(|(state, here)| Draining::of(state, RegionId(region.id), here, sessions));
        }
        self
    }
}

impl ControlGroup {
    fn new(state: &ControlState, figures: &Figures) -> Self {
        let voter = |number: &NodeId| Voter {
            region: RemoteRoster::region_of(*number).map_or_else(String::new, |region| name_of(state, region)),
            node: RemoteRoster::node_of(*number).0,
            name: None,
            silent: figures.silent_voters.contains(number),
        };
        let voters = figures.voters.iter().map(voter).collect();
        Self { leader: voter(&figures.leader), term: figures.term, voters }
    }
}
