//! What is known about each link. Only an answer or an acknowledgement counts: it proves both directions, which an arriving frame
//! does not.

use super::{PacketSize, RemoteRoster, links::path::Path, packet_loss::PacketLoss, round_trip::RoundTrip};
use parking_lot::Mutex;
use sojourn_core::NodeId;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// The longest round trip for which timeouts apply as they are.
const UNSCALED_MAX: Duration = Duration::from_millis(320);

/// The longest one that they follow: a little more than is supported.
const SCALED_MAX: Duration = Duration::from_millis(960);

/// The links to the peers that have ever answered a probe. Nodes of the earliest releases answer none.
#[derive(Default)]
pub struct LinkHealth(Mutex<BTreeMap<NodeId, LinkState>>);

/// The link to one peer, by whichever path is in use.
#[derive(Clone, Copy, Debug)]
pub struct LinkState {
    /// When the last answer arrived.
    pub answered: Instant,
    /// When the first probe after that was sent. A time without probes says nothing about the peer.
    pub unanswered_since: Option<Instant>,
    /// The usual round trip.
    pub round_trip: Duration,
    /// The node that relays it, and since when one does.
    pub relay: Option<(NodeId, Instant)>,
    /// Since when bulk data has made no progress although the peer answers.
    pub stalled_since: Option<Instant>,
    /// Since when connections use small packets, because the route drops larger ones.
    pub small_packets_since: Option<Instant>,
    /// What TCP has retransmitted.
    pub loss: PacketLoss,
    is_direct: bool,
    samples: RoundTrip,
}

impl LinkState {
    fn new(answered: Instant) -> Self {
        let (unanswered_since, round_trip, relay, stalled_since, loss, is_direct, samples) = Default::default();
        let small_packets_since = None;
        Self {
            answered,
            unanswered_since,
            round_trip,
            relay,
            stalled_since,
            small_packets_since,
            loss,
            is_direct,
            samples,
        }
    }
}

impl LinkHealth {
    /// Records that a probe is being sent, or a frame that has to be acknowledged.
    pub fn note_probe(&self, peer: NodeId) {
        if let Some(link) = self.0.lock().get_mut(&peer) {
            link.unanswered_since.get_or_insert_with(Instant::now);
        }
    }

    /// Records an answer, and the usual round trip since then.
    pub fn note_answer(&self, peer: NodeId, round_trip: Duration) {
        let (mut links, now) = (self.0.lock(), Instant::now());
        let link = links.entry(peer).or_insert_with(|| LinkState::new(now));
        (link.answered, link.unanswered_since, link.round_trip) = (now, None, round_trip);
    }

    /// The same with all samples, while later frames may still wait for their acknowledgement.
    pub(super) fn note_measured(&self, peer: NodeId, samples: &RoundTrip, waiting: Option<Instant>, now: Instant) {
        let mut links = self.0.lock();
        let link = links.entry(peer).or_insert_with(|| LinkState::new(now));
        (link.answered, link.unanswered_since) = (now, waiting.and(Some(now)));
        (link.round_trip, link.samples) = (samples.usual(), *samples);
    }

    /// Records the path that works, if any.
    pub(super) fn note_path(&self, peer: NodeId, path: Option<Path>, stalled_since: Option<Instant>, now: Instant) {
        if let Some(link) = self.0.lock().get_mut(&peer) {
            let since = link.relay.map_or(now, |(_, since)| since);
            link.relay = if let Some(Path::Relay(relay)) = path { Some((relay, since)) } else { None };
            (link.is_direct, link.stalled_since) = (path == Some(Path::Direct), stalled_since);
        }
    }

    pub(super) fn note_packets(&self, peer: NodeId, sent: u32, lost: u32) {
        if let Some(link) = self.0.lock().get_mut(&peer) {
            link.loss.note(sent, lost, Instant::now());
        }
    }

    pub(super) fn note_packet_size(&self, peer: NodeId, size: PacketSize) {
        if let Some(link) = self.0.lock().get_mut(&peer) {
            let since = link.small_packets_since.unwrap_or_else(Instant::now);
            link.small_packets_since = (size == PacketSize::Small).then_some(since);
        }
    }

    /// Forgets a peer that has left.
    pub fn remove(&self, peer: NodeId) {
        self.0.lock().remove(&peer);
    }

    /// Looks at all links at one moment.
    pub fn with<T>(&self, look: impl FnOnce(&BTreeMap<NodeId, LinkState>) -> T) -> T {
        look(&self.0.lock())
    }

    /// Lengthens a timeout while a link is slow, so that as many round trips fit into it as usual.
    pub fn scale(&self, timeout: Duration) -> Duration {
        let now = Instant::now();
        let slowest = self.0.lock().values().map(|link| link.samples.peak(now)).max().filter(|it| *it > UNSCALED_MAX);
        slowest.map_or(timeout, |slowest| timeout.mul_f64(slowest.min(SCALED_MAX).div_duration_f64(UNSCALED_MAX)))
    }

    /// The nodes that could relay to `peer`, the nearest first: one of each third region, or one of this region for a local peer.
    /// `turn` rotates through a region's nodes.
    pub(super) fn relays_to(&self, peer: NodeId, turn: usize) -> Vec<NodeId> {
        let mut regions: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (id, link) in self.0.lock().iter().filter(|(id, link)| link.is_direct && **id != peer) {
            regions.entry(RemoteRoster::region_of(*id)).or_default().push((link.round_trip, *id));
        }
        regions.retain(|region, _| region.is_none() || *region != RemoteRoster::region_of(peer));
        let mut relays = Vec::from_iter(regions.values().map(|nodes| nodes[turn % nodes.len()]));
        relays.sort_unstable();
        relays.into_iter().map(|(_, relay)| relay).collect()
    }
}
