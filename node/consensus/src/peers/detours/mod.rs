//! Takes frames through a third region where two regions cannot reach each other.
//!
//! This lies below all that regions tell each other, so leases, votes, changes and requests know nothing of it. A node
//! numbers its frames to each peer, and keeps them until the answer to a probe says that they have arrived. If a probe
//! stays unanswered, it sends them again through a node of a third region, and the peer drops what it has already. So a
//! link that falls silent delays frames by a few round trips, and loses none. The direct way is probed meanwhile, and
//! taken again once it answers steadily. `route` decides which way is taken, `message` is what goes over the wire.
//!
//! A detour has one stop. A peer that was started again may get a frame twice, as it does when a caller tries again.

mod message;
mod round_trip;
mod route;
#[cfg(test)]
mod tests;

pub use message::Message;

use super::{FRAMES_IN_FLIGHT_MAX, Inbound, Lane, Network, NoAnswer, Receiver, RemoteRoster};
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use route::{Route, Way};
use sojourn_core::{NodeId, RegionId};
use sojourn_storage::env::Env;
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};
use tokio::{
    sync::{Notify, mpsc},
    time::{sleep, timeout},
};

/// The pause between two probes. A cut is noticed that much later.
const PROBE_PAUSE: Duration = Duration::from_millis(150);

/// How long all ways together may take to answer a probe.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a doubtful link may hold up the detour before it gets no more copies.
const MIRROR_TIMEOUT: Duration = Duration::from_millis(5);

/// How many probes, answers and frames of others may wait for one link. More are dropped.
const WAITING_MAX: usize = 1_024;

/// A network between regions that goes around cut links. Cheap to clone.
#[derive(Clone)]
pub struct Detours(Arc<Inner>);

struct Inner {
    env: Env,
    direct: Arc<dyn Network>,
    roster: Arc<RemoteRoster>,
    above: OnceLock<Arc<dyn Receiver>>,
    /// The nodes to which this one keeps connections open. Only these are used for detours, or reached for others.
    peers: Mutex<BTreeMap<NodeId, Arc<Peer>>>,
}

struct Peer {
    id: NodeId,
    /// The direct connections, by lane.
    links: [Link; 2],
    route: Mutex<Route>,
    /// Signals that something in `route` has changed.
    changed: Notify,
}

struct Link {
    frames: mpsc::Sender<Bytes>,
    /// Leads to `frames`, for those who must not wait.
    waiting: mpsc::Sender<Bytes>,
}

impl Detours {
    /// Detours over the connections of `direct`. They are noted in `roster`.
    pub fn new(env: Env, direct: Arc<dyn Network>, roster: Arc<RemoteRoster>) -> Self {
        Self(Arc::new(Inner { env, direct, roster, above: OnceLock::new(), peers: Mutex::default() }))
    }

    /// What receives the frames of the direct network, and hands those that are meant for this node to `above`.
    pub fn receiver(&self, above: Arc<dyn Receiver>) -> Arc<dyn Receiver> {
        self.0.above.get_or_init(|| above);
        Arc::new(Below(Arc::downgrade(&self.0)))
    }
}

impl Network for Detours {
    fn open(&self, peer: NodeId, lane: Lane, receiver: Arc<dyn Receiver>) -> mpsc::Sender<Bytes> {
        let (inner, below) = (&self.0, self.receiver(receiver));
        let mut peers = inner.peers.lock();
        let peer = peers.entry(peer).or_insert_with(|| inner.connect(peer, &below)).clone();
        peer.route.lock().lanes_open += 1;
        drop(peers);
        let (sender, frames) = mpsc::channel(FRAMES_IN_FLIGHT_MAX);
        inner.env.spawn("detours-send", inner.clone().send(peer, lane, frames));
        sender
    }

    fn ask(&self, peer: NodeId, question: Bytes) -> BoxFuture<'static, Result<Bytes, NoAnswer>> {
        self.0.direct.ask(peer, question)
    }
}

impl Peer {
    /// Sends a relayed frame directly too, while [`Route::is_mirrored`].
    async fn mirror(&self, lane: Lane, message: &Message) {
        if !self.route.lock().is_mirrored {
            return;
        }
        let room = timeout(MIRROR_TIMEOUT, self.links[lane as usize].frames.reserve()).await;
        let mut route = self.route.lock();
        match room {
            Ok(Ok(room)) if route.is_mirrored => room.send(message.to_frame()),
            Ok(_) | Err(_) => route.is_mirrored = false,
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut Route) -> T) -> T {
        let result = change(&mut self.route.lock());
        self.changed.notify_waiters();
        result
    }

    async fn until<T>(&self, look: impl Fn(&Route) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(seen) = look(&self.route.lock()) {
                return seen;
            }
            changed.await;
        }
    }
}

impl Inner {
    fn connect(self: &Arc<Self>, id: NodeId, below: &Arc<dyn Receiver>) -> Arc<Peer> {
        let links = Lane::ALL.map(|lane| {
            let frames = self.direct.open(id, lane, below.clone());
            let ((waiting, mut queue), direct) = (mpsc::channel(WAITING_MAX), frames.clone());
            self.env.spawn("detours-pass", async move {
                while let Some(frame) = queue.recv().await
                    && direct.send(frame).await.is_ok()
                {}
            });
            Link { frames, waiting }
        });
        let route = Mutex::new(Route::new(self.env.random.next_u64()));
        let peer = Arc::new(Peer { id, links, route, changed: Notify::new() });
        self.env.spawn("detours-probe", self.clone().watch(peer.clone()));
        peer
    }

    fn peer(&self, id: NodeId) -> Option<Arc<Peer>> {
        self.peers.lock().get(&id).cloned()
    }

    /// Sends the frames of one lane the way that is taken, until nobody can queue any more.
    async fn send(self: Arc<Self>, peer: Arc<Peer>, lane: Lane, mut frames: mpsc::Receiver<Bytes>) {
        loop {
            let way = tokio::select! {
                biased;
                way = peer.until(|route| route.has_unsent(lane).then_some(route.way)) => way,
                frame = frames.recv() => {
                    let Some(frame) = frame else { break };
                    peer.change(|route| route.keep(lane, frame, self.env.clock.boot_ms()));
                    continue;
                }
            };
            let Some(next) = self.peer(way.first_stop(peer.id)) else {
                peer.change(|route| route.take(Way::Direct, self.env.clock.boot_ms()));
                continue;
            };
            tokio::select! {
                biased;
                room = next.links[lane as usize].frames.reserve() => {
                    let Ok(room) = room else { break };
                    let unsent = peer.route.lock().next_unsent(lane, way);
                    if let Some((number, frame)) = unsent {
                        let message = Message::Frame { number, frame };
                        room.send(way.wrap(peer.id, &message));
                        if way != Way::Direct {
                            peer.mirror(lane, &message).await;
                        }
                    }
                }
                () = peer.until(|route| (route.way != way).then_some(())) => {}
            }
        }
        let mut peers = self.peers.lock();
        if peer.change(Route::close_lane) {
            peers.remove(&peer.id);
        }
    }

    /// Sends something without waiting, if there is a connection and room.
    fn post(&self, to: NodeId, lane: Lane, frame: Bytes) {
        if let Some(to) = self.peer(to) {
            // As if it were lost on the way.
            let _full = to.links[lane as usize].waiting.try_send(frame);
        }
    }

    fn tell(&self, peer: NodeId, way: Way, message: &Message) {
        self.post(way.first_stop(peer), Lane::Fast, way.wrap(peer, message));
    }

    /// Probes a peer whenever it is not certain that frames reach it directly, until its lanes are closed.
    async fn watch(self: Arc<Self>, peer: Arc<Peer>) {
        let wanted = |route: &Route| (route.lanes_open == 0 || route.is_in_doubt()).then_some(route.lanes_open > 0);
        let mut turn = self.env.random.next_u64();
        while peer.until(wanted).await {
            if !self.probe(&peer).await {
                turn = turn.wrapping_add(1);
                self.search(&peer, turn).await;
            }
            let through = peer.route.lock().lasting_detour(self.env.clock.boot_ms());
            self.roster.note_detour(peer.id, through);
            sleep(PROBE_PAUSE).await;
        }
        self.roster.note_detour(peer.id, None);
        self.roster.links.remove(peer.id);
    }

    /// Whether the way that is taken answers in the usual time.
    async fn probe(&self, peer: &Peer) -> bool {
        let Some((way, patience)) = peer.route.lock().trusted() else { return false };
        let ways = if way == Way::Direct { &[way][..] } else { &[Way::Direct, way] };
        self.is_answered(peer, ways, patience).await
    }

    /// Takes the first way that answers.
    async fn search(&self, peer: &Peer, turn: u64) {
        let mut ways = self.detours(peer.id, turn);
        peer.change(|route| route.doubt(ways.first().copied(), self.env.clock.boot_ms()));
        ways.insert(0, Way::Direct);
        if !self.is_answered(peer, &ways, SEARCH_TIMEOUT).await {
            peer.change(|route| route.take(Way::Direct, self.env.clock.boot_ms()));
        }
    }

    async fn is_answered(&self, peer: &Peer, ways: &[Way], patience: Duration) -> bool {
        let sent_ms = self.env.clock.boot_ms();
        self.roster.links.note_probe(peer.id);
        ways.iter().for_each(|way| self.tell(peer.id, *way, &Message::Probe { sent_ms }));
        timeout(patience, peer.until(|route| route.is_answered_since(sent_ms).then_some(()))).await.is_ok()
    }

    /// One way through each third region that is reached directly, the nearest first. Its nodes take turns.
    fn detours(&self, to: NodeId, turn: u64) -> Vec<Way> {
        let mut regions: BTreeMap<Option<RegionId>, Vec<(u64, NodeId)>> = BTreeMap::new();
        for (id, peer) in &*self.peers.lock() {
            let region = RemoteRoster::region_of(*id);
            if let Some(round_trip_ms) = peer.route.lock().direct_ms().filter(|_| region != RemoteRoster::region_of(to))
            {
                regions.entry(region).or_default().push((round_trip_ms, *id));
            }
        }
        let mut stops: Vec<_> = regions.values().map(|nodes| nodes[(turn % nodes.len() as u64) as usize]).collect();
        stops.sort_unstable();
        stops.into_iter().map(|(_, stop)| Way::Through(stop)).collect()
    }

    /// Handles a frame that `from` has sent this way.
    fn take(&self, (from, way): (NodeId, Way), lane: Lane, bytes: Bytes) {
        let peer = self.peer(from);
        match Message::of(&bytes) {
            // From an earlier build.
            None => self.hand_up(Inbound::Frame { from, lane, bytes }),
            Some(Message::Frame { number, frame }) => {
                let now_ms = self.env.clock.boot_ms();
                if peer.is_none_or(|peer| peer.change(|route| route.receive(lane, number, way, now_ms))) {
                    self.hand_up(Inbound::Frame { from, lane, bytes: frame });
                }
            }
            Some(Message::Probe { sent_ms }) => {
                let Some(received) = peer.map(|peer| peer.route.lock().received()) else { return };
                self.tell(from, way, &Message::Answer { sent_ms, received });
            }
            Some(Message::Answer { sent_ms, received }) => {
                let (Some(peer), now_ms) = (peer, self.env.clock.boot_ms()) else { return };
                peer.change(|route| route.hear(way, received, (sent_ms, now_ms)));
                if let Some(region) = RemoteRoster::region_of(from).filter(|_| peer.route.lock().way == way) {
                    let usual = peer.route.lock().round_trip();
                    self.roster.links.note_answer(from, usual);
                    self.roster.slow_links.note(region, Duration::from_millis(now_ms.saturating_sub(sent_ms)));
                }
            }
            Some(Message::PassOn { to, frame }) if way == Way::Direct => {
                self.post(to, lane, Message::Passed { from, frame }.to_frame());
            }
            Some(Message::Passed { from: origin, frame }) if way == Way::Direct => {
                self.take((origin, Way::Through(from)), lane, frame);
            }
            Some(Message::PassOn { .. } | Message::Passed { .. }) => {}
        }
    }

    fn hand_up(&self, inbound: Inbound) {
        self.above.get().inspect(|above| above.receive(inbound));
    }
}

/// Receives from the direct network.
struct Below(Weak<Inner>);

impl Receiver for Below {
    fn receive(&self, inbound: Inbound) {
        let Some(inner) = self.0.upgrade() else { return };
        // A direct connection that ends while frames take a detour has lost nothing.
        let matters = match inbound {
            Inbound::Frame { from, lane, bytes } => return inner.take((from, Way::Direct), lane, bytes),
            Inbound::Lost { to, lane } => inner.peer(to).is_none_or(|peer| peer.change(|route| route.lose(lane))),
            Inbound::Ended { from, .. } => inner.peer(from).is_none_or(|peer| peer.route.lock().way == Way::Direct),
            Inbound::Gone { .. } => true,
        };
        if matters {
            inner.hand_up(inbound);
        }
    }
}
