//! JSON types for the end of an upgrade.

use serde::{Deserialize, Serialize};
use sojourn_cluster::region::moving::FENCED_MIGRATION_SINCE;

/// `GET /v1/upgrade`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// The newest format that the answering node knows.
    pub newest_format: u64,
    /// Whether all regions write it already.
    pub finalized: bool,
    /// What keeps them from that, each a sentence; empty if `POST /v1/upgrade/finalize` would succeed.
    pub blocked_by: Vec<String>,
    /// All regions that answer, that of the node first.
    pub regions: Vec<RegionUpgrade>,
}

impl Upgrade {
    /// Whether there are several regions, and some write a format in which store migrations are not fenced.
    pub fn endangers_migrations(&self) -> bool {
        self.regions.len() > 1 && self.regions.iter().any(|it| it.written_format < u64::from(FENCED_MIGRATION_SINCE))
    }
}

/// `POST /v1/upgrade/finalize`: has all regions write the newest format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FinalizeUpgrade {}

/// In which formats a region writes and could write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionUpgrade {
    /// Its name.
    pub region: String,
    /// The format that it writes: builds that know it can take part, and open what is on its disks.
    pub written_format: u64,
    /// The newest format that all of its nodes know; not counted are those that do not say.
    pub known_format: u64,
}
