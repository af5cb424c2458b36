//! What became of a session, in JSON.

use super::{Conflict, session::default_namespace};
use serde::{Deserialize, Serialize};

/// A session to trace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TraceSession {
    /// Namespace name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// Session id.
    pub id: String,
}

/// What all regions know about a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SessionTrace {
    /// What happened to it, in one sentence.
    pub answer: String,
    /// Further observations.
    pub notes: Vec<String>,
    /// `#` and the keyed hash of its id, as in listings and the audit log.
    pub session: String,
    /// Its current or last user.
    pub user: Option<String>,
    /// `#` and the keyed hash of that user, as in the audit log.
    pub user_hash: Option<String>,
    /// When it was created, if known.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::UnixMs>"))]
    pub created_at: Option<u64>,
    /// The answering region comes first.
    pub regions: Vec<TracedRegion>,
    /// Its entries in the conflict log.
    pub conflicts: Vec<Conflict>,
    /// The answering node's clock.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub now: u64,
}

/// One region's view of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TracedRegion {
    /// Region name.
    pub region: String,
    /// Why the region did not report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "String"))]
    pub error: Option<String>,
    /// The shard that holds the session, or would.
    pub shard: Option<u32>,
    /// Upper bound on replication lag, if another region is primary.
    pub copied_ms: Option<u64>,
    /// Each replica of that shard.
    pub replicas: Vec<TracedReplica>,
}

/// One replica's view of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TracedReplica {
    /// Node name.
    pub node: String,
    /// Whether it leads the shard.
    pub leads: bool,
    /// `silent`: the node did not respond.
    #[cfg_attr(test, schemars(with = "crate::openapi::TracedReplicaState"))]
    pub state: String,
    /// `epoch.home_epoch.sequence`.
    pub version: Option<String>,
    /// The session's home region.
    pub home: Option<String>,
    /// When it was created or last renamed.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::UnixMs>"))]
    pub created_at: Option<u64>,
    /// When its last change was logged.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::UnixMs>"))]
    pub written_at: Option<u64>,
    /// Its last read or write known to this replica.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::UnixMs>"))]
    pub used_at: Option<u64>,
    /// When it expires unless used, or when it ended.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::UnixMs>"))]
    pub ends_at: Option<u64>,
    /// Replication lag in log entries.
    pub behind_entries: Option<u64>,
}
