//! Figures of a region and of its nodes in JSON.

use serde::{Deserialize, Serialize};
use sojourn_gateway::health::{CallerLoad, Troubles};
use std::collections::BTreeMap;

/// Statistics of one region. Rates cover the last 10 s.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Stats {
    /// Region name.
    pub region: String,
    /// Live sessions, including remote replicas. Null until every shard has reported once.
    pub sessions: Option<u64>,
    /// Average session size.
    pub average_bytes: Option<u64>,
    /// By name, for namespaces that have sessions.
    pub namespaces: BTreeMap<String, NamespaceStats>,
    /// How many sessions begin and end.
    pub turnover: TurnoverStats,
    /// All nodes together.
    pub all: NodeStats,
    /// Nodes that did not report and are missing from `all`.
    pub silent: Vec<String>,
    /// By node name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub nodes: BTreeMap<String, NodeStats>,
    /// The busiest clients.
    pub callers: Vec<CallerLoad>,
    /// Recent client errors, by node name.
    pub troubles: BTreeMap<String, Troubles>,
    /// Failed requests per second.
    pub failed_per_s: f64,
    /// What is usual here.
    pub usual: Usual,
}

/// Averages over the last day; null until the node has enough history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Baseline"))]
pub struct Usual {
    /// Sessions created per second.
    pub created_per_s: Option<f64>,
    /// Session size.
    pub average_bytes: Option<f64>,
}

/// Statistics of a namespace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NamespaceStats {
    /// Number of sessions.
    pub sessions: u64,
    /// Their total size.
    pub bytes: u64,
    /// Their average size.
    pub average_bytes: Option<u64>,
    /// Growth in sessions per second.
    pub gained_per_s: u64,
    /// Request rate.
    pub requests_per_s: u64,
}

/// Rates for the sessions whose home is this region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Turnover"))]
pub struct TurnoverStats {
    /// Sessions created.
    pub created_per_s: f64,
    /// Sessions expired.
    pub expired_per_s: f64,
    /// Sessions deleted.
    pub destroyed_per_s: f64,
    /// Shards that reported.
    pub shards: u64,
    /// Shards in the region.
    pub shards_of: u64,
}

/// Client operations.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeStats {
    /// Operations since the node started.
    pub operations_total: u64,
    /// All reads together.
    pub reads: OperationStats,
    /// All writes together.
    pub writes: OperationStats,
    /// By kind of operation.
    pub operations: BTreeMap<String, OperationStats>,
}

/// Counters since the node started, and recent latency.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OperationStats {
    /// Successful operations.
    pub ok: u64,
    /// Rejected operations.
    pub refused: u64,
    /// Operations that the region could not serve.
    pub unavailable: u64,
    /// Current rate.
    pub per_s: f64,
    /// Median latency in the last minute; null without operations.
    pub p50_ms: Option<f64>,
    /// 99th percentile latency in the last minute.
    pub p99_ms: Option<f64>,
}

/// Time series.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StatsHistory {
    /// Interval between values.
    pub step_ms: u64,
    /// Time of the first value.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub from: u64,
    /// Values by series name; null where unknown.
    pub figures: BTreeMap<String, Series>,
    /// Replication lag by source region, since this node started. Empty for `month`.
    #[serde(default)]
    pub lags_ms: BTreeMap<String, Series>,
    /// For each requested node, since this node started: `requests_per_s`, `failed_per_s`, `p99_ms`, `busy_percent`, `memory_mib` and
    /// `disk_percent`. Empty for `month`.
    #[serde(default)]
    pub nodes: BTreeMap<String, BTreeMap<String, Series>>,
}

/// One value per step; `None` where it is unknown.
pub type Series = Vec<Option<f32>>;

/// Selects the history to return.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HistoryQuery {
    /// The period, with a value every 10 s, 2 min or 1 h.
    #[cfg_attr(test, schemars(with = "crate::openapi::HistoryQuerySpan"))]
    pub span: String,
    /// Comma-separated names of this region's nodes whose series to include. Unknown names are ignored.
    #[serde(default)]
    pub nodes: String,
}
