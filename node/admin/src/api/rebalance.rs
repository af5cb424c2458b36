//! Moves of replicas and leaders, and the recommended number of nodes, in JSON.

use super::slots::SlotMove;
use serde::{Deserialize, Serialize};
use sojourn_cluster::region::{admin::status::RegionStatus, membership::rebalance};
use sojourn_core::{NodeId, node_count, placement::GroupName, rebalancing::PlannedMove};

/// How many nodes a region should have, for autoscalers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Advice {
    /// The recommended number of nodes.
    pub wanted: u32,
    /// The number of nodes at the time of judgement, without those being drained.
    pub nodes: u32,
    /// `busy`, `idle`, `steady`, `settling` (replicas are being moved, or a node has not reported its load) or
    /// `least` (the region needs as many nodes as replicas).
    pub reason: String,
    /// How much of its CPU the average node used in the minute before.
    pub busy_percent: Option<f64>,
}

/// `GET /v1/rebalance`, and what `POST /v1/rebalance/plan` answers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebalance {
    /// Whether rebalancing is paused.
    pub paused: bool,
    /// The most bytes per second that each node sends in snapshots; `None` for no limit.
    pub bytes_per_s_max: Option<u64>,
    /// New replicas that are still catching up.
    pub coming: Vec<Coming>,
    /// Replicas that will be moved, one after the other.
    pub moves: Vec<Move>,
    /// Changes of leadership that follow these moves.
    pub leads: Vec<Lead>,
    /// Slots that are being moved between shards, in the order in which they move.
    #[serde(default)]
    pub slot_moves: Vec<SlotMove>,
    /// Replicas on nodes that are being drained which stay there, because no other node can take them.
    #[serde(default)]
    pub kept: Vec<Kept>,
    /// How many nodes may fail at the same time after all this, whichever they are: each group then still has a majority.
    pub spare_nodes: Option<u64>,
}

/// What a drained node keeps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The node.
    pub node: String,
    /// The groups: `system`, or the numbers of shards.
    pub groups: Vec<String>,
}

/// A new replica that is still catching up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coming {
    /// The shard's number.
    pub group: String,
    /// The node that it is on.
    pub node: String,
    /// How many log entries it is behind, if its leader is known.
    pub behind_entries: Option<u64>,
}

/// A planned change of a group's voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// `system`, or the shard's number.
    pub group: String,
    /// The voters before the change.
    pub from: Vec<String>,
    /// The voters after the change.
    pub to: Vec<String>,
    /// How many bytes the sessions of the shard have, if its leader tells.
    pub bytes: Option<u64>,
}

/// A planned change of a shard's leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lead {
    /// The shard's number.
    pub group: String,
    /// The current leader, if there is one.
    pub from: Option<String>,
    /// The node that becomes the leader.
    pub to: String,
}

/// `POST /v1/rebalance`. Settings that are missing stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetRebalancing {
    /// Whether to pause rebalancing.
    pub paused: Option<bool>,
    /// The most bytes per second that each node sends in snapshots; 0 for no limit.
    pub bytes_per_s_max: Option<u64>,
}

/// `POST /v1/rebalance/plan`: asks what would be moved after a change that is not made yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WhatIf {
    /// The name or number of a node to be drained.
    pub drained: Option<String>,
    /// The name of a node to be added.
    pub joining: Option<String>,
    /// The name or number of a node to be removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removed: Option<String>,
}

/// Converts thousandths to a percentage.
pub(super) fn percent(permille: u16) -> f64 {
    f64::from(permille) / 10.0
}

impl From<node_count::Advice> for Advice {
    fn from(node_count::Advice { wanted, situation, reason }: node_count::Advice) -> Self {
        let reason = match reason {
            node_count::Reason::Busy => "busy",
            node_count::Reason::Idle => "idle",
            node_count::Reason::Steady => "steady",
            node_count::Reason::Settling => "settling",
            node_count::Reason::Least => "least",
        };
        let busy_percent = situation.busy_permille.map(percent);
        Self { wanted, nodes: situation.nodes, reason: reason.to_owned(), busy_percent }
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
