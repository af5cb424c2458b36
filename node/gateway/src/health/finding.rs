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
pub struct Finding {
    /// How bad it is.
    pub severity: Severity,
    /// What it is, for programs: `node_down`, `no_leader` and so on.
    pub kind: String,
    /// What is concerned, such as a node or a region.
    pub about: String,
    /// What is wrong, in a sentence.
    #[serde(rename = "what")]
    pub problem: String,
    /// The command that mends it, or the first one on the way there.
    #[serde(rename = "mend")]
    pub remedy: String,
    /// The page of the manual that says more.
    #[serde(default)]
    pub runbook: String,
    /// Whether it tells of what has happened, so that nobody has to wait whether it passes by itself.
    #[serde(skip)]
    pub is_certain: bool,
}
