//! What became of a session, in JSON.

use super::{Conflict, session::default_namespace};
use serde::{Deserialize, Serialize};

/// `POST /v1/sessions/trace`. The id is a credential, so it is in the body and not in the URL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TraceSession {
    /// The namespace's name.
    #[serde(default = "default_namespace")]
    pub namespace: String,
    /// The id.
    pub id: String,
}

/// What all regions know of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionTrace {
    /// What became of it, in a sentence.
    pub answer: String,
    /// What else matters, each in a sentence.
    pub notes: Vec<String>,
    /// `#` and the keyed hash of its id, under which lists and the audit log have it.
    pub session: String,
    /// The user that it belongs to, or did.
    pub user: Option<String>,
    /// `#` and the keyed hash of that user, under which the audit log has it.
    pub user_hash: Option<String>,
    /// When it was created, as far as that is known.
    pub created_at: Option<u64>,
    /// What each region knows; the one that is asked comes first.
    pub regions: Vec<TracedRegion>,
    /// What the journal of conflicts has about it.
    pub conflicts: Vec<Conflict>,
    /// The clock of the node that answers.
    pub now: u64,
}

/// What a region knows of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TracedRegion {
    /// The region.
    pub region: String,
    /// Why it does not say anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The shard that has the session, or would.
    pub shard: Option<u32>,
    /// How old the region's copies may be, if other regions order the session's writes.
    pub copied_ms: Option<u64>,
    /// Each replica of that shard.
    pub replicas: Vec<TracedReplica>,
}

/// What a replica knows of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TracedReplica {
    /// The node.
    pub node: String,
    /// Whether it leads the shard.
    pub leads: bool,
    /// `live`, `destroyed`, `expired`, or `unknown`; `silent` if the node does not answer.
    pub state: String,
    /// As `epoch.home_epoch.sequence`.
    pub version: Option<String>,
    /// The session's home region.
    pub home: Option<String>,
    /// When it was created or last renamed.
    pub created_at: Option<u64>,
    /// When its last change was logged.
    pub written_at: Option<u64>,
    /// When it was last written or read, as far as this replica knows.
    pub used_at: Option<u64>,
    /// When it expires unless it is used; for one that has ended, when that was.
    pub ends_at: Option<u64>,
    /// How many entries of the shard's log the replica lacks.
    pub behind_entries: Option<u64>,
}
