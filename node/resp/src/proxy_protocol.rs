//! Connections from a load balancer, which sends the client's address in a PROXY protocol header first.

use super::server::Server;
use sojourn_gateway::proxy_header::{Unproxied, client_of};
use std::{net::SocketAddr, sync::Arc};
use tokio::{net::TcpStream, sync::oneshot, task::AbortHandle};

/// Reads the header and serves the connection for the client that it names. `task` receives the handle of the task
/// that this runs in.
pub async fn serve(server: Arc<Server>, mut stream: TcpStream, peer: SocketAddr, task: oneshot::Receiver<AbortHandle>) {
    match client_of(&mut stream, peer).await {
        Ok(address) => {
            let Some((client, connection)) = server.admit(stream, peer, address) else { return };
            // Without the handle, `CLIENT KILL` cannot end the connection, but it can still be served.
            if let Ok(task) = task.await {
                client.runs_in(task);
            }
            connection.await;
        }
        Err(error @ Unproxied::Ended(_)) => tracing::debug!(%peer, %error, "closing connection: no valid PROXY header"),
        Err(error @ (Unproxied::Header(_) | Unproxied::Late)) => {
            tracing::warn!(%peer, %error, "closing connection: no valid PROXY header");
        }
    }
}
