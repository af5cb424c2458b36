//! Requests about the region, its nodes and its Raft groups, and about moving replicas and leaders between nodes.

use super::{Answer, Body, DONE, HttpError, Node};
use crate::{
    api::{AddMember, Added, Done, Drain, Rebalance, Remove, SetRebalancing, SetStopIntent, Status, Transfer, WhatIf},
    dashboard::Watcher,
};
use axum::{Extension, Json, http::StatusCode};
use sojourn_cluster::{admin::rebalance, status::GroupName};
use sojourn_core::{
    NodeId, ShardId,
    region::{Member, RegionCommand, RegionOutcome},
};
use std::{sync::Arc, time::Duration};

pub async fn status(node: Node, Extension(watcher): Extension<Arc<Watcher>>) -> Json<Status> {
    let status: Status = node.admin.reporter.status().await.into();
    let fingerprints = crate::api::fingerprints(&node.backend.region(), node.world().as_deref());
    Json(Status { findings: watcher.alerts(), fingerprints, ..status })
}

pub async fn add(node: Node, Body(AddMember { node: name, addresses }): Body<AddMember>) -> Answer<Added> {
    tracing::info!(target: "audit", node = name, "adding node");
    let id = node.admin.operator.add_node(name, addresses.into()).await?;
    Ok(Json(Added { id: id.0 }))
}

pub async fn drain(node: Node, Body(Drain { node: name, draining }): Body<Drain>) -> Answer<Done> {
    tracing::info!(target: "audit", node = name, draining, "setting node drain state");
    node.admin.operator.drain(node_id(&node, &name)?, draining).await?;
    Ok(DONE)
}

pub async fn remove(node: Node, Body(Remove { node: name, force }): Body<Remove>) -> Answer<Done> {
    tracing::info!(target: "audit", node = name, force, "removing node");
    node.admin.operator.remove_node(node_id(&node, &name)?, force).await?;
    Ok(DONE)
}

pub async fn set_stop_intent(node: Node, Body(SetStopIntent { intent, ttl_ms }): Body<SetStopIntent>) -> Answer<Done> {
    node.admin.reporter.set_stop_intent(intent.into(), Duration::from_millis(ttl_ms));
    Ok(DONE)
}

pub async fn transfer(node: Node, Body(Transfer { group, to }): Body<Transfer>) -> Answer<Done> {
    tracing::info!(target: "audit", group, to, "transferring leadership");
    node.admin.operator.transfer_leader(group_name(&group)?, node_id(&node, &to)?).await?;
    Ok(DONE)
}

pub async fn show_rebalance(node: Node) -> Answer<Rebalance> {
    Ok(Json(node.admin.operator.rebalance(rebalance::WhatIf::default()).await?.into()))
}

pub async fn plan_rebalance(node: Node, Body(WhatIf { drained, joining, removed }): Body<WhatIf>) -> Answer<Rebalance> {
    let number = |name: Option<String>| name.map(|name| node_id(&node, &name)).transpose();
    let what_if = rebalance::WhatIf { drained: number(drained)?, joining, removed: number(removed)? };
    Ok(Json(node.admin.operator.rebalance(what_if).await?.into()))
}

pub async fn set_rebalancing(node: Node, Body(body): Body<SetRebalancing>) -> Answer<Done> {
    let SetRebalancing { paused, bytes_per_s_max } = body;
    tracing::info!(target: "audit", ?paused, ?bytes_per_s_max, "changing rebalancing settings");
    node.admin.operator.set_rebalancing(paused, bytes_per_s_max).await?;
    Ok(DONE)
}

/// Changes the region's agreed state.
pub(super) async fn agree(node: &Node, command: RegionCommand) -> Result<RegionOutcome, HttpError> {
    match node.backend.change_region(command).await? {
        RegionOutcome::Refused(refusal) => Err(refusal.into()),
        outcome => Ok(outcome),
    }
}

fn node_id(node: &Node, name: &str) -> Result<NodeId, HttpError> {
    let members = &node.backend.topology().region.members;
    let is_it = |member: &&Member| member.name == name || member.id.0.to_string() == name;
    members.values().find(is_it).map(|member| member.id).ok_or_else(|| {
        let names: Vec<&str> = members.values().map(|member| member.name.as_str()).collect();
        let error = format!("node {name} not found in this region; its nodes are {}", names.join(", "));
        HttpError::new(StatusCode::NOT_FOUND, &error, "list the nodes with `sojourn cluster members`")
    })
}

fn group_name(name: &str) -> Result<GroupName, HttpError> {
    if name == "system" {
        return Ok(GroupName::System);
    }
    let refused = || {
        let error = format!("invalid Raft group {name:?}: use system or a shard number");
        HttpError::new(StatusCode::BAD_REQUEST, &error, "list the groups with `sojourn cluster status`")
    };
    name.parse().map(|shard| GroupName::Shard(ShardId(shard))).map_err(|_| refused())
}
