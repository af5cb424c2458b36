//! The sending side of the TCP network: one connection per peer, direction and lane.
//!
//! After the handshake, frames flow only from the caller to the called node. The caller reads from the connection
//! only to notice its end.

use super::{
    ConnectOptions, Enquiry, FRAMES_IN_FLIGHT_MAX, Inbound, Lane, Network, NoAnswer, Receiver, Roster,
    handshake::{Identity, Purpose, Welcome, greet},
    remote_roster::{RemoteRoster, Traffic, UnknownRemote},
    tls::Connection,
};
use bytes::{Buf, Bytes};
use futures::future::BoxFuture;
use sojourn_core::{NodeId, region::RegionState};
use std::{io, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::mpsc,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for connecting to another region. That takes up to four round trips, and longer if a packet is lost.
const CONNECT_ABROAD_TIMEOUT: Duration = Duration::from_secs(6);
/// How long a question may take, because the answer may need a change that the region has to agree on.
const ASK_TIMEOUT: Duration = Duration::from_secs(8);
/// The first pause before a broken connection is opened again; each later one is twice as long.
pub(super) const RETRY_MIN: Duration = Duration::from_millis(20);
/// The longest such pause.
pub(super) const RETRY_MAX: Duration = Duration::from_millis(500);

/// The network between the nodes of one region, or that to the nodes of other regions.
pub struct TcpNetwork {
    directory: Directory,
    calling: ConnectOptions,
}

impl TcpNetwork {
    /// A network that finds peers of this region in `roster` and opens connections according to `calling`.
    pub fn new(identity: Identity, roster: Arc<Roster>, calling: ConnectOptions) -> Self {
        Self { directory: Directory::Region(identity, roster), calling }
    }

    /// The same for nodes of other regions. Their numbers are those of [`RemoteRoster::number`].
    pub fn abroad(roster: Arc<RemoteRoster>, calling: ConnectOptions) -> Self {
        Self { directory: Directory::World(roster), calling }
    }
}

impl Network for TcpNetwork {
    fn open(&self, peer: NodeId, lane: Lane, receiver: Arc<dyn Receiver>) -> mpsc::Sender<Bytes> {
        let (sender, frames) = mpsc::channel(FRAMES_IN_FLIGHT_MAX);
        let (directory, calling) = (self.directory.clone(), self.calling.clone());
        tokio::spawn(PeerConnection { directory, calling, peer, lane, receiver }.run(frames));
        sender
    }

    fn ask(&self, peer: NodeId, question: Bytes) -> BoxFuture<'static, Result<Bytes, NoAnswer>> {
        TcpEnquiry(self.calling.clone()).ask(self.directory.address(peer).unwrap_or_default(), question)
    }

    fn learn(&self, region: &RegionState) {
        if let Directory::Region(_, roster) = &self.directory {
            roster.learn(region);
        }
    }
}

/// Where to find peers, and how this node identifies itself to them.
#[derive(Clone)]
enum Directory {
    /// Nodes of the same region.
    Region(Identity, Arc<Roster>),
    /// Nodes of other regions.
    World(Arc<RemoteRoster>),
}

impl Directory {
    fn address(&self, peer: NodeId) -> Option<String> {
        match self {
            Self::Region(_, roster) => roster.address(peer),
            Self::World(roster) => roster.address(peer),
        }
    }

    /// How long opening a connection may take.
    fn timeout(&self) -> Duration {
        match self {
            Self::Region(..) => CONNECT_TIMEOUT,
            Self::World(_) => CONNECT_ABROAD_TIMEOUT,
        }
    }

    /// How this node introduces itself; `None` while it does not know its identity yet.
    fn purpose(&self, lane: Lane) -> Option<Purpose> {
        match self {
            Self::Region(identity, roster) => {
                let Identity { region, node, disk } = identity.clone();
                Some(Purpose::Frames { lane, world: roster.world(), region, node: node.0, disk })
            }
            Self::World(roster) => roster.identity().map(|identity| Purpose::Abroad { lane, identity }),
        }
    }
}

/// Whether the other node is still starting. That resolves itself, so no error is logged.
fn is_starting(error: &io::Error) -> bool {
    error.to_string() == UnknownRemote::Starting.to_string()
}

/// The connection to one peer on one lane; it is opened again whenever it breaks.
struct PeerConnection {
    directory: Directory,
    calling: ConnectOptions,
    peer: NodeId,
    lane: Lane,
    receiver: Arc<dyn Receiver>,
}

impl PeerConnection {
    async fn run(self, mut frames: mpsc::Receiver<Bytes>) {
        let (mut retry, mut refused) = (RETRY_MIN, None);
        loop {
            match self.connect().await {
                Ok(connected) => {
                    (retry, refused) = (RETRY_MIN, None);
                    if !self.carry(connected, &mut frames).await {
                        return;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !is_starting(&error) => {
                    let reason = Some(error.to_string());
                    // Logged once per reason, not at every attempt.
                    if reason != refused {
                        let address = self.directory.address(self.peer).unwrap_or_default();
                        tracing::error!(peer = self.peer.0, address, reason = %error, "peer handshake rejected");
                        refused = reason;
                    }
                }
                Err(error) => {
                    tracing::debug!(peer = self.peer.0, %error, "cannot connect to a peer yet");
                    if error.kind() == io::ErrorKind::ConnectionRefused && self.lane == Lane::Fast {
                        self.receiver.receive(Inbound::Gone { peer: self.peer });
                    }
                }
            }
            self.receiver.receive(Inbound::Lost { to: self.peer, lane: self.lane });
            if !self.refuse_for(retry, &mut frames).await {
                return;
            }
            retry = (retry * 2).min(RETRY_MAX);
        }
    }

    async fn connect(&self) -> io::Result<Connection> {
        let unknown = || io::Error::new(io::ErrorKind::NotFound, "its address is not known");
        // A node that has just started is asked by other regions before it knows where they are. Its answers wait for that.
        let until = tokio::time::Instant::now() + CONNECT_TIMEOUT;
        while matches!(&self.directory, Directory::World(roster) if roster.address(self.peer).is_none())
            && tokio::time::Instant::now() < until
        {
            tokio::time::sleep(RETRY_MIN).await;
        }
        let address = self.directory.address(self.peer).ok_or_else(unknown)?;
        let purpose = self.directory.purpose(self.lane).ok_or_else(unknown)?;
        match greet((&self.calling, &address), purpose, self.directory.timeout()).await? {
            (stream, Welcome::Frames) => Ok(stream),
            (_, Welcome::Refused(reason)) => Err(io::Error::new(io::ErrorKind::PermissionDenied, reason)),
            (_, Welcome::Answer(_)) => Err(io::Error::other("unexpected handshake response from the peer")),
        }
    }

    /// Sends frames until the connection breaks. Returns `false` if there is no sender any more.
    async fn carry(&self, stream: Connection, frames: &mut mpsc::Receiver<Bytes>) -> bool {
        let (mut back, mut out) = tokio::io::split(stream);
        let mut nothing = [0];
        loop {
            let frame = tokio::select! {
                biased;
                // The other side never sends anything, so whatever this read returns means that the connection has
                // ended.
                _ended = back.read(&mut nothing) => return true,
                frame = frames.recv() => frame,
            };
            let Some(body) = frame else { return false };
            // The size of a frame is bounded by the outbox.
            let length = u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes();
            let mut whole = Buf::chain(&length[..], body);
            let sent_bytes = whole.remaining() as u64;
            if out.write_all_buf(&mut whole).await.is_err() || out.flush().await.is_err() {
                return true;
            }
            if let Directory::World(roster) = &self.directory {
                roster.count(self.peer, Traffic { sent_bytes, received_bytes: 0 });
            }
        }
    }

    /// Drops frames for the duration of `pause` and reports each as lost. Returns `false` if there is no sender any
    /// more.
    async fn refuse_for(&self, pause: Duration, frames: &mut mpsc::Receiver<Bytes>) -> bool {
        let until = tokio::time::Instant::now() + pause;
        loop {
            match tokio::time::timeout_at(until, frames.recv()).await {
                Ok(Some(_frame)) => self.receiver.receive(Inbound::Lost { to: self.peer, lane: self.lane }),
                Ok(None) => return false,
                Err(_) => return true,
            }
        }
    }
}

/// Asks nodes by address, using one connection per question.
#[derive(Clone, Debug, Default)]
pub struct TcpEnquiry(pub ConnectOptions);

impl Enquiry for TcpEnquiry {
    fn ask(&self, address: String, question: Bytes) -> BoxFuture<'static, Result<Bytes, NoAnswer>> {
        let calling = self.0.clone();
        Box::pin(async move {
            let reason = match greet((&calling, &address), Purpose::Question(question.into()), ASK_TIMEOUT).await {
                Ok((_, Welcome::Answer(answer))) => return Ok(answer.into()),
                Ok((_, Welcome::Refused(reason))) => reason,
                Ok((_, Welcome::Frames)) => "the peer did not understand the request".to_owned(),
                Err(error) => error.to_string(),
            };
            Err(NoAnswer { address, reason })
        })
    }
}
