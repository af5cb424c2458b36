//! The messages of the link layer. Except for packets, each is a notice at the head of a frame, which earlier releases ignore.

use crate::peers::frame::{self, Kind};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use sojourn_core::NodeId;

/// The numbers of the notices. They are no service's.
const FRAME: u8 = 251;
const PROBE: u8 = 250;
const ANSWER: u8 = 249;
const PASS_ON: u8 = 248;
const PASSED: u8 = 247;

/// The first byte of a packet has this bit, which no [`Kind`] has.
const PACKET: u8 = 0x80;
const PACKET_HEADER_BYTES: usize = 1 + 8 + 1 + 8;

/// Makes a probe fill an Ethernet packet.
const PADDING: [u8; 1_500] = [0; 1_500];

/// What one node's link layer sends to another's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Since format 14: `flags u8 | received u32 u32 | delay u8 | (number u64 | bytes)?`.
    Packet {
        /// The low bits of the number of the last segment that has arrived, by lane.
        received: [u32; 2],
        /// How long ago that of the fast lane arrived; 255 for longer.
        delay_ms: u8,
        /// `None` in a mere acknowledgement.
        segment: Option<Segment>,
    },
    /// Before format 14: a whole frame. It follows the notice, where releases without relays find it.
    Frame {
        /// As in [`Segment`].
        number: u64,
        /// The frame.
        frame: Bytes,
    },
    /// Asks for an [`Answer`](Self::Answer) on the same path.
    Probe {
        /// The sender's clock.
        sent_ms: u64,
        /// Whether it also tests that large packets arrive.
        is_padded: bool,
    },
    /// The answer to a probe.
    Answer {
        /// As in the probe.
        sent_ms: u64,
        /// The number of the last segment that has arrived, by lane.
        received: [u64; 2],
    },
    /// Asks to relay a message. It lies within the notice, so that releases without relays do not take it for their own.
    PassOn {
        /// The destination.
        to: NodeId,
        /// The message.
        frame: Bytes,
    },
    /// A relayed message.
    Passed {
        /// Its origin.
        from: NodeId,
        /// The message.
        frame: Bytes,
    },
}

/// A frame, or a part of a large one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    /// One more than that of the previous segment on this lane.
    pub number: u64,
    /// Whether the sender has no earlier one that it could send again.
    pub is_oldest: bool,
    /// Whether a frame begins with it.
    pub begins: bool,
    /// Whether a frame ends with it.
    pub ends: bool,
    /// Whether the sender times its acknowledgement.
    pub wants_ack: bool,
    /// Its part of the frame.
    pub bytes: Bytes,
}

impl Segment {
    /// A frame that is accepted whatever came before it.
    pub fn whole(number: u64, bytes: Bytes) -> Self {
        Self { number, is_oldest: true, begins: true, ends: true, wants_ack: false, bytes }
    }
}

impl Message {
    /// The message in a frame; `None` if its sender has no link layer.
    pub fn of(frame: &Bytes) -> Option<Self> {
        let mut rest = frame.clone();
        if frame.first()? & PACKET != 0 {
            return Self::of_packet(rest);
        }
        let Ok(Some(frame::Message::Notice { service, mut body })) = frame::take(&mut rest) else { return None };
        let first = body.try_get_u64_le().ok()?;
        Some(match service {
            FRAME => Self::Frame { number: first, frame: rest },
            // The notice of a paged message has the same number, but is never alone.
            PROBE if rest.is_empty() => Self::Probe { sent_ms: first, is_padded: !body.is_empty() },
            ANSWER => {
                Self::Answer { sent_ms: first, received: [body.try_get_u64_le().ok()?, body.try_get_u64_le().ok()?] }
            }
            PASS_ON => Self::PassOn { to: NodeId(first), frame: body },
            PASSED => Self::Passed { from: NodeId(first), frame: body },
            _of_the_layer_above => return None,
        })
    }

    fn of_packet(mut bytes: Bytes) -> Option<Self> {
        let flags = bytes.try_get_u8().ok()?;
        let received = [bytes.try_get_u32_le().ok()?, bytes.try_get_u32_le().ok()?];
        let (delay_ms, number) = (bytes.try_get_u8().ok()?, bytes.try_get_u64_le().ok());
        let [is_oldest, begins, ends, wants_ack] = [1, 2, 4, 8].map(|bit| flags & bit != 0);
        let segment = number.map(|number| Segment { number, is_oldest, begins, ends, wants_ack, bytes });
        Some(Self::Packet { received, delay_ms, segment })
    }

    /// Encodes the message.
    pub fn to_frame(&self) -> Bytes {
        let mut out = BytesMut::new();
        let mut notice = |service, first: u64, rest: &[u8]| {
            frame::put(&mut out, Kind::Notice, 0, service, &[&first.to_le_bytes(), rest])
        };
        match self {
            Self::Packet { received, delay_ms, segment } => return packet(*received, *delay_ms, segment.as_ref()),
            Self::Frame { number, frame } => {
                notice(FRAME, *number, &[]);
                out.extend_from_slice(frame);
            }
            Self::Probe { sent_ms, is_padded } => notice(PROBE, *sent_ms, if *is_padded { &PADDING } else { &[] }),
            Self::Answer { sent_ms, received } => {
                notice(ANSWER, *sent_ms, received.map(u64::to_le_bytes).as_flattened())
            }
            Self::PassOn { to, frame } => notice(PASS_ON, to.0, frame),
            Self::Passed { from, frame } => notice(PASSED, from.0, frame),
        }
        out.freeze()
    }
}

fn packet([fast, bulk]: [u32; 2], delay_ms: u8, segment: Option<&Segment>) -> Bytes {
    let mut out = BytesMut::with_capacity(PACKET_HEADER_BYTES + segment.map_or(0, |segment| segment.bytes.len()));
    out.put_u8(PACKET);
    out.put_u32_le(fast);
    out.put_u32_le(bulk);
    out.put_u8(delay_ms);
    if let Some(&Segment { number, is_oldest, begins, ends, wants_ack, ref bytes }) = segment {
        out[0] |= u8::from(is_oldest) | u8::from(begins) << 1 | u8::from(ends) << 2 | u8::from(wants_ack) << 3;
        out.put_u64_le(number);
        out.put_slice(bytes);
    }
    out.freeze()
}
