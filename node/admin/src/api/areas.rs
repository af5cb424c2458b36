//! The areas of a world in JSON, and what they mean for each region.

use serde::{Deserialize, Serialize};
use sojourn_core::{
    RegionId,
    control::{self, ControlState, Region},
};
use std::collections::BTreeMap;

/// `GET /v1/regions/areas`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Areas {
    /// The regions of each area.
    pub areas: BTreeMap<String, Vec<String>>,
    /// The regions that are in none. Where sessions stay, each is an area of its own.
    pub others: Vec<String>,
    /// The namespaces whose sessions stay in their area.
    pub staying: Vec<String>,
    /// How far the slowest region is with the latest change.
    pub stage: Stage,
}

/// `POST /v1/regions/areas`: names the area of every region, or of none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetAreas {
    /// The regions of each area.
    pub areas: BTreeMap<String, Vec<String>>,
    /// Whether a region may take sessions that stay to another area.
    #[serde(default)]
    pub leave_area: bool,
}

/// How far a region is with the latest change of where sessions stay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// It copies what it may hold, and drops what it may not.
    Sorting,
    /// Its files may still have what it has dropped.
    Erasing,
    /// It has what it may hold, and nothing else.
    #[default]
    Done,
}

/// What areas mean for a region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RegionResidency {
    /// Its area.
    pub area: Option<String>,
    /// How far it is with the latest change.
    pub stage: Stage,
    /// Whether no other region may hold its sessions that stay.
    pub only_holder: bool,
    /// Whether nobody serves these, as a region of another area writes the rest.
    pub closed: bool,
    /// Whether nobody writes any of its sessions until a region of its area is back.
    pub heirless: bool,
    /// Whether the answering region may not hold its sessions that stay, and so does not count them.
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
