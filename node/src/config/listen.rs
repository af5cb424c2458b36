//! Where a node may listen: on a port of its own for each purpose, and beyond the loopback only with TLS.

use super::errors::Fault;
use sojourn_core::region::Addresses;
use std::net::SocketAddr;

/// The addresses that a node listens on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listen {
    /// gRPC clients.
    pub grpc: SocketAddr,
    /// Redis clients.
    pub resp: SocketAddr,
    /// Probes, metrics and administration.
    pub http: SocketAddr,
    /// Other nodes.
    pub peers: SocketAddr,
}

impl Listen {
    /// The errors of listeners that other machines reach without TLS.
    pub(super) fn unprotected(&self, nodes_have_tls: bool, clients_have_tls: bool) -> impl Iterator<Item = Fault> {
        let for_clients = [("listen.grpc", self.grpc), ("listen.resp", self.resp), ("listen.http", self.http)];
        let nodes = open_listeners(&[("listen.peers", self.peers)], "`tls.certificate`, `tls.key` and `tls.authority`");
        let clients = open_listeners(&for_clients, "`client_tls.certificate` and `client_tls.key`");
        nodes.filter(|_| !nodes_have_tls).into_iter().chain(clients.filter(|_| !clients_have_tls))
    }

    /// The error of a listener that would find its port taken by another one.
    pub(super) fn taken_twice(&self) -> Option<Fault> {
        let Self { grpc, resp, http, peers } = *self;
        let all = [("listen.grpc", grpc), ("listen.resp", resp), ("listen.http", http), ("listen.peers", peers)];
        let is_taken = |one: SocketAddr, other: SocketAddr| {
            let has_all = one.ip().is_unspecified() || other.ip().is_unspecified();
            let is_same_place = one.ip() == other.ip() || has_all && one.is_ipv4() == other.is_ipv4();
            one.port() != 0 && one.port() == other.port() && is_same_place
        };
        let mut later = all.iter().enumerate().skip(1);
        later.find_map(|(at, &(key, address))| {
            let (first, _) = all[..at].iter().find(|(_, other)| is_taken(address, *other))?;
            let mend = format!("`{first}` already uses that port: give each listener its own");
            Some(Fault::bad_value(key, &address.to_string(), &mend))
        })
    }

    /// The default for the addresses at which others reach this node.
    pub(super) fn addresses(&self) -> Addresses {
        let Self { grpc, resp, http, peers } = self;
        Addresses { peers: peers.to_string(), resp: resp.to_string(), grpc: grpc.to_string(), http: http.to_string() }
    }
}

/// The error of those listeners that other machines reach, if there are any.
fn open_listeners(listeners: &[(&'static str, SocketAddr)], mend: &'static str) -> Option<Fault> {
    let open: Vec<_> = listeners.iter().copied().filter(|(_, address)| !address.ip().is_loopback()).collect();
    let (key, _) = *open.first()?;
    let listeners: Vec<String> = open.iter().map(|(key, address)| format!("{key} on {address}")).collect();
    let said = format!(
        "{} would be reachable from other machines without TLS; set {mend}, listen on 127.0.0.1, or set `insecure = \
         true` if another layer protects the connections",
        listeners.join(", ")
    );
    Some(Fault::of_key(key, said))
}
