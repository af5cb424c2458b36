//! Figures of a region: sessions, operations, averages, and how they went.

use super::{Answer, HttpError, Node};
use crate::{
    api::stats::{Stats, StatsHistory},
    dashboard::Watcher,
};
use axum::{
    Extension, Json, Router,
    extract::{Query, rejection::QueryRejection},
    http::StatusCode,
    routing::get,
};
use serde::Deserialize;
use std::sync::Arc;

/// Its routes.
pub(super) fn routes() -> Router<Node> {
    Router::new().route("/stats", get(stats)).route("/stats/history", get(history))
}

async fn stats(Extension(watcher): Extension<Arc<Watcher>>) -> Json<Stats> {
    Json(watcher.stats().await)
}

#[derive(Debug, Deserialize)]
struct Span {
    span: String,
    /// Comma-separated node names. A large region has too many to return them all.
    #[serde(default)]
    nodes: String,
}

async fn history(
    Extension(watcher): Extension<Arc<Watcher>>,
    query: Result<Query<Span>, QueryRejection>,
) -> Answer<StatsHistory> {
    let unknown = || HttpError::new(StatusCode::BAD_REQUEST, "missing or invalid span", "use ?span=hour, day or month");
    let Query(Span { span, nodes }) = query.map_err(|_| unknown())?;
    Ok(Json(watcher.history(&span, &nodes.split(',').collect()).ok_or_else(unknown)?))
}
