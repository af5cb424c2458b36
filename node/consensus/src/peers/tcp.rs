//! The sending side of the TCP network: one connection per peer, direction and lane.
//!
//! After the handshake, frames flow only from the caller to the called node. The caller reads from the connection
//! only to notice its end.
//!
//! A connection that seems dead stays in use while its replacement is opened, because it may only have lost a packet.

use super::{
    ConnectOptions, Enquiry, FRAMES_IN_FLIGHT_MAX, Inbound, Lane, LinkHealth, Network, NoAnswer, Receiver, Roster,
    handshake::{Identity, Purpose, Welcome, greet, greet_eagerly, read_message, tune_remote},
    packet_loss,
    packet_size::{PacketSize, Route, Routes},
    remote_roster::{RemoteRoster, Traffic, UnknownRemote},
    tls::{Connection, explained},
};
use bytes::{Buf, Bytes};
use futures::future::{BoxFuture, FutureExt};
use parking_lot::Mutex;
use sojourn_core::{NodeId, region::RegionState};
use std::{
    collections::BTreeMap,
    io,
    os::fd::{AsRawFd, RawFd},
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWrite, AsyncWriteExt},
    sync::{mpsc, watch},
    time::{Instant, sleep, timeout},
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
/// How often a connection in use reports its packet loss.
const LOSS_SAMPLE_EVERY: Duration = Duration::from_secs(5);

/// The network between the nodes of one region, or that to the nodes of other regions.
pub struct TcpNetwork {
    directory: Directory,
    calling: ConnectOptions,
    redials: Mutex<BTreeMap<(NodeId, Lane), Weak<watch::Sender<bool>>>>,
    routes: Arc<Routes>,
}

impl TcpNetwork {
    /// A network that finds peers of this region in `roster` and opens connections according to `calling`.
    pub fn new(identity: Identity, roster: Arc<Roster>, calling: ConnectOptions) -> Self {
        Self::over(Directory::Region(identity, roster), calling)
    }

    /// The same for nodes of other regions. Their numbers are those of [`RemoteRoster::number`].
    pub fn abroad(roster: Arc<RemoteRoster>, calling: ConnectOptions) -> Self {
        Self::over(Directory::World(roster), calling)
    }

    fn over(directory: Directory, calling: ConnectOptions) -> Self {
        Self { directory, calling, redials: Mutex::default(), routes: Arc::default() }
    }
}

impl Network for TcpNetwork {
    fn open(&self, peer: NodeId, lane: Lane, receiver: Arc<dyn Receiver>) -> mpsc::Sender<Bytes> {
        let (sender, frames) = mpsc::channel(FRAMES_IN_FLIGHT_MAX);
        let (directory, calling) = (self.directory.clone(), self.calling.clone());
        let (redial, mut redials) = (Arc::default(), self.redials.lock());
        redials.retain(|_, redial| redial.strong_count() > 0);
        redials.insert((peer, lane), Arc::downgrade(&redial));
        let (route, routes) = (self.routes.to(peer), self.routes.clone());
        let connection = PeerConnection { directory, calling, peer, lane, receiver, redial, route };
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = connection.run(frames) => {}
                () = connection.test_route(&routes) => {}
            }
        });
        sender
    }

    fn redial(&self, peer: NodeId, lane: Lane, is_wanted: bool) {
        if let Some(redial) = self.redials.lock().get(&(peer, lane)).and_then(Weak::upgrade) {
            redial.send_replace(is_wanted);
        }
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

    fn links(&self) -> &LinkHealth {
        match self {
            Self::Region(_, roster) => &roster.links,
            Self::World(roster) => &roster.links,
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
    /// Whether the link layer wants a new connection.
    redial: Arc<watch::Sender<bool>>,
    route: Arc<Route>,
}

struct Opened {
    stream: Connection,
    /// Whether the answer to the greeting was read.
    is_welcomed: bool,
    packet_size: PacketSize,
}

/// Why a connection that the peer had accepted is no longer used.
enum Closed {
    Broken,
    Replaced(Opened),
    /// There is no sender any more.
    Unused,
}

fn accepted(welcome: Welcome) -> io::Result<()> {
    match welcome {
        Welcome::Frames => Ok(()),
        Welcome::Refused(reason) => Err(io::Error::new(io::ErrorKind::PermissionDenied, reason)),
        Welcome::Answer(_) => Err(io::Error::other("unexpected handshake response from the peer")),
    }
}

impl PeerConnection {
    /// Chooses the packet size for both lanes, and never ends. Inside a region, a redial most often means that the peer is busy.
    async fn test_route(&self, all: &Routes) {
        let (Directory::World(roster), Lane::Fast) = (&self.directory, self.lane) else {
            return std::future::pending().await;
        };
        let mut before = PacketSize::Full;
        loop {
            let size = self.route.test_when_due(&self.calling, || roster.address(self.peer)).await;
            roster.links.note_packet_size(self.peer, size);
            if std::mem::replace(&mut before, size) != size {
                let address = roster.address(self.peer).unwrap_or_default();
                match size {
                    PacketSize::Small => {
                        tracing::warn!(address, "route drops large packets; using small ones");
                        all.suspect();
                    }
                    PacketSize::Full => tracing::info!(address, "route carries large packets again"),
                }
            }
        }
    }

    async fn run(&self, mut frames: mpsc::Receiver<Bytes>) {
        let (mut retry, mut refused, mut may_be_eager) = (RETRY_MIN, None, false);
        loop {
            let closed = self.serve(may_be_eager, &mut frames).await;
            may_be_eager = closed.as_ref().err().is_none_or(|error| error.kind() == io::ErrorKind::TimedOut);
            match closed {
                Ok(false) => return,
                Ok(true) => (retry, refused) = (RETRY_MIN, None),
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

    /// Sends frames on a connection and its replacements until one breaks. Returns `false` if there is no sender any more.
    async fn serve(&self, may_be_eager: bool, frames: &mut mpsc::Receiver<Bytes>) -> io::Result<bool> {
        let (mut opened, mut replaced) = (self.connect(may_be_eager).await?, None);
        loop {
            if self.redial.send_replace(false) || replaced.is_some() {
                // The link layer sends these again, after those that came before.
                (0..frames.len()).for_each(|_| drop(frames.try_recv()));
                self.receiver.receive(Inbound::Reconnected { to: self.peer, lane: self.lane });
            }
            match self.carry(&mut opened, replaced.take(), frames).await? {
                Closed::Replaced(new) => replaced = Some(std::mem::replace(&mut opened, new).stream),
                Closed::Broken => return Ok(true),
                Closed::Unused => return Ok(false),
            }
        }
    }

    async fn connect(&self, may_be_eager: bool) -> io::Result<Opened> {
        let unknown = || io::Error::new(io::ErrorKind::NotFound, "its address is not known");
        // A node that has just started is asked by other regions before it knows where they are. Its answers wait for that.
        let until = Instant::now() + CONNECT_TIMEOUT;
        while matches!(&self.directory, Directory::World(roster) if roster.address(self.peer).is_none())
            && Instant::now() < until
        {
            sleep(RETRY_MIN).await;
        }
        let address = self.directory.address(self.peer).ok_or_else(unknown)?;
        let purpose = self.directory.purpose(self.lane).ok_or_else(unknown)?;
        let (is_redial, packet_size) = (*self.redial.borrow(), *self.route.size.borrow());
        if is_redial {
            self.route.suspect();
        }
        let calling = ConnectOptions { packet_size, ..self.calling.clone() };
        let (called, limit) = ((&calling, address.as_str()), self.directory.timeout());
        let is_remote = matches!(self.directory, Directory::World(_));
        // After an outage, one round trip can decide whether a lease is renewed in time.
        let is_eager = may_be_eager && is_remote && is_redial;
        let stream = if is_eager {
            greet_eagerly(called, purpose, limit).await?
        } else {
            let (stream, welcome) = greet(called, purpose, limit).await?;
            accepted(welcome).map(|()| stream)?
        };
        if is_remote {
            tune_remote(stream.tcp(), self.lane);
        }
        Ok(Opened { stream, is_welcomed: !is_eager, packet_size })
    }

    /// Opens another connection whenever that is wanted or the route's packet size is no longer `used`, until it succeeds.
    async fn replacement(&self, used: PacketSize) -> Opened {
        let mut size = self.route.size.subscribe();
        loop {
            let connected = tokio::select! {
                biased;
                () = size.wait_for(|size| *size != used).map(drop) => self.connect(true).await,
                connected = self.redialled() => connected,
            };
            match connected {
                Ok(opened) => return opened,
                Err(_) => sleep(RETRY_MAX).await,
            }
        }
    }

    /// The first attempt that the link layer wants and does not cancel.
    async fn redialled(&self) -> io::Result<Opened> {
        let mut redial = self.redial.subscribe();
        loop {
            drop(redial.wait_for(|is_wanted| *is_wanted).await);
            tokio::select! {
                biased;
                _cancelled = redial.wait_for(|is_wanted| !is_wanted) => {}
                connected = self.connect(true) => return connected,
            }
        }
    }

    async fn carry(
        &self,
        Opened { stream, is_welcomed, packet_size }: &mut Opened,
        replaced: Option<Connection>,
        frames: &mut mpsc::Receiver<Bytes>,
    ) -> io::Result<Closed> {
        let socket = stream.tcp().as_raw_fd();
        let (mut back, out) = tokio::io::split(stream);
        let watching = async {
            if !*is_welcomed {
                accepted(timeout(self.directory.timeout(), read_message(&mut back)).await?.map_err(explained)?)?;
            }
            // Only now, or the peer would fail its calls. The reset discards what the kernel still has to send.
            if let Some(replaced) = replaced {
                let _is_broken = rustix::net::sockopt::set_socket_linger(replaced.tcp(), Some(Duration::ZERO));
            }
            tokio::select! {
                biased;
                // The peer sends nothing more, so any result means that the connection has ended.
                _ended = back.read_u8() => Ok(Closed::Broken),
                opened = self.replacement(*packet_size) => Ok(Closed::Replaced(opened)),
            }
        };
        tokio::select! {
            biased;
            closed = watching => closed,
            closed = self.write_frames(out, socket, frames) => Ok(closed),
        }
    }

    async fn write_frames(
        &self,
        mut out: impl AsyncWrite + Unpin,
        socket: RawFd,
        frames: &mut mpsc::Receiver<Bytes>,
    ) -> Closed {
        let (mut sampled, mut sent_before, mut lost_before) = (Instant::now(), 0, 0);
        loop {
            let Some(body) = frames.recv().await else { return Closed::Unused };
            // The size of a frame is bounded by the outbox.
            let length = u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes();
            let mut whole = Buf::chain(&length[..], body);
            let sent_bytes = whole.remaining() as u64;
            if out.write_all_buf(&mut whole).await.is_err() || out.flush().await.is_err() {
                return Closed::Broken;
            }
            if sampled.elapsed() >= LOSS_SAMPLE_EVERY {
                let (sent, lost) = packet_loss::counters(socket).unwrap_or((sent_before, lost_before));
                let links = self.directory.links();
                links.note_packets(self.peer, sent.wrapping_sub(sent_before), lost.saturating_sub(lost_before));
                (sampled, sent_before, lost_before) = (Instant::now(), sent, lost);
            }
            if let Directory::World(roster) = &self.directory {
                roster.count(self.peer, Traffic { sent_bytes, received_bytes: 0 });
            }
        }
    }

    /// Drops frames for the duration of `pause` and reports each as lost. Returns `false` if there is no sender any
    /// more.
    async fn refuse_for(&self, pause: Duration, frames: &mut mpsc::Receiver<Bytes>) -> bool {
        let until = Instant::now() + pause;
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
