//! Moving the sessions of a region to others, in JSON.

use super::{areas::uncounted, control::name_of};
use serde::{Deserialize, Serialize};
use sojourn_core::{
    NamespaceId, RegionId,
    control::ControlState,
    region_drain::{self, Forecast},
    state::JOURNAL,
};
use std::collections::BTreeMap;

/// Starts or cancels a region drain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DrainRegion {
    /// Region name.
    pub region: String,
    /// True to start, false to cancel.
    pub draining: bool,
}

/// Where the sessions of a drained region go.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "DrainPlan"))]
pub struct Draining {
    /// Sessions per target region. With rehoming (`travel`), sessions go to the region that uses them instead.
    pub goes: Vec<Goes>,
    /// Sessions that cannot move.
    pub stays: Vec<Stays>,
    /// Namespaces not counted, because they are pinned to another area than the answering node's.
    #[serde(default)]
    pub uncounted: Vec<String>,
}

/// Sessions that move to one region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "DrainTarget"))]
pub struct Goes {
    /// Target region.
    pub region: String,
    /// Number of sessions.
    pub sessions: u64,
}

/// Sessions that remain in a drained region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "DrainRemainder"))]
pub struct Stays {
    /// Namespace name, or its id if it was dropped.
    pub namespace: String,
    /// Number of sessions.
    pub sessions: u64,
    /// `residency`: no other region may hold them. `no_region`: no eligible region accepts sessions now. `not_acting`: the region is failed
    /// over.
    #[cfg_attr(test, schemars(with = "crate::openapi::DrainRemainderWhy"))]
    pub why: String,
}

impl Draining {
    /// Forecasts where the sessions of region `from` go. `sessions` has how many `here` counts in each namespace.
    pub fn of(state: &ControlState, from: RegionId, here: RegionId, sessions: &BTreeMap<NamespaceId, u64>) -> Self {
        let Forecast { goes, stays } = Forecast::of(state, from, sessions);
        let goes = goes.into_iter().map(|(to, sessions)| Goes { region: name_of(state, to), sessions });
        let stays = stays.into_iter().map(|((why, namespace), sessions)| Stays {
            namespace: namespace_name(state, namespace),
            sessions,
            why: match why {
                region_drain::Stays::Pinned => "residency",
                region_drain::Stays::NoRegion => "no_region",
                region_drain::Stays::NotActing => "not_acting",
            }
            .to_owned(),
        });
        Self { goes: goes.collect(), stays: stays.collect(), uncounted: uncounted(state, from, here) }
    }

    /// The number of sessions, moving and staying.
    pub fn sessions(&self) -> u64 {
        let (goes, stays) = (self.goes.iter().map(|goes| goes.sessions), self.stays.iter().map(|stays| stays.sessions));
        goes.chain(stays).sum()
    }
}

fn namespace_name(state: &ControlState, namespace: NamespaceId) -> String {
    if namespace == JOURNAL {
        return "(the journal of conflicts)".to_owned();
    }
    state.namespaces.get(&namespace).map_or_else(|| namespace.0.to_string(), |known| known.name.clone())
}
