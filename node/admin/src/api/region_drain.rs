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

/// `POST /v1/regions/drain`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DrainRegion {
    /// The region's name.
    pub region: String,
    /// Whether to start or to stop moving its sessions away.
    pub draining: bool,
}

/// `POST /v1/regions/drain/plan`: asks where the sessions of a region would go if it were drained.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DrainWhatIf {
    /// The region's name.
    pub region: String,
}

/// Where the sessions of a region go if it is drained.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Draining {
    /// How many go to which region. Sessions of namespaces in which sessions follow their users go to the region that
    /// uses them instead.
    pub goes: Vec<Goes>,
    /// How many stay, and why.
    pub stays: Vec<Stays>,
    /// The namespaces whose sessions are missing here, because they stay in another area than that of the answering region.
    #[serde(default)]
    pub uncounted: Vec<String>,
}

/// Sessions that go to another region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Goes {
    /// The region that they move to.
    pub region: String,
    /// How many.
    pub sessions: u64,
}

/// Sessions that stay in a drained region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stays {
    /// Their namespace; its number if it has been dropped since.
    pub namespace: String,
    /// How many.
    pub sessions: u64,
    /// The reason: `residency` (no other region may hold them), `no_region` (none of those that may hold them accepts
    /// sessions now) or `not_acting` (other regions write the drained region's sessions).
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
