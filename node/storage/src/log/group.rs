//! The log of one Raft group.

use super::{
    Done, GroupId, Handle, LogFailure, LogOptions, Shared,
    accept::Accepted,
    entry_index::{EntryLocation, GroupIndex},
    error::Refused,
    format::{Kind, RECORD_HEADER_BYTES, decode_record},
    state::State,
};
use crate::env::DiskFile;
use bytes::Bytes;
use parking_lot::MutexGuard;
use std::{
    io,
    ops::Range,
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
    handle: Arc<Handle>,
    group: GroupId,
}

impl GroupLog {
    pub(super) fn new(handle: Arc<Handle>, group: GroupId) -> Self {
        Self { handle, group }
    }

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
        self.shared().counts.space_refused.load(Relaxed)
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
        let pieces = self.locate(from, to_exclusive, bytes_max)?;
        let mut entries = Vec::with_capacity(pieces.len());
        let mut rest = &pieces[..];
        while let Some((index, piece)) = rest.first() {
            match piece {
                Piece::Cached(bytes) => {
                    entries.push(LogEntry { index: *index, bytes: bytes.clone() });
                    rest = &rest[1..];
                }
                Piece::OnDisk { file, .. } => {
                    let run = run_length(rest);
                    self.read_run(file, &rest[..run], &mut entries)?;
                    rest = &rest[run..];
                }
            }
        }
        Ok(entries)
    }

    fn locate(&self, from: u64, to_exclusive: u64, bytes_max: usize) -> io::Result<Vec<(u64, Piece)>> {
        let state = self.shared().state.lock();
        let Some(group) = state.groups.get(&self.group) else { return Ok(Vec::new()) };
        let to = to_exclusive.min(group.next_index().unwrap_or(0));
        let mut pieces = Vec::new();
        let mut left = bytes_max as u64;
        for index in from..to {
            let Some(piece) = piece(&state, group, index) else { return Err(Refused::Purged.as_io()) };
            if !pieces.is_empty() && piece.bytes() > left {
                break;
            }
            left = left.saturating_sub(piece.bytes());
            pieces.push((index, piece));
        }
        Ok(pieces)
    }

    /// Reads neighbouring entries of one segment with a single disk read.
    fn read_run(&self, file: &Arc<dyn DiskFile>, run: &[(u64, Piece)], entries: &mut Vec<LogEntry>) -> io::Result<()> {
        let (Some(first), Some(last)) =
            (run.first().and_then(|(_, p)| p.span()), run.last().and_then(|(_, p)| p.span()))
        else {
            return Ok(());
        };
        let mut buffer = vec![0; usize::try_from(last.end - first.start).map_err(io::Error::other)?];
        file.read_at(first.start, &mut buffer)?;
        let buffer = Bytes::from(buffer);
        for (index, piece) in run {
            let Some(span) = piece.span() else { continue };
            let record = &buffer[(span.start - first.start) as usize..(span.end - first.start) as usize];
            let intact = decode_record(record)
                .is_ok_and(|record| record.group == self.group && record.index == *index && record.kind == Kind::Entry);
            if !intact {
                let what = format!(
                    "log: entry {index} of group {} is damaged on the disk; stop this node, delete its data directory and let it join again under a new identity",
                    self.group
                );
                return Err(io::Error::new(io::ErrorKind::InvalidData, what));
            }
            entries.push(LogEntry { index: *index, bytes: buffer.slice_ref(&record[RECORD_HEADER_BYTES as usize..]) });
        }
        Ok(())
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

/// Where one entry was found: in the cache or on the disk.
enum Piece {
    Cached(Bytes),
    OnDisk { file: Arc<dyn DiskFile>, segment: u64, offset: u64, payload_bytes: u64 },
}

impl Piece {
    fn bytes(&self) -> u64 {
        match self {
            Self::Cached(bytes) => bytes.len() as u64,
            Self::OnDisk { payload_bytes, .. } => *payload_bytes,
        }
    }

    /// The range of the record in its segment; `None` if it is in the cache.
    fn span(&self) -> Option<Range<u64>> {
        match self {
            Self::Cached(_) => None,
            Self::OnDisk { offset, payload_bytes, .. } => Some(*offset..*offset + RECORD_HEADER_BYTES + *payload_bytes),
        }
    }
}

fn piece(state: &State, group: &GroupIndex, index: u64) -> Option<Piece> {
    if let Some(bytes) = group.cached(index) {
        return Some(Piece::Cached(bytes.clone()));
    }
    match group.slot(index)?.place() {
        EntryLocation::Written { segment, offset, payload_bytes } => {
            let file = state.segments.get(&segment)?.file.clone();
            Some(Piece::OnDisk { file, segment, offset, payload_bytes })
        }
        EntryLocation::Waiting(_) => None,
    }
}

/// How many of the first pieces are read together: those of one segment, in ascending order and without large gaps.
fn run_length(pieces: &[(u64, Piece)]) -> usize {
    const GAP_BYTES_MAX: u64 = 64 << 10;
    const RUN_BYTES_MAX: u64 = 1 << 20;
    let mut length = 1;
    let Some((_, Piece::OnDisk { segment: first, offset: start, .. })) = pieces.first() else { return length };
    for pair in pieces.windows(2) {
        let (Some(before), (_, Piece::OnDisk { segment, offset, payload_bytes, .. })) = (pair[0].1.span(), &pair[1])
        else {
            break;
        };
        let close = (before.end..before.end + GAP_BYTES_MAX).contains(offset);
        if segment != first || !close || offset + payload_bytes - start > RUN_BYTES_MAX {
            break;
        }
        length += 1;
    }
    length
}
