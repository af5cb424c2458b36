//! The query of the readiness probe.

use serde::{Deserialize, Serialize};

/// The query of `GET /readyz`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReadinessQuery {
    /// With `local`, a node is ready even while it is cut off from the other regions.
    #[serde(default)]
    pub scope: String,
}
