//! What nodes tell each other about detours. Each message is a notice at the head of a frame, which earlier builds ignore.

use crate::peers::frame::{self, Kind};
use bytes::{Buf, Bytes, BytesMut};
use sojourn_core::NodeId;

/// The numbers of the notices. They are no service's.
const FRAME: u8 = 251;
const PROBE: u8 = 250;
const ANSWER: u8 = 249;
const PASS_ON: u8 = 248;
const PASSED: u8 = 247;

/// What a frame between regions begins with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A frame of the layer above. It follows the notice, where earlier builds find it.
    Frame {
        /// One more than that of the frame before it on this lane.
        number: u64,
        /// The frame.
        frame: Bytes,
    },
    /// Asks for an [`Answer`](Self::Answer) the same way back.
    Probe {
        /// The sender's clock.
        sent_ms: u64,
    },
    /// The answer to a probe.
    Answer {
        /// As in the probe.
        sent_ms: u64,
        /// The number of the last frame that has arrived, by lane.
        received: [u64; 2],
    },
    /// Asks to pass a frame on. It lies within the notice, so that earlier builds do not take it for their own.
    PassOn {
        /// To whom.
        to: NodeId,
        /// The frame.
        frame: Bytes,
    },
    /// A frame that is passed on.
    Passed {
        /// Who has sent it.
        from: NodeId,
        /// The frame.
        frame: Bytes,
    },
}

impl Message {
    /// The message at the head of a frame, if there is one.
    pub fn of(frame: &Bytes) -> Option<Self> {
        let mut rest = frame.clone();
        let Ok(Some(frame::Message::Notice { service, mut body })) = frame::take(&mut rest) else { return None };
        let first = body.try_get_u64_le().ok()?;
        Some(match service {
            FRAME => Self::Frame { number: first, frame: rest },
            PROBE => Self::Probe { sent_ms: first },
            ANSWER => {
                Self::Answer { sent_ms: first, received: [body.try_get_u64_le().ok()?, body.try_get_u64_le().ok()?] }
            }
            PASS_ON => Self::PassOn { to: NodeId(first), frame: body },
            PASSED => Self::Passed { from: NodeId(first), frame: body },
            _of_the_layer_above => return None,
        })
    }

    /// The frame that says this.
    pub fn to_frame(&self) -> Bytes {
        let mut out = BytesMut::new();
        let mut notice = |service, first: u64, rest: &[u8]| {
            frame::put(&mut out, Kind::Notice, 0, service, &[&first.to_le_bytes(), rest])
        };
        match self {
            Self::Frame { number, frame } => {
                notice(FRAME, *number, &[]);
                out.extend_from_slice(frame);
            }
            Self::Probe { sent_ms } => notice(PROBE, *sent_ms, &[]),
            Self::Answer { sent_ms, received } => {
                notice(ANSWER, *sent_ms, received.map(u64::to_le_bytes).as_flattened())
            }
            Self::PassOn { to, frame } => notice(PASS_ON, to.0, frame),
            Self::Passed { from, frame } => notice(PASSED, from.0, frame),
        }
        out.freeze()
    }
}
