//! The numbered segments of one lane. The sender keeps them until they are acknowledged, and the receiver accepts them only in order.
//! So a segment may be sent on any connection or path, any number of times.

use super::{Segment, path::Path};
use crate::peers::server::FRAME_BYTES_MAX;
use bytes::Bytes;
use std::{collections::VecDeque, time::Duration};
use tokio::time::Instant;

/// For how long a segment may be sent again on a lane that makes no progress.
const RETAINED_FOR: Duration = Duration::from_secs(8);

/// Numbers that are further apart belong to different processes.
const NUMBERS_APART_MAX: u64 = 1 << 32;

/// The unacknowledged segments.
pub struct Outgoing {
    retained: VecDeque<Retained>,
    next_number: u64,
    /// How many of them were sent directly, and through the relay.
    sent: [usize; 2],
    /// Their total size.
    pub bytes: usize,
    /// Since when an acknowledgement is expected. Each one restarts this, so a slow link is not taken for a dead one.
    pub waiting_since: Option<Instant>,
    /// When the last acknowledgement came.
    pub acked: Instant,
}

struct Retained {
    segment: Segment,
    queued: Instant,
    sent: Option<Instant>,
}

impl Outgoing {
    /// Numbers begin at a random value, by which the peer notices a restart.
    pub fn new(random: u64, now: Instant) -> Self {
        let next_number = random / 2 + NUMBERS_APART_MAX;
        Self { retained: VecDeque::new(), next_number, sent: [0; 2], bytes: 0, waiting_since: None, acked: now }
    }

    pub fn push(&mut self, mut frame: Bytes, segment_bytes: usize, wants_ack: bool, now: Instant) {
        self.bytes += frame.len();
        self.waiting_since = self.waiting_since.or(wants_ack.then_some(now));
        let mut begins = true;
        while !frame.is_empty() {
            let (bytes, number) = (frame.split_to(segment_bytes.min(frame.len())), self.next_number);
            let segment = Segment { number, is_oldest: false, begins, ends: frame.is_empty(), wants_ack, bytes };
            self.retained.push_back(Retained { segment, queued: now, sent: None });
            (self.next_number, begins) = (number + 1, false);
        }
    }

    pub fn has_unsent(&self, path: Path) -> bool {
        self.sent[usize::from(path != Path::Direct)] < self.retained.len()
    }

    pub fn next_unsent(&mut self, path: Path, now: Instant) -> Option<Segment> {
        let sent = &mut self.sent[usize::from(path != Path::Direct)];
        let retained = self.retained.get_mut(*sent)?;
        (retained.sent, *sent) = (Some(now), *sent + 1);
        Some(Segment { is_oldest: *sent == 1, ..retained.segment.clone() })
    }

    /// Has everything sent again on a path.
    pub fn rewind(&mut self, path: Path) {
        self.sent[usize::from(path != Path::Direct)] = 0;
    }

    /// When the oldest segment was last sent.
    pub fn oldest_sent(&self) -> Option<Instant> {
        self.retained.front()?.sent
    }

    /// Drops the segments up to the one whose number ends in `received`. Returns when that was queued, unless this is no news.
    pub fn acknowledge(&mut self, received: u32, now: Instant) -> Option<Instant> {
        let last = received.wrapping_sub(self.retained.front()?.segment.number as u32) as usize;
        let queued = self.retained.get(last)?.queued;
        self.drop_oldest(last + 1);
        (self.waiting_since, self.acked) = (self.waiting_since.and(Some(now)), now);
        Some(queued)
    }

    pub fn expire(&mut self, now: Instant) {
        if self.bytes > 0 && self.acked + RETAINED_FOR < now {
            self.drop_oldest(self.retained.partition_point(|retained| retained.queued + RETAINED_FOR < now));
        }
    }

    pub fn clear(&mut self) {
        self.drop_oldest(self.retained.len());
    }

    fn drop_oldest(&mut self, count: usize) {
        self.bytes -= self.retained.drain(..count).map(|retained| retained.segment.bytes.len()).sum::<usize>();
        self.sent = self.sent.map(|sent| sent.saturating_sub(count));
        self.waiting_since.take_if(|_| !self.retained.iter().any(|retained| retained.segment.wants_ack));
    }
}

/// Puts frames together again.
#[derive(Default)]
pub struct Incoming {
    /// The number of the last segment that was accepted; 0 before the first.
    pub last: u64,
    partial: Option<Vec<u8>>,
}

impl Incoming {
    /// Whether a segment is neither a duplicate nor ahead of one that can still come.
    pub fn expects(&self, Segment { number, is_oldest, .. }: &Segment) -> bool {
        let is_duplicate = self.last.wrapping_sub(*number) < NUMBERS_APART_MAX;
        !is_duplicate && (*is_oldest || self.last == 0 || *number == self.last.wrapping_add(1))
    }

    /// Takes an expected segment, and returns the frame that it completes.
    pub fn accept(&mut self, Segment { number, begins, ends, bytes, .. }: Segment) -> Option<Bytes> {
        let is_next = std::mem::replace(&mut self.last, number).wrapping_add(1) == number;
        let partial = self.partial.take().filter(|partial| is_next && partial.len() < FRAME_BYTES_MAX);
        if begins && ends {
            return Some(bytes);
        }
        let mut frame = if begins { Vec::new() } else { partial? };
        frame.extend_from_slice(&bytes);
        self.partial = Some(frame);
        self.partial.take_if(|_| ends).map(Bytes::from)
    }
}
