//! The PROXY protocol, version 2: how a load balancer tells for whom it opens a connection.
//!
//! Source: "The PROXY protocol" by Willy Tarreau, HAProxy, section 2.2. Version 1 is refused, because it is text that
//! a Redis client might send as well.

use std::net::{IpAddr, SocketAddr};

/// The first bytes of every header, chosen so that no server takes them for a request.
const SIGNATURE: [u8; 12] = *b"\r\n\r\n\0\r\nQUIT\n";

/// The length in bytes of signature, version and command, family, and length.
const FIXED_BYTES: usize = 16;

/// The longest header in bytes: addresses, and what a load balancer adds, such as the name in a client's certificate.
pub const PROXY_HEADER_BYTES_MAX: usize = 4_096;

/// What the first bytes of a connection contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyHeader {
    /// A part of the header; the rest has not come yet.
    Incomplete {
        /// The least length that the header will have, in bytes.
        bytes_min: usize,
    },
    /// The whole header.
    Complete {
        /// Its length in bytes. What follows comes from the client.
        length_bytes: usize,
        /// The client. None if the load balancer opened the connection for itself, as for health checks, or if the
        /// address is not an IP address.
        client: Option<SocketAddr>,
    },
}

/// Why the first bytes of a connection are not a valid header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProxyError {
    /// They are something else.
    #[error(
        "the connection does not begin with a PROXY header of version 2: configure the load balancer to send one, or \
         disable the PROXY protocol on this node"
    )]
    Missing,
    /// An unknown version or command.
    #[error("unsupported PROXY header version and command {0:#04x}: only version 2 with LOCAL or PROXY is supported")]
    Version(u8),
    /// An unknown address family or protocol.
    #[error("unknown address family and protocol {0:#04x} in the PROXY header")]
    Family(u8),
    /// The header is too long.
    #[error("the PROXY header has {0} bytes; the limit is {PROXY_HEADER_BYTES_MAX}")]
    TooLong(usize),
    /// The header is too short for its addresses.
    #[error("the PROXY header's payload of {0} bytes is too short for its addresses")]
    TooShort(usize),
}

/// Reads the header at the beginning of `bytes`, which may be only what has come so far. Ignores what follows the
/// header.
///
/// # Errors
/// The bytes are not a valid header. This is returned as soon as it is certain, and the connection must be closed
/// then.
pub fn read_proxy_header(bytes: &[u8]) -> Result<ProxyHeader, ProxyError> {
    let begin = &bytes[..bytes.len().min(SIGNATURE.len())];
    if !SIGNATURE.starts_with(begin) {
        return Err(ProxyError::Missing);
    }
    if let Some(&version) = bytes.get(12)
        && !matches!(version, 0x20 | 0x21)
    {
        return Err(ProxyError::Version(version));
    }
    let Some(fixed) = bytes.first_chunk::<FIXED_BYTES>() else {
        return Ok(ProxyHeader::Incomplete { bytes_min: FIXED_BYTES });
    };
    let [.., command, family, high, low] = *fixed;
    let rest_bytes = usize::from(u16::from_be_bytes([high, low]));
    let length_bytes = FIXED_BYTES + rest_bytes;
    if length_bytes > PROXY_HEADER_BYTES_MAX {
        return Err(ProxyError::TooLong(length_bytes));
    }
    let Some(rest) = bytes.get(FIXED_BYTES..length_bytes) else {
        return Ok(ProxyHeader::Incomplete { bytes_min: length_bytes });
    };
    // With the command LOCAL the load balancer speaks for itself, and the standard says to ignore any addresses.
    let client = if command == 0x20 { None } else { source(family, rest)? };
    Ok(ProxyHeader::Complete { length_bytes, client })
}

/// The source address of the connection. Families other than IPv4 and IPv6 have none that is useful here.
fn source(family: u8, rest: &[u8]) -> Result<Option<SocketAddr>, ProxyError> {
    let too_short = || ProxyError::TooShort(rest.len());
    match family {
        0x11 | 0x12 => v4(rest).map(Some).ok_or_else(too_short),
        0x21 | 0x22 => v6(rest).map(Some).ok_or_else(too_short),
        0x31 | 0x32 if rest.len() < 216 => Err(too_short()),
        0x00 | 0x31 | 0x32 => Ok(None),
        _ => Err(ProxyError::Family(family)),
    }
}

/// IPv4: both addresses, then both ports.
fn v4(rest: &[u8]) -> Option<SocketAddr> {
    let [a, b, c, d, _, _, _, _, high, low, _, _] = *rest.first_chunk()?;
    Some(SocketAddr::new(IpAddr::from([a, b, c, d]), u16::from_be_bytes([high, low])))
}

/// IPv6: the same, with addresses of 16 bytes.
fn v6(rest: &[u8]) -> Option<SocketAddr> {
    let all: &[u8; 36] = rest.first_chunk()?;
    let source: &[u8; 16] = all.first_chunk()?;
    Some(SocketAddr::new(IpAddr::from(*source), u16::from_be_bytes([all[32], all[33]])))
}
