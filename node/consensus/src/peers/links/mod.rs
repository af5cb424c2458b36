//! The link layer, between RPC and the connections: it keeps frames flowing when a connection or a path fails silently.
//!
//! Frames are sent as numbered segments, which the peer acknowledges on its own frames. When an acknowledgement is late, a link
//! sends its segments again through a third node, and on a new connection. So a silent fault delays frames by a few round trips, and
//! neither loses nor reorders them. What the links find out is in [`LinkHealth`].
//!
//! A relay has one hop. A peer that has restarted may get a frame twice, as it does when a caller retries.

mod link;
mod message;
pub(super) mod path;
mod peer;
mod sequence;
#[cfg(test)]
mod tests;

pub use message::{Message, Segment};

use super::{Inbound, Lane, LinkHealth, Network, Receiver, send_queue::SendQueue};
use bytes::Bytes;
use futures::future::BoxFuture;
use link::{Action, Link};
use parking_lot::Mutex;
use path::Path;
use peer::Peer;
use sojourn_core::NodeId;
use sojourn_proto::wire::WrittenFormat;
use sojourn_storage::env::{Env, end_of_pause};
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, Weak, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::time::{Instant, sleep, sleep_until};

/// The first format with [`Message::Packet`]. A node that writes it has no connections to earlier releases.
const PACKETS_SINCE: u8 = 14;

/// A link that only the peer has used is closed after so long without an answer.
const UNUSED_FOR: Duration = Duration::from_secs(60);

/// Whom the links lead to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The nodes of this region.
    Local,
    /// Those of other regions.
    Remote,
}

impl Scope {
    /// Small enough that a slow link shows progress several times a second.
    fn segment_bytes(self) -> usize {
        if self == Self::Local { 1 << 20 } else { 16 << 10 }
    }

    /// One coarse timer serves all links, so that a frame costs none.
    fn tick(self) -> Duration {
        Duration::from_millis(if self == Self::Local { 90 } else { 50 })
    }
}

/// See [`Rpc::over_links`](super::Rpc::over_links).
#[derive(Clone)]
pub struct LinkOptions {
    /// Whom the links lead to.
    pub scope: Scope,
    /// Whether they may use relays.
    pub may_relay: bool,
    /// Where they record their state.
    pub health: Arc<LinkHealth>,
}

/// All links of one [`Rpc`](super::Rpc).
pub(super) struct Links {
    env: Env,
    network: Arc<dyn Network>,
    above: Arc<dyn Receiver>,
    pub options: LinkOptions,
    pub written: OnceLock<WrittenFormat>,
    peers: Mutex<BTreeMap<NodeId, Arc<Peer>>>,
}

impl Links {
    pub fn start(env: Env, network: Arc<dyn Network>, above: Arc<dyn Receiver>, options: LinkOptions) -> Arc<Self> {
        let links = Arc::new(Self { env, network, above, options, written: OnceLock::new(), peers: Mutex::default() });
        links.env.spawn("links-tick", Self::run_timer(Arc::downgrade(&links), links.options.scope.tick()));
        links
    }

    /// The receiver for the network's events.
    pub fn receiver(self: &Arc<Self>) -> Arc<dyn Receiver> {
        Arc::new(Below(Arc::downgrade(self)))
    }

    /// The queue from which a lane takes its frames.
    pub fn open(self: &Arc<Self>, id: NodeId, lane: Lane) -> Arc<SendQueue> {
        let mut peers = self.peers.lock();
        let peer = peers.entry(id).or_insert_with(|| Peer::start(self, id));
        peer.is_used.store(true, Relaxed);
        peer.queues[lane as usize].clone()
    }

    pub fn close(&self, id: NodeId) {
        self.peers.lock().remove(&id).inspect(|peer| peer.close());
        self.options.health.remove(id);
    }

    /// When a bulk transfer to or from a peer last made progress.
    pub fn transferred(&self, id: NodeId) -> Option<Instant> {
        self.peer(id)?.link.lock().transferred
    }

    fn peer(&self, id: NodeId) -> Option<Arc<Peer>> {
        self.peers.lock().get(&id).cloned()
    }

    fn connect(self: &Arc<Self>, id: NodeId) -> Arc<Peer> {
        self.peers.lock().entry(id).or_insert_with(|| Peer::start(self, id)).clone()
    }

    fn has_packets(&self) -> bool {
        self.written.get().and_then(WrittenFormat::known) >= Some(PACKETS_SINCE)
    }

    async fn run_timer(links: Weak<Self>, every: Duration) {
        loop {
            let began = Instant::now();
            sleep_until(end_of_pause(every)).await;
            // After a pause of this process, acknowledgements are waiting to be read.
            if began.elapsed() > 2 * every {
                sleep(every / 5).await;
            }
            let Some(links) = links.upgrade() else { return };
            let (peers, has_packets) = (Vec::from_iter(links.peers.lock().values().cloned()), links.has_packets());
            for peer in peers {
                let silence = links.update(&peer, |link, now| {
                    link.has_packets |= has_packets;
                    link.tick(now);
                    link.silence(now)
                });
                if silence > UNUSED_FOR {
                    links.close_if_unused(peer.id);
                }
            }
        }
    }

    fn close_if_unused(&self, id: NodeId) {
        let unused = self.peers.lock().extract_if(id..=id, |_, peer| !peer.is_used.load(Relaxed)).next();
        if let Some((_, peer)) = unused {
            peer.close();
            self.options.health.remove(id);
        }
    }

    /// Changes a link, and carries out its actions.
    fn update<T>(&self, peer: &Peer, change: impl FnOnce(&mut Link, Instant) -> T) -> T {
        let mut link = peer.link.lock();
        let result = change(&mut link, Instant::now());
        for action in link.actions.drain(..) {
            match action {
                Action::Send(path, message) => self.post(peer, Lane::Fast, path, &message),
                Action::Redial(lane, is_wanted) => self.network.redial(peer.id, lane, is_wanted),
            }
        }
        result
    }

    fn post(&self, to: &Peer, lane: Lane, path: Path, message: &Message) {
        match path {
            // They would only delay the frames that wait for a new connection.
            Path::Direct if matches!(message, Message::Probe { .. }) && to.is_backed_up() => {}
            Path::Direct => to.post(lane, message.to_frame()),
            Path::Relay(relay) => self.post_to(relay, lane, &Message::PassOn { to: to.id, frame: message.to_frame() }),
        }
    }

    fn post_to(&self, id: NodeId, lane: Lane, message: &Message) {
        self.peer(id).inspect(|peer| peer.post(lane, message.to_frame()));
    }

    fn receive(self: &Arc<Self>, from: NodeId, lane: Lane, path: Path, bytes: Bytes) {
        match Message::of(&bytes) {
            None => {
                // The peer may have been rolled back to a release that answers no probes.
                self.options.health.remove(from);
                self.above.receive(Inbound::Frame { from, lane, bytes });
            }
            Some(Message::PassOn { to, frame }) if path == Path::Direct => {
                self.post_to(to, lane, &Message::Passed { from, frame });
            }
            Some(Message::Passed { from: origin, frame }) if path == Path::Direct => {
                self.receive(origin, lane, Path::Relay(from), frame);
            }
            Some(message) => {
                let peer = self.connect(from);
                let _in_order = peer.delivery[lane as usize].lock();
                if let Some(bytes) = self.update(&peer, |link, now| link.receive(lane, path, message, now)) {
                    self.above.receive(Inbound::Frame { from, lane, bytes });
                }
            }
        }
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        self.peers.get_mut().values().for_each(|peer| peer.close());
    }
}

struct Below(Weak<Links>);

impl Receiver for Below {
    fn receive(&self, inbound: Inbound) {
        let Some(links) = self.0.upgrade() else { return };
        let fails_calls = match inbound {
            Inbound::Frame { from, lane, bytes } => return links.receive(from, lane, Path::Direct, bytes),
            Inbound::Reconnected { to, lane } => {
                links.peer(to).inspect(|peer| links.update(peer, |link, now| link.reconnect(lane, now)));
                false
            }
            Inbound::Lost { to, lane } => {
                links.peer(to).is_none_or(|peer| links.update(&peer, |link, now| link.lose(lane, now)))
            }
            Inbound::Ended { from, lane } => links.peer(from).is_none_or(|peer| !peer.link.lock().is_relayed(lane)),
            Inbound::Gone { peer } => links.peer(peer).is_none_or(|peer| !peer.link.lock().answers_through_relay()),
        };
        if fails_calls {
            links.above.receive(inbound);
        }
    }

    fn asked(&self, question: Bytes) -> BoxFuture<'static, Option<Vec<u8>>> {
        match self.0.upgrade() {
            Some(links) => links.above.asked(question),
            None => Box::pin(std::future::ready(None)),
        }
    }
}
