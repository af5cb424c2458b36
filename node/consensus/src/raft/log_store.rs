//! Implements openraft's log storage with one group's part of the node's shared log.

use super::{
    log_times::LogTimes,
    types::{LogEntry, LogId, Types, Vote, decode, decode_entry, encode, encode_entry},
};
use openraft::{
    LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use sojourn_storage::log::{GroupLog, LogEntry as StoredEntry};
use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::Arc,
};
use tokio::sync::oneshot;

/// The most bytes of entries that are read at a time, unless a single entry is larger.
const READ_BYTES_MAX: usize = 1 << 20;

/// The log of one Raft group.
#[derive(Clone)]
pub struct LogStore {
    log: GroupLog,
    /// When the latest entries were logged.
    pub(super) times: Arc<LogTimes>,
    append_bytes_max: usize,
}

impl LogStore {
    /// Stores the entries of `log`'s group.
    pub fn new(log: GroupLog) -> Self {
        Self { log, times: Arc::default(), append_bytes_max: READ_BYTES_MAX }
    }

    /// The same for followers that keep so many bytes of their log free. They refuse an append as a whole, and would be sent the same
    /// one again for ever, so an append is a fraction of that.
    pub(super) fn for_followers_with(self, room_bytes: u64) -> Self {
        Self { append_bytes_max: READ_BYTES_MAX.min(usize::try_from(room_bytes / 4).unwrap_or(usize::MAX)), ..self }
    }

    /// The id of the last entry, or of the last purged one if the log is empty.
    pub fn last_log_id(&self) -> io::Result<Option<LogId>> {
        let state = self.log.state();
        match (state.last_index, &state.purged) {
            (Some(last), _) => Ok(self.read(last, last + 1, READ_BYTES_MAX)?.pop().map(|entry| entry.log_id)),
            (None, Some((_, id))) => decode(id).map(Some),
            (None, None) => Ok(None),
        }
    }

    fn read(&self, from: u64, to_exclusive: u64, bytes_max: usize) -> io::Result<Vec<LogEntry>> {
        self.log.read(from, to_exclusive, bytes_max)?.iter().map(|entry| decode_entry(&entry.bytes)).collect()
    }
}

/// Starts an operation of the log and waits for its `done` callback.
pub(super) async fn durable(start: impl FnOnce(sojourn_storage::log::Done)) -> io::Result<()> {
    let (sender, receiver) = oneshot::channel();
    start(Box::new(move |result| {
        // Nobody waits any more if the group was shut down in the meantime.
        let _gone = sender.send(result);
    }));
    receiver.await.unwrap_or_else(|_| Err(io::Error::other("the log was closed")))
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<LogEntry>, io::Error> {
        let state = self.log.state();
        let (Some(first), Some(last)) = (state.first_index, state.last_index) else { return Ok(Vec::new()) };
        let from = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let to_exclusive = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        let (mut from, to_exclusive) = (from.max(first), to_exclusive.min(last + 1));
        let mut entries = Vec::new();
        while from < to_exclusive {
            let some = self.read(from, to_exclusive, READ_BYTES_MAX)?;
            if some.is_empty() {
                return Err(io::Error::other(format!("log entry {from} is missing although the log ends at {last}")));
            }
            from += some.len() as u64;
            entries.extend(some);
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.log.vote().map(|vote| decode(&vote)).transpose()
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<LogEntry>, io::Error> {
        self.read(start, end, self.append_bytes_max)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let last_purged_log_id = self.log.state().purged.as_ref().map(|(_, id)| decode(id)).transpose()?;
        Ok(LogState { last_purged_log_id, last_log_id: self.last_log_id()? })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let bytes = encode(vote)?.into();
        durable(|done| self.log.save_vote(bytes, done)).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.log.save_committed(encode(&committed)?.into());
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        self.log.state().committed.map_or(Ok(None), |bytes| decode(&bytes))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        // The entries are kept until the end of this method, because they hold the reservation of their log space.
        let entries: Vec<LogEntry> = entries.into_iter().collect();
        let stored = |entry: &LogEntry| Ok(StoredEntry { index: entry.log_id.index, bytes: encode_entry(entry)? });
        let stored = entries.iter().map(stored).collect::<io::Result<_>>()?;
        let index = |entry: Option<&LogEntry>| entry.map_or(0, |entry| entry.log_id.index);
        let (times, last) = (self.times.clone(), index(entries.last()));
        times.begin(index(entries.first()), last);
        let done = move |result| {
            times.end(last);
            callback.io_completed(result);
        };
        self.log.append(stored, Box::new(done))
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        durable(|done| self.log.truncate_after(last_log_id.map(|id| id.index), done)).await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        self.log.purge(log_id.index, encode(&log_id)?.into());
        Ok(())
    }
}
