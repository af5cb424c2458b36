//! The areas of a world in JSON, and what they mean for each region.

use serde::{Deserialize, Serialize};
use sojourn_core::{
    RegionId,
    control::{self, ControlState, Region},
};
use std::collections::BTreeMap;

/// The data residency areas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Areas {
    /// Region names by area.
    pub areas: BTreeMap<String, Vec<String>>,
    /// Regions in no area. For pinned sessions, each counts as an area of its own.
    pub others: Vec<String>,
    /// Namespaces with data residency.
    pub staying: Vec<String>,
    /// How far the slowest region is with the latest change.
    pub stage: Stage,
}

/// Assigns an area to every region, or to none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SetAreas {
    /// Region names by area.
    pub areas: BTreeMap<String, Vec<String>>,
    /// Allow a region to take pinned sessions into another area.
    #[serde(default)]
    pub leave_area: bool,
}

/// Progress of the latest residency change; for the cluster, that of the slowest region. `sorting`: fetching and evicting sessions.
/// `erasing`: files may still contain evicted sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum Stage {
    /// It copies what it may hold, and drops what it may not.
    Sorting,
    /// Its files may still have what it has dropped.
    Erasing,
    /// It has what it may hold, and nothing else.
    #[default]
    Done,
}

/// A region's data residency state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RegionResidency {
    /// Its area.
    pub area: Option<String>,
    /// How far it is with the latest change.
    pub stage: Stage,
    /// Whether no other region may hold its pinned sessions.
    pub only_holder: bool,
    /// Whether its pinned sessions are unavailable because the acting primary is in another area.
    pub closed: bool,
    /// Whether none of its sessions can be written until a region of its area returns.
    pub heirless: bool,
    /// Whether the answering region may not hold its pinned sessions, and so does not count them.
    pub uncounted: bool,
}

impl Areas {
    /// The areas of a world.
    pub fn of(state: &ControlState) -> Self {
        let mut all = Self { staying: staying(state), stage: state.world_stage().into(), ..Self::default() };
        for region in state.members() {
            match state.residency.areas.get(&region.id) {
                Some(area) => all.areas.entry(area.clone()).or_default().push(region.name.clone()),
                None => all.others.push(region.name.clone()),
            }
        }
        all
    }
}

impl Stage {
    /// Its name in all outputs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sorting => "sorting",
            Self::Erasing => "erasing",
            Self::Done => "done",
        }
    }
}

impl From<control::Stage> for Stage {
    fn from(stage: control::Stage) -> Self {
        match stage {
            control::Stage::Sorting => Self::Sorting,
            control::Stage::Erasing => Self::Erasing,
            control::Stage::Done => Self::Done,
        }
    }
}

impl RegionResidency {
    /// What a node of region `here` says of a region.
    pub(super) fn new(state: &ControlState, region: &Region, here: RegionId) -> Self {
        let is_member = !region.is_forgotten();
        Self {
            area: state.residency.areas.get(&region.id).cloned(),
            stage: if is_member { state.stage(region).into() } else { Stage::Done },
            only_holder: is_member && state.is_only_holder(region.id),
            closed: state.is_closed(region),
            heirless: state.is_heirless(region),
            uncounted: !uncounted(state, region.id, here).is_empty(),
        }
    }
}

/// The namespaces whose sessions stay in their area.
pub(super) fn staying(state: &ControlState) -> Vec<String> {
    let known = state.residency.staying.iter().filter_map(|namespace| state.namespaces.get(namespace));
    known.map(|known| known.name.clone()).collect()
}

/// The namespaces of which `here` may not hold the sessions of `home`.
pub(super) fn uncounted(state: &ControlState, home: RegionId, here: RegionId) -> Vec<String> {
    if state.residency.is_same_area(home, here) { Vec::new() } else { staying(state) }
}
