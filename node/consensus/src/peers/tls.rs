//! A connection between nodes, with or without TLS.

use super::{OutboundProxy, PacketSize};
use crate::certificates::{Certificates, node_name, refusal};
use sojourn_proto::wire::WrittenFormat;
use std::{io, sync::Arc};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};

/// Plain TCP, or TLS over it.
pub(super) type Connection = Box<dyn Socket>;

pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {
    fn tcp(&self) -> &TcpStream;
}

impl Socket for TcpStream {
    fn tcp(&self) -> &TcpStream {
        self
    }
}

impl Socket for tokio_rustls::client::TlsStream<TcpStream> {
    fn tcp(&self) -> &TcpStream {
        self.get_ref().0
    }
}

impl Socket for tokio_rustls::server::TlsStream<TcpStream> {
    fn tcp(&self) -> &TcpStream {
        self.get_ref().0
    }
}

/// How this node opens connections to other nodes.
#[derive(Clone, Debug, Default)]
pub struct ConnectOptions {
    /// Directly or through a proxy.
    pub out: OutboundProxy,
    /// The certificate to use; `None` if nodes connect without TLS.
    pub certificates: Option<Arc<Certificates>>,
    /// The version in which the region writes, and which this node therefore speaks.
    pub written: WrittenFormat,
    /// How large packets may be.
    pub packet_size: PacketSize,
}

impl ConnectOptions {
    /// Opens a connection to `address` and applies `tune` to its socket.
    ///
    /// # Errors
    /// The address cannot be reached, or one side does not accept the other's certificate.
    pub(super) async fn connect(
        &self,
        address: &str,
        tune: impl Fn(&TcpStream) -> io::Result<()>,
    ) -> io::Result<Connection> {
        let stream = self.out.connect(address, self.packet_size).await?;
        tune(&stream)?;
        let Some(certificates) = &self.certificates else { return Ok(Box::new(stream)) };
        match certificates.connector().connect(node_name(), stream).await {
            Ok(secured) => Ok(Box::new(secured)),
            Err(error) if is_cut(&error) => Err(refused(
                "its TLS settings do not match this node's: set `tls.certificate`, `tls.key` and `tls.authority` on \
                 all nodes of the cluster, or on none",
            )),
            Err(error) => Err(explained(error)),
        }
    }
}

/// Whether the other side closed the connection during the TLS handshake.
fn is_cut(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset)
}

/// Replaces an error about certificates by one that says what to do; returns any other error unchanged.
pub(super) fn explained(error: io::Error) -> io::Error {
    refusal(&error).map_or(error, |reason| refused(&reason))
}

fn refused(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}
