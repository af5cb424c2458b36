//! Chooses the path to one peer from the answers to probes. Pure: time is an argument.

use sojourn_core::NodeId;
use std::time::Duration;
use tokio::time::Instant;

/// How often the direct path is probed while it is not trusted.
pub const PROBE_EVERY: Duration = Duration::from_millis(300);

/// A path whose round trip is longer is of no use: calls give up after two or three seconds.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(2);

/// How long a direct path that has failed must work before the relay is left. Otherwise each flap would stall all frames again.
const HOLD_DOWN: Duration = Duration::from_secs(5);

/// How a peer is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path {
    Direct,
    /// Through this node.
    Relay(NodeId),
}

pub struct PathChoice {
    pub path: Path,
    /// Whether it has answered, and has not been late since.
    pub is_trusted: bool,
    /// When either of those last changed.
    pub since: Instant,
    /// Whether frames go directly as well, because that path may only have become slower.
    pub is_mirrored: bool,
    /// When the direct path last proved to work.
    pub direct_answered: Instant,
    held_down_until: Instant,
}

impl PathChoice {
    pub fn new(now: Instant) -> Self {
        let path = Path::Direct;
        Self { path, is_trusted: false, since: now, is_mirrored: false, direct_answered: now, held_down_until: now }
    }

    pub fn is_healthy(&self) -> bool {
        self.is_trusted && self.path == Path::Direct
    }

    /// The path is late. Frames take `relay` at once: to probe it first would cost them its round trip.
    pub fn suspect(&mut self, relay: Option<NodeId>, now: Instant) {
        (self.is_trusted, self.since) = (false, now);
        if let Some(relay) = relay {
            (self.is_mirrored, self.path) = (self.path == Path::Direct, Path::Relay(relay));
        }
    }

    /// Gives up a relay that does not answer either.
    pub fn expire(&mut self, now: Instant) {
        if !self.is_trusted && self.since + ROUND_TRIP_MAX < now {
            (self.path, self.is_mirrored) = (Path::Direct, false);
        }
    }

    /// Whether the direct path has missed a probe since the relay is trusted.
    pub fn is_direct_silent(&self, timeout: Duration, now: Instant) -> bool {
        self.direct_answered.max(self.since) + PROBE_EVERY + timeout < now
    }

    /// A probe that was `sent` on `path` is answered.
    pub fn on_answer(&mut self, path: Path, sent: Instant, timeout: Duration, now: Instant) {
        if path == Path::Direct {
            self.direct_answered = now;
        } else if path == self.path && (self.is_mirrored || self.is_trusted && self.is_direct_silent(timeout, now)) {
            self.held_down_until = now + HOLD_DOWN;
        }
        let has_recovered = path == Path::Direct && now <= sent + ROUND_TRIP_MAX && now >= self.held_down_until;
        if !self.is_trusted || has_recovered && self.path != path {
            (self.path, self.is_trusted, self.since, self.is_mirrored) = (path, true, now, false);
        }
    }
}
