//! A slow operation as `GET /v1/slow` reports it.

use serde::{Deserialize, Serialize};

/// An operation that took long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowOperation {
    /// When it ended.
    pub at: u64,
    /// How long it took.
    pub took_ms: u64,
    /// `redis`, `grpc` or `http`.
    pub protocol: String,
    /// The command, call or path.
    pub operation: String,
    /// The namespace, if the client was let into one.
    pub namespace: Option<String>,
    /// `#` and the keyed hash of the session's id, if it was about one.
    pub session: Option<String>,
    /// The client's address.
    pub client: Option<String>,
    /// For what it has waited, the longest first. What is missing it spent at this node.
    pub waits: Vec<Wait>,
    /// The trace that it belongs to, if it was traced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<String>,
}

/// A time for which an operation has waited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wait {
    /// `disk`, `leader`, `turn`, `log`, `quorum`, `node`, `region`, `copies`, `old_store` or `room`.
    pub reason: String,
    /// The node where that was, or which was waited for; its number if its name is not known.
    pub node: String,
    /// That node's region, if it is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// How long.
    pub ms: u64,
}
