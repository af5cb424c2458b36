//! What each region keeps of a namespace, for an auditor.

use super::{Stage, control::name_of};
use serde::{Deserialize, Serialize};
use sojourn_cluster::{control::View, pipeline::shard_report::SessionsByHome};
use sojourn_core::{
    control::{ControlState, Region},
    policy::Namespace,
};
use std::collections::BTreeMap;

/// Where a namespace's sessions are stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ResidencyReport"))]
pub struct Whereabouts {
    /// Namespace name.
    pub namespace: String,
    /// Whether data residency is set. It is in force once `stage` is `done`.
    pub stays: bool,
    /// How far the slowest region is with the latest change.
    pub stage: Stage,
    /// Region of the answering node.
    pub here: String,
    /// False if the leader of the control group did not respond, so the report may be stale.
    pub is_current: bool,
    /// Sessions in this region by the area of their home (or by home region if it has none). Null if a shard did not respond in time.
    pub held_here: Option<BTreeMap<String, u64>>,
    /// Ordered by region id.
    pub regions: Vec<Keeper>,
    /// What still crosses area boundaries, as sentences.
    pub crosses: Vec<String>,
}

/// What one region stores of a namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RegionHoldings"))]
pub struct Keeper {
    /// Region name.
    pub region: String,
    /// Its area.
    pub area: Option<String>,
    /// Null for a forgotten region.
    pub stage: Option<Stage>,
    /// Home regions whose sessions it may store.
    pub may_hold: Vec<String>,
    /// Regions that may take over the namespace's sessions from it.
    pub successors: Vec<String>,
    /// What it stores and why, as text.
    pub keeps: String,
}

const CROSSES: [&str; 4] = [
    "Session ids: a region queries the others for ids that it does not have, and notifies them of sessions that have \
     ended.",
    "User revocations, with a keyed hash in place of the user name.",
    "Sessions moved with `--leave-area` or by the application. Their data may remain in the old area's files until \
     those are overwritten.",
    "While the link between two regions is down, their traffic may be relayed through the memory of a third region, \
     in any area.",
];

const FORWARDED: &str = "Requests from other areas and their responses: session data passes through the memory of the nodes that \
     received the request, but is not stored there. Set `--abroad refuse` to prevent this.";
const REFUSED: &str = "Requests from other areas are rejected. Data that a client sends with such a request still passes through the \
     memory of the node that receives it.";

impl Whereabouts {
    /// The answer of a node of region `here`. Without a `view`, the region is the only one of its world.
    pub fn new(namespace: &Namespace, here: &str, view: Option<&View>, homes: Option<&SessionsByHome>) -> Self {
        let state = view.and_then(|view| view.state.as_deref());
        let stays = state.is_some_and(|state| state.residency.stays(namespace.id));
        let place = |home| {
            let Some(state) = state else { return here.to_owned() };
            state.residency.areas.get(&home).cloned().unwrap_or_else(|| name_of(state, home))
        };
        let held_here = homes.map(|homes| {
            let mut held = BTreeMap::new();
            for (home, count) in homes.iter().filter_map(|(home, all)| Some((*home, all.get(&namespace.id)?))) {
                *held.entry(place(home)).or_default() += count;
            }
            held
        });
        let regions = match state {
            Some(state) => state.regions.values().map(|region| Keeper::new(state, region, namespace)).collect(),
            None => vec![Keeper::alone(here)],
        };
        let requests = if namespace.policy.refuses_abroad() { REFUSED } else { FORWARDED };
        let crosses = [requests].into_iter().chain(CROSSES).filter(|_| stays);
        Self {
            namespace: namespace.name.clone(),
            stays,
            stage: state.map_or(Stage::Done, |state| state.world_stage().into()),
            here: here.to_owned(),
            is_current: view.is_none_or(|view| view.figures.is_some()),
            held_here,
            regions,
            crosses: crosses.map(str::to_owned).collect(),
        }
    }
}

impl Keeper {
    fn alone(name: &str) -> Self {
        Self {
            region: name.to_owned(),
            area: None,
            stage: Some(Stage::Done),
            may_hold: vec![name.to_owned()],
            successors: Vec::new(),
            keeps: "all sessions (no other region is known)".to_owned(),
        }
    }

    fn new(state: &ControlState, region: &Region, namespace: &Namespace) -> Self {
        let residency = &state.residency;
        let stage = (!region.is_forgotten()).then(|| Stage::from(state.stage(region)));
        let held =
            state.regions.values().filter(|home| stage.is_some() && residency.allows(region.id, namespace.id, home.id));
        let may_hold: Vec<String> = held.map(|home| home.name.clone()).collect();
        let may_succeed = |other: &&Region| {
            other.id != region.id
                && state.may_succeed(region.id, other.id)
                && residency.allows(other.id, namespace.id, region.id)
        };
        let own = format!("sessions whose home region is in its area ({})", may_hold.join(", "));
        let keeps = match (stage, residency.stays(namespace.id)) {
            (None, _) => {
                "whatever was on its disks when it was removed from the cluster: Sojourn does not erase them".to_owned()
            }
            (Some(Stage::Sorting), true) => format!(
                "{own}; redistribution is in progress, so it may still hold others and be missing some of these"
            ),
            (Some(Stage::Erasing), true) => format!("{own}; others may remain in its files until erasure completes"),
            (Some(Stage::Done), true) => own,
            (Some(Stage::Sorting), false) if residency.pseudonymous.contains(&namespace.id) => {
                "all sessions (data residency is off); some from other areas may not have been copied yet".to_owned()
            }
            (Some(_), false) => "all sessions (data residency is off)".to_owned(),
        };
        Self {
            region: region.name.clone(),
            area: residency.areas.get(&region.id).cloned(),
            stage,
            may_hold,
            successors: state.members().filter(may_succeed).map(|other| other.name.clone()).collect(),
            keeps,
        }
    }
}
