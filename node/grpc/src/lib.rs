//! The endpoint for gRPC clients: the `Sessions` service.
//!
//! Unauthenticated callers are rejected before their message is read. Each handler then takes three steps: decode the
//! message into a call, pass it to the [`Api`], encode the answer.

mod auth;
pub mod caller;
mod pipeline;
mod service;
mod topology;

use auth::{AuthLayer, Door};
use futures::future::BoxFuture;
use service::SessionsService;
use sojourn_cluster::api::Api;
use sojourn_consensus::certificates::Protocol;
use sojourn_gateway::{
    access::Gatekeeper,
    audit::Audit,
    client_stream::PortTls,
    connections::{Connections, Port},
    slow_operations::SlowOperations,
};
use sojourn_proto::sessions::{MESSAGE_BYTES_MAX, v1::sessions_server::SessionsServer};
use std::{sync::Arc, time::Duration};
use tokio::{net::TcpListener, sync::watch};
use tonic::transport::Server;

/// Options of the gRPC endpoint.
#[derive(Clone)]
pub struct GrpcOptions {
    /// The most connections; more wait to be accepted.
    pub connections_max: usize,
    /// The certificate for clients, if there is one.
    pub tls: Option<PortTls>,
    /// Where it is recorded who ends all sessions of a user or of a namespace.
    pub audit: Audit,
    /// Where slow calls are noted.
    pub slow: Arc<SlowOperations>,
}

/// Concurrent calls on one connection; more wait at the client.
const CALLS_PER_CONNECTION_MAX: u32 = 256;

/// How long running calls may take to finish when the node stops.
const STOP_WITHIN: Duration = Duration::from_secs(2);

/// HTTP/2 flow-control windows: bytes that a client may send before the node has read them, per call and per
/// connection.
const CALL_WINDOW_BYTES: u32 = 256 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 2 << 20;

/// The most bytes of metadata in one call.
const METADATA_BYTES_MAX: u32 = 16 << 10;

/// A client that does not answer a ping counts as gone, and its connection is closed.
const PING_EVERY: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// Serves gRPC clients on `listener` until `closing` is set; then lets calls finish and returns.
///
/// # Errors
/// The server failed.
pub fn serve(
    listener: TcpListener,
    (api, gate): (Arc<Api>, Arc<Gatekeeper>),
    GrpcOptions { connections_max, tls, audit, slow }: GrpcOptions,
    closing: watch::Receiver<bool>,
) -> BoxFuture<'static, Result<(), tonic::transport::Error>> {
    let service = SessionsServer::new(SessionsService { api: api.clone(), audit, closing: closing.clone() })
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let port = Port { protocol: Protocol::Grpc, connections_max, tls, open: gate.connections().clone() };
    let connections = Connections::new(listener, port);
    // There is nothing else here, so no router has to look for the service with each call.
    let service = AuthLayer { service, door: Door { api, gate, slow } };
    let server = Server::builder()
        .max_concurrent_streams(CALLS_PER_CONNECTION_MAX)
        .initial_stream_window_size(CALL_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_max_header_list_size(METADATA_BYTES_MAX)
        .http2_keepalive_interval(Some(PING_EVERY))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .serve_with_incoming_shutdown(service, connections.stream(), is_set(closing.clone()));
    // Boxed, so that connections are compiled in this crate and not where they are served.
    Box::pin(async move {
        tokio::pin!(server);
        tokio::select! {
            served = &mut server => return served,
            () = is_set(closing) => {}
        }
        // Calls that take longer are cut off with their connections.
        tokio::time::timeout(STOP_WITHIN, server).await.unwrap_or(Ok(()))
    })
}

/// Completes when the flag is set, or when its sender is gone.
async fn is_set(mut flag: watch::Receiver<bool>) {
    let _set_or_closed = flag.wait_for(|set| *set).await;
}
