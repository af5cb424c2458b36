//! The connected clients, for `CLIENT LIST`, and the channel through which messages from elsewhere reach a
//! connection.

use super::reply::Protocol;
use bytes::Bytes;
use parking_lot::Mutex;
use sojourn_storage::env::millis;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU16, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Instant,
};
use tokio::{sync::mpsc, task::AbortHandle};

/// How many bytes of messages may wait for a subscriber. If there are more, the connection is closed.
pub const UNREAD_BYTES_MAX: usize = 64 << 20;

/// Something that is sent to a connection without a request from its client.
#[derive(Clone, Debug)]
pub enum Push {
    /// A message on a channel that the client has subscribed to.
    Message {
        /// The pattern by which it has done so, if not by the channel's name.
        pattern: Option<Bytes>,
        /// The channel.
        channel: Bytes,
        /// The message.
        message: Bytes,
    },
    /// A line of `MONITOR`.
    Monitored(Bytes),
    /// The session with this id has changed since the client has read it; `None` if that may be so for all.
    Invalid(Option<Bytes>),
    /// The same for another connection, whose client hears of it through this one.
    Redirected(Option<Bytes>),
    /// The node is stopping: finish the current requests and close the connection.
    Stop,
}

impl Push {
    fn bytes(&self) -> usize {
        const OVERHEAD_BYTES: usize = 64;
        OVERHEAD_BYTES
            + match self {
                Self::Message { pattern, channel, message } => {
                    pattern.as_ref().map_or(0, Bytes::len) + channel.len() + message.len()
                }
                Self::Monitored(line) => line.len(),
                Self::Invalid(id) | Self::Redirected(id) => id.as_ref().map_or(0, Bytes::len),
                Self::Stop => 0,
            }
    }
}

/// A connection, as other parts of the node see it.
#[derive(Debug)]
pub struct Client {
    /// Its number, counted from 1 on each node.
    pub id: u64,
    /// The client's address.
    pub peer: SocketAddr,
    /// The node's address at which it connected.
    pub local: SocketAddr,
    /// When it connected.
    pub connected: Instant,
    /// The time from `connected` to its last request or reply, in ms.
    pub used_ms: AtomicU64,
    awaits_reply: AtomicBool,
    /// The index of its last command in the command table.
    pub command: AtomicU16,
    /// Properties that change rarely.
    pub details: Mutex<Details>,
    inbox: mpsc::UnboundedSender<Arc<Push>>,
    waiting_bytes: AtomicUsize,
    cut: AtomicBool,
    task: OnceLock<AbortHandle>,
}

/// What a client has set, and the state of its connection.
#[derive(Clone, Debug, Default)]
pub struct Details {
    /// The connection's name, from `CLIENT SETNAME`.
    pub name: String,
    /// The client library's name, from `CLIENT SETINFO LIB-NAME`.
    pub library: String,
    /// The client library's version, from `CLIENT SETINFO LIB-VER`.
    pub library_version: String,
    /// The number of its namespace for `SELECT`.
    pub database: u32,
    /// The name of its namespace.
    pub user: String,
    /// The version of the protocol that it uses.
    pub protocol: Protocol,
    /// How many channels it has subscribed to.
    pub channels: usize,
    /// How many patterns it has subscribed to.
    pub patterns: usize,
    /// How many commands are queued, if it is in a `MULTI`.
    pub queued: Option<usize>,
    /// Whether it receives the output of `MONITOR`.
    pub monitors: bool,
    /// Whether it has sent `READONLY`.
    pub readonly: bool,
}

impl Client {
    /// Creates a client, and the receiving end of its connection's inbox.
    pub fn new(id: u64, peer: SocketAddr, local: SocketAddr) -> (Arc<Self>, mpsc::UnboundedReceiver<Arc<Push>>) {
        let (inbox, receiver) = mpsc::unbounded_channel();
        let client = Self {
            id,
            peer,
            local,
            connected: Instant::now(),
            used_ms: AtomicU64::new(0),
            awaits_reply: AtomicBool::new(false),
            command: AtomicU16::new(u16::MAX),
            details: Mutex::default(),
            inbox,
            waiting_bytes: AtomicUsize::new(0),
            cut: AtomicBool::new(false),
            task: OnceLock::new(),
        };
        (Arc::new(client), receiver)
    }

    /// Sends a push to the connection. Returns false if the client is gone, or is disconnected because it reads too
    /// slowly.
    pub fn push(&self, push: &Arc<Push>) -> bool {
        let bytes = push.bytes();
        if self.waiting_bytes.fetch_add(bytes, Relaxed) + bytes > UNREAD_BYTES_MAX {
            if !self.cut.swap(true, Relaxed) {
                tracing::warn!(client = self.id, peer = %self.peer, unread_bytes_max = UNREAD_BYTES_MAX,
                    "disconnecting a slow subscriber: output buffer limit exceeded");
                self.kill();
            }
            return false;
        }
        self.inbox.send(Arc::clone(push)).is_ok()
    }

    /// Tells that the connection has taken `push` out of its inbox, so that it no longer counts as waiting.
    pub fn taken(&self, push: &Push) {
        self.waiting_bytes.fetch_sub(push.bytes(), Relaxed);
    }

    /// The bytes of the pushes in its inbox.
    pub fn unread_push_bytes(&self) -> usize {
        self.waiting_bytes.load(Relaxed)
    }

    /// Sets the connection's task, which [`Client::kill`] aborts.
    pub fn runs_in(&self, task: AbortHandle) {
        // Called once, by the code that spawns the task.
        let _ = self.task.set(task);
    }

    /// Closes the connection at once.
    pub fn kill(&self) {
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }

    /// Records the time and the command of a request.
    pub fn note_use(&self, now: Instant, command: usize) {
        let since = now.saturating_duration_since(self.connected);
        self.used_ms.store(millis(since), Relaxed);
        self.awaits_reply.store(true, Relaxed);
        self.command.store(u16::try_from(command).unwrap_or(u16::MAX), Relaxed);
    }

    /// Records that all its requests have been answered.
    pub fn note_answered(&self) {
        if self.awaits_reply.load(Relaxed) {
            self.used_ms.store(millis(self.connected.elapsed()), Relaxed);
            self.awaits_reply.store(false, Relaxed);
        }
    }

    /// Whether it has been unused for so long. A slow request is part of a page, whose next request follows its reply.
    pub fn is_unused_for(&self, ms: u64) -> bool {
        !self.awaits_reply.load(Relaxed) && self.idle_ms() >= ms
    }

    /// The time since its last request or reply, or since it has connected.
    pub fn idle_ms(&self) -> u64 {
        millis(self.connected.elapsed()).saturating_sub(self.used_ms.load(Relaxed))
    }

    /// Its line in `CLIENT LIST`, without a line break. `name_of` names the command with an index.
    pub fn line(&self, name_of: fn(usize) -> Option<&'static str>) -> String {
        let details = self.details.lock().clone();
        let age = self.connected.elapsed();
        let idle_ms = self.idle_ms();
        let command = name_of(usize::from(self.command.load(Relaxed))).unwrap_or("NULL");
        let flags = [
            details.monitors.then_some('O'),
            (details.channels + details.patterns > 0).then_some('P'),
            details.queued.map(|_| 'x'),
            details.readonly.then_some('r'),
        ];
        let mut flags: String = flags.into_iter().flatten().collect();
        if flags.is_empty() {
            flags.push('N');
        }
        format!(
            "id={} addr={} laddr={} fd=-1 name={} age={} idle={} flags={flags} db={} sub={} psub={} ssub=0 multi={} \
             qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem={} tot-mem=0 events=r cmd={command} \
             user={} redir=-1 resp={} lib-name={} lib-ver={}",
            self.id,
            self.peer,
            self.local,
            details.name,
            age.as_secs(),
            idle_ms / 1000,
            details.database,
            details.channels,
            details.patterns,
            details.queued.map_or(-1, |queued| i64::try_from(queued).unwrap_or(i64::MAX)),
            self.waiting_bytes.load(Relaxed),
            details.user,
            details.protocol.number(),
            details.library,
            details.library_version,
        )
    }
}

/// All connections of an endpoint.
#[derive(Debug, Default)]
pub struct Clients {
    all: Mutex<BTreeMap<u64, Arc<Client>>>,
    next_id: AtomicU64,
}

impl Clients {
    /// A number for the next connection.
    pub fn next_id(&self) -> u64 {
        self.next_id.fetch_add(1, Relaxed) + 1
    }

    /// Adds a connection.
    pub fn add(&self, client: Arc<Client>) {
        self.all.lock().insert(client.id, client);
    }

    /// Removes a connection that has ended.
    pub fn remove(&self, id: u64) {
        self.all.lock().remove(&id);
    }

    /// The connection with this number, if it is open.
    pub fn find(&self, id: u64) -> Option<Arc<Client>> {
        self.all.lock().get(&id).cloned()
    }

    /// All connections, oldest first.
    pub fn list(&self) -> Vec<Arc<Client>> {
        self.all.lock().values().cloned().collect()
    }

    /// The number of connections.
    pub fn count(&self) -> usize {
        self.all.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_client_is_unused_from_its_last_reply_on() {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let mut client = Arc::into_inner(Client::new(1, address, address).0).expect("not shared");
        client.connected -= Duration::from_secs(60);
        assert!(client.is_unused_for(30_000));
        client.note_use(client.connected, 0);
        assert!(!client.is_unused_for(30_000), "its request is slow");
        client.note_answered();
        assert!(!client.is_unused_for(30_000) && client.is_unused_for(0));
    }
}
