//! The link to one peer: what it sends and accepts. `recovery` has what it does when acknowledgements are late.

mod recovery;

use super::{
    LinkOptions, Message, Scope, Segment,
    path::{Path, PathChoice},
    sequence::{Incoming, Outgoing},
};
use crate::peers::{Lane, round_trip::RoundTrip, send_queue::SendQueue};
use bytes::Bytes;
use recovery::Redial;
use sojourn_core::NodeId;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

const FAST: usize = Lane::Fast as usize;
const BULK: usize = Lane::Bulk as usize;

/// A lane takes no further frame while so many bytes are unacknowledged. It is twice Linux's largest send buffer.
const WINDOW_BYTES: usize = 8 << 20;

/// So many bytes are acknowledged at once.
const ACK_AFTER_BYTES: usize = 256 << 10;

/// How long an acknowledgement waits for a frame that can carry it.
const ACK_DELAY: Duration = Duration::from_millis(20);

/// The same for small frames of the bulk lane. The next heartbeat of their stream carries it.
const BULK_ACK_DELAY: Duration = Duration::from_millis(400);

/// A frame of this size fits into any packet.
const SMALL_BYTES: usize = 1_000;

/// Bulk traffic of this size is a transfer, and not the heartbeats of streams.
const TRANSFER_BYTES: usize = 8 << 10;

/// What a link asks of the network.
pub enum Action {
    /// On the fast lane.
    Send(Path, Message),
    Redial(Lane, bool),
}

pub struct Link {
    peer: NodeId,
    options: LinkOptions,
    queues: [Arc<SendQueue>; 2],
    /// Whether the peer understands [`Message::Packet`]. Otherwise only probes bring acknowledgements, and nothing is redialled.
    pub has_packets: bool,
    pub actions: Vec<Action>,
    outgoing: [Outgoing; 2],
    incoming: [Incoming; 2],
    /// When the last segment of the fast lane was accepted.
    accepted: Instant,
    /// When an acknowledgement has to be sent, and for how many bytes.
    ack_due: Option<(Instant, usize)>,
    /// When a bulk transfer last made progress in either direction.
    pub transferred: Option<Instant>,
    choice: PathChoice,
    /// The path of each lane. One with a backlog stays direct while it makes progress.
    paths: [Path; 2],
    redials: [Redial; 2],
    round_trip: RoundTrip,
    /// The origin of the clock in probes.
    created: Instant,
    answered: Option<Instant>,
    probed: Option<Instant>,
    probes: usize,
    /// When the oldest unanswered probe was sent.
    probe_pending: Option<Instant>,
    /// When the peer last sent through a relay.
    peer_relayed: Option<Instant>,
    /// When the bulk lane was first and last found stalled.
    stalled: Option<(Instant, Instant)>,
}

impl Link {
    pub fn new(peer: NodeId, options: LinkOptions, queues: [Arc<SendQueue>; 2], random: u64, now: Instant) -> Self {
        Self {
            peer,
            options,
            queues,
            has_packets: false,
            actions: Vec::new(),
            outgoing: Lane::ALL.map(|_| Outgoing::new(random, now)),
            incoming: Default::default(),
            accepted: now,
            ack_due: None,
            transferred: None,
            choice: PathChoice::new(now),
            paths: [Path::Direct; 2],
            redials: Default::default(),
            round_trip: RoundTrip::default(),
            created: now,
            answered: None,
            probed: None,
            probes: usize::from(random as u8),
            probe_pending: None,
            peer_relayed: None,
            stalled: None,
        }
    }

    /// Earlier releases have no link layer inside a region.
    fn is_bypassed(&self) -> bool {
        !self.has_packets && self.options.scope == Scope::Local
    }

    /// The next frame for the direct connection.
    pub fn next_direct(&mut self, lane: Lane, now: Instant) -> Option<Bytes> {
        if self.is_bypassed() {
            return self.queues[lane as usize].outbox.lock().take();
        }
        let is_used = self.paths[lane as usize] == Path::Direct || self.choice.is_mirrored;
        is_used.then(|| self.next(lane, Path::Direct, now))?.map(|message| message.to_frame())
    }

    /// The next message for the relay.
    pub fn next_relayed(&mut self, lane: Lane, now: Instant) -> Option<(Path, Message)> {
        let path = Some(self.paths[lane as usize]).filter(|path| *path != Path::Direct)?;
        Some((path, self.next(lane, path, now)?))
    }

    fn next(&mut self, lane: Lane, path: Path, now: Instant) -> Option<Message> {
        if !self.outgoing[lane as usize].has_unsent(path) {
            self.take_frame(lane, now)?;
        }
        let segment = self.outgoing[lane as usize].next_unsent(path, now)?;
        if !self.has_packets {
            return Some(Message::Frame { number: segment.number, frame: segment.bytes });
        }
        // Behind a backlog, the acknowledgement would be late.
        if lane == Lane::Fast || self.outgoing[BULK].bytes <= SMALL_BYTES {
            self.ack_due = None;
        }
        Some(self.packet(Some(segment), now))
    }

    fn take_frame(&mut self, lane: Lane, now: Instant) -> Option<()> {
        let outgoing = &mut self.outgoing[lane as usize];
        if self.has_packets && outgoing.bytes >= WINDOW_BYTES {
            return None;
        }
        let (has_requests, frame) = {
            let mut outbox = self.queues[lane as usize].outbox.lock();
            (outbox.has_requests, outbox.take()?)
        };
        // The peer times this frame already if it only answers and acknowledges. So a call costs two packets, not three.
        let is_timed_by_peer = !has_requests && self.ack_due.is_some() && frame.len() <= SMALL_BYTES;
        let wants_ack = self.has_packets && (lane == Lane::Bulk || !is_timed_by_peer);
        if wants_ack && lane == Lane::Fast && outgoing.waiting_since.is_none() {
            self.options.health.note_probe(self.peer);
        }
        let segment_bytes = if self.has_packets { self.options.scope.segment_bytes() } else { usize::MAX };
        outgoing.push(frame, segment_bytes, wants_ack, now);
        Some(())
    }

    fn packet(&self, segment: Option<Segment>, now: Instant) -> Message {
        let delay_ms = u8::try_from((now - self.accepted).as_millis()).unwrap_or(u8::MAX);
        Message::Packet { received: self.received().map(|number| number as u32), delay_ms, segment }
    }

    fn received(&self) -> [u64; 2] {
        [self.incoming[FAST].last, self.incoming[BULK].last]
    }

    fn send_ack(&mut self, now: Instant) {
        self.ack_due = None;
        self.actions.push(Action::Send(self.choice.path, self.packet(None, now)));
        if self.choice.is_mirrored {
            self.actions.push(Action::Send(Path::Direct, self.packet(None, now)));
        }
    }

    /// Handles a message from the peer, and returns the frame that it completes.
    pub fn receive(&mut self, lane: Lane, path: Path, message: Message, now: Instant) -> Option<Bytes> {
        match message {
            Message::Packet { received, delay_ms, segment } => {
                // Its sender has finalized the upgrade, and cannot be rolled back.
                self.has_packets = true;
                if let Some(queued) = self.acknowledge(received, now) {
                    let is_sample = lane == Lane::Fast && delay_ms < u8::MAX && queued > self.choice.since;
                    let took = (now - queued).saturating_sub(Duration::from_millis(delay_ms.into()));
                    self.note_answer((is_sample && self.choice.is_trusted).then_some(took), now);
                }
                return self.accept(lane, path, segment?, now);
            }
            Message::Frame { number, frame } => return self.accept(lane, path, Segment::whole(number, frame), now),
            Message::Probe { sent_ms, is_padded } => {
                self.actions.push(Action::Send(path, Message::Answer { sent_ms, received: self.received() }));
                // The peer misses answers, perhaps because this node's connection is dead.
                if is_padded && self.choice.is_healthy() && self.probe_pending.is_none() {
                    self.probe(Path::Direct, false, now);
                }
            }
            Message::Answer { sent_ms, received } => {
                self.acknowledge(received.map(|number| number as u32), now);
                // A time in the future is from before a restart.
                let sent = self.created.checked_add(Duration::from_millis(sent_ms)).filter(|sent| *sent <= now)?;
                self.on_answer(path, sent, now);
            }
            Message::PassOn { .. } | Message::Passed { .. } => {}
        }
        None
    }

    fn accept(&mut self, lane: Lane, path: Path, segment: Segment, now: Instant) -> Option<Bytes> {
        let is_new = self.incoming[lane as usize].expects(&segment);
        if let Path::Relay(relay) = path
            && (is_new || !self.choice.has_just_recovered(now))
        {
            self.follow_peer(relay, now);
        }
        let (bytes, wants_ack) = (segment.bytes.len(), segment.wants_ack);
        let mut frame = None;
        if is_new {
            frame = self.incoming[lane as usize].accept(segment);
            match lane {
                Lane::Fast => self.accepted = now,
                Lane::Bulk if bytes >= TRANSFER_BYTES => self.transferred = Some(now),
                Lane::Bulk => {}
            }
        }
        if wants_ack {
            let latest = now + if lane == Lane::Bulk && bytes <= SMALL_BYTES { BULK_ACK_DELAY } else { ACK_DELAY };
            let (due, total) = self.ack_due.get_or_insert((latest, 0));
            (*due, *total) = (latest.min(*due), *total + bytes);
            if *total >= ACK_AFTER_BYTES {
                self.send_ack(now);
            }
        }
        frame
    }

    /// Returns when the newest segment of the fast lane was queued that this acknowledges, if any.
    fn acknowledge(&mut self, received: [u32; 2], now: Instant) -> Option<Instant> {
        let bulk_bytes = self.outgoing[BULK].bytes;
        let [fast, bulk] = [FAST, BULK].map(|lane| {
            if self.outgoing[lane].bytes >= WINDOW_BYTES {
                self.queues[lane].filled.notify_one();
            }
            self.outgoing[lane].acknowledge(received[lane], now)
        });
        if bulk.is_some() {
            self.stalled = None;
        }
        if bulk_bytes - self.outgoing[BULK].bytes >= TRANSFER_BYTES {
            self.transferred = Some(now);
        }
        if fast.is_some() && self.paths[FAST] == Path::Direct {
            self.choice.direct_answered = now;
        }
        fast
    }

    /// The path in use has worked in both directions, with this round trip if that is known.
    fn note_answer(&mut self, took: Option<Duration>, now: Instant) {
        (self.answered, self.probe_pending) = (Some(now), None);
        let is_surprising = took.is_some_and(|took| self.round_trip.note(took, now));
        self.options.health.note_measured(self.peer, &self.round_trip, self.outgoing[FAST].waiting_since, now);
        if is_surprising {
            self.probe(self.choice.path, false, now);
        }
    }
}
