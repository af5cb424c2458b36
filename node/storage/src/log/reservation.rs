//! Reserves log space for entries before they reach the log, because Raft cannot continue without an entry that it
//! has accepted.
//!
//! A caller reserves space before it proposes or accepts entries. Space promised to others counts as used, however
//! many calls come at the same moment, for example when a node was paused and then receives everything that was sent
//! to it meanwhile.

use super::{Log, Shared, format::RECORD_HEADER_BYTES, state::frame_overhead};
use bytes::Bytes;
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// Reserved log space. It is released when the last clone is dropped.
#[derive(Clone)]
pub struct Reservation {
    _promise: Arc<Promise>,
}

struct Promise {
    shared: Arc<Shared>,
    bytes: u64,
    /// Those of them that may be left unused at the ends of segments.
    lost_bytes: u64,
}

impl Drop for Promise {
    fn drop(&mut self) {
        self.shared.promised_bytes.fetch_sub(self.bytes, Relaxed);
        self.shared.promised_lost_bytes.fetch_sub(self.lost_bytes, Relaxed);
    }
}

struct Held {
    bytes: Bytes,
    _room: Reservation,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Reservation {
    /// Returns the same bytes with this reservation attached: the space stays reserved until the last copy of them is
    /// dropped, whether they reached the log or were discarded.
    #[must_use]
    pub fn held_by(&self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Held { bytes, _room: self.clone() })
    }
}

impl Log {
    /// Reserves space for one append of entries with these lengths in bytes. `None` if less than `spare_bytes` would
    /// be left, or if an entry is larger than the log takes.
    pub fn reserve(&self, entries: &[u64], spare_bytes: u64) -> Option<Reservation> {
        let shared = self.handle.shared.clone();
        let largest = entries.iter().max().unwrap_or(&0) + RECORD_HEADER_BYTES;
        let bytes = entries.iter().map(|length| length + RECORD_HEADER_BYTES).sum();
        let queued_bytes = bytes + frame_overhead(bytes, &shared.options);
        // Under the lock, so that two concurrent calls cannot get the same space.
        let state = shared.state.lock();
        // The rest of a segment is wasted if the next entry does not fit into it.
        let lost_bytes = largest * state.ahead.len() as u64;
        let (bytes, (on_disk, in_queue)) = (queued_bytes + lost_bytes, shared.rooms(&state));
        if largest > shared.options.segment_bytes / 2
            || on_disk < bytes + spare_bytes
            || in_queue < queued_bytes + spare_bytes
        {
            return None;
        }
        shared.promised_bytes.fetch_add(bytes, Relaxed);
        shared.promised_lost_bytes.fetch_add(lost_bytes, Relaxed);
        drop(state);
        Some(Reservation { _promise: Arc::new(Promise { shared, bytes, lost_bytes }) })
    }
}
