//! The HTTP endpoint: probes, metrics and administration.

mod admin;
pub mod api;
mod dashboard;
mod metrics;
mod node;
#[cfg(test)]
mod openapi;
mod operation;
mod probes;
pub mod status;
mod witness;

pub use admin::operations;
pub use operation::{Call, EncodedCall, Html, Operation, PlainText, WebSocket};
pub use status::snapshot::{Backup, Judge, Seen, SeenNode, SeenRegion};
pub use witness::IS_WITNESS;

use admin::HttpError;
use axum::{
    Extension, Router,
    extract::{Request, State},
    http::{HeaderMap, StatusCode},
    response::Response,
    routing::{get, post},
};
use dashboard::Watcher;
use futures::future::{BoxFuture, FutureExt};
use node::Node;
use parking_lot::Mutex;
use sojourn_cluster::{control::Control, geo::home_choice::HomeChooser, node::RegionNode};
use sojourn_consensus::certificates::Protocol;
use sojourn_gateway::{
    access::{Gatekeeper, OpenConnections},
    audit::Audit,
    client_stream::PortTls,
    client_tasks,
    connections::{Connections, Peer, Port},
    metrics::{Metrics, text_of_starting_node},
    slow_operations::SlowOperations,
};
use sojourn_migrate::Migrations;
use std::{
    convert::Infallible,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};
use tokio::net::TcpListener;
use tower_service::Service;

/// How long requests may take to finish when the node stops.
const STOP_WITHIN: Duration = Duration::from_secs(2);

/// Options of the HTTP endpoint.
#[derive(Clone)]
pub struct HttpOptions {
    /// Checks logins.
    pub gate: Arc<Gatekeeper>,
    /// Whether everybody who reaches the port may administer without a login.
    pub open: bool,
    /// The slow operations of all protocols.
    pub slow: Arc<SlowOperations>,
    /// Finds what is unwell.
    pub judge: Judge,
}

/// The endpoint. It answers probes before its node has started, which may take long if the node has to wait for other
/// nodes.
pub struct Endpoint {
    /// The routes that need the node; set once it has started.
    node: OnceLock<Router>,
    missing: Mutex<String>,
}

impl Endpoint {
    /// Creates the endpoint of a node that has not started. `missing` says what the node waits for.
    pub fn new(missing: &str) -> Arc<Self> {
        Arc::new(Self { node: OnceLock::new(), missing: Mutex::new(missing.to_owned()) })
    }

    /// Changes what the node is reported to wait for.
    pub fn set_waiting_for(&self, missing: String) {
        *self.missing.lock() = missing;
    }

    /// Adds the routes that need the node, now that it has started.
    pub fn open(
        &self,
        (node, migrations): (RegionNode, Migrations),
        control: Option<Control>,
        metrics: Arc<Metrics>,
        guide: Arc<HomeChooser>,
        audit: Audit,
        options: HttpOptions,
    ) {
        let node = Node {
            backend: Arc::new(node.pipeline()),
            admin: node,
            metrics,
            home_chooser: guide,
            migrations,
            control,
            gate: options.gate,
            logins: Arc::default(),
            open: options.open,
            audit,
            slow: options.slow,
            started: Instant::now(),
            names: Arc::default(),
        };
        let watcher = Watcher::start(node.clone(), options.judge);
        let router = admin::routes(&node)
            .merge(dashboard::routes())
            .route("/sojourn.sessions.v1.Sessions/{call}", post(wrong_port))
            .with_state(node)
            .layer(Extension(watcher))
            .fallback(admin::unknown_path);
        // Called once; a second call would change nothing.
        let _opened = self.node.set(router);
    }

    /// Serves at most `connections_max` connections at a time until `stop` completes. They count among the node's `open` ones.
    /// If `is_proxied`, they may begin with a PROXY header.
    ///
    /// # Errors
    /// The listener failed.
    pub fn serve(
        self: Arc<Self>,
        listener: TcpListener,
        (connections_max, tls, open): (usize, Option<PortTls>, Arc<OpenConnections>),
        is_proxied: bool,
        stop: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, std::io::Result<()>> {
        // Boxed, so that connections are compiled in this crate and not where they are served.
        let port = Port { protocol: Protocol::Http, connections_max, tls, open };
        let starting = self.clone().starting();
        let routes = Router::new().fallback(async move |request| self.answer(&starting, request).await);
        let service = routes.into_make_service_with_connect_info::<Peer>();
        let connections = Connections::new(listener, port).with_proxy_headers(is_proxied);
        let stop = stop.shared();
        let serving = axum::serve(connections, service).with_graceful_shutdown(stop.clone());
        Box::pin(async move {
            tokio::select! {
                served = serving => served,
                () = stop.then(|()| tokio::time::sleep(STOP_WITHIN)) => Ok(()),
            }
        })
    }

    async fn answer(&self, starting: &Router, request: Request) -> Result<Response, Infallible> {
        // `Router` is always ready, so `poll_ready` need not be called.
        let response = self.node.get().unwrap_or(starting).clone().call(request);
        client_tasks::future(std::pin::pin!(response)).await
    }

    /// The routes while the node starts: the process is alive, the node is not ready, and what it waits for.
    fn starting(self: Arc<Self>) -> Router {
        Router::new()
            .route("/", get(probes::home))
            .route("/livez", get(probes::alive))
            .merge(dashboard::routes())
            .route("/dashboard", get(async |headers: HeaderMap| dashboard::plain(&headers)))
            .route("/readyz", get(not_ready))
            .route("/metrics", get(async || metrics::written(text_of_starting_node())))
            .fallback(not_yet)
            .with_state(self)
    }
}

async fn not_ready(State(endpoint): State<Arc<Endpoint>>) -> (StatusCode, String) {
    probes::readiness(&[endpoint.missing.lock().clone()])
}

async fn not_yet(State(endpoint): State<Arc<Endpoint>>) -> HttpError {
    let error = format!("the node is starting: {}", endpoint.missing.lock());
    HttpError::new(StatusCode::SERVICE_UNAVAILABLE, &error, "try again shortly, or use another node")
}

/// Answers in gRPC, whose clients make nothing of other answers.
async fn wrong_port(node: Node) -> Response {
    tonic::Status::unavailable(sojourn_gateway::wrong_port(&*node.backend, "HTTP")).into_http()
}
