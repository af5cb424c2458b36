//! Reads the PROXY protocol header with which a load balancer names the client of a connection.

use sojourn_cluster::geo::client_address::{ProxyError, ProxyHeader, read_proxy_header, vouched};
use std::{io, net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    net::TcpStream,
};

/// How long to wait for the header. Load balancers send it with the first packet.
const HEADER_WITHIN: Duration = Duration::from_secs(5);

/// Why a connection was closed before its client was known.
#[derive(Debug, thiserror::Error)]
pub enum Unproxied {
    /// It does not begin with a valid PROXY header.
    #[error(transparent)]
    Header(#[from] ProxyError),
    /// It ended without one, like those of health checks that only open the port.
    #[error("the connection closed before sending a PROXY header: {0}")]
    Ended(#[from] io::Error),
    /// No header arrived in time.
    #[error(
        "no PROXY header received within {HEADER_WITHIN:?}: configure the load balancer to send one, or set \
         `resp.proxy` to false"
    )]
    Late,
}

/// As [`client_of`] for a port on which the header is optional; `None` if the connection is of no use.
pub(crate) async fn client_if_any(stream: &mut TcpStream, peer: SocketAddr) -> Option<SocketAddr> {
    let mut first = [0];
    // Neither HTTP nor TLS begins as the header does. A connection that stays silent must not be trusted as its peer would be.
    tokio::time::timeout(HEADER_WITHIN, stream.peek(&mut first)).await.ok()?.ok()?;
    if first != *b"\r" {
        return Some(peer);
    }
    let closed = |error: &Unproxied| tracing::debug!(%peer, %error, "closing connection: no valid PROXY header");
    client_of(stream, peer).await.inspect_err(closed).ok()
}

/// Reads the header from the stream, and not a byte more.
///
/// # Errors
/// There is no valid one.
pub async fn client_of(stream: &mut (impl AsyncRead + Unpin), peer: SocketAddr) -> Result<SocketAddr, Unproxied> {
    let read = async {
        let mut header = Vec::new();
        loop {
            match read_proxy_header(&header)? {
                ProxyHeader::Complete { client, .. } => return Ok(vouched(peer, client)),
                ProxyHeader::Incomplete { bytes_min } => {
                    // Check each part as it arrives: a client that sends no header may send fewer bytes and wait for
                    // a reply.
                    let begin = header.len();
                    header.resize(bytes_min, 0);
                    let read = stream.read(&mut header[begin..]).await?;
                    if read == 0 {
                        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
                    }
                    header.truncate(begin + read);
                }
            }
        }
    };
    tokio::time::timeout(HEADER_WITHIN, read).await.unwrap_or(Err(Unproxied::Late))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncWriteExt, duplex};

    const V4: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\x51\x02\x45\x8e\x0a\0\0\x01\xc8\x22\x18\xeb";

    fn peer() -> SocketAddr {
        ([10, 0, 0, 1], 4_000).into()
    }

    #[tokio::test]
    async fn the_header_is_taken_off_however_it_comes() {
        let (mut near, mut far) = duplex(1);
        let sent = tokio::spawn(async move {
            far.write_all(V4).await.expect("read");
            far.write_all(b"PING\r\n").await.expect("read");
        });
        let client = client_of(&mut near, peer()).await.expect("a client");
        assert_eq!(client.to_string(), "81.2.69.142:51234");
        let mut rest = Vec::new();
        near.read_to_end(&mut rest).await.expect("the rest");
        assert_eq!(rest, b"PING\r\n");
        sent.await.expect("sent");
    }

    #[tokio::test(start_paused = true)]
    async fn what_has_no_header_is_closed() {
        for (bytes, expected) in [
            (&b"*1\r\n$4\r\nPING\r\n"[..], "does not begin with a PROXY header"),
            (&V4[..20], "no PROXY header received within 5s"),
        ] {
            let (mut near, mut far) = duplex(64);
            far.write_all(bytes).await.expect("room");
            let error = client_of(&mut near, peer()).await.expect_err("no client").to_string();
            assert!(error.contains(expected), "{error}");
        }
        let (mut near, far) = duplex(64);
        drop(far);
        assert!(matches!(client_of(&mut near, peer()).await, Err(Unproxied::Ended(_))));
    }
}
