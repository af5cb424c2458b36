//! What a namespace's keys look like, and the settings that fit them.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A guess at how an application keeps its sessions, from a sample of this region's keys. It has no session ids or contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NamespaceCheck {
    /// Namespace name.
    pub namespace: String,
    /// Whether all keys were listed.
    pub complete: bool,
    /// The listed keys by pattern: sessions first, then the largest groups.
    pub groups: Vec<KeyGroup>,
    /// The framework that was recognized, as `sojourn namespace set --framework` names it.
    pub framework: Option<String>,
    /// The suggested settings. Empty if no login was recognized.
    pub suggested: BTreeMap<String, String>,
    /// Whether the namespace has these settings already.
    pub applied: bool,
    /// What to check or change in the application.
    pub advice: Vec<String>,
}

/// Keys that look alike.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyGroup {
    /// Their pattern, in the notation of `session_keys`.
    pub pattern: String,
    /// Whether they are sessions under the suggested settings.
    pub sessions: bool,
    /// Number of listed keys.
    pub keys: u64,
    /// How many of them were read.
    pub read: u64,
    /// Their data types and value formats.
    pub formats: Vec<String>,
    /// How many of those that were read have a user at the suggested path.
    pub with_user: u64,
    /// How many of those that were read may have a user that is unreadable.
    pub unreadable: u64,
}
