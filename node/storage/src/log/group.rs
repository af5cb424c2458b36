//! The log of one Raft group.

use super::{
    Done, GroupId, Handle, LogFailure, LogOptions, Shared,
    accept::Accepted,
    entry_index::Location,
    error::Refused,
    format::{Kind, RECORD_HEADER_BYTES, decode_record},
    state::State,
};
use crate::env::DiskFile;
use bytes::Bytes;
use parking_lot::MutexGuard;
use std::{
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// One entry: its index and opaque bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// Position in the group's log; each is one more than the one before.
    pub index: u64,
    /// The encoded entry, at most half a segment.
    pub bytes: Bytes,
}

/// What a group has in the log, including operations that are not durable yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupState {
    /// Index of the oldest entry, if there are any.
    pub first_index: Option<u64>,
    /// Index of the newest entry, if there are any. If all entries were purged, see `purged`.
    pub last_index: Option<u64>,
    /// The highest purged index and the opaque id that came with it.
    pub purged: Option<(u64, Bytes)>,
    /// The last vote.
    pub vote: Option<Bytes>,
    /// The last committed value. After a crash it may be older than the one that was saved last.
    pub committed: Option<Bytes>,
}

/// One group's part of the log; cheap to clone.
///
/// Every operation is visible to reads when its method returns, and durable when its `done` is called with `Ok`.
/// Operations of one group become durable in order. Errors are passed to `done`, except those of an append, which are
/// returned. Their kinds are
/// - `StorageFull`: there is no reserved space left. Nothing changed; retry when there is space again.
/// - `WouldBlock`: the queue is full. Nothing changed; retry when earlier operations are durable.
/// - `InvalidInput`, `NotFound`: the operation contradicts the log's state. Nothing changed.
/// - `BrokenPipe`: the log is closed.
/// - any other: the log has failed, and all later operations fail too.
#[derive(Clone)]
pub struct GroupLog {
    pub(super) handle: Arc<Handle>,
    pub(super) group: GroupId,
}

impl GroupLog {
    /// Which group this is.
    pub fn id(&self) -> GroupId {
        self.group
    }

    /// The group's current state; all fields are `None` if the log does not know the group.
    pub fn state(&self) -> GroupState {
        let state = self.shared().state.lock();
        let Some(group) = state.groups.get(&self.group) else { return GroupState::default() };
        GroupState {
            first_index: group.range().map(|(first, _)| first),
            last_index: group.range().map(|(_, last)| last),
            purged: group.purged.clone(),
            vote: group.vote.clone(),
            committed: group.committed.clone(),
        }
    }

    /// The last vote, which may not be durable yet.
    pub fn vote(&self) -> Option<Bytes> {
        self.shared().state.lock().groups.get(&self.group)?.vote.clone()
    }

    /// Appends entries. The first one has to follow the last entry or, if the log is empty, the purged index.
    ///
    /// # Errors
    /// The entries were refused. `done` is not called then: the caller must learn at once that they are not in the
    /// log.
    pub fn append(&self, entries: Vec<LogEntry>, done: Done) -> io::Result<()> {
        if entries.is_empty() {
            done(Ok(()));
            return Ok(());
        }
        let shared = self.shared();
        {
            let mut state = self.lock_after_purges();
            state.check_append(self.group, &entries, &shared.options)?;
            state.take_append(self.group, entries, &shared.options, done);
        }
        shared.writer_wake.notify_one();
        Ok(())
    }

    /// Saves a vote, of at most [`super::STATE_VALUE_BYTES_MAX`] bytes.
    pub fn save_vote(&self, vote: Bytes, done: Done) {
        self.queue(done, |state, options| state.save_vote(self.group, vote, options));
    }

    /// Saves how far the group has committed. It is written together with the next other operation, or when the log
    /// closes.
    pub fn save_committed(&self, committed: Bytes) {
        let shared = self.shared();
        let mut state = self.lock_after_purges();
        let promised_bytes = shared.promised_bytes.load(Relaxed);
        state.save_committed(self.group, committed, promised_bytes, &shared.options);
    }

    /// Removes the entries above `index`, or all if `None`.
    pub fn truncate_after(&self, index: Option<u64>, done: Done) {
        self.queue(done, |state, options| state.truncate_after(self.group, index, options));
    }

    /// Removes the entries up to `upto_index`, even if the log does not have all of them yet: the next entry then has
    /// to be the one after it. Their segments are recycled once this operation is durable. An index at or below an
    /// earlier one changes nothing.
    ///
    /// `purged_id` has at most [`super::STATE_VALUE_BYTES_MAX`] bytes.
    pub fn purge(&self, upto_index: u64, purged_id: Bytes) {
        let shared = self.shared();
        shared.state.lock().purge(self.group, upto_index, purged_id, &shared.options);
        shared.writer_wake.notify_one();
    }

    /// Whether the log has reached its cap or the disk is full.
    pub fn is_out_of_space(&self) -> bool {
        self.shared().space_refused.load(Relaxed)
    }

    /// The highest index of this group in the oldest segment. No space is freed until the group has purged or truncated it.
    pub fn last_in_oldest_segment(&self) -> Option<u64> {
        self.shared().state.lock().segments.values().next()?.highest.get(&self.group).copied()
    }

    /// Makes the whole log fail, and with it the node, because something else that the log depends on went wrong.
    /// `doing` is a verb.
    pub fn fail(&self, doing: &'static str, error: &io::Error) {
        let shared = self.shared();
        shared.poison(LogFailure::new(doing, &shared.options.directory, error));
    }

    /// Removes the group from the log; its id may be used again.
    pub fn remove(&self, done: Done) {
        self.queue(done, |state, options| state.remove(self.group, options));
    }

    /// Reads entries from `from` (inclusive) to `to_exclusive` or the end of the log. Stops when `bytes_max` are
    /// reached, but returns at least one entry if there is any. Blocks on the disk for entries that are not in the
    /// cache.
    ///
    /// # Errors
    /// `NotFound` if `from` was purged or is before the first entry, `InvalidData` if the disk does not return what
    /// was written, or the disk's error.
    pub fn read(&self, from: u64, to_exclusive: u64, bytes_max: usize) -> io::Result<Vec<LogEntry>> {
        let (on_disk, cached) = self.locate(from, to_exclusive, bytes_max)?;
        if on_disk.is_empty() {
            return Ok(cached);
        }
        let mut entries = Vec::with_capacity(on_disk.len() + cached.len());
        let mut rest = &on_disk[..];
        while !rest.is_empty() {
            let (run, later) = rest.split_at(run_length(rest));
            self.read_run(run, &mut entries)?;
            rest = later;
        }
        entries.extend(cached);
        Ok(entries)
    }

    /// The entries that have to be read from the disk, and those after them: the cache has the most recent ones.
    fn locate(&self, from: u64, to_exclusive: u64, bytes_max: usize) -> io::Result<(Vec<OnDisk>, Vec<LogEntry>)> {
        let state = self.shared().state.lock();
        let (mut on_disk, mut cached) = (Vec::new(), Vec::new());
        let Some(group) = state.groups.get(&self.group) else { return Ok((on_disk, cached)) };
        let written = |index| {
            let at = group.slot(index)?.location()?;
            Some((at, &state.segments.get(&at.segment)?.file))
        };
        let mut left = bytes_max as u64;
        for index in from..to_exclusive.min(group.next_index().unwrap_or(0)) {
            let fits = |bytes| index == from || bytes <= left;
            let bytes = match group.cached(index) {
                Some(bytes) if fits(bytes.len() as u64) => {
                    cached.push(LogEntry { index, bytes: bytes.clone() });
                    bytes.len() as u64
                }
                Some(_) => break,
                None => {
                    let (at, file) = written(index).ok_or_else(|| Refused::Purged.as_io())?;
                    if !fits(at.payload_bytes) {
                        break;
                    }
                    on_disk.push(OnDisk { index, file: file.clone(), at });
                    at.payload_bytes
                }
            };
            left = left.saturating_sub(bytes);
        }
        Ok((on_disk, cached))
    }

    /// Reads neighbouring entries of one segment with a single disk read.
    fn read_run(&self, run: &[OnDisk], entries: &mut Vec<LogEntry>) -> io::Result<()> {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(()) };
        let start = first.at.offset;
        let mut buffer = vec![0; usize::try_from(last.end() - start).map_err(io::Error::other)?];
        first.file.read_at(start, &mut buffer)?;
        let buffer = Bytes::from(buffer);
        for entry @ OnDisk { index, at, .. } in run {
            let record = &buffer[(at.offset - start) as usize..(entry.end() - start) as usize];
            let intact = decode_record(record)
                .is_some_and(|record| (record.group, record.index, record.kind) == (self.group, *index, Kind::Entry));
            if !intact {
                return Err(self.unreadable(entry));
            }
            entries.push(LogEntry { index: *index, bytes: buffer.slice_ref(&record[RECORD_HEADER_BYTES as usize..]) });
        }
        Ok(())
    }

    /// The error for an entry that is not where it was. Its segment may have been recycled since it was located.
    fn unreadable(&self, OnDisk { index, at, .. }: &OnDisk) -> io::Error {
        let now = self.shared().state.lock().groups.get(&self.group).and_then(|group| group.slot(*index)?.location());
        if now.is_none_or(|now| (now.segment, now.offset) != (at.segment, at.offset)) {
            return Refused::Purged.as_io();
        }
        let what = format!("log: entry {index} of group {} is corrupt on disk", self.group);
        self.shared().env.corruption.raise(&what);
        io::Error::new(io::ErrorKind::InvalidData, what)
    }

    fn shared(&self) -> &Shared {
        &self.handle.shared
    }

    /// Runs an operation under the lock. If it is refused, `done` gets the error after the lock is released.
    fn queue(&self, done: Done, operation: impl FnOnce(&mut State, &LogOptions) -> io::Result<Accepted>) {
        let shared = self.shared();
        let mut state = self.lock_after_purges();
        match operation(&mut state, &shared.options) {
            Ok(Accepted { record, overhead }) => {
                state.push(record, 0, overhead, Some(done));
                drop(state);
                shared.writer_wake.notify_one();
            }
            Err(error) => {
                drop(state);
                done(Err(error));
            }
        }
    }

    /// Takes the lock for an operation. Purges that wait for space go first. They need less space than anything else,
    /// so nothing can overtake them.
    fn lock_after_purges(&self) -> MutexGuard<'_, State> {
        let shared = self.shared();
        let mut state = shared.state.lock();
        if state.queue_owed_purges(&shared.options) {
            shared.writer_wake.notify_one();
        }
        state
    }
}

/// An entry that is not in the cache.
struct OnDisk {
    index: u64,
    file: Arc<dyn DiskFile>,
    at: Location,
}

impl OnDisk {
    /// Where its record ends in the segment.
    fn end(&self) -> u64 {
        self.at.offset + RECORD_HEADER_BYTES + self.at.payload_bytes
    }
}

/// How many of the first entries are read together: those of one segment, in ascending order and without large gaps.
fn run_length(entries: &[OnDisk]) -> usize {
    const GAP_BYTES_MAX: u64 = 64 << 10;
    const RUN_BYTES_MAX: u64 = 1 << 20;
    let joins = |(before, OnDisk { at, .. }): &(&OnDisk, &OnDisk)| {
        let first = entries[0].at;
        let is_close = (before.end()..before.end() + GAP_BYTES_MAX).contains(&at.offset);
        at.segment == first.segment && is_close && at.offset + at.payload_bytes - first.offset <= RUN_BYTES_MAX
    };
    1 + entries.iter().zip(entries.iter().skip(1)).take_while(joins).count()
}
