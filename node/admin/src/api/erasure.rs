//! Erasing one user.

use super::session::default_namespace;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The user of an erasure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EraseUser {
    /// Namespace name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// The user.
    pub user: String,
}

/// The progress of a user's last erasure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Erasure {
    /// When it was requested.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub erased_at: u64,
    /// Sessions that this request deleted.
    pub destroyed: u64,
    /// Whether all regions are `done`.
    pub complete: bool,
    /// The state of each region.
    pub regions: BTreeMap<String, ErasureState>,
}

/// `deleting`: sessions or conflict log entries remain. `rewriting`: only logs, snapshots and engine files do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum ErasureState {
    /// The region does not answer.
    Unreachable,
    /// Records remain.
    Deleting,
    /// Only files remain.
    Rewriting,
    /// Nothing remains.
    Done,
}
