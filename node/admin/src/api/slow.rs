//! Slow operations in JSON.

use serde::{Deserialize, Serialize};
use sojourn_gateway::slow_operations::SlowOperation;

/// Slow operations at one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "SlowLog"))]
pub struct SlowOperations {
    /// Node name.
    pub node: String,
    /// The threshold; 0 if the slow log is off.
    pub slow_after_ms: u64,
    /// Newest first.
    pub operations: Vec<SlowOperation>,
}
