//! Accepts connections up to a limit, and ends those from which nothing will come.

use crate::{
    access::{AddressPlace, OpenConnections, Visitors},
    client_stream::{ClientStream, PortTls},
    proxy_header,
    turn_away::turn_away,
};
use axum::{extract::connect_info, serve};
use futures::{
    Stream, StreamExt,
    future::BoxFuture,
    stream::{self, FuturesUnordered},
};
use sojourn_consensus::certificates::Protocol;
use std::{
    fmt, io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, Sleep, sleep},
};
use tonic::transport::server::Connected;

/// How long to wait after `accept` failed for lack of files or memory. The connection stays in the listener's queue.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// How long a connection may be idle: longer than any answer takes, than the scrape interval in the configuration that
/// Prometheus ships with, and than gRPC clients may be silent that answer pings.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// How long a client may go on sending without being sent anything. Its request would come in byte by byte.
const UNANSWERED_MAX: Duration = Duration::from_secs(300);

/// What a port takes.
pub struct Port {
    /// What is spoken there.
    pub protocol: Protocol,
    /// The most connections at a time; more wait in the listener's queue.
    pub connections_max: usize,
    /// Lets clients speak TLS, if there is a certificate.
    pub tls: Option<PortTls>,
    /// The connections of the node. An address that has too many is turned away.
    pub open: Arc<OpenConnections>,
}

/// The connections of one listener.
pub struct Connections {
    listener: TcpListener,
    port: Port,
    free: Arc<Semaphore>,
    idle_max: Duration,
    /// Those that may be sending a PROXY header; `None` if the port takes none.
    proxied: Option<FuturesUnordered<BoxFuture<'static, Option<Accepted>>>>,
}

/// A connection that has yet to be admitted.
struct Accepted {
    stream: TcpStream,
    /// Its other end, and the client for whom that has opened it.
    peer: SocketAddr,
    client: SocketAddr,
    permit: OwnedSemaphorePermit,
}

impl Connections {
    /// Accepts what the port takes.
    pub fn new(listener: TcpListener, port: Port) -> Self {
        let free = Arc::new(Semaphore::new(port.connections_max));
        Self { listener, port, free, idle_max: IDLE_MAX, proxied: None }
    }

    /// If `is_proxied`, connections may begin with a PROXY header. It is optional, since probes also come past the load balancer.
    #[must_use]
    pub fn with_proxy_headers(self, is_proxied: bool) -> Self {
        Self { proxied: is_proxied.then(FuturesUnordered::new), ..self }
    }

    /// The accepted connections, as a stream.
    pub fn stream(self) -> impl Stream<Item = io::Result<Connection>> {
        stream::unfold(self, async |mut connections| {
            let (connection, _) = connections.next().await?;
            Some((Ok(connection), connections))
        })
    }

    /// Accepts the next connection. Returns it with its other end.
    async fn next(&mut self) -> Option<(Connection, Peer)> {
        loop {
            let Accepted { stream, peer, client, permit } = self.next_with_client().await?;
            let Port { protocol, connections_max, tls, open } = &self.port;
            let place = match open.of_address(client.ip(), (*protocol, *connections_max)) {
                Ok(place) => place,
                Err(error) => {
                    turn_away(stream, peer, (*protocol, tls.as_ref()), &error.to_string());
                    continue;
                }
            };
            if let Err(error) = stream.set_nodelay(true) {
                tracing::debug!(%error, "cannot set TCP_NODELAY on a connection");
            }
            let (stream, silence) = (ClientStream::new(stream, peer, tls.as_ref()), Silence::new(self.idle_max));
            let peer = Peer { address: client, visitors: Visitors::default() };
            return Some((Connection { stream, peer: peer.clone(), silence, _held: (permit, place) }, peer));
        }
    }

    /// The next connection whose client is known.
    async fn next_with_client(&mut self) -> Option<Accepted> {
        let Some(proxied) = &mut self.proxied else { return accept(&self.listener, &self.free).await };
        loop {
            let mut accepted = tokio::select! {
                Some(known) = proxied.next() => match known {
                    Some(known) => return Some(known),
                    None => continue,
                },
                accepted = accept(&self.listener, &self.free) => accepted?,
            };
            proxied.push(Box::pin(async move {
                accepted.client = proxy_header::client_if_any(&mut accepted.stream, accepted.peer).await?;
                Some(accepted)
            }));
        }
    }
}

async fn accept(listener: &TcpListener, free: &Arc<Semaphore>) -> Option<Accepted> {
    let permit = Arc::clone(free).acquire_owned().await.ok()?;
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => return Some(Accepted { stream, peer, client: peer, permit }),
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection; if there are too many open files, raise the limit");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// A connection, with its places in the limits.
pub struct Connection {
    stream: ClientStream,
    peer: Peer,
    silence: Silence,
    _held: (OwnedSemaphorePermit, AddressPlace),
}

/// Measures how long a connection has received nothing, or was answered nothing.
struct Silence {
    max: Duration,
    /// When something was sent to the client, or the connection began.
    answered: Instant,
    over: Pin<Box<Sleep>>,
}

impl Silence {
    fn new(max: Duration) -> Self {
        Self { max, answered: Instant::now(), over: Box::pin(sleep(max)) }
    }

    /// The result of a read: an error once it has been pending for too long.
    fn judge(&mut self, cx: &mut Context<'_>, read: Poll<io::Result<()>>) -> Poll<io::Result<()>> {
        if read.is_ready() {
            let until = Instant::now() + self.max;
            self.over.as_mut().reset(until.min(self.answered + UNANSWERED_MAX));
            return read;
        }
        self.over.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

/// For axum's HTTP server.
impl serve::Listener for Connections {
    type Io = Connection;
    type Addr = Peer;

    async fn accept(&mut self) -> (Connection, Peer) {
        loop {
            // `next` returns `None` only if the semaphore was closed, which never happens.
            if let Some(accepted) = self.next().await {
                return accepted;
            }
        }
    }

    fn local_addr(&self) -> io::Result<Peer> {
        self.listener.local_addr().map(|address| Peer { address, visitors: Visitors::default() })
    }
}

/// The other end of a connection.
#[derive(Clone)]
pub struct Peer {
    /// Its address.
    pub address: SocketAddr,
    /// Who has logged in from there.
    pub visitors: Visitors,
}

impl fmt::Debug for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.address, f)
    }
}

impl connect_info::Connected<serve::IncomingStream<'_, Connections>> for Peer {
    fn connect_info(stream: serve::IncomingStream<'_, Connections>) -> Self {
        stream.remote_addr().clone()
    }
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        self.silence.judge(cx, read)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.silence.answered = Instant::now();
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.silence.answered = Instant::now();
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
        time::timeout,
    };

    #[tokio::test]
    async fn who_says_nothing_gives_its_place_to_others() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let open = Arc::new(OpenConnections::new(None));
        let port = Port { protocol: Protocol::Http, connections_max: 1, tls: None, open };
        let mut connections = Connections { idle_max: Duration::from_millis(50), ..Connections::new(listener, port) };
        let mut silent = TcpStream::connect(address).await.expect("a connection");
        let mut waiting = TcpStream::connect(address).await.expect("another one");
        // What they say is there before their time begins to run, however busy this machine is.
        silent.write_all(b"a").await.expect("written");
        waiting.write_all(b"b").await.expect("written");
        let (mut connection, _) = connections.next().await.expect("the first one");
        assert_eq!(connection.read_u8().await.expect("it speaks"), b'a');
        let read = timeout(Duration::from_secs(60), connection.read_u8());
        let closed = read.await.expect("in time").expect_err("it says nothing any more");
        assert_eq!(closed.kind(), io::ErrorKind::TimedOut);
        drop(connection);
        let (mut connection, _) = connections.next().await.expect("there is a place");
        assert_eq!(connection.read_u8().await.expect("it speaks"), b'b');
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_comes_byte_by_byte_is_not_waited_for_for_ever() {
        const PAUSE: Duration = Duration::from_secs(50);
        let (mut silence, mut bytes) = (Silence::new(IDLE_MAX), 0);
        loop {
            poll_fn(|cx| silence.judge(cx, Poll::Ready(Ok(())))).await.expect("a byte came in");
            if timeout(PAUSE, poll_fn(|cx| silence.judge(cx, Poll::Pending))).await.is_ok() {
                break;
            }
            bytes += 1;
            assert!(PAUSE * bytes <= UNANSWERED_MAX, "it goes on after {bytes} bytes");
        }
        assert!(bytes > 1, "a slow client has some time");
    }
}
