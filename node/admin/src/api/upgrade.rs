//! JSON types for the end of an upgrade.

use serde::{Deserialize, Serialize};
use sojourn_cluster::backend::moving::FENCED_MIGRATION_SINCE;

/// The state of a rolling upgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Upgrade {
    /// Newest data format that the answering node supports.
    pub newest_format: u64,
    /// Whether all regions write that format.
    pub finalized: bool,
    /// What prevents finalizing; empty if nothing does.
    pub blocked_by: Vec<String>,
    /// The regions that responded, the node's own first.
    pub regions: Vec<RegionUpgrade>,
}

impl Upgrade {
    /// Whether there are several regions, and some write a format in which store migrations are not fenced.
    pub fn endangers_migrations(&self) -> bool {
        self.regions.len() > 1 && self.regions.iter().any(|it| it.written_format < u64::from(FENCED_MIGRATION_SINCE))
    }
}

/// An empty object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Empty"))]
pub struct FinalizeUpgrade {}

/// A region's data formats.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RegionFormats"))]
pub struct RegionUpgrade {
    /// Region name.
    pub region: String,
    /// The format that it writes.
    pub written_format: u64,
    /// The newest format that all its responding nodes support.
    pub known_format: u64,
}
