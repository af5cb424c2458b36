//! Communication between nodes: requests and answers over one ordered stream of frames per pair of nodes, direction
//! and lane.
//!
//! All traffic between nodes (Raft, forwarded writes and reads, messages) consists of small [`Rpc`] calls. Calls that
//! are ready at the same time share a frame, so a busy node pays for one socket write per frame and not per call.
//! [`Network`] is a replaceable interface: TCP in production, simulated in the simulation.
//!
//! Each direction of a pair has its own connection, so a one-way network fault behaves the same in the simulation and
//! in production. Frames go over plain TCP instead of gRPC streams, because an ordered stream of opaque frames needs
//! nothing from HTTP/2, which costs much CPU per write.

mod dns;
pub mod frame;
mod handshake;
mod link_health;
pub mod links;
mod packet_loss;
mod packet_size;
mod pages;
mod peer_clocks;
mod pending_calls;
mod proxy;
mod remote_roster;
mod reply;
mod roster;
mod round_trip;
mod rpc;
mod send_queue;
mod server;
pub mod simulated;
mod tcp;
mod throttle;
mod tls;

pub use dns::dns_problems;
pub use handshake::{Greeting, Identity, Purpose, frame_format, read_message};
pub use link_health::{LinkHealth, LinkState};
pub use packet_loss::PacketLoss;
pub use packet_size::PacketSize;
pub use peer_clocks::Transit;
pub use proxy::{OutboundProxy, read_head};
pub use remote_roster::{RemoteIdentity, RemoteRoster, Traffic, UnknownRemote};
pub use reply::Reply;
pub use roster::{Roster, UnknownPeer};
pub use rpc::{CallError, Rpc, RpcOptions, Service};
pub use server::{PeersServer, take_frame};
pub use tcp::{TcpEnquiry, TcpNetwork};
pub use throttle::Throttle;
pub use tls::ConnectOptions;

use bytes::Bytes;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use sojourn_core::{NodeId, region::RegionState};
use std::sync::Arc;
use tokio::sync::mpsc;

/// The stream between two nodes that a frame uses. There are two, so that bulk data does not delay heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Lane {
    /// Raft entries, votes, forwarded requests.
    Fast,
    /// Snapshots and replication between regions.
    Bulk,
}

impl Lane {
    /// All lanes.
    pub const ALL: [Self; 2] = [Self::Fast, Self::Bulk];
}

/// How many frames may wait for the network, per peer and lane. Calls made in the meantime are collected in the next
/// frame.
pub const FRAMES_IN_FLIGHT_MAX: usize = 4;

/// An event of the network: a frame arrived, or a connection ended.
#[derive(Clone, Debug)]
pub enum Inbound {
    /// A frame from a peer. Frames of one peer and lane arrive in order.
    Frame {
        /// The sender.
        from: NodeId,
        /// The lane it used.
        lane: Lane,
        /// The frame.
        bytes: Bytes,
    },
    /// The outgoing connection to `to` broke. Frames handed to it may be lost, and pending calls will not be
    /// answered.
    Lost {
        /// The peer.
        to: NodeId,
        /// Which stream.
        lane: Lane,
    },
    /// [`Network::redial`] has succeeded. Frames that were handed to the old connection may be lost, or still arrive.
    Reconnected {
        /// The peer.
        to: NodeId,
        /// Which stream.
        lane: Lane,
    },
    /// There is no fast connection to `peer`, and its machine refuses new ones: the process has ended. One that stands
    /// still or is cut off gives no answer at all. Repeated until the peer is back.
    Gone {
        /// The peer.
        peer: NodeId,
    },
    /// The incoming connection from `from` ended. Answers may have been lost with it.
    Ended {
        /// The peer.
        from: NodeId,
        /// Which stream.
        lane: Lane,
    },
}

/// Receives the events of a [`Network`], in order per peer and lane. Must not block.
pub trait Receiver: Send + Sync + 'static {
    /// Handles one event.
    fn receive(&self, inbound: Inbound);

    /// Answers a question from a node that may not be a member yet; `None` if this node cannot answer yet.
    fn asked(&self, _question: Bytes) -> BoxFuture<'static, Option<Vec<u8>>> {
        Box::pin(std::future::ready(None))
    }
}

/// Carries frames between nodes: in order and at most once, without a guarantee that they arrive.
pub trait Network: Send + Sync + 'static {
    /// Opens a connection to `peer`, whose address the region's state provides, and returns the queue for outgoing
    /// frames. While the peer cannot be reached, frames are dropped and `receiver` gets [`Inbound::Lost`]. Dropping
    /// the queue closes the connection.
    fn open(&self, peer: NodeId, lane: Lane, receiver: Arc<dyn Receiver>) -> mpsc::Sender<Bytes>;

    /// Starts or cancels the replacement of a connection that seems dead. It stays in use until [`Inbound::Reconnected`].
    fn redial(&self, peer: NodeId, lane: Lane, is_wanted: bool);

    /// Asks `peer` a question without identifying this node. Peers answer such questions to any node, even one whose
    /// frames they refuse.
    fn ask(&self, peer: NodeId, question: Bytes) -> BoxFuture<'static, Result<Bytes, NoAnswer>>;

    /// Updates the addresses of the region's members and the list of nodes that may connect.
    fn learn(&self, _region: &RegionState) {}
}

/// Asks nodes by address, without knowing their number. A new node finds the region it wants to join this way.
pub trait Enquiry: Send + Sync + 'static {
    /// Asks the node whose address for peers is `address`.
    fn ask(&self, address: String, question: Bytes) -> BoxFuture<'static, Result<Bytes, NoAnswer>>;
}

/// A node did not answer a question.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no answer from {address}: {reason}")]
pub struct NoAnswer {
    /// The address that was asked.
    pub address: String,
    /// What went wrong.
    pub reason: String,
}
