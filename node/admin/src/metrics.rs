//! `/metrics`, for Prometheus.

use super::{Node, admin::HttpError};
use axum::{
    http::{StatusCode, header},
    response::IntoResponse,
};

pub(super) async fn metrics(node: Node) -> Result<impl IntoResponse, HttpError> {
    written(node.metrics.text())
}

/// The response with the metrics' text.
pub(super) fn written(text: prometheus::Result<String>) -> Result<impl IntoResponse, HttpError> {
    let text = text.map_err(|error| {
        HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, &format!("cannot encode the metrics: {error}"), "")
    })?;
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text))
}
