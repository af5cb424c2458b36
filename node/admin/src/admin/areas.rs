//! Requests about areas, and about where a namespace is kept.

use super::{
    Answer, Body, HttpError, Node,
    control::{homes, named, propose, world},
};
use crate::api::{Areas, Done, SetAreas, Whereabouts};
use axum::{Json, extract::Path, http::StatusCode};
use sojourn_core::{
    RegionId,
    control::{ControlCommand, ControlState},
};
use std::collections::BTreeMap;

const AREAS_SINCE: u64 = 11;

pub async fn show(node: Node) -> Json<Areas> {
    let alone = || Areas { others: vec![node.backend.region().name.clone()], ..Areas::default() };
    Json(node.world().map_or_else(alone, |state| Areas::of(&state)))
}

pub async fn set(node: Node, Body(wanted): Body<SetAreas>) -> Answer<Done> {
    tracing::info!(target: "audit", areas = ?wanted.areas, leave_area = wanted.leave_area, "setting residency areas");
    let (control, state) = world(&node)?;
    propose(control, &state, command(&node, &state, wanted).await?).await
}

/// The command that sets these areas.
pub(super) async fn command(
    node: &Node,
    state: &ControlState,
    SetAreas { areas, leave_area }: SetAreas,
) -> Result<ControlCommand, HttpError> {
    let areas = by_region(state, &areas)?;
    if areas.is_empty() && state.is_confined() {
        let error = format!(
            "cannot clear the areas: these namespaces use data residency: {}",
            Areas::of(state).staying.join(", ")
        );
        return Err(HttpError::new(
            StatusCode::CONFLICT,
            &error,
            "disable residency first: sojourn namespace set NAME --stay anywhere",
        ));
    }
    check_formats(node).await?;
    let key = (u128::from(node.backend.random_u64()) << 64 | u128::from(node.backend.random_u64())).max(1);
    Ok(ControlCommand::SetAreas { areas, key, leaves_area: leave_area })
}

pub async fn whereabouts(node: Node, Path(name): Path<String>) -> Answer<Whereabouts> {
    let namespace = node.namespace(&name)?;
    let view = async { Some(node.control.as_ref()?.view().await) };
    let (view, homes) = tokio::join!(view, homes(&node));
    Ok(Json(Whereabouts::new(&namespace, &node.backend.region().name, view.as_ref(), homes.as_ref())))
}

fn by_region(
    state: &ControlState,
    areas: &BTreeMap<String, Vec<String>>,
) -> Result<BTreeMap<RegionId, String>, HttpError> {
    let mut found = BTreeMap::new();
    for (area, regions) in areas {
        for region in regions {
            if let Some(other) = found.insert(named(state, region)?.id, area.clone()).filter(|other| other != area) {
                let error = format!("region {region} cannot be in both {other} and {area}");
                return Err(HttpError::new(StatusCode::BAD_REQUEST, &error, "list each region in only one area"));
            }
        }
    }
    Ok(found)
}

/// A node that does not know areas would keep every session.
async fn check_formats(node: &Node) -> Result<(), HttpError> {
    for formats in node.admin.metadata.formats().await {
        let formats = formats.map_err(|error| {
            let error = format!("areas can be changed only while all regions are reachable: {error}");
            HttpError::new(
                StatusCode::SERVICE_UNAVAILABLE,
                &error,
                "run `sojourn region status` to find the unreachable region",
            )
        })?;
        if formats.written < AREAS_SINCE {
            let (region, written) = (formats.region, formats.written);
            let error = format!("region {region} uses data format {written}, but areas require format {AREAS_SINCE}");
            let mend = "upgrade all nodes to this version, then run `sojourn cluster upgrade finalize`";
            return Err(HttpError::new(StatusCode::CONFLICT, &error, mend));
        }
    }
    Ok(())
}
