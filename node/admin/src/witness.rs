//! The HTTP endpoint of a witness. It has no users, so it offers nothing but probes.

use crate::{Endpoint, admin::HttpError, probes};
use axum::{Router, http::StatusCode, routing::get};
use sojourn_cluster::control::Control;

impl Endpoint {
    /// [`Self::open`] for a witness.
    pub fn open_witness(&self, control: Control) {
        let ready = async move || probes::readiness(control.witness_problem().await.as_slice());
        let refuse = async || HttpError::new(StatusCode::NOT_FOUND, "this node is a witness", "use a node of a region");
        let router = Router::new().route("/livez", get(probes::alive)).route("/readyz", get(ready)).fallback(refuse);
        let _opened = self.node.set(router);
    }
}
