//! A slow operation as `GET /v1/slow` reports it.

use serde::{Deserialize, Serialize};

/// A slow operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SlowOperation {
    /// When it finished.
    #[cfg_attr(feature = "schema", schemars(with = "crate::schemas::UnixMs"))]
    pub at: u64,
    /// Duration.
    pub took_ms: u64,
    /// `redis`, `grpc` or `http`.
    #[cfg_attr(feature = "schema", schemars(with = "crate::schemas::SlowOperationProtocol"))]
    pub protocol: String,
    /// The command, method or path.
    pub operation: String,
    /// Its namespace, if any.
    pub namespace: Option<String>,
    /// `#` and the keyed hash of the session id.
    pub session: Option<String>,
    /// Client address.
    pub client: Option<String>,
    /// Longest first. The remaining time was spent at this node.
    pub waits: Vec<Wait>,
    /// Trace id, if it was traced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub trace: Option<String>,
}

/// Time spent waiting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Wait {
    /// See docs/operate/tracing.md.
    #[cfg_attr(feature = "schema", schemars(with = "crate::schemas::WaitReason"))]
    pub reason: String,
    /// The node that waited or was waited for; its id if the name is unknown.
    pub node: String,
    /// That node's region, if it is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub region: Option<String>,
    /// Duration.
    pub ms: u64,
}
