//! JSON types for the keys that encrypt sessions.

use serde::{Deserialize, Serialize};

/// `GET /v1/keys`: the keys of the region's nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealingKeys {
    /// The keys, in the order of the rings.
    pub keys: Vec<SealingKey>,
    /// How many sessions lie in another form than their namespace wants and could not be stored anew yet.
    pub waiting: u64,
    /// Whether all sessions were looked at since the settings of a namespace changed last, and all are as they should be. Until
    /// then the numbers of sessions may be too low.
    pub is_done: bool,
}

/// One key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealingKey {
    /// Its name.
    pub key: String,
    /// The namespaces that it encrypts.
    pub seals: Vec<String>,
    /// How many sessions cannot be read without it, as last counted.
    pub sessions: u64,
    /// The nodes that do not have it, or do not answer.
    pub missing_at: Vec<String>,
    /// The nodes that have another key under this name.
    pub differs_at: Vec<String>,
}
