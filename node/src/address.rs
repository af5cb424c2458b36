//! The host in the address of a node.

use std::net::IpAddr;

/// The host in an address, without brackets.
pub fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

/// The host in an address; `None` if it is this machine.
pub fn remote_host(address: &str) -> Option<&str> {
    let host = host(address.split_once("://").map_or(address, |(_scheme, address)| address));
    let is_here = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    (!is_here).then_some(host)
}
