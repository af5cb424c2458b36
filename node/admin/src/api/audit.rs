//! The audit log.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use sojourn_gateway::audit::Report;

pub use sojourn_gateway::audit::{Line, Outcome};

/// Selects lines of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AuditQuery {
    /// `last` of the previous page. If omitted, the newest lines are returned.
    pub after: Option<u64>,
    /// Lines per page, at most 2000. Default: 100.
    pub limit: Option<usize>,
    /// Only this user.
    pub who: Option<String>,
    /// Only actions with this prefix, such as `session.`.
    pub action: Option<String>,
    /// Only lines from this time on.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::UnixMs>"))]
    pub since: Option<u64>,
}

/// A page of one node's audit log.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AuditPage {
    /// Node name.
    pub node: String,
    /// Oldest first, byte for byte as written, so that a copy can be verified.
    #[cfg_attr(test, schemars(with = "Vec<Line>"))]
    pub lines: Vec<Box<RawValue>>,
    /// Pass it as `after` to continue.
    pub last: u64,
    /// Whether more lines already follow.
    pub more: bool,
}

/// The result of verifying the hash chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "AuditReport"))]
pub struct VerifiedAudit {
    /// Node name.
    pub node: String,
    /// What was found in its log.
    #[serde(flatten)]
    pub report: Report,
}
