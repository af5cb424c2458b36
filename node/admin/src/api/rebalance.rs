//! Moves of replicas and leaders, and the recommended number of nodes, in JSON.

use super::slots::SlotMove;
use serde::{Deserialize, Serialize};
use sojourn_cluster::{admin::rebalance, status::RegionStatus};
use sojourn_core::{NodeId, node_count, placement::GroupName, rebalancing::PlannedMove};

/// The recommended number of nodes, for autoscalers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Advice {
    /// Recommended number of nodes.
    pub wanted: u32,
    /// Recommended number of shards, if another node would get no replica without more of them.
    pub shards_wanted: Option<u32>,
    /// Number of nodes when evaluated, excluding draining ones.
    pub nodes: u32,
    /// `settling`: replicas are moving or a node has not reported its load. `least`: each replica needs a node.
    #[cfg_attr(test, schemars(with = "crate::openapi::AdviceReason"))]
    pub reason: String,
    /// Average CPU use of a node in the previous minute.
    pub busy_percent: Option<f64>,
}

/// Planned and running moves of replicas, leaders and slots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Rebalance {
    /// Whether rebalancing is paused.
    pub paused: bool,
    /// Snapshot bandwidth limit per node; null for none.
    pub bytes_per_s_max: Option<u64>,
    /// New replicas that are catching up.
    pub coming: Vec<Coming>,
    /// Planned replica moves, in order.
    pub moves: Vec<Move>,
    /// Leadership transfers that follow them.
    pub leads: Vec<Lead>,
    /// Slot moves in progress or queued, in order.
    #[serde(default)]
    pub slot_moves: Vec<SlotMove>,
    /// Replicas that remain on draining nodes because no other node can take them.
    #[serde(default)]
    pub kept: Vec<Kept>,
    /// How many arbitrary nodes can fail afterwards with every group keeping its quorum.
    pub spare_nodes: Option<u64>,
}

/// Replicas that a draining node keeps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "KeptReplicas"))]
pub struct Kept {
    /// Node name.
    pub node: String,
    /// `system`, or shard numbers.
    pub groups: Vec<String>,
}

/// A replica that is catching up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "NewReplica"))]
pub struct Coming {
    /// Shard number.
    pub group: String,
    /// Node name.
    pub node: String,
    /// Replication lag in log entries.
    pub behind_entries: Option<u64>,
}

/// A planned change of voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ReplicaMove"))]
pub struct Move {
    /// `system`, or a shard number.
    pub group: String,
    /// Voters before.
    pub from: Vec<String>,
    /// Voters after.
    pub to: Vec<String>,
    /// Size of the shard's sessions.
    pub bytes: Option<u64>,
}

/// A planned leadership transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "LeaderMove"))]
pub struct Lead {
    /// Shard number.
    pub group: String,
    /// Current leader.
    pub from: Option<String>,
    /// New leader.
    pub to: String,
}

/// Omitted settings are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SetRebalancing {
    /// Pause or resume rebalancing.
    pub paused: Option<bool>,
    /// Snapshot bandwidth limit per node; 0 for none.
    pub bytes_per_s_max: Option<u64>,
}

/// A hypothetical membership change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RebalanceWhatIf"))]
pub struct WhatIf {
    /// Name or id of a node to drain.
    pub drained: Option<String>,
    /// Name of a node to add.
    pub joining: Option<String>,
    /// Name or id of a node to remove.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removed: Option<String>,
}

/// Converts thousandths to a percentage.
pub(super) fn percent(permille: u16) -> f64 {
    f64::from(permille) / 10.0
}

impl Advice {
    pub(super) fn of(advice: node_count::Advice, shards: u32) -> Self {
        let node_count::Advice { wanted, situation, reason } = advice;
        let reason = match reason {
            node_count::Reason::Busy => "busy",
            node_count::Reason::Idle => "idle",
            node_count::Reason::Steady => "steady",
            node_count::Reason::Settling => "settling",
            node_count::Reason::Least => "least",
        };
        let busy_percent = situation.busy_permille.map(percent);
        Self {
            wanted,
            shards_wanted: advice.shards_wanted(shards),
            nodes: situation.nodes,
            reason: reason.to_owned(),
            busy_percent,
        }
    }
}

impl From<rebalance::Rebalance> for Rebalance {
    fn from(rebalance::Rebalance { status, coming, forecast, leads, bytes }: rebalance::Rebalance) -> Self {
        let RegionStatus { region, slots_wait, .. } = &status;
        let name = |node: NodeId| region.node_name(node);
        let names = |nodes: std::collections::BTreeSet<NodeId>| nodes.into_iter().map(name).collect();
        let coming = coming.into_iter().map(|(group, node, behind_entries)| Coming {
            group: group.to_string(),
            node: name(node),
            behind_entries,
        });
        let moves = forecast.moves.into_iter().map(|PlannedMove { group, from, to }| Move {
            group: group.to_string(),
            from: names(from),
            to: names(to),
            bytes: match group {
                GroupName::System => None,
                GroupName::Shard(shard) => bytes.get(&shard).copied(),
            },
        });
        let kept = forecast
            .kept
            .into_iter()
            .map(|(node, groups)| Kept { node: name(node), groups: groups.iter().map(ToString::to_string).collect() });
        let leads = leads.into_iter().map(|(shard, (from, to))| Lead {
            group: shard.0.to_string(),
            from: from.map(name),
            to: name(to),
        });
        Self {
            paused: region.rebalancing.paused,
            bytes_per_s_max: Some(region.rebalancing.bytes_per_s_max).filter(|bytes| *bytes > 0),
            coming: coming.collect(),
            moves: moves.collect(),
            leads: leads.collect(),
            slot_moves: SlotMove::all(&region.slot_moves, *slots_wait),
            kept: kept.collect(),
            spare_nodes: Some(forecast.spare_nodes as u64),
        }
    }
}
