//! A client's connection, with or without TLS on the same port.
//!
//! What a client sends first shows which it is. So where a node has a certificate for clients, those on its own machine can go
//! on without TLS, such as probes and the command line. Others are refused without.
//!
//! A client that does not finish its greeting, or takes nothing of what it has asked for, does not keep its connection.

use sojourn_consensus::certificates::{ClientTls, Protocol};
use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::TcpStream,
    time::{Sleep, Timeout, sleep, timeout},
};
use tokio_rustls::{Accept, server::TlsStream};

/// How the clients of a port are secured.
#[derive(Clone, Debug)]
pub struct PortTls {
    /// The node's certificate for clients.
    pub tls: Arc<ClientTls>,
    /// What is spoken on the port.
    pub protocol: Protocol,
    /// Whether clients on other machines may go without TLS, because another layer protects them.
    pub is_open: bool,
}

/// The first byte of every TLS connection. No protocol that is spoken here begins with it.
const TLS_HANDSHAKE: u8 = 0x16;

/// How long a TLS handshake may take.
const GREETING_WITHIN: Duration = Duration::from_secs(10);

/// How long a client that was refused may take to read that.
const LEAVES_WITHIN: Duration = Duration::from_secs(2);

/// How long a client may take nothing while more is there for it than the system keeps.
const TAKES_WITHIN: Duration = Duration::from_secs(60);

/// A client's connection.
pub struct ClientStream {
    state: State,
    unread: Unread,
}

enum State {
    /// The client has not sent anything yet.
    Silent {
        stream: TcpStream,
        port: PortTls,
        needs_tls: bool,
    },
    Greeting(Pin<Box<Timeout<Accept<TcpStream>>>>),
    Plain(TcpStream),
    Secured(Box<TlsStream<TcpStream>>),
    /// The client is told why it is refused.
    Refusing(Pin<Box<dyn Future<Output = ()> + Send + Sync>>),
    Refused,
}

impl ClientStream {
    /// A connection from `peer`; without TLS if the port has no certificate.
    pub fn new(stream: TcpStream, peer: SocketAddr, port: Option<&PortTls>) -> Self {
        let state = match port.cloned() {
            Some(port) => {
                let needs_tls = !port.is_open && !peer.ip().to_canonical().is_loopback();
                State::Silent { stream, port, needs_tls }
            }
            None => State::Plain(stream),
        };
        Self { state, unread: Unread::default() }
    }

    /// Completes once it is known whether the client speaks TLS, and the connection is secured if so.
    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Covers the TLS, HTTP and WebSocket parsers, which run in the task that reads the connection.
        crate::client_tasks::mark_current();
        loop {
            self.state = match &mut self.state {
                State::Plain(_) | State::Secured(_) => return Poll::Ready(Ok(())),
                State::Refused => return Poll::Ready(Err(io::ErrorKind::PermissionDenied.into())),
                State::Refusing(told) => {
                    ready!(told.as_mut().poll(cx));
                    State::Refused
                }
                State::Greeting(greeting) => {
                    match ready!(greeting.as_mut().poll(cx)).unwrap_or_else(|late| Err(late.into())) {
                        Ok(stream) => State::Secured(Box::new(stream)),
                        Err(error) => {
                            tracing::debug!(%error, "client TLS handshake failed");
                            self.state = State::Refused;
                            return Poll::Ready(Err(error));
                        }
                    }
                }
                State::Silent { stream, needs_tls, port } => {
                    let mut first = [0];
                    let mut buffer = ReadBuf::new(&mut first);
                    ready!(stream.poll_peek(cx, &mut buffer))?;
                    let speaks_tls = buffer.filled() == [TLS_HANDSHAKE];
                    let (needs_tls, port) = (*needs_tls, port.clone());
                    let State::Silent { stream, .. } = std::mem::replace(&mut self.state, State::Refused) else {
                        return Poll::Pending;
                    };
                    match (speaks_tls, needs_tls) {
                        (true, _) => {
                            let greeting = port.tls.acceptor(port.protocol).accept(stream);
                            State::Greeting(Box::pin(timeout(GREETING_WITHIN, greeting)))
                        }
                        (false, false) => State::Plain(stream),
                        (false, true) => State::Refusing(Box::pin(refuse(stream, port.protocol))),
                    }
                }
            };
        }
    }
}

/// Tells a client that it needs TLS, and waits until it goes: if anything that it sends were unread when the connection is closed, the
/// system would take the answer back.
async fn refuse(mut stream: TcpStream, protocol: Protocol) {
    let told = async {
        stream.write_all(refusal(protocol)).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    };
    let _gone = timeout(LEAVES_WITHIN, told).await;
}

/// What a client is told that needs TLS and does not speak it.
fn refusal(protocol: Protocol) -> &'static [u8] {
    match protocol {
        Protocol::Redis => b"-ERR this port requires TLS for remote clients: use rediss:// instead of redis://\r\n",
        Protocol::Http => {
            b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: text/plain\r\n\r\nThis port requires TLS for remote clients: use https://\n"
        }
        // A client of HTTP/2 understands no text.
        Protocol::Grpc => b"",
    }
}

/// Measures how long a client has taken nothing.
#[derive(Default)]
struct Unread(Option<Pin<Box<Sleep>>>);

impl Unread {
    /// The result of a write: an error once it has been pending for too long.
    fn judge<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.0 = None;
            return written;
        }
        let over = self.0.get_or_insert_with(|| Box::pin(sleep(TAKES_WITHIN)));
        over.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

/// Runs the same code on whichever stream the connection has, once it has one.
macro_rules! either {
    ($connection:expr, $cx:expr, $stream:ident => $do:expr) => {{
        ready!($connection.poll_ready($cx))?;
        match &mut $connection.state {
            State::Plain($stream) => $do,
            State::Secured($stream) => $do,
            State::Silent { .. } | State::Greeting(_) | State::Refusing(_) | State::Refused => {
                Poll::Ready(Err(io::ErrorKind::PermissionDenied.into()))
            }
        }
    }};
}

impl AsyncRead for ClientStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        either!(self, cx, stream => Pin::new(stream).poll_read(cx, buffer))
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = either!(self, cx, stream => Pin::new(stream).poll_write(cx, bytes));
        self.unread.judge(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = either!(self, cx, stream => Pin::new(stream).poll_write_vectored(cx, slices));
        self.unread.judge(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        // TLS takes slices one by one as well.
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { state, unread } = &mut *self;
        match state {
            State::Plain(stream) => Pin::new(stream).poll_flush(cx),
            State::Secured(stream) => {
                let flushed = Pin::new(stream).poll_flush(cx);
                unread.judge(cx, flushed)
            }
            // Nothing was written yet.
            State::Silent { .. } | State::Greeting(_) | State::Refusing(_) | State::Refused => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.state {
            State::Plain(stream) | State::Silent { stream, .. } => Pin::new(stream).poll_shutdown(cx),
            State::Secured(stream) => Pin::new(stream).poll_shutdown(cx),
            State::Greeting(_) | State::Refusing(_) | State::Refused => Poll::Ready(Ok(())),
        }
    }
}
