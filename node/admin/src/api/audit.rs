//! The audit log.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use sojourn_gateway::audit::Report;

pub use sojourn_gateway::audit::{Line, Outcome, Wanted};

/// Some lines of one node's log, oldest first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AuditPage {
    /// The node.
    pub node: String,
    /// The lines, each a [`Line`], byte for byte as the node has written them: so a copy can be verified.
    pub lines: Vec<Box<RawValue>>,
    /// What follows comes after this line.
    pub last: u64,
    /// Whether more follows already.
    pub more: bool,
}

/// The answer to `GET /v1/audit/verify`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedAudit {
    /// The node.
    pub node: String,
    /// What was found in its log.
    #[serde(flatten)]
    pub report: Report,
}
