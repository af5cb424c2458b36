//! The log's options and statistics.

use super::{
    OpenError,
    format::{ALIGNMENT, SEGMENT_HEADER_BYTES},
};
use std::{path::PathBuf, time::Duration};

/// Settings of a [`super::Log`].
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// The directory of the segments; nothing else should be in it.
    pub directory: PathBuf,
    /// Size of a segment file, a multiple of 4096 from 128 KiB to below 4 GiB; an entry may take up to half of it.
    pub segment_bytes: u64,
    /// How many segments are prepared beyond the current one, so that no append waits for the file system.
    pub segments_ahead: usize,
    /// The most bytes of recent entries kept in memory, over all groups. Entries that are not durable yet are not
    /// counted. Replicas need entries within milliseconds. What is needed later is read from its file, which the system
    /// still has in its cache.
    pub cache_bytes_max: usize,
    /// The most bytes of all segment files together; at least two segments.
    pub log_bytes_max: u64,
    /// The most bytes in one write and sync; a larger entry gets a write of its own.
    pub batch_bytes_max: usize,
    /// The most bytes of appends that may wait to be written.
    pub queue_bytes_max: usize,
}

impl LogOptions {
    /// The defaults for a log in `directory`.
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self {
            directory: directory.into(),
            segment_bytes: 64 << 20,
            segments_ahead: 2,
            cache_bytes_max: 4 << 20,
            log_bytes_max: 4 << 30,
            batch_bytes_max: 4 << 20,
            queue_bytes_max: 64 << 20,
        }
    }

    pub(super) fn check(&self) -> Result<(), OpenError> {
        let fault = if self.segment_bytes < 128 << 10 || self.segment_bytes >= 1 << 32 {
            "segment_bytes must be from 128 KiB to below 4 GiB"
        } else if !self.segment_bytes.is_multiple_of(ALIGNMENT) {
            "segment_bytes must be a multiple of 4096"
        } else if self.log_bytes_max < 2 * self.segment_bytes {
            "log_bytes_max must hold at least two segments"
        } else if self.segments_ahead == 0 {
            "segments_ahead must be at least 1"
        } else if self.batch_bytes_max < 4096 || self.batch_bytes_max as u64 >= 1 << 32 {
            "batch_bytes_max must be from 4 KiB to below 4 GiB"
        } else if self.queue_bytes_max == 0 {
            "queue_bytes_max must be at least 1"
        } else {
            return Ok(());
        };
        Err(OpenError::Options(fault))
    }

    /// Space that appends leave to votes, truncations and purges, so that a full log can still free space; half of it
    /// is for purges alone. Each such operation may need a frame of its own, so the defaults leave a full log space
    /// for a thousand votes.
    pub(super) fn reserve_bytes(&self) -> u64 {
        ((self.segment_bytes - SEGMENT_HEADER_BYTES) / 8).min(8 << 20)
    }
}

/// Statistics of a log. Fields that end in `_total` are counters that only grow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogStatistics {
    /// Syncs that succeeded; each made one batch durable.
    pub syncs_total: u64,
    /// Records made durable.
    pub records_total: u64,
    /// Entries among them.
    pub entries_total: u64,
    /// Bytes written, padding included.
    pub bytes_total: u64,
    /// Time spent in syncs.
    pub sync_time_total: Duration,
    /// The longest sync.
    pub sync_time_max: Duration,
    /// Segments that were recycled or removed because everything in them was obsolete.
    pub segments_recycled_total: u64,
    /// Segments that hold records.
    pub segments: usize,
    /// Segments ready to be written into.
    pub segments_ahead: usize,
    /// Bytes of accepted operations that are not durable yet.
    pub queue_bytes: u64,
    /// Whether the last attempt to reserve space failed.
    pub space_refused: bool,
}
