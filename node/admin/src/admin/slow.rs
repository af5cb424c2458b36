//! What took long at the node that is asked.

use super::Node;
use crate::api::{SlowOperation, SlowOperations, Wait};
use axum::{
    Json,
    extract::{ConnectInfo, Request},
    middleware::Next,
    response::Response,
};
use sojourn_consensus::{peers::RemoteRoster, trace};
use sojourn_gateway::{connections::Peer, slow_operations::Operation};
use sojourn_storage::env::millis;
use std::time::Instant;

pub async fn list(node: Node) -> Json<SlowOperations> {
    let named = |waits: Vec<trace::Wait>| waits.into_iter().map(|wait| waited(&node, wait)).collect();
    let latest = node.slow.latest().into_iter();
    let operations = latest.map(|(slow, waits)| SlowOperation { waits: named(waits), ..slow }).collect();
    let slow_after_ms = millis(node.slow.slow_after());
    Json(SlowOperations { node: node.audit.node().to_owned(), slow_after_ms, operations })
}

fn waited(node: &Node, trace::Wait { reason, node: at, took }: trace::Wait) -> Wait {
    let region = at.and_then(RemoteRoster::region_of);
    let name = |at| {
        let (region, at) = region.map_or((node.backend.region().region, at), |id| (id, RemoteRoster::node_of(at)));
        node.name_of(region, at).unwrap_or_else(|| at.0.to_string())
    };
    Wait {
        reason: reason.name().to_owned(),
        node: at.map_or_else(|| node.audit.node().to_owned(), name),
        region: region.map(|id| node.region_name(id)),
        ms: millis(took),
    }
}

/// Follows requests about sessions. Others, such as those of the dashboard, often wait for nodes that are down.
pub(super) async fn follow(node: Node, request: Request, next: Next) -> Response {
    let path = request.uri().path().to_owned();
    if !path.starts_with("/v1/sessions/") {
        return next.run(request).await;
    }
    let client = request.extensions().get().map(|ConnectInfo(peer): &ConnectInfo<Peer>| peer.address);
    let (began, method, followed) = (Instant::now(), request.method().clone(), node.slow.request(request.headers()));
    let answer = async {
        let response = next.run(request).await;
        let name = || format!("{method} {path}");
        let about = || Operation { protocol: "http", name: name(), namespace: None, key: None, client };
        node.slow.end(began.elapsed(), about);
        response
    };
    followed.run(answer).await
}
