//! Finds the client's address when proxies stand between the client and this node.
//!
//! There are two sources: the PROXY header that a load balancer sends at the beginning of a connection, where an
//! operator says that it does, and what an application says about its own client
//! ([`sojourn_proto::sessions::CLIENT_ADDRESS_METADATA`]). The address decides in which region a session is at home. It
//! can restrict what a client may do, but never extend it.

pub(crate) mod proxy_protocol;
#[cfg(test)]
mod tests;

pub use proxy_protocol::{PROXY_HEADER_BYTES_MAX, ProxyError, ProxyHeader, read_proxy_header};

use std::net::{IpAddr, SocketAddr};

/// A text that is not an IP address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an IP address: use one such as 81.2.69.142 or 2a00:1450::1")]
pub struct BadAddress(pub String);

/// The longest part of an invalid text that an error repeats, in bytes.
const REPEATED_BYTES_MAX: usize = 64;

/// Reads an address, with or without a port or brackets. Of a list as in `X-Forwarded-For` it is the first, which is the client's.
///
/// # Errors
/// The text is not an address.
pub fn parse_address(text: &str) -> Result<IpAddr, BadAddress> {
    let text = text.split(',').next().unwrap_or_default().trim();
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let with_port = || text.parse().map(|address: SocketAddr| address.ip());
    let refused = |_| BadAddress(text[..text.floor_char_boundary(REPEATED_BYTES_MAX)].to_owned());
    bare.parse().or_else(|_| with_port()).map_err(refused)
}

/// The address of the client for whom `peer` opened a connection, if `peer` claims one. A loopback address may give
/// more rights, so that claim is believed only from a peer on this machine.
pub fn vouched(peer: SocketAddr, claimed: Option<SocketAddr>) -> SocketAddr {
    let is_local = |address: SocketAddr| address.ip().to_canonical().is_loopback();
    claimed.filter(|claimed| !is_local(*claimed) || is_local(peer)).unwrap_or(peer)
}
