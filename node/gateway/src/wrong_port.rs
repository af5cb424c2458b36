//! The error for a gRPC client that has connected to the Redis or HTTP port.

use sojourn_cluster::backend::Backend;
use sojourn_proto::sessions::WRONG_PORT;

/// What another port of the node tells a gRPC client: `clients` says whom that one is for.
pub fn wrong_port(backend: &dyn Backend, clients: &str) -> String {
    let topology = backend.topology();
    let address = topology.region.members.get(&topology.this_node).map_or("", |member| &member.addresses.grpc);
    let port = address.rsplit(':').next().unwrap_or_default();
    format!("{WRONG_PORT}, but for {clients}: this node's gRPC port is {port}")
}
