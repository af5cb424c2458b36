//! What a link does when acknowledgements are late: it probes, relays and redials, all at once, and takes what works first.

use super::{Action, BULK, FAST, Link};
use crate::peers::{
    Lane,
    links::{
        Message, Scope,
        path::{PROBE_EVERY, Path},
    },
};
use sojourn_core::NodeId;
use sojourn_storage::env::millis;
use std::time::Duration;
use tokio::time::Instant;

/// A link without an answer for so long is probed.
const IDLE_PROBE_AFTER: Duration = Duration::from_millis(1_500);

/// The same while frames wait for a peer that acknowledges only when it is probed.
const LEGACY_PROBE_AFTER: Duration = Duration::from_millis(100);

/// How much later than usual an acknowledgement may come, beside a quarter of the round trip.
const SLACK: Duration = Duration::from_millis(200);

/// How much longer than the fast lane the bulk lane may make no progress. A new connection would begin with slow start.
const BULK_SLACK: Duration = Duration::from_millis(1_500);

/// A stall is forgotten when nothing has waited for so long.
const STALL_REMEMBERED: Duration = Duration::from_secs(10);

/// A lane with a larger backlog is not sent twice on mere suspicion.
const MIRRORED_BYTES_MAX: usize = 128 << 10;

/// The time that a new connection gets to prove itself. It doubles up to three times.
const REDIAL_PAUSE: Duration = Duration::from_secs(1);

/// Inside a region, a late peer is most often busy, and a handshake would add to that.
const LOCAL_REDIAL_AFTER: Duration = Duration::from_secs(1);

/// The replacement of one lane's connection.
#[derive(Default)]
pub(super) struct Redial {
    is_wanted: bool,
    /// How many new connections have not helped.
    attempts: u32,
    not_before: Option<Instant>,
}

impl Link {
    /// Does what is due.
    pub fn tick(&mut self, now: Instant) {
        if self.is_bypassed() {
            return;
        }
        if self.ack_due.is_some_and(|(due, _)| due <= now) {
            self.send_ack(now);
        }
        let waiting_since = self.outgoing[FAST].waiting_since.into_iter().chain(self.probe_pending).min();
        if self.choice.is_trusted && waiting_since.is_some_and(|since| since + self.timeout() < now) {
            self.suspect(self.relays().first().copied(), now);
        }
        self.watch_bulk(now);
        if self.choice.is_healthy() {
            let has_unacked = !self.has_packets && self.outgoing.iter().any(|outgoing| outgoing.bytes > 0);
            let pause = if has_unacked { LEGACY_PROBE_AFTER } else { IDLE_PROBE_AFTER };
            if waiting_since.is_none() && self.silence(now) >= pause {
                self.probe(Path::Direct, false, now);
            }
        } else {
            self.choice.expire(now);
            self.assign_paths(now);
            if self.probed.is_none_or(|probed| probed + PROBE_EVERY <= now) {
                self.search(now);
            }
        }
        for (outgoing, queue) in self.outgoing.iter_mut().zip(&self.queues) {
            let before = outgoing.bytes;
            outgoing.expire(now);
            if outgoing.bytes < before {
                queue.filled.notify_one();
            }
        }
        self.plan_redials(now);
        let stalled_since = self.stalled.map(|(since, _)| since.max(self.choice.since));
        let path = self.choice.is_trusted.then_some(self.choice.path);
        self.options.health.note_path(self.peer, path, path.and(stalled_since), now);
    }

    /// For how long the peer has not answered.
    pub fn silence(&self, now: Instant) -> Duration {
        now - self.answered.unwrap_or(self.created)
    }

    fn timeout(&self) -> Duration {
        self.round_trip.usual() * 5 / 4 + SLACK
    }

    fn relays(&self) -> Vec<NodeId> {
        if self.options.may_relay { self.options.health.relays_to(self.peer, self.probes / 4) } else { Vec::new() }
    }

    fn suspect(&mut self, relay: Option<NodeId>, now: Instant) {
        // Inside a region, it takes no time to probe the relay first.
        self.choice.suspect(relay.filter(|_| self.options.scope == Scope::Remote), now);
        self.assign_paths(now);
        self.search(now);
    }

    /// Probes the direct path and the relays. A peer that stays silent is most likely down, so relays are then tried less often.
    fn search(&mut self, now: Instant) {
        (self.probed, self.probes) = (Some(now), self.probes + 1);
        let (relays, current) = (self.relays(), self.choice.path);
        // Without a relay, a path for small packets is better than none.
        self.probe(Path::Direct, current != Path::Direct || !relays.is_empty() && self.answered.is_some(), now);
        if current != Path::Direct {
            self.probe(current, false, now);
        }
        if !self.choice.is_trusted && (now < self.choice.since + 3 * PROBE_EVERY || self.probes.is_multiple_of(4)) {
            for path in relays.into_iter().map(Path::Relay).filter(|path| *path != current) {
                self.probe(path, false, now);
            }
        }
    }

    pub(super) fn probe(&mut self, path: Path, is_padded: bool, now: Instant) {
        if path == self.choice.path {
            self.probe_pending.get_or_insert(now);
            self.options.health.note_probe(self.peer);
        }
        self.actions.push(Action::Send(path, Message::Probe { sent_ms: millis(now - self.created), is_padded }));
    }

    pub(super) fn on_answer(&mut self, path: Path, sent: Instant, now: Instant) {
        let before = (self.choice.path, self.choice.is_trusted);
        self.choice.on_answer(path, sent, self.timeout(), now);
        self.assign_paths(now);
        if path == self.choice.path && self.choice.is_trusted {
            if before != (path, true) {
                self.outgoing.iter_mut().for_each(|it| it.waiting_since = it.waiting_since.and(Some(now)));
            }
            // The probe has overtaken a segment, so that was lost, for example at a relay.
            if self.has_packets && self.outgoing[FAST].oldest_sent().is_some_and(|at| at < sent) {
                self.rewind(FAST, path);
            }
            self.note_answer(Some(now - sent), now);
        }
        self.plan_redials(now);
    }

    /// When the peer begins to relay, the answers to its calls should not wait until this node notices the fault too.
    pub(super) fn follow_peer(&mut self, relay: NodeId, now: Instant) {
        let has_begun = self.peer_relayed.replace(now).is_none_or(|last| last + 2 * PROBE_EVERY < now);
        if has_begun && self.choice.is_healthy() {
            self.suspect(Some(relay), now);
        }
    }

    fn assign_paths(&mut self, now: Instant) {
        let path = self.choice.path;
        for lane in [FAST, BULK] {
            let outgoing = &self.outgoing[lane];
            let is_stuck = self.choice.is_trusted && (lane == FAST || outgoing.acked + self.timeout() < now);
            if self.paths[lane] != path && (path == Path::Direct || outgoing.bytes <= MIRRORED_BYTES_MAX || is_stuck) {
                self.paths[lane] = path;
                // The direct connection still has what it was given, unless `lose` or `reconnect` said otherwise.
                if path != Path::Direct {
                    self.outgoing[lane].rewind(path);
                }
                self.queues[lane].filled.notify_one();
            }
        }
    }

    fn rewind(&mut self, lane: usize, path: Path) {
        self.outgoing[lane].rewind(path);
        self.queues[lane].filled.notify_one();
    }

    /// The fast lane chooses the path. If only the bulk lane stalls, a padded probe shows whether large packets are the cause.
    fn watch_bulk(&mut self, now: Instant) {
        self.stalled.take_if(|(_, last)| *last + STALL_REMEMBERED < now);
        let Some(waiting_since) = self.outgoing[BULK].waiting_since else { return };
        let (first, last) = self.stalled.unwrap_or((waiting_since, waiting_since));
        if !self.choice.is_trusted || now < last.max(waiting_since) + self.timeout() + BULK_SLACK {
            return;
        }
        self.stalled = Some((first, now));
        match self.paths[BULK] {
            Path::Direct => self.probe(Path::Direct, !self.relays().is_empty(), now),
            relay => self.rewind(BULK, relay),
        }
    }

    fn plan_redials(&mut self, now: Instant) {
        let choice = &self.choice;
        let is_fast_dead = match (choice.is_trusted, self.options.scope) {
            (true, _) => choice.path != Path::Direct && choice.is_direct_silent(self.timeout(), now),
            (false, Scope::Remote) => choice.direct_answered + self.timeout() < now,
            (false, Scope::Local) => choice.direct_answered + LOCAL_REDIAL_AFTER < now,
        };
        // A relay that answers says nothing about the connection that is being replaced.
        let is_fast_dead = is_fast_dead || self.redials[FAST].is_wanted && choice.direct_answered < choice.since;
        // What has killed one connection has most likely killed both, but a transfer is not restarted on suspicion.
        let is_transferring = self.paths[BULK] == Path::Direct && self.outgoing[BULK].bytes > MIRRORED_BYTES_MAX;
        let is_bulk_dead = is_fast_dead && !is_transferring || self.stalled.is_some() && self.outgoing[BULK].bytes > 0;
        for (lane, is_dead) in [(Lane::Fast, is_fast_dead), (Lane::Bulk, is_bulk_dead)] {
            let redial = &mut self.redials[lane as usize];
            if !is_dead && choice.is_healthy() {
                (redial.attempts, redial.not_before) = (0, None);
            }
            let is_wanted = is_dead && self.has_packets && self.answered.is_some() && redial.not_before <= Some(now);
            if std::mem::replace(&mut redial.is_wanted, is_wanted) != is_wanted {
                self.actions.push(Action::Redial(lane, is_wanted));
            }
        }
    }

    /// A new connection has replaced the old one.
    pub fn reconnect(&mut self, lane: Lane, now: Instant) {
        let attempts = self.redials[lane as usize].attempts;
        let not_before = Some(now + self.round_trip.usual() + REDIAL_PAUSE * (1 << attempts));
        self.redials[lane as usize] = Redial { is_wanted: false, attempts: 3.min(attempts + 1), not_before };
        self.rewind(lane as usize, Path::Direct);
        if lane == Lane::Fast && !self.choice.is_healthy() {
            self.search(now);
        }
    }

    /// A direct connection has broken. Returns whether frames are given up. Their senders then ask another node at once, because most
    /// often the peer has ended.
    pub fn lose(&mut self, lane: Lane, now: Instant) -> bool {
        self.choice.is_mirrored = false;
        self.rewind(lane as usize, Path::Direct);
        if self.is_relayed(lane) {
            return false;
        }
        self.outgoing[lane as usize].clear();
        if lane == Lane::Fast && self.choice.is_healthy() {
            self.suspect(None, now);
        }
        true
    }

    pub fn is_relayed(&self, lane: Lane) -> bool {
        self.paths[lane as usize] != Path::Direct
    }

    /// Whether the peer is running although it refuses connections, as behind a firewall that rejects them.
    pub fn answers_through_relay(&self) -> bool {
        self.choice.is_trusted && self.is_relayed(Lane::Fast)
    }
}
