//! Slow operations in JSON.

use serde::{Deserialize, Serialize};
use sojourn_gateway::slow_operations::SlowOperation;

/// The answer to `GET /v1/slow`: what took long at the node that is asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowOperations {
    /// The node.
    pub node: String,
    /// From which duration on an operation is noted; 0 if none is.
    pub slow_after_ms: u64,
    /// The latest ones, the newest first.
    pub operations: Vec<SlowOperation>,
}
