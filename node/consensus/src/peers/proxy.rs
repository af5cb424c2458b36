//! Outgoing connections to other regions, directly or through an HTTP CONNECT proxy (RFC 9110, 9.3.6).

use super::{PacketSize, dns::resolve};
use futures::stream::{FuturesUnordered, StreamExt};
use std::{io, net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    time::{Instant, timeout, timeout_at},
};

/// The most bytes of the head of an HTTP request or response.
const HEAD_BYTES_MAX: usize = 8 << 10;

/// How soon a further attempt to connect starts beside those that have no answer.
const REDIAL_EVERY: Duration = Duration::from_millis(100);

/// How long each further attempt keeps its socket.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// How outgoing connections are opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum OutboundProxy {
    /// Directly to the address.
    #[default]
    Direct,
    /// Through the proxy at this address.
    Proxy(String),
}

impl OutboundProxy {
    /// Opens a connection to `address`.
    ///
    /// # Errors
    /// The address or the proxy cannot be reached, or the proxy refuses.
    pub(super) async fn connect(&self, address: &str, size: PacketSize) -> io::Result<TcpStream> {
        let Self::Proxy(proxy) = self else { return dial(address, size).await };
        let mut stream = dial(proxy, size).await?;
        stream.set_nodelay(true)?;
        stream.write_all(format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n\r\n").as_bytes()).await?;
        let head = read_head(&mut stream).await?;
        let status = head.lines().next().unwrap_or_default();
        if status.split(' ').nth(1).is_some_and(|code| code.starts_with('2')) {
            return Ok(stream);
        }
        Err(io::Error::other(format!("the proxy {proxy} did not open a connection to {address}: {status}")))
    }
}

/// Connects, within the caller's timeout. The system repeats a lost SYN only after one, three and seven seconds, which would prolong
/// an outage by as much.
async fn dial(address: &str, size: PacketSize) -> io::Result<TcpStream> {
    let (addresses, mut attempts) = (resolve(address).await?, FuturesUnordered::new());
    loop {
        let (addresses, next) = (addresses.clone(), Instant::now() + REDIAL_EVERY);
        let limit = if attempts.is_empty() { Duration::MAX } else { ATTEMPT_TIMEOUT };
        attempts.push(timeout(limit, async move { connect_any(&addresses, size).await }));
        while let Ok(Some(attempt)) = timeout_at(next, attempts.next()).await {
            if let Ok(result) = attempt {
                return result;
            }
        }
    }
}

/// Tries the addresses in their order.
async fn connect_any(addresses: &[SocketAddr], size: PacketSize) -> io::Result<TcpStream> {
    let connect = async |address: SocketAddr| {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        size.apply(&socket)?;
        socket.connect(address).await
    };
    let mut error = io::Error::new(io::ErrorKind::InvalidInput, "the host name has no address");
    for address in addresses {
        match connect(*address).await {
            Ok(stream) => return Ok(stream),
            Err(failed) => error = failed,
        }
    }
    Err(error)
}

/// Reads the head of an HTTP request or response, and nothing after it.
///
/// # Errors
/// The connection broke, or the head is too long.
pub async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() == HEAD_BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the proxy's response header is too long"));
        }
        head.push(stream.read_u8().await?);
    }
    String::from_utf8(head).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    /// Runs a proxy that gives one answer. Returns the result of connecting through it, and the request that it
    /// received.
    async fn asked(answer: &'static [u8]) -> (io::Result<TcpStream>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let proxy = OutboundProxy::Proxy(listener.local_addr().expect("bound").to_string());
        let serving = async {
            let (mut stream, _) = listener.accept().await.expect("a caller");
            let head = read_head(&mut stream).await.expect("a request");
            stream.write_all(answer).await.expect("a caller");
            head
        };
        tokio::join!(proxy.connect("10.0.0.1:7403", PacketSize::Full), serving)
    }

    #[tokio::test]
    async fn a_proxy_is_asked_for_the_address_and_what_follows_its_answer_is_left() {
        let (connected, head) = asked(b"HTTP/1.1 200 Connected\r\nVia: x\r\n\r\nwords").await;
        assert!(head.starts_with("CONNECT 10.0.0.1:7403 HTTP/1.1\r\n"), "{head}");
        let mut words = String::new();
        connected.expect("opened").read_to_string(&mut words).await.expect("words");
        assert_eq!(words, "words");
    }

    #[tokio::test]
    async fn a_refusal_says_who_refused_what() {
        let error = asked(b"HTTP/1.1 403 Forbidden\r\n\r\n").await.0.expect_err("refused").to_string();
        assert!(error.contains("10.0.0.1:7403") && error.contains("403 Forbidden"), "{error}");
        assert!(asked(b"HTTP/1.1 200").await.0.is_err(), "cut short");
    }
}
