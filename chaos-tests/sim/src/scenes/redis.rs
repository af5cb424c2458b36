//! A client of Redis under simulation: the real endpoint of a node, over a connection in memory.

use crate::world::Running;
use redis::Value as Reply;
use sojourn_resp::{RespOptions, Server};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

/// Bytes that may be on their way in each direction.
const ROOM_BYTES: usize = 64 << 10;

/// How long a reply may take.
const PATIENCE: Duration = Duration::from_secs(8);

/// A connection to one node.
pub struct Redis {
    stream: DuplexStream,
    /// Whether a reply is overdue. It would be taken for that of the next command.
    is_waiting: bool,
}

impl Redis {
    /// Connects to a node; the connection ends with it.
    pub fn connect(running: &Running) -> Self {
        let address = SocketAddr::from(([127, 0, 0, 1], 6_379));
        let server = Server::new(Arc::new(running.node.pipeline()), RespOptions::default(), address);
        let (stream, theirs) = tokio::io::duplex(ROOM_BYTES);
        let (client, serving) = server.connect(theirs, address, None);
        client.runs_in(running.life.spawn(serving).abort_handle());
        Self { stream, is_waiting: false }
    }

    /// Sends a command and waits for its reply; none if nobody knows what became of it.
    pub async fn say(&mut self, words: &[&[u8]]) -> Option<Reply> {
        if std::mem::replace(&mut self.is_waiting, true) {
            return None;
        }
        let reply = tokio::time::timeout(PATIENCE, self.exchange(words)).await.ok()??;
        self.is_waiting = false;
        Some(reply)
    }

    async fn exchange(&mut self, words: &[&[u8]]) -> Option<Reply> {
        self.stream.write_all(&redis::Cmd::new().arg(words).get_packed_command()).await.ok()?;
        let mut input = Vec::new();
        while self.stream.read_buf(&mut input).await.ok()? > 0 {
            if let Ok(reply) = redis::parse_redis_value(&input) {
                return Some(reply);
            }
        }
        None
    }
}
