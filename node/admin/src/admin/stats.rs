//! Figures of a region: sessions, operations, averages, and how they went.

use super::{Answer, HttpError};
use crate::{
    api::stats::{HistoryQuery, Stats, StatsHistory},
    dashboard::Watcher,
};
use axum::{
    Extension, Json,
    extract::{Query, rejection::QueryRejection},
    http::StatusCode,
};
use std::sync::Arc;

pub async fn stats(Extension(watcher): Extension<Arc<Watcher>>) -> Json<Stats> {
    Json(watcher.stats().await)
}

pub async fn history(
    Extension(watcher): Extension<Arc<Watcher>>,
    query: Result<Query<HistoryQuery>, QueryRejection>,
) -> Answer<StatsHistory> {
    let unknown = || HttpError::new(StatusCode::BAD_REQUEST, "missing or invalid span", "use ?span=hour, day or month");
    let Query(HistoryQuery { span, nodes }) = query.map_err(|_| unknown())?;
    Ok(Json(watcher.history(&span, &nodes.split(',').collect()).ok_or_else(unknown)?))
}
