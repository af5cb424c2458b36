//! Which way frames take to one peer, and which of them may have to be sent again. Times are in ms of the boot clock.

use super::{Message, round_trip::RoundTrip};
use crate::peers::Lane;
use bytes::Bytes;
use sojourn_core::NodeId;
use std::{collections::VecDeque, time::Duration};

/// For how long a frame may be sent again.
const KEPT_MS_MAX: u64 = 8_000;

/// A link whose round trip is longer is of no use: calls between regions give up after two or three seconds.
const USEFUL_MS_MAX: u64 = 2_000;

/// How long a link that has failed must work before a detour is left for it. Otherwise each flap would stall all frames again.
const HOLD_DOWN_MS: u64 = 5_000;

/// A detour is worth telling of once it has lasted so long. A busy machine causes shorter ones.
const LASTING_MS: u64 = 2_000;

/// Numbers that are further apart belong to different lives of their sender.
const NUMBERS_APART_MAX: u64 = 1 << 32;

/// How a peer is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    Direct,
    /// Through this node of a third region.
    Through(NodeId),
}

impl Way {
    /// The node to which frames for `peer` are sent.
    pub fn first_stop(self, peer: NodeId) -> NodeId {
        match self {
            Self::Direct => peer,
            Self::Through(stop) => stop,
        }
    }

    /// The frame for that node.
    pub fn wrap(self, peer: NodeId, message: &Message) -> Bytes {
        match self {
            Self::Direct => message.to_frame(),
            Self::Through(_) => Message::PassOn { to: peer, frame: message.to_frame() }.to_frame(),
        }
    }
}

/// What a node knows of the ways to one peer.
pub struct Route {
    /// The way that frames take.
    pub way: Way,
    /// How many lanes somebody sends on.
    pub lanes_open: usize,
    taken_ms: u64,
    /// Whether that way has answered, and nothing has spoken against it since.
    is_trusted: bool,
    /// When the latest probe was sent that it, or the one before it, has answered.
    answered_ms: Option<u64>,
    direct: RoundTrip,
    detour: RoundTrip,
    /// Until then, the direct link is not preferred to a detour that works.
    held_down_until_ms: u64,
    outgoing: [Outgoing; 2],
    /// The number of the last frame that has come, by lane.
    received: [u64; 2],
    /// Whether the peer's last frame has come directly.
    comes_directly: bool,
    /// Whether frames also go directly, because that link may only have become slower. It ends with the first frame that the
    /// link may lack, which later ones would overtake.
    pub is_mirrored: bool,
}

/// The frames of one lane that are not known to have arrived.
struct Outgoing {
    /// Each with the time when it was queued.
    kept: VecDeque<(u64, Bytes)>,
    /// The number of the first of them.
    first: u64,
    /// How many of them were sent the way that is taken.
    sent: usize,
}

impl Outgoing {
    fn drop_first(&mut self, count: usize) {
        self.kept.drain(..count);
        self.first += count as u64;
        self.sent = self.sent.saturating_sub(count);
    }

    fn drop_old(&mut self, now_ms: u64) {
        self.drop_first(self.kept.partition_point(|(at_ms, _)| at_ms + KEPT_MS_MAX < now_ms));
    }
}

impl Route {
    /// To a peer that has not answered yet. Frames are numbered from a random start.
    pub fn new(random: u64) -> Self {
        Self {
            way: Way::Direct,
            lanes_open: 0,
            taken_ms: 0,
            is_trusted: false,
            answered_ms: None,
            direct: RoundTrip::default(),
            detour: RoundTrip::default(),
            held_down_until_ms: 0,
            outgoing: Lane::ALL.map(|_| Outgoing { kept: VecDeque::new(), first: random / 2 + 1, sent: 0 }),
            received: [0; 2],
            comes_directly: true,
            is_mirrored: false,
        }
    }

    /// Nobody sends on a lane any more. Returns whether that was the last one.
    pub fn close_lane(&mut self) -> bool {
        self.lanes_open -= 1;
        self.lanes_open == 0
    }

    /// Queues a frame.
    pub fn keep(&mut self, lane: Lane, frame: Bytes, now_ms: u64) {
        let outgoing = &mut self.outgoing[lane as usize];
        outgoing.drop_old(now_ms);
        outgoing.kept.push_back((now_ms, frame));
    }

    /// Whether a frame waits to be sent.
    pub fn has_unsent(&self, lane: Lane) -> bool {
        let Outgoing { kept, sent, .. } = &self.outgoing[lane as usize];
        *sent < kept.len()
    }

    /// That frame with its number, if `way` is still taken. It counts as sent.
    pub fn next_unsent(&mut self, lane: Lane, way: Way) -> Option<(u64, Bytes)> {
        let Outgoing { kept, first, sent } = &mut self.outgoing[lane as usize];
        let (_, frame) = kept.get(*sent).filter(|_| way == self.way)?;
        *sent += 1;
        Some((*first + *sent as u64 - 1, frame.clone()))
    }

    /// Takes another way. Each way carries all that has not arrived, in order, so no frame overtakes another.
    pub fn take(&mut self, way: Way, now_ms: u64) {
        self.outgoing.iter_mut().for_each(|outgoing| outgoing.drop_old(now_ms));
        if way != self.way {
            (self.way, self.taken_ms, self.is_mirrored) = (way, now_ms, false);
            self.outgoing.iter_mut().for_each(|outgoing| outgoing.sent = 0);
        }
    }

    /// Whether a probe would tell something new.
    pub fn is_in_doubt(&self) -> bool {
        self.direct_ms().is_none() || self.outgoing.iter().any(|outgoing| !outgoing.kept.is_empty())
    }

    /// The way that is trusted, and how soon it should answer.
    pub fn trusted(&self) -> Option<(Way, Duration)> {
        let round_trip = if self.way == Way::Direct { &self.direct } else { &self.detour };
        self.is_trusted.then(|| (self.way, Duration::from_millis(round_trip.timeout_ms())))
    }

    /// The usual round trip of the way that is taken.
    pub fn round_trip(&self) -> Duration {
        Duration::from_millis(if self.way == Way::Direct { self.direct.usual_ms } else { self.detour.usual_ms })
    }

    /// The round trip, if the peer is reached directly.
    pub fn direct_ms(&self) -> Option<u64> {
        (self.is_trusted && self.way == Way::Direct).then_some(self.direct.usual_ms)
    }

    /// The node through which frames have gone for a while.
    pub fn lasting_detour(&self, now_ms: u64) -> Option<NodeId> {
        let Way::Through(stop) = self.way else { return None };
        (self.is_trusted && self.taken_ms + LASTING_MS <= now_ms).then_some(stop)
    }

    /// A probe was not answered. If the way had worked until now, frames take `another` at once: to ask it first would
    /// cost them its round trip.
    pub fn doubt(&mut self, another: Option<Way>, now_ms: u64) {
        if let Some(another) = another.filter(|_| self.is_trusted) {
            let was_direct = self.way == Way::Direct;
            self.take(another, now_ms);
            self.is_mirrored = was_direct;
        }
        self.is_trusted = false;
    }

    /// A direct connection has broken. Returns whether frames may be lost with it. Their senders are told then, and
    /// ask another node: most often the peer has ended.
    pub fn lose(&mut self, lane: Lane) -> bool {
        self.is_mirrored = false;
        if self.way == Way::Direct {
            let outgoing = &mut self.outgoing[lane as usize];
            outgoing.drop_first(outgoing.kept.len());
            self.is_trusted = false;
        }
        self.way == Way::Direct
    }

    /// A probe was answered this way.
    pub fn hear(&mut self, way: Way, received: [u64; 2], (sent_ms, now_ms): (u64, u64)) {
        for (outgoing, last) in self.outgoing.iter_mut().zip(received) {
            let arrived = last.checked_sub(outgoing.first).and_then(|more| usize::try_from(more).ok());
            if let Some(more) = arrived.filter(|more| *more < outgoing.kept.len()) {
                outgoing.drop_first(more + 1);
            }
        }
        let round_trip = if way == Way::Direct { &mut self.direct } else { &mut self.detour };
        round_trip.note(sent_ms, now_ms);
        if way != Way::Direct && way == self.way && self.has_only_direct_failed(now_ms) {
            self.held_down_until_ms = now_ms + HOLD_DOWN_MS;
        }
        let is_usable = now_ms <= sent_ms.saturating_add(USEFUL_MS_MAX) && now_ms >= self.held_down_until_ms;
        if way == Way::Direct && is_usable || !self.is_trusted {
            self.take(way, now_ms);
        }
        if way == self.way {
            self.is_mirrored = false;
            (self.is_trusted, self.answered_ms) = (true, self.answered_ms.max(Some(sent_ms.min(now_ms))));
        }
    }

    /// Whether an answer over the detour speaks against the direct link. After all ways were down, either may answer first.
    fn has_only_direct_failed(&self, now_ms: u64) -> bool {
        self.is_mirrored || self.is_trusted && now_ms > self.direct.heard_ms + self.detour.timeout_ms()
    }

    /// Whether a probe was answered that was sent at that time or later.
    pub fn is_answered_since(&self, sent_ms: u64) -> bool {
        self.answered_ms >= Some(sent_ms)
    }

    /// A frame has come this way. Returns whether it is new. If the peer has begun a detour, answers take it, too.
    pub fn receive(&mut self, lane: Lane, number: u64, way: Way, now_ms: u64) -> bool {
        let last = &mut self.received[lane as usize];
        if last.wrapping_sub(number) < NUMBERS_APART_MAX {
            return false;
        }
        *last = number;
        if std::mem::replace(&mut self.comes_directly, way == Way::Direct) && way != Way::Direct {
            self.take(way, now_ms);
        }
        true
    }

    /// The number of the last frame that has come, by lane.
    pub fn received(&self) -> [u64; 2] {
        self.received
    }
}
