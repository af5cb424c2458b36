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

    /// Whether copies may still arrive through a relay from before the direct path was trusted again.
    pub fn has_just_recovered(&self, now: Instant) -> bool {
        self.is_healthy() && now < self.since + ROUND_TRIP_MAX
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
        } else if self.is_mirrored && sent + PROBE_EVERY / 2 < self.since {
            // It is left over from an earlier suspicion, so it has won no race against the direct path.
            return;
        } else if path == self.path && (self.is_mirrored || self.is_trusted && self.is_direct_silent(timeout, now)) {
            self.held_down_until = now + HOLD_DOWN;
        }
        let has_recovered = path == Path::Direct && now <= sent + ROUND_TRIP_MAX && now >= self.held_down_until;
        if !self.is_trusted || has_recovered && self.path != path {
            (self.path, self.is_trusted, self.since, self.is_mirrored) = (path, true, now, false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_answer_from_an_earlier_suspicion_starts_no_relay() {
        let (start, relay, timeout) = (Instant::now(), NodeId(3), Duration::from_millis(850));
        let (at, mut choice) = (|ms| start + Duration::from_millis(ms), PathChoice::new(start));
        choice.suspect(Some(relay), at(0));
        choice.on_answer(Path::Direct, at(0), timeout, at(800));
        choice.suspect(Some(relay), at(1_200));
        choice.on_answer(Path::Relay(relay), at(0), timeout, at(1_600));
        choice.on_answer(Path::Direct, at(1_200), timeout, at(2_000));
        assert!(choice.is_healthy());
    }
}
