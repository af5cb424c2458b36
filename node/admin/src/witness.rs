//! The HTTP endpoint of a witness: probes and metrics. It authenticates nobody, so only its own machine may see the voters.

use crate::{
    Endpoint,
    admin::{HttpError, is_local},
    api::Regions,
    metrics, probes,
};
use axum::{
    Json, Router,
    extract::ConnectInfo,
    http::{HeaderMap, StatusCode, header},
    routing::get,
};
use sojourn_cluster::control::Control;
use sojourn_gateway::{access::Gatekeeper, connections::Peer, metrics::Metrics};
use std::sync::Arc;

/// The error with which a witness answers the requests that only nodes of regions serve.
pub const IS_WITNESS: &str = "this node is a witness";

const VOTING: &str = "\
# HELP sojourn_witness_voting Whether this witness has a vote in the control group and reaches its leader.
# TYPE sojourn_witness_voting gauge
sojourn_witness_voting";

impl Endpoint {
    /// [`Self::open`] for the witness of this name.
    pub fn open_witness(&self, name: String, control: Control, metrics: Arc<Metrics>, gate: Arc<Gatekeeper>) {
        let (probed, measured) = (control.clone(), control.clone());
        let ready = async move || probes::readiness(probed.witness_problem().await.as_slice());
        let scrape = async move || {
            let is_voting = measured.witness_problem().await.is_none();
            metrics::written(metrics.text().map(|text| format!("{text}{VOTING} {}\n", u8::from(is_voting))))
        };
        let regions = async move |ConnectInfo(peer): ConnectInfo<Peer>, headers: HeaderMap| {
            let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
            if !gate.trusts(peer.address.ip()) || !host.is_some_and(is_local) {
                let fix = "ask it at 127.0.0.1 on its own machine, with `trust_loopback` enabled";
                return Err(HttpError::new(StatusCode::FORBIDDEN, "a witness answers only local requests", fix));
            }
            let view = control.view().await;
            Ok(Json(Regions::new(&name, view.here, Some(&view))))
        };
        let router = Router::new()
            .route("/livez", get(probes::alive))
            .route("/readyz", get(ready))
            .route("/metrics", get(scrape))
            .route("/v1/regions", get(regions))
            .fallback(async || HttpError::new(StatusCode::NOT_FOUND, IS_WITNESS, "use a node of a region"));
        let _opened = self.node.set(router);
    }
}
