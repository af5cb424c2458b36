//! What the probes of each link have shown. Only an answer counts: it proves both directions, which an arriving frame does not.

use parking_lot::Mutex;
use sojourn_core::NodeId;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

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
}

impl LinkHealth {
    /// Records that a probe is being sent.
    pub fn note_probe(&self, peer: NodeId) {
        if let Some(link) = self.0.lock().get_mut(&peer) {
            link.unanswered_since.get_or_insert_with(Instant::now);
        }
    }

    /// Records an answer, and the usual round trip since then.
    pub fn note_answer(&self, peer: NodeId, round_trip: Duration) {
        self.0.lock().insert(peer, LinkState { answered: Instant::now(), unanswered_since: None, round_trip });
    }

    /// Forgets a peer that has left.
    pub fn remove(&self, peer: NodeId) {
        self.0.lock().remove(&peer);
    }

    /// Looks at all links at one moment.
    pub fn with<T>(&self, look: impl FnOnce(&BTreeMap<NodeId, LinkState>) -> T) -> T {
        look(&self.0.lock())
    }
}
