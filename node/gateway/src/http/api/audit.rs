//! The audit log.

use crate::audit::{Page, Report};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

pub use crate::audit::{Line, Outcome};

/// The query of `GET /v1/audit`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListAudit {
    /// Where to go on: `last` of the page before. Without it, the newest lines are listed.
    pub after: Option<u64>,
    /// The maximum number of lines; a page has 2000 at most.
    pub limit: Option<usize>,
    /// Only of this name.
    pub who: Option<String>,
    /// Only actions that begin so, such as `session.`.
    pub action: Option<String>,
    /// Only from this time on.
    pub since: Option<u64>,
}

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

impl AuditPage {
    /// A page of the log of `node`.
    pub fn of(node: &str, page: Page) -> Self {
        let Page { lines, last, more } = page;
        // They were read as JSON before.
        let lines = lines.into_iter().filter_map(|line| RawValue::from_string(line).ok()).collect();
        Self { node: node.to_owned(), lines, last, more }
    }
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
