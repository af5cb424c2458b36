//! Namespaces and their settings.

use super::{Answer, Body, DONE, HttpError, Node, cluster::agree};
use crate::api::{Change, Create, Created, Done, Namespace, Namespaces};
use axum::{Json, extract::Path, http::StatusCode};
use sojourn_cluster::backend::{Unavailable, bulk::BulkOperation};
use sojourn_core::{
    ids::NEVER,
    policy::{self, DEFAULT_NAMESPACE_NAME, Policy},
    query::Filter,
    region::{RegionCommand, RegionOutcome, RegionState},
};
use sojourn_gateway::notation::{self, numbered_name};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::timeout;

pub async fn list(node: Node) -> Json<Namespaces> {
    let namespaces = node.backend.topology().region.namespaces.values().map(Namespace::from).collect();
    Json(Namespaces { namespaces })
}

pub async fn show(node: Node, Path(name): Path<String>) -> Answer<Namespace> {
    Ok(Json(Namespace::from(&node.namespace(&name)?)))
}

pub async fn create(node: Node, Body(body): Body<Create>) -> Answer<Created> {
    let Create { namespace: name, settings, password_hash } = body;
    tracing::info!(target: "audit", namespace = name, "creating namespace");
    node.admin.operator.until_cluster_defaults().await?;
    let policy = changed(initial_policy(&node)?, &settings, password_hash)?;
    free_database(&node, &name, &policy).await?;
    match agree(&node, RegionCommand::CreateNamespace { name, policy }).await? {
        RegionOutcome::Namespace(id) => Ok(Json(Created { id: id.0 })),
        _other => Err(Unavailable::Loading.into()),
    }
}

pub async fn set(node: Node, Path(name): Path<String>, Body(body): Body<Change>) -> Answer<Namespace> {
    let Change { settings, password_hash } = body;
    node.admin.operator.until_cluster_defaults().await?;
    let old = node.namespace(&name)?;
    tracing::info!(target: "audit", namespace = name, settings = ?settings.keys(), "updating namespace");
    let former_interval_ms = old.policy.touch_interval_ms;
    let mut policy = changed(old.policy, &settings, password_hash)?;
    if node.admin.host.written().now() >= 13 {
        policy.note_former_touch_interval(former_interval_ms, node.backend.now_ms());
    }
    free_database(&node, &name, &policy).await?;
    agree(&node, RegionCommand::SetNamespace { name: name.clone(), policy: policy.clone() }).await?;
    Ok(Json(Namespace::from(&policy::Namespace { policy, ..old })))
}

/// The settings that a new namespace starts with.
pub(super) fn initial_policy(node: &Node) -> Result<Policy, HttpError> {
    let consistency = node.namespace(DEFAULT_NAMESPACE_NAME)?.policy.consistency;
    let travel = node.world().map_or(node.backend.region().defaults.rehoming, |world| world.rehomes_by_default);
    Ok(Policy { consistency, travel, ..Policy::default() })
}

async fn free_database(node: &Node, name: &str, policy: &Policy) -> Result<(), HttpError> {
    let Some(name) = to_drop_for_database(node, &node.backend.region(), name, policy).await? else { return Ok(()) };
    agree(node, RegionCommand::DropNamespace { name }).await.map(drop)
}

/// The namespace that has the database which `name` is to get, if nothing but a `SELECT` has made it and it has no sessions.
pub(super) async fn to_drop_for_database(
    node: &Node,
    region: &RegionState,
    name: &str,
    policy: &Policy,
) -> Result<Option<String>, HttpError> {
    let Some(unnamed) = policy.database.map(numbered_name).filter(|unnamed| unnamed != name) else { return Ok(None) };
    let has_it = |owner: &&policy::Namespace| owner.name == unnamed && owner.policy.database == policy.database;
    let Some(owner) = region.namespaces.values().find(has_it) else { return Ok(None) };
    if node.backend.count_sessions(owner.id, Filter::default()).await?.sessions > 0 {
        let error = format!("that database number is in use: the namespace {unnamed} has it and contains sessions");
        let mend = format!("use {unnamed}, or release the number: sojourn namespace set {unnamed} --db none");
        return Err(HttpError::new(StatusCode::CONFLICT, &error, &mend));
    }
    Ok(Some(unnamed))
}

pub async fn forget(node: Node, Path(name): Path<String>) -> Answer<Done> {
    tracing::info!(target: "audit", namespace = name, "dropping namespace");
    let namespace = node.namespace(&name)?;
    agree(&node, RegionCommand::DropNamespace { name }).await?;
    // Nobody can use its sessions any more. To destroy many of them takes long, and must not end with the client's patience.
    let clearing = BulkOperation::clearing(namespace.id, namespace.policy.rules(false), NEVER, Vec::new());
    let clearing = tokio::spawn(async move { clearing.write(&*node.backend).await });
    match timeout(CLEAR_PATIENCE, clearing).await {
        Ok(Ok(cleared)) => {
            cleared?;
        }
        Ok(Err(error)) => return Err(HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string(), "")),
        Err(_goes_on) => {}
    }
    Ok(DONE)
}

/// How long a client waits until the sessions of a namespace that was dropped are destroyed.
const CLEAR_PATIENCE: Duration = Duration::from_secs(10);

pub(super) fn changed(
    mut policy: Policy,
    settings: &BTreeMap<String, String>,
    password_hash: Option<String>,
) -> Result<Policy, HttpError> {
    for (name, value) in settings {
        notation::change(&mut policy, name, value)?;
    }
    policy.password_hash = password_hash.unwrap_or(policy.password_hash);
    Ok(policy)
}
