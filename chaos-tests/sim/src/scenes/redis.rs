//! A client of Redis under simulation: the real endpoint of a node, over a connection in memory.

use crate::world::Running;
use redis::Value as Reply;
use sojourn_resp::{RespOptions, Server};
use sojourn_storage::env::Life;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

/// Never bound: connections are in memory.
const ADDRESS: ([u8; 4], u16) = ([127, 0, 0, 1], 6_379);

/// How long a reply may take.
const PATIENCE: Duration = Duration::from_secs(8);

/// The Redis endpoint of a node.
pub fn endpoint(running: &Running) -> Arc<Server> {
    Server::new(Arc::new(running.node.pipeline()), RespOptions::default(), SocketAddr::from(ADDRESS))
}

/// Opens a connection to an endpoint. It ends with the life of its node.
pub fn open(server: &Arc<Server>, life: &Life) -> DuplexStream {
    // Large enough that a client never waits to send.
    let (ours, theirs) = tokio::io::duplex(1 << 20);
    let (client, serving) = server.connect(theirs, SocketAddr::from(ADDRESS), None);
    client.runs_in(life.spawn(serving).abort_handle());
    ours
}

/// A connection to one node.
pub struct Redis {
    stream: DuplexStream,
    /// Whether a reply is overdue. It would be taken for that of the next command.
    is_waiting: bool,
}

impl Redis {
    /// Connects to a node; the connection ends with it.
    pub fn connect(running: &Running) -> Self {
        Self { stream: open(&endpoint(running), &running.life), is_waiting: false }
    }

    /// Connects to a node, if it is up, and selects database 1.
    pub async fn in_database(running: Option<Running>) -> Option<Self> {
        let mut redis = Self::connect(&running?);
        (redis.say(&[b"SELECT", b"1"]).await? == Reply::Okay).then_some(redis)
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

    /// The same without a timeout.
    pub async fn exchange(&mut self, words: &[&[u8]]) -> Option<Reply> {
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
