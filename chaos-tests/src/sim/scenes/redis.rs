//! A client of Redis under simulation: the real endpoint of a node, over a connection in memory.

use crate::{
    resp::{Reply, exchange},
    sim::world::Running,
};
use sojourn_resp::{RespOptions, Server};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::io::DuplexStream;

/// Bytes that may be on their way in each direction.
const ROOM_BYTES: usize = 64 << 10;

/// How long a reply may take.
const PATIENCE: Duration = Duration::from_secs(8);

/// A connection to one node.
pub struct Redis {
    stream: DuplexStream,
    input: Vec<u8>,
}

impl Redis {
    /// Connects to a node; the connection ends with it.
    pub fn connect(running: &Running) -> Self {
        let address = SocketAddr::from(([127, 0, 0, 1], 6_379));
        let server = Server::new(Arc::new(running.node.clone()), RespOptions::default(), address);
        let (stream, theirs) = tokio::io::duplex(ROOM_BYTES);
        let (client, serving) = server.connect(theirs, address, None);
        client.runs_in(running.life.spawn(serving).abort_handle());
        Self { stream, input: Vec::new() }
    }

    /// Sends a command and waits for its reply; none if nobody knows what became of it.
    pub async fn say(&mut self, words: &[&[u8]]) -> Option<Reply> {
        tokio::time::timeout(PATIENCE, exchange(&mut self.stream, &mut self.input, words)).await.ok()?.ok()
    }
}
