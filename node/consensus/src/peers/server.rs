//! The receiving side of the TCP network: accepts connections from other nodes and reads their frames.

use super::{
    Inbound, Lane, Receiver, Roster,
    handshake::{Greeting, Identity, MAGIC, Purpose, Welcome, read_message, refusal, tune, tune_remote, write_message},
    remote_roster::RemoteRoster,
    tls::{Connection, explained},
};
use crate::certificates::Certificates;
use bytes::{Buf, Bytes, BytesMut};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use sojourn_core::NodeId;
use sojourn_proto::wire::WrittenFormat;
use std::{collections::BTreeMap, io, sync::Arc, time::Duration};
use tokio::{
    io::AsyncReadExt,
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

/// The most bytes of a frame: a full outbox and some headers.
pub(super) const FRAME_BYTES_MAX: usize = 80 << 20;

/// The size of a connection's read buffer, unless a frame is larger.
const READ_BYTES: usize = 64 << 10;

/// How much room a frame gets before any of it has come: enough for a piece of a snapshot.
const PROMISED_BYTES_MAX: usize = 2 << 20;

/// The most connections from other nodes. Each of some hundred nodes needs two lanes and sometimes a question. This
/// is half of the file descriptors that a node reserves for itself, because anybody can open such connections.
const CONNECTIONS_MAX: usize = 512;

/// How long a caller may take to send its greeting. With TLS, that takes two round trips, perhaps between regions.
const GREETING_TIMEOUT: Duration = Duration::from_secs(4);
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// The answer to a node that connects without TLS where TLS is required.
const WANTS_TLS: &str =
    "this cluster requires TLS between nodes: set `tls.certificate`, `tls.key` and `tls.authority` on the caller too";

/// The answer to this node itself, which would vote for others as well.
const IS_ITSELF: &str = "the node connected to itself: correct that peer's address, or the nodes' listen addresses";

/// The answer to another node that says that it has this one's number.
const HAS_ITS_NUMBER: &str = "both nodes have the same identity: give each a unique `node.name`";

/// Accepts connections from other nodes and passes their frames on.
#[derive(Clone)]
pub struct PeersServer {
    identity: Identity,
    roster: Arc<Roster>,
    receiver: Arc<dyn Receiver>,
    abroad: Option<(Arc<RemoteRoster>, Arc<dyn Receiver>)>,
    certificates: Option<Arc<Certificates>>,
    written: WrittenFormat,
    /// How many connections each peer has opened on each lane.
    generations: Arc<Mutex<BTreeMap<(NodeId, Lane), u64>>>,
}

impl PeersServer {
    /// A server that passes frames to `receiver`.
    pub fn new(identity: Identity, roster: Arc<Roster>, receiver: Arc<dyn Receiver>) -> Self {
        let (abroad, certificates, written, generations) = Default::default();
        Self { identity, roster, receiver, abroad, certificates, written, generations }
    }

    /// Also accepts nodes of other regions, and passes their frames to `receiver`.
    #[must_use]
    pub fn with_remote_regions(self, roster: Arc<RemoteRoster>, receiver: Arc<dyn Receiver>) -> Self {
        Self { abroad: Some((roster, receiver)), ..self }
    }

    /// Refuses callers that do not speak the version in which the region writes.
    #[must_use]
    pub fn writing(self, written: WrittenFormat) -> Self {
        Self { written, ..self }
    }

    /// If there are certificates, accepts only callers with a valid one.
    #[must_use]
    pub fn with_certificates(self, certificates: Option<Arc<Certificates>>) -> Self {
        Self { certificates, ..self }
    }

    /// Accepts connections on `listener` until `shutdown` completes, then closes them all.
    pub fn serve(
        self,
        listener: TcpListener,
        shutdown: impl Future<Output = ()> + Send + 'static,
    ) -> BoxFuture<'static, ()> {
        self.serve_until(listener, Box::pin(shutdown))
    }

    /// Boxed, so that connections are compiled in this crate and not where they are served.
    fn serve_until(self, listener: TcpListener, shutdown: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        Box::pin(self.accept_all(listener, shutdown))
    }

    async fn accept_all(self, listener: TcpListener, mut shutdown: BoxFuture<'static, ()>) {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                biased;
                () = &mut shutdown => return,
                Some(_) = connections.join_next(), if !connections.is_empty() => {}
                accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                    Ok((stream, _)) => drop(connections.spawn(self.clone().connection(stream))),
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a peer connection; if there are too many open files, raise the limit");
                        // The connection stays in the listener's queue, so without a pause the same error would
                        // return at once.
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
    }

    async fn connection(self, stream: TcpStream) {
        let greeting = async {
            tune(&stream)?;
            let mut stream = self.secured(stream).await?;
            let greeting = read_message::<Greeting>(&mut stream).await?;
            Ok::<_, io::Error>((stream, greeting))
        };
        let (mut stream, Greeting { format, purpose }) = match tokio::time::timeout(GREETING_TIMEOUT, greeting).await {
            Ok(Ok(greeted)) => greeted,
            Ok(Err(error)) => return tracing::debug!(%error, "incoming peer handshake failed"),
            Err(_late) => return,
        };
        let ((from, lane), receiver) = match self.check(format, purpose) {
            Ok(Checked::Frames(way, receiver)) => (way, receiver),
            Ok(Checked::Question(question)) => {
                let welcome = match self.receiver.asked(question.into()).await {
                    Some(answer) => Welcome::Answer(answer),
                    None => Welcome::Refused("the node is starting".to_owned()),
                };
                // The caller may have given up.
                let _gone = write_message(&mut stream, &welcome).await;
                return;
            }
            Err(reason) => {
                let _gone = write_message(&mut stream, &Welcome::Refused(reason)).await;
                return;
            }
        };
        if RemoteRoster::region_of(from).is_some() {
            tune_remote(stream.tcp(), lane);
        }
        let generation = *self.generations.lock().entry((from, lane)).and_modify(|count| *count += 1).or_default();
        if write_message(&mut stream, &Welcome::Frames).await.is_ok() {
            if let Err(error) = take_frames(&*receiver, (from, lane), stream).await {
                tracing::debug!(peer = from.0, %error, "peer connection lost");
            }
            // Otherwise the peer has redialled, and answers on the new connection.
            if self.generations.lock().get(&(from, lane)) == Some(&generation) {
                receiver.receive(Inbound::Ended { from, lane });
            }
        }
    }

    /// Starts TLS on the connection if this node has certificates.
    async fn secured(&self, mut stream: TcpStream) -> io::Result<Connection> {
        let Some(certificates) = &self.certificates else { return Ok(Box::new(stream)) };
        let mut first = [0];
        stream.peek(&mut first).await?;
        if first[0] == MAGIC[0] {
            // The caller speaks no TLS and would not understand a TLS alert, so it gets a plain answer. Its greeting
            // is read completely first: with unread data, closing the socket would make the system discard the
            // answer.
            read_message::<Greeting>(&mut stream).await?;
            write_message(&mut stream, &Welcome::Refused(WANTS_TLS.to_owned())).await?;
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "the caller does not use TLS"));
        }
        Ok(Box::new(certificates.acceptor().accept(stream).await.map_err(explained)?))
    }

    /// Checks the greeting, and determines who calls and which receiver gets its frames.
    fn check(&self, format: u32, purpose: Purpose) -> Result<Checked, String> {
        if let Some(refusal) = refusal(&self.written, format) {
            return Err(refusal);
        }
        let (lane, world, region, node, disk) = match purpose {
            Purpose::Question(question) => return Ok(Checked::Question(question)),
            Purpose::Abroad { lane, identity } => {
                let Some((roster, receiver)) = &self.abroad else {
                    return Err(
                        "this node does not know any other region: set `world.regions` in its configuration".to_owned()
                    );
                };
                let from = roster.check(&identity).map_err(|stranger| stranger.to_string())?;
                return Ok(Checked::Frames((from, lane), receiver.clone()));
            }
            Purpose::Frames { lane, world, region, node, disk } => (lane, world, region, NodeId(node), disk),
        };
        if region != self.identity.region {
            return Err(format!(
                "the caller belongs to region {region:?}, but this node belongs to {:?}",
                self.identity.region
            ));
        }
        if node == self.identity.node {
            let refusal = if disk == self.identity.disk { IS_ITSELF } else { HAS_ITS_NUMBER };
            return Err(refusal.to_owned());
        }
        self.roster.check(node, world, disk).map_err(|stranger| stranger.to_string())?;
        Ok(Checked::Frames((node, lane), self.receiver.clone()))
    }
}

async fn take_frames(receiver: &dyn Receiver, (from, lane): (NodeId, Lane), mut stream: Connection) -> io::Result<()> {
    let mut input = BytesMut::new();
    loop {
        while let Some(bytes) = take_frame(&mut input)? {
            receiver.receive(Inbound::Frame { from, lane, bytes });
        }
        if stream.read_buf(&mut input).await? == 0 {
            return Ok(());
        }
    }
}

enum Checked {
    Frames((NodeId, Lane), Arc<dyn Receiver>),
    Question(Vec<u8>),
}

/// Takes the first frame from `input` if it is complete; otherwise reserves buffer space for the rest of it.
///
/// # Errors
/// The frame is too long.
pub fn take_frame(input: &mut BytesMut) -> io::Result<Option<Bytes>> {
    const LENGTH_BYTES: usize = 4;
    let Some((length, rest)) = input.split_first_chunk::<LENGTH_BYTES>() else {
        make_room(input, LENGTH_BYTES);
        return Ok(None);
    };
    let length = u32::from_le_bytes(*length) as usize;
    if length > FRAME_BYTES_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the frame exceeds the size limit"));
    }
    if rest.len() < length {
        // A longer frame gets room as its bytes arrive, and not because its length promises them.
        let missing = (length - rest.len()).min(input.len().max(PROMISED_BYTES_MAX));
        make_room(input, missing);
        return Ok(None);
    }
    input.advance(LENGTH_BYTES);
    Ok(Some(input.split_to(length).freeze()))
}

/// Makes sure that `wanted` more bytes fit into the buffer. Frames that are still in use keep their buffer alive, so
/// a buffer is filled nearly to its end before a new one is allocated.
fn make_room(input: &mut BytesMut, wanted: usize) {
    if input.capacity() - input.len() < wanted.max(READ_BYTES / 8) {
        input.reserve(wanted.max(READ_BYTES));
    }
}

#[cfg(test)]
mod tests;
