//! Requests about the region, its nodes and its Raft groups.

use super::{Answer, Body, HttpError};
use crate::http::{
    Node,
    api::{AddMember, Added, Done, Drain, Remove, Status, Transfer},
    dashboard::Watcher,
};
use axum::{Extension, Json, extract::State, http::StatusCode};
use sojourn_cluster::region::admin::status::GroupName;
use sojourn_core::{
    NodeId, ShardId,
    region::{Member, RegionCommand, RegionOutcome},
};
use std::sync::Arc;

const DONE: Json<Done> = Json(Done { done: true });

pub async fn status(State(node): State<Node>, Extension(watcher): Extension<Arc<Watcher>>) -> Json<Status> {
    let status: Status = node.admin.status().await.into();
    Json(Status { findings: watcher.alerts(), ..status })
}

pub async fn add(State(node): State<Node>, body: Body<AddMember>) -> Answer<Added> {
    let Json(AddMember { node: name, addresses }) = body?;
    tracing::info!(target: "audit", node = name, "a node is added");
    let id = node.admin.add_node(name, addresses.into()).await?;
    Ok(Json(Added { id: id.0 }))
}

pub async fn drain(State(node): State<Node>, body: Body<Drain>) -> Answer<Done> {
    let Json(Drain { node: name, draining }) = body?;
    tracing::info!(target: "audit", node = name, draining, "a node is drained, or no longer");
    node.admin.drain(node_id(&node, &name)?, draining).await?;
    Ok(DONE)
}

pub async fn remove(State(node): State<Node>, body: Body<Remove>) -> Answer<Done> {
    let Json(Remove { node: name, force }) = body?;
    tracing::info!(target: "audit", node = name, force, "a node is removed");
    node.admin.remove_node(node_id(&node, &name)?, force).await?;
    Ok(DONE)
}

pub async fn transfer(State(node): State<Node>, body: Body<Transfer>) -> Answer<Done> {
    let Json(Transfer { group, to }) = body?;
    tracing::info!(target: "audit", group, to, "a lead is handed over");
    node.admin.transfer_leader(group_name(&group)?, node_id(&node, &to)?).await?;
    Ok(DONE)
}

/// Changes the region's agreed state.
pub(super) async fn agree(node: &Node, command: RegionCommand) -> Result<RegionOutcome, HttpError> {
    match node.backend.change_region(command).await? {
        RegionOutcome::Refused(refusal) => Err(refusal.into()),
        outcome => Ok(outcome),
    }
}

pub(super) fn node_id(node: &Node, name: &str) -> Result<NodeId, HttpError> {
    let members = &node.backend.topology().region.members;
    let is_it = |member: &&Member| member.name == name || member.id.0.to_string() == name;
    members.values().find(is_it).map(|member| member.id).ok_or_else(|| {
        let names: Vec<&str> = members.values().map(|member| member.name.as_str()).collect();
        let error = format!("no node {name} in this region: it has {}", names.join(", "));
        HttpError::new(StatusCode::NOT_FOUND, &error, "`sojourn cluster members` lists them")
    })
}

fn group_name(name: &str) -> Result<GroupName, HttpError> {
    if name == "system" {
        return Ok(GroupName::System);
    }
    let refused = || {
        let error = format!("{name:?} is no group: say system, or the number of a shard");
        HttpError::new(StatusCode::BAD_REQUEST, &error, "`sojourn cluster status` lists them")
    };
    name.parse().map(|shard| GroupName::Shard(ShardId(shard))).map_err(|_| refused())
}
