//! Accepts the connections of Redis clients, and lets them finish when the node stops.

use super::{
    clients::{Client, Push},
    connection::Connection,
    metrics, proxy_protocol,
    server::{RespOptions, Server},
};
use futures::future::BoxFuture;
use sojourn_cluster::backend::{Backend, pauses};
use sojourn_consensus::certificates::Protocol;
use sojourn_gateway::{access::AddressPlace, client_stream::ClientStream, turn_away::turn_away};
use std::{net::SocketAddr, pin::pin, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::oneshot,
    task::JoinSet,
};

/// Serves Redis clients on `listener` until `shutdown` completes; then lets connections finish and returns.
pub fn serve(
    listener: TcpListener,
    backend: Arc<dyn Backend>,
    options: RespOptions,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> BoxFuture<'static, ()> {
    serve_until(listener, backend, options, Box::pin(shutdown))
}

/// Boxed, so that connections are compiled in this crate and not where they are served.
fn serve_until(
    listener: TcpListener,
    backend: Arc<dyn Backend>,
    options: RespOptions,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, ()> {
    Box::pin(accept_all(listener, backend, options, shutdown))
}

async fn accept_all(
    listener: TcpListener,
    backend: Arc<dyn Backend>,
    options: RespOptions,
    mut shutdown: BoxFuture<'static, ()>,
) {
    let Ok(address) = listener.local_addr() else {
        tracing::error!("cannot get the local address of the Redis listener");
        return;
    };
    let server = Server::new(backend, options, address);
    if let Some(Err(error)) = server.options.registry.as_ref().map(|registry| metrics::register(&server, registry)) {
        tracing::warn!(%error, "cannot register the Redis listener's metrics");
    }
    if let Some(opened) = server.options.opened {
        server.pauses.start_looking(opened);
    }
    let mut connections = JoinSet::new();
    let mut looks =
        tokio::time::interval_at(sojourn_storage::env::on_timer_grid(tokio::time::Instant::now()), pauses::LOOK_EVERY);
    let mut is_sweep_due = (0..LOOKS_PER_SWEEP).map(|look| look == 0).cycle();
    loop {
        tokio::select! {
            biased;
            () = &mut shutdown => break,
            _ = looks.tick() => {
                server.pauses.look();
                if is_sweep_due.next() == Some(true) {
                    server.buffers.sweep();
                    server.primary.look(&server);
                }
            }
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, peer)) => accept(&server, &mut connections, stream, peer),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection; if there are too many open files, raise the limit");
                    // The connection stays in the listener's queue, so the next `accept` would fail at once.
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    // This node has just handed over what it led.
    server.primary.look(&server);
    // Draining connections are still served, and a gap between looks would count as a pause of the process.
    let mut stopped = pin!(stop(&server, connections));
    loop {
        tokio::select! {
            biased;
            () = &mut stopped => break,
            _ = looks.tick() => server.pauses.look(),
        }
    }
    // The other endpoints may drain for longer.
    server.pauses.stop_looking();
}

/// Slow clients and a new primary are looked for less often than pauses.
const LOOKS_PER_SWEEP: u32 = 3;

/// What Redis answers to clients beyond its `maxclients`.
const TOO_MANY: &str = "max number of clients reached";

/// How long to wait after `accept` failed for lack of files or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

fn accept(server: &Arc<Server>, connections: &mut JoinSet<()>, stream: TcpStream, peer: SocketAddr) {
    if connections.len() >= server.options.clients_max {
        return server.turn_away(stream, peer, TOO_MANY);
    }
    tune(&stream);
    if server.options.proxied {
        let (tell, told) = oneshot::channel();
        let task = connections.spawn(proxy_protocol::serve(Arc::clone(server), stream, peer, told));
        // It may have ended already.
        let _ended = tell.send(task);
        return;
    }
    let Some((client, connection)) = server.admit(stream, peer, peer) else { return };
    client.runs_in(connections.spawn(connection));
}

impl Server {
    /// Creates the connection for a client at `address`. If there are too many from there, `stream` ends with a reply that says so.
    pub(super) fn admit(
        self: &Arc<Self>,
        stream: TcpStream,
        peer: SocketAddr,
        address: SocketAddr,
    ) -> Option<(Arc<Client>, impl Future<Output = ()> + Send + use<>)> {
        match self.gate.connections().of_address(address.ip(), (Protocol::Redis, self.options.clients_max)) {
            Ok(place) => {
                Some(self.connect(ClientStream::new(stream, peer, self.options.tls.as_ref()), address, Some(place)))
            }
            Err(error) => {
                self.turn_away(stream, peer, &format!("{TOO_MANY}: {error}"));
                None
            }
        }
    }

    fn turn_away(&self, stream: TcpStream, peer: SocketAddr, reason: &str) {
        self.stats.rejected.add(1);
        turn_away(stream, peer, (Protocol::Redis, self.options.tls.as_ref()), reason);
    }

    /// Creates a connection and the future that serves it until the client leaves, [`Push::Stop`] arrives, or an
    /// error occurs. The stream can be of any type, so TLS would need no change here. The caller must spawn the
    /// future and pass its handle to [`Client::runs_in`]. It holds `place` until its end.
    pub fn connect<S>(
        self: &Arc<Self>,
        stream: S,
        peer: SocketAddr,
        place: Option<AddressPlace>,
    ) -> (Arc<Client>, impl Future<Output = ()> + Send + use<S>)
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        self.stats.connections.add(1);
        let (client, inbox) = Client::new(self.clients.next_id(), peer, self.address);
        let mut connection = Connection::new(stream, Arc::clone(&client), inbox, self);
        let followed = self.options.slow.as_ref().map(|slow| slow.connection()).unwrap_or_default();
        let run = async move {
            let _place = place;
            sojourn_gateway::client_tasks::future(std::pin::pin!(connection.run())).await;
        };
        (client, followed.run(run))
    }
}

/// Sends replies without delay, and detects clients that disappeared after a few minutes.
fn tune(stream: &TcpStream) {
    let tuned = stream.set_nodelay(true).and_then(|()| {
        rustix::net::sockopt::set_socket_keepalive(stream, true)?;
        rustix::net::sockopt::set_tcp_keepidle(stream, KEEPALIVE_AFTER)?;
        Ok(())
    });
    if let Err(error) = tuned {
        tracing::debug!(%error, "cannot set socket options on a connection");
    }
}

/// The default of Redis's `tcp-keepalive`.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(300);

/// For how long a stopping node keeps busy connections: until a load balancer has seen two failed checks.
const DRAIN_FOR: Duration = Duration::from_secs(5);

/// A connection that is unused for so long is in its pool, where closing it fails no page.
const IDLE_AFTER_MS: u64 = 500;

async fn stop(server: &Arc<Server>, mut connections: JoinSet<()>) {
    let (stop, began) = (Arc::new(Push::Stop), tokio::time::Instant::now());
    // The clients of a single node have nowhere else to go.
    let drain_for = if server.backend.region().members.len() > 1 { DRAIN_FOR } else { Duration::ZERO };
    let mut busy = server.clients.list();
    loop {
        busy.retain(|client| server.clients.find(client.id).is_some());
        for client in busy.extract_if(.., |client| began.elapsed() >= drain_for || client.is_unused_for(IDLE_AFTER_MS))
        {
            client.push(&stop);
        }
        if busy.is_empty() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(IDLE_AFTER_MS / 5)).await;
    }
    let finished = async { while connections.join_next().await.is_some() {} };
    if tokio::time::timeout(server.options.stop_within, finished).await.is_err() {
        connections.shutdown().await;
    }
}
