//! Figures of a region and of its nodes in JSON.

use serde::{Deserialize, Serialize};
use sojourn_gateway::health::{CallerLoad, Troubles};
use std::collections::BTreeMap;

/// `GET /v1/stats`. Rates are those of the last ten seconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stats {
    /// The region.
    pub region: String,
    /// How many live sessions the region holds, copies from other regions included; `null` until all shards have answered
    /// once.
    pub sessions: Option<u64>,
    /// The average size of a session; `null` without any.
    pub average_bytes: Option<u64>,
    /// The same for each namespace that has sessions.
    pub namespaces: BTreeMap<String, NamespaceStats>,
    /// How many sessions begin and end.
    pub turnover: TurnoverStats,
    /// What clients asked of all nodes together.
    pub all: NodeStats,
    /// The names of nodes that do not tell what they do, so that `all` lacks it.
    pub silent: Vec<String>,
    /// What clients asked of each node that tells it, by its name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub nodes: BTreeMap<String, NodeStats>,
    /// The clients that ask most.
    pub callers: Vec<CallerLoad>,
    /// What has gone wrong for clients lately, by the names of the nodes at which something has.
    pub troubles: BTreeMap<String, Troubles>,
    /// How many requests a second get no answer.
    pub failed_per_s: f64,
    /// What is usual here.
    pub usual: Usual,
}

/// What figures were on average in the last day; `null` while the answering node has not seen enough of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Usual {
    /// Sessions that were created a second.
    pub created_per_s: Option<f64>,
    /// The size of a session.
    pub average_bytes: Option<f64>,
}

/// The sessions of one namespace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamespaceStats {
    /// How many.
    pub sessions: u64,
    /// Their size together.
    pub bytes: u64,
    /// Their average size, as that of all sessions.
    pub average_bytes: Option<u64>,
    /// By how many they grow a second.
    pub gained_per_s: u64,
    /// How many requests for them come a second.
    pub requests_per_s: u64,
}

/// How many sessions begin and end each second, of those whose home is this region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TurnoverStats {
    /// Sessions that are created.
    pub created_per_s: f64,
    /// Sessions that a deadline ends.
    pub expired_per_s: f64,
    /// Sessions that are destroyed.
    pub destroyed_per_s: f64,
    /// In how many shards this is counted: those that have told it.
    pub shards: u64,
    /// How many shards the region has.
    pub shards_of: u64,
}

/// What clients asked of one node, or of several together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeStats {
    /// How many operations since the node started.
    pub operations_total: u64,
    /// All reads together.
    pub reads: OperationStats,
    /// All writes together.
    pub writes: OperationStats,
    /// Each kind of operation that was asked for.
    pub operations: BTreeMap<String, OperationStats>,
}

/// Operations of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct OperationStats {
    /// How many succeeded since the node started.
    pub ok: u64,
    /// How many were refused.
    pub refused: u64,
    /// How many the region could not answer.
    pub unavailable: u64,
    /// How many a second.
    pub per_s: f64,
    /// Half of those of the last minute took at most so long, in ms; `null` if there were none.
    pub p50_ms: Option<f64>,
    /// The same for 99 of 100.
    pub p99_ms: Option<f64>,
}

/// `GET /v1/stats/history?span=hour`, `day` or `month`: how it went.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StatsHistory {
    /// The time between two values, in ms.
    pub step_ms: u64,
    /// When the first value was taken, in ms since the Unix epoch.
    pub from: u64,
    /// The values of each figure, one a step; `null` where nothing is known.
    pub figures: BTreeMap<String, Series>,
    /// Replication lag in ms, by source region. Empty for `month`.
    #[serde(default)]
    pub lags_ms: BTreeMap<String, Series>,
    /// The series of each node named in `&nodes=`, by node and series name. Empty for `month`.
    #[serde(default)]
    pub nodes: BTreeMap<String, BTreeMap<String, Series>>,
}

/// One value per step; `None` where it is unknown.
pub type Series = Vec<Option<f32>>;
