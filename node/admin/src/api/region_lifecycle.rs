//! Adding and retiring regions, in JSON.

use serde::{Deserialize, Serialize};

/// A region to add.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AddRegion {
    /// Its `region.name`.
    pub region: String,
    /// Its `region.id`.
    pub number: u16,
    /// Peer addresses of some of its nodes, each as `host:port`.
    pub nodes: Vec<String>,
    /// Whether it is a witness, which only votes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub witness: bool,
}

/// The steps of adding or retiring a region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RegionChange {
    /// All steps in order, as text for people.
    pub steps: Vec<String>,
    /// How many of them are complete.
    pub done: u64,
    /// Consequences, and what is left to the operator.
    pub notes: Vec<String>,
}
