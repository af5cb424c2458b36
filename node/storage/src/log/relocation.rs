//! Moves a group's entries from the oldest segment to the end of the log.
//!
//! Segments are recycled in order. So a group that cannot purge, as one without a quorum, would keep everything that the others
//! write after it. Its entries are truncated and appended again in one frame, of which recovery finds all or nothing.

use super::{
    GroupId, Log, LogEntry, Shared,
    entry_index::EntryPointer,
    format::RECORD_HEADER_BYTES,
    state::{Renewal, State, frame_overhead},
};
use std::{io, sync::atomic::Ordering::Relaxed};

/// A log with more segments is worth shortening, whatever its limit.
const SEGMENTS_MAX: u64 = 12;

/// All entries of a group, each of them on disk.
#[derive(PartialEq)]
struct Extent {
    first: u64,
    pointers: Vec<EntryPointer>,
    /// Of their records and the truncation before them.
    bytes: u64,
}

impl Log {
    /// Whether the log is long enough for [`Self::relocate`].
    pub fn is_long(&self) -> bool {
        let (used_bytes, segment_bytes) = (self.used_bytes(), self.handle.shared.options.segment_bytes);
        used_bytes > segment_bytes
            && (self.is_out_of_space() || used_bytes > (self.bytes_max() / 4).min(SEGMENTS_MAX * segment_bytes))
    }

    /// Relocates the groups that keep the oldest segment, if they have at most a quarter of a segment. Larger ones have to purge
    /// what they have applied first. A renewal must not copy the entries that it `erases`. Blocks on the disk.
    ///
    /// # Errors
    /// The entries cannot be read.
    pub fn relocate(&self, erases: impl Fn(GroupId) -> bool) -> io::Result<()> {
        let shared = &self.handle.shared;
        let bytes_max = shared.options.segment_bytes / 4;
        for group in self.groups() {
            let Some(extent) = shared.state.lock().pinning_extent(group, bytes_max) else { continue };
            let entries =
                match self.group(group).read(extent.first, extent.first + extent.pointers.len() as u64, usize::MAX) {
                    Err(purged) if purged.kind() == io::ErrorKind::NotFound => continue,
                    read => read?,
                };
            let mut state = shared.state.lock();
            let may_copy = state.renewal == Renewal::None || !erases(group);
            if may_copy && state.pinning_extent(group, bytes_max).as_ref() == Some(&extent) {
                state.append_again(shared, group, entries, extent.bytes)?;
            }
        }
        Ok(())
    }
}

impl State {
    fn pinning_extent(&self, id: GroupId, bytes_max: u64) -> Option<Extent> {
        let group = self.groups.get(&id).filter(|_| !self.owed_purges.contains(&id))?;
        let (oldest, (first, last)) = (*self.segments.keys().next()?, group.range()?);
        if oldest == self.current || group.slot(first)?.location()?.segment != oldest {
            return None;
        }
        let mut extent = Extent { first, pointers: Vec::new(), bytes: RECORD_HEADER_BYTES };
        for index in first..=last {
            let pointer = group.slot(index)?;
            extent.bytes += RECORD_HEADER_BYTES + pointer.location()?.payload_bytes;
            extent.pointers.push(pointer);
            if extent.bytes > bytes_max {
                return None;
            }
        }
        Some(extent)
    }

    /// Does nothing if that would take space which is promised to others.
    fn append_again(&mut self, shared: &Shared, group: GroupId, entries: Vec<LogEntry>, bytes: u64) -> io::Result<()> {
        let options = &shared.options;
        let needed = bytes + 2 * frame_overhead(bytes, options) + shared.promised_bytes.load(Relaxed);
        if self.room(bytes) >= needed + options.reserve_bytes()
            && self.queue_bytes + needed <= options.queue_bytes_max as u64
        {
            let (truncation, records) = (self.truncate_after(group, None, options)?, entries.len() + 1);
            self.push(truncation.record, 0, truncation.overhead, None);
            self.take_append(group, entries, options, Box::new(drop));
            self.keep_in_one_frame(records);
            shared.writer_wake.notify_one();
        }
        Ok(())
    }
}
