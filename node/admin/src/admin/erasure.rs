//! Erases a user, and reports how far that is.

use super::{Answer, Body, HttpError, Node, user_name};
use crate::api::{EraseUser, Erasure, ErasureState};
use axum::{Json, http::StatusCode};
use sojourn_cluster::{
    api::{revocations::check_found, user_lookup},
    cleanup::{
        user_erasure::{self, ErasureProgress},
        user_index::indexing_regions,
    },
};
use sojourn_core::{NamespaceId, region::ErasureStage};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep};

/// How long a request waits for the reachable regions to delete the user's records, and how often it asks them.
const DELETE_WAIT: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_millis(250);

pub async fn erase(node: Node, Body(EraseUser { namespace, user }): Body<EraseUser>) -> Answer<Erasure> {
    if user.is_empty() {
        return Err(HttpError::new(StatusCode::BAD_REQUEST, "the user to erase is empty", "specify a user"));
    }
    let (namespace, began) = (node.namespace(&namespace)?, Instant::now());
    let user = user_name::resolve(&node, namespace.id, &user).await?;
    let revoked = user_erasure::erase(&node.admin.store, &namespace, &user).await?;
    check_found(&*node.backend, namespace.id, &revoked).await?;
    loop {
        let erasure = progress(&node, namespace.id, &user).await?;
        if began.elapsed() >= DELETE_WAIT || erasure.regions.values().all(|state| *state != ErasureState::Deleting) {
            return Ok(Json(Erasure { destroyed: revoked.destroyed, ..erasure }));
        }
        sleep(ASK_EVERY).await;
    }
}

pub async fn show(node: Node, Body(EraseUser { namespace, user }): Body<EraseUser>) -> Answer<Erasure> {
    let namespace = node.namespace(&namespace)?.id;
    let erasure = progress(&node, namespace, &user_name::resolve(&node, namespace, &user).await?).await?;
    if erasure.erased_at == 0 {
        return Err(HttpError::new(
            StatusCode::NOT_FOUND,
            "no reachable region knows of an erasure of this user",
            "check the name and the namespace",
        ));
    }
    // A partitioned region may be unable to read, and the erasure is incomplete then anyway.
    if erasure.regions.values().all(|state| *state != ErasureState::Unreachable) {
        user_lookup::check(&*node.backend, namespace).await?;
    }
    Ok(Json(erasure))
}

async fn progress(node: &Node, namespace: NamespaceId, user: &[u8]) -> Result<Erasure, HttpError> {
    let answers = user_erasure::progress(&node.admin.store, namespace, user).await?;
    let erased_at = answers.values().flatten().map(|answer| answer.erased_at).max().unwrap_or(0);
    let state = |answer: Option<ErasureProgress>| match answer.map(|it| (it.erased_at == erased_at, it.pending)) {
        None => ErasureState::Unreachable,
        Some((false, _) | (_, Some(ErasureStage::Records))) => ErasureState::Deleting,
        Some((true, Some(ErasureStage::Files))) => ErasureState::Rewriting,
        Some((true, None)) => ErasureState::Done,
    };
    let mut states = BTreeMap::from_iter(answers.into_iter().map(|(id, answer)| (id, state(answer))));
    // A `user_path` that was set after the erasure may reveal more of the user's sessions.
    let done = Vec::from_iter(states.iter().filter(|(_, state)| **state == ErasureState::Done).map(|(id, _)| *id));
    for id in indexing_regions(&node.admin.host, &done, Some(namespace)).await {
        states.insert(id, ErasureState::Deleting);
    }
    let regions = BTreeMap::from_iter(states.into_iter().map(|(id, state)| (node.region_name(id), state)));
    Ok(Erasure {
        erased_at,
        destroyed: 0,
        complete: regions.values().all(|state| *state == ErasureState::Done),
        regions,
    })
}
