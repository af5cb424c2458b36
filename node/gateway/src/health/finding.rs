//! What the judge finds.

use serde::{Deserialize, Serialize};

/// How bad something is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Should be mended before the next failure.
    Warning,
    /// Keeps sessions from being used, or will within hours.
    Critical,
}

impl Severity {
    /// Its name in all outputs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// Something that is unwell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Finding {
    /// `critical`: sessions are unavailable, or will be within hours. `warning`: fix it before the next failure.
    #[cfg_attr(feature = "schema", schemars(with = "crate::schemas::FindingSeverity"))]
    pub severity: Severity,
    /// Machine-readable name, such as `node_down` or `no_leader`.
    pub kind: String,
    /// What is affected, such as a node or region.
    pub about: String,
    /// The problem, in one sentence.
    #[serde(rename = "what")]
    pub problem: String,
    /// The command that fixes it, or the first step.
    #[serde(rename = "mend")]
    pub remedy: String,
    /// The page of the manual with details.
    #[serde(default)]
    pub runbook: String,
    /// Whether it tells of what has happened, so that nobody has to wait whether it passes by itself.
    #[serde(skip)]
    pub is_certain: bool,
}
