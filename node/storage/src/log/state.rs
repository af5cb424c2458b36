//! The log's state under its lock: groups, queue, segments and free space.

use super::{
    Done, GroupId, LogFailure, LogOptions, LogStatistics, STATE_VALUE_BYTES_MAX,
    entry_index::{GroupIndex, Written},
    error::Refused,
    format::{
        ALIGNMENT, FRAME_HEADER_BYTES, Kind, RECORD_HEADER_BYTES, Record, SEGMENT_HEADER_BYTES, SegmentHeader, align,
    },
};
use crate::env::DiskFile;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    path::PathBuf,
    sync::Arc,
};

/// The most bytes of a `State` record: its header, three values, the range, the purged index, and the lengths of all.
const STATE_RECORD_BYTES_MAX: u64 = RECORD_HEADER_BYTES + 3 * STATE_VALUE_BYTES_MAX as u64 + 64;

/// One file of the log.
pub(super) struct Segment {
    pub header: SegmentHeader,
    pub path: PathBuf,
    pub file: Arc<dyn DiskFile>,
    /// The highest index of each group that has entries here.
    pub highest: BTreeMap<GroupId, u64>,
}

/// One record on its way to the disk.
pub(super) struct Item {
    pub record: Record,
    /// For an entry: identifies its waiting [`EntryPointer`](super::entry_index::EntryPointer).
    pub ticket: u64,
    /// Bytes of disk space reserved for it, including its share of frame overhead.
    pub charge: u64,
    /// The room that a frame needs for it and the records that must share its frame; 0 for those.
    pub unit_bytes: u64,
    pub done: Option<Done>,
}

/// The records that one write and one sync make durable.
pub(super) struct Batch {
    pub segment: SegmentHeader,
    pub path: PathBuf,
    pub file: Arc<dyn DiskFile>,
    pub offset: u64,
    pub sequence: u64,
    /// The state of all groups, if this batch is the first of its segment.
    pub states: Vec<Record>,
    pub items: Vec<Item>,
}

pub(super) enum Plan {
    Nothing,
    Batch(Box<Batch>),
    /// An accepted record does not fit into the reserved space. The checks on acceptance make this impossible.
    Stuck,
}

/// Reused files keep the bytes of earlier entries behind their last frame. A renewal gets rid of all files that exist when it begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Renewal {
    #[default]
    None,
    /// The steward has yet to remove its spare files.
    Wanted,
    /// The segments up to this sequence number are left as soon as possible, and not reused.
    Through(u64),
}

#[derive(Default)]
pub(super) struct State {
    pub groups: BTreeMap<GroupId, GroupIndex>,
    pub written: BTreeMap<GroupId, Written>,
    pub durable_purged: BTreeMap<GroupId, u64>,
    queue: VecDeque<Item>,
    /// How many items have left the queue since the log was opened, which is the position of its front.
    queue_base: u64,
    pub queue_bytes: u64,
    queue_charge: u64,
    queue_largest: u64,
    /// How many queued records cause a write. The others (committed values) are written together with them.
    urgent: usize,
    removes: u64,
    /// Positions of queued committed values that a newer value may still overwrite.
    committed_at: BTreeMap<GroupId, u64>,
    /// Groups whose purge could not be queued yet because there was no space.
    pub owed_purges: BTreeSet<GroupId>,
    next_ticket: u64,
    pub cached_bytes: usize,
    /// Segments that hold frames, including the current one.
    pub segments: BTreeMap<u64, Segment>,
    pub current: u64,
    pub offset: u64,
    /// Prepared empty segments, in order.
    pub ahead: VecDeque<Segment>,
    /// Segments that are no longer needed and wait for the steward to recycle them, oldest first.
    pub retired: VecDeque<Segment>,
    pub next_batch: u64,
    /// How far the log is with getting rid of its files: see [`super::Log::renew`].
    pub renewal: Renewal,
    pub failure: Option<LogFailure>,
    pub closing: bool,
    /// The counters among the statistics.
    pub counted: LogStatistics,
}

impl State {
    pub fn usable(&self) -> io::Result<()> {
        match &self.failure {
            Some(failure) => Err(failure.as_io()),
            None if self.closing => Err(Refused::Closed.as_io()),
            None => Ok(()),
        }
    }

    pub fn ticket(&mut self) -> u64 {
        self.next_ticket += 1;
        self.next_ticket
    }

    /// How many bytes of reserved space are free after everything accepted so far, provided that no record is larger
    /// than `largest_bytes`.
    ///
    /// Records that need up to this much, including their [`frame_overhead`], are certain to fit.
    pub fn room(&self, largest_bytes: u64) -> u64 {
        let groups = self.groups.len() as u64 + self.removes + 1;
        let largest = align(FRAME_HEADER_BYTES + largest_bytes.max(self.queue_largest));
        let lost = SEGMENT_HEADER_BYTES + groups * STATE_RECORD_BYTES_MAX + FRAME_COST_BYTES + largest;
        let ahead: u64 = self.ahead.iter().map(|segment| segment.header.capacity_bytes.saturating_sub(lost)).sum();
        (self.tail_bytes() + ahead).saturating_sub(self.queue_charge)
    }

    /// Whether a renewal gets rid of the segment with this sequence number.
    pub fn is_old(&self, sequence: u64) -> bool {
        matches!(self.renewal, Renewal::Through(last) if sequence <= last)
    }

    fn tail_bytes(&self) -> u64 {
        self.segments.get(&self.current).map_or(0, |current| current.header.capacity_bytes - self.offset)
    }

    /// Queues a record that was checked to fit.
    pub fn push(&mut self, record: Record, ticket: u64, overhead: u64, done: Option<Done>) {
        let bytes = record.encoded_bytes();
        let charge = bytes + overhead;
        self.committed_at.remove(&record.group);
        self.urgent += usize::from(record.kind != Kind::Committed);
        self.removes += u64::from(record.kind == Kind::Remove);
        self.queue_bytes += bytes;
        self.queue_charge += charge;
        self.queue_largest = self.queue_largest.max(bytes);
        self.queue.push_back(Item { record, ticket, charge, unit_bytes: bytes, done });
    }

    /// Makes the last queued records durable together or not at all. They were checked to fit like one record.
    pub fn keep_in_one_frame(&mut self, records: usize) {
        let first = self.queue.len() - records;
        let bytes = self.queue.range_mut(first..).map(|item| std::mem::take(&mut item.unit_bytes)).sum();
        self.queue[first].unit_bytes = bytes;
        self.queue_largest = self.queue_largest.max(bytes);
    }

    /// Overwrites the group's queued committed value, if nothing of the group was queued after it.
    pub fn replace_committed(&mut self, record: &Record) -> bool {
        let queued = self.committed_at.get(&record.group).and_then(|at| at.checked_sub(self.queue_base));
        let Some(item) = queued.and_then(|at| self.queue.get_mut(usize::try_from(at).ok()?)) else { return false };
        let (old, new) = (item.record.encoded_bytes(), record.encoded_bytes());
        item.record = record.clone();
        item.unit_bytes = new;
        item.charge = item.charge - old + new;
        self.queue_charge = self.queue_charge - old + new;
        self.queue_bytes = self.queue_bytes - old + new;
        true
    }

    pub fn note_committed(&mut self, group: GroupId) {
        self.committed_at.insert(group, self.queue_base + self.queue.len() as u64 - 1);
    }

    /// Empties the queue. The caller has to call the returned callbacks.
    pub fn take_waiting(&mut self) -> Vec<Done> {
        self.queue_base += self.queue.len() as u64;
        self.queue.drain(..).filter_map(|item| item.done).collect()
    }

    /// Takes as many queued records as fit into one frame. Moves on to the next segment if the first record does not
    /// fit into the current one, or if that is to be renewed and more than `room_bytes_min` are left without it.
    pub fn plan(&mut self, batch_bytes_max: u64, room_bytes_min: u64) -> Plan {
        let first = self.queue.front().filter(|_| self.urgent > 0 || self.closing);
        let leaves = self.is_old(self.current) && self.room(0) > self.tail_bytes() + room_bytes_min;
        if first.is_none() && !leaves {
            return Plan::Nothing;
        }
        let mut states = Vec::new();
        if leaves || first.is_some_and(|first| FRAME_HEADER_BYTES + first.unit_bytes > self.tail_bytes()) {
            let Some(next) = self.ahead.pop_front() else { return Plan::Stuck };
            self.current = next.header.sequence;
            self.offset = SEGMENT_HEADER_BYTES;
            self.segments.insert(self.current, next);
            states = self.written.iter().map(|(group, written)| state_record(*group, written)).collect();
        }
        let states_bytes: u64 = states.iter().map(Record::encoded_bytes).sum();
        let taken = self.take_items(states_bytes, batch_bytes_max).or_else(|| leaves.then(Default::default));
        let Some((items, items_bytes)) = taken else { return Plan::Stuck };
        let Some(segment) = self.segments.get(&self.current) else { return Plan::Stuck };
        let batch = Batch {
            segment: segment.header,
            path: segment.path.clone(),
            file: segment.file.clone(),
            offset: self.offset,
            sequence: self.next_batch,
            states,
            items,
        };
        self.offset += align(FRAME_HEADER_BYTES + states_bytes + items_bytes);
        self.next_batch += 1;
        Plan::Batch(Box::new(batch))
    }

    fn take_items(&mut self, states_bytes: u64, batch_bytes_max: u64) -> Option<(Vec<Item>, u64)> {
        let tail_bytes = self.tail_bytes().checked_sub(FRAME_HEADER_BYTES + states_bytes)?;
        let mut items = Vec::new();
        let mut taken_bytes = 0;
        while let Some(item) = self.queue.front() {
            let bytes = item.unit_bytes;
            if taken_bytes + bytes > tail_bytes
                || (bytes > 0 && taken_bytes > 0 && taken_bytes + bytes > batch_bytes_max)
            {
                break;
            }
            let item = self.queue.pop_front()?;
            taken_bytes += bytes;
            self.account_taken(&item);
            items.push(item);
        }
        (!items.is_empty()).then_some((items, taken_bytes))
    }

    fn account_taken(&mut self, item: &Item) {
        self.queue_base += 1;
        self.queue_bytes -= item.record.encoded_bytes();
        self.queue_charge -= item.charge;
        self.urgent -= usize::from(item.record.kind != Kind::Committed);
        if self.queue.is_empty() {
            self.queue_largest = 0;
        }
        if item.record.kind == Kind::Remove {
            self.removes -= 1;
            self.written.remove(&item.record.group);
        } else {
            self.written.entry(item.record.group).or_default().apply(&item.record);
        }
    }

    /// Marks a batch as durable. Returns the callbacks to call, in order, and whether a segment was retired.
    pub fn finish(&mut self, batch: Batch, cache_bytes_max: usize) -> (Vec<Done>, bool) {
        let mut offset =
            batch.offset + FRAME_HEADER_BYTES + batch.states.iter().map(Record::encoded_bytes).sum::<u64>();
        let mut waiting = Vec::with_capacity(batch.items.len());
        for item in batch.items {
            self.finish_record(batch.segment.sequence, offset, &item);
            offset += item.record.encoded_bytes();
            waiting.extend(item.done);
        }
        self.evict(cache_bytes_max);
        (waiting, self.retire())
    }

    fn finish_record(&mut self, segment: u64, offset: u64, item: &Item) {
        let record = &item.record;
        match record.kind {
            Kind::Entry => {
                if let Some(group) = self.groups.get_mut(&record.group) {
                    group.place(record.index, item.ticket, segment, offset, record.payload.len() as u64);
                }
                if let Some(segment) = self.segments.get_mut(&segment) {
                    segment.note_entry(record.group, record.index);
                }
            }
            Kind::Purge => {
                self.durable_purged.insert(record.group, record.index);
            }
            Kind::TruncateAfter | Kind::TruncateAll | Kind::Remove => {
                if record.kind == Kind::Remove {
                    self.durable_purged.remove(&record.group);
                }
                let kept = (record.kind == Kind::TruncateAfter).then_some(record.index);
                self.segments.values_mut().for_each(|segment| segment.note_cut(record.group, kept));
            }
            Kind::Vote | Kind::Committed | Kind::State => {}
        }
    }

    /// Retires the oldest segments for as long as nothing in them is needed; the current one always stays.
    pub fn retire(&mut self) -> bool {
        let before = self.retired.len();
        while let Some(oldest) = self.segments.first_entry() {
            let needed = oldest
                .get()
                .highest
                .iter()
                .any(|(group, highest)| self.durable_purged.get(group).is_none_or(|purged| purged < highest));
            if needed || *oldest.key() == self.current {
                break;
            }
            self.retired.push_back(oldest.remove());
        }
        self.retired.len() > before
    }

    /// Evicts the oldest cached entries of the group with the largest cache, until all caches together are within the
    /// limit. What waits to be written is in memory anyway. If it counted, entries would be evicted under load just when
    /// replicas are about to apply them.
    fn evict(&mut self, cache_bytes_max: usize) {
        let bytes_max = cache_bytes_max + self.queue_bytes as usize;
        while self.cached_bytes > bytes_max {
            let wanted = self.cached_bytes - bytes_max + cache_bytes_max / 16;
            let Some(largest) = self.groups.values_mut().max_by_key(|group| group.cached_bytes()) else { break };
            let freed = largest.evict(wanted);
            self.cached_bytes -= freed;
            if freed == 0 {
                break;
            }
        }
    }
}

impl Segment {
    /// The file is needed until this entry is purged or cut off.
    pub fn note_entry(&mut self, group: GroupId, index: u64) {
        let highest = self.highest.entry(group).or_insert(index);
        *highest = index.max(*highest);
    }

    /// A group's entries after `kept`, or all of them, are cut off. A quiet group may never get that far again, and would keep this
    /// segment and all later ones.
    pub fn note_cut(&mut self, group: GroupId, kept: Option<u64>) {
        if let (Some(highest), Some(kept)) = (self.highest.remove(&group), kept) {
            self.highest.insert(group, highest.min(kept));
        }
    }
}

fn state_record(group: GroupId, written: &Written) -> Record {
    Record { group, kind: Kind::State, index: 0, payload: written.encode() }
}

/// The most bytes that a frame's header and padding take.
const FRAME_COST_BYTES: u64 = ALIGNMENT + FRAME_HEADER_BYTES;

/// The most bytes that frames add to an operation of `bytes`: one frame in which it ends, and further ones because
/// the size of a batch is bounded. Any two neighbouring ones of these together exceed the bound, hence the factor of
/// two. Space lost at the end of a segment is accounted for by [`State::room`].
pub(super) fn frame_overhead(bytes: u64, options: &LogOptions) -> u64 {
    FRAME_COST_BYTES * (1 + 2 * bytes / options.batch_bytes_max as u64)
}
