//! JSON types for the keys that encrypt sessions.

use serde::{Deserialize, Serialize};

/// The encryption keys of the region's nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Keys"))]
pub struct SealingKeys {
    /// In key ring order.
    pub keys: Vec<SealingKey>,
    /// Sessions that could not yet be rewritten in the form that their namespace requires.
    pub waiting: u64,
    /// Whether all sessions were checked since the last change of settings and all conform. Until then, counts may be too low.
    pub is_done: bool,
}

/// An encryption key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Key"))]
pub struct SealingKey {
    /// Key name.
    pub key: String,
    /// Namespaces that it encrypts.
    pub seals: Vec<String>,
    /// Sessions that need it, as last counted.
    pub sessions: u64,
    /// Nodes that lack it or did not respond.
    pub missing_at: Vec<String>,
    /// Nodes that have a different key under this name.
    pub differs_at: Vec<String>,
}
