//! Sessions that stay in their area: a node exports only those of its own, and imports those of another one only if that is meant.

use crate::{
    Node,
    admin::HttpError,
    api::{AreaOfNode, PortableSession},
};
use axum::http::StatusCode;
use sojourn_cluster::api::Horizon;
use sojourn_core::{
    control::Stage,
    policy::{Namespace, Stay},
};
use std::collections::BTreeMap;

/// The area of this node; `None` in a world without areas.
pub fn of_node(node: &Node) -> Option<AreaOfNode> {
    let (world, here) = (node.world().filter(|world| !world.residency.areas.is_empty())?, node.backend.region());
    let area = |id, name: &String| world.residency.areas.get(&id).unwrap_or(name).clone();
    let mut others = BTreeMap::<String, Vec<String>>::new();
    for other in world.members().filter(|other| !world.residency.is_same_area(here.region, other.id)) {
        others.entry(area(other.id, &other.name)).or_default().push(other.name.clone());
    }
    Some(AreaOfNode { name: area(here.region, &here.name), others })
}

/// The area in which the sessions of an export stay, if they do.
///
/// # Errors
/// The node is not in the `wanted` area, or sessions that need not stay are still missing here.
pub fn of_export(node: &Node, namespace: &Namespace, wanted: Option<&str>) -> Result<Option<AreaOfNode>, HttpError> {
    let own = of_node(node);
    if let Some(mismatch) = wanted.and_then(|wanted| AreaOfNode::mismatch(own.as_ref(), wanted)) {
        return Err(HttpError::new(StatusCode::UNPROCESSABLE_ENTITY, &mismatch, ""));
    }
    match namespace.policy.stay {
        Stay::Area => Ok(own),
        Stay::Anywhere if Horizon::of(&*node.backend, namespace.id).is_some() => Err(unsettled(namespace)),
        Stay::Anywhere => Ok(None),
    }
}

/// Checks that sessions which name an area would stay in it.
///
/// # Errors
/// They would not.
pub fn check_staying(node: &Node, namespace: &Namespace, sessions: &[PortableSession]) -> Result<(), HttpError> {
    let own = of_node(node);
    for area in sessions.iter().filter_map(|session| session.area.as_deref()) {
        let name = &namespace.name;
        let everywhere = || {
            format!(
                "namespace {name} replicates sessions to every region: run `sojourn namespace set {name} --stay area`"
            )
        };
        let why = AreaOfNode::mismatch(own.as_ref(), area);
        if let Some(why) = why.or_else(|| (namespace.policy.stay == Stay::Anywhere).then(everywhere)) {
            let error = format!("the sessions are pinned to area {area}, but {why}");
            return Err(HttpError::new(
                StatusCode::UNPROCESSABLE_ENTITY,
                &error,
                "to allow them to leave the area, add --leave-area",
            ));
        }
    }
    Ok(())
}

/// Checks that all regions keep to it if a namespace stays. Until then, what is written may still be copied to other areas.
///
/// # Errors
/// They do not yet.
pub fn check_settled(node: &Node, namespace: &Namespace) -> Result<(), HttpError> {
    let is_settled =
        || node.world().is_some_and(|world| world.residency.stays(namespace.id) && world.world_stage() == Stage::Done);
    if namespace.policy.stay == Stay::Anywhere || is_settled() { Ok(()) } else { Err(unsettled(namespace)) }
}

fn unsettled(namespace: &Namespace) -> HttpError {
    let mend = format!(
        "the change needs all regions and their nodes to be up; check its progress with `sojourn namespace where {}`",
        namespace.name
    );
    HttpError::new(StatusCode::SERVICE_UNAVAILABLE, "a data residency change is still in progress", &mend)
}
