//! What the log keeps in memory for each group: the positions of all entries, the bytes of recent entries, and the
//! hard state (vote, committed and purged values).

use super::format::{Kind, Record};
use bytes::{Buf, BufMut, Bytes};
use std::collections::VecDeque;

/// Where an entry's record is. It is packed into twelve bytes, because there is one for each entry of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EntryPointer {
    /// Sequence number of the segment. Zero while the entry waits to be written; then the other two fields hold its
    /// ticket.
    segment: u32,
    offset: u32,
    payload_bytes: u32,
}

/// Where the record of a written entry is.
#[derive(Clone, Copy)]
pub(super) struct Location {
    /// Sequence number of the segment.
    pub segment: u64,
    pub offset: u64,
    pub payload_bytes: u64,
}

/// The highest index that an entry can have, so that there is always a next one.
pub(super) const INDEX_MAX: u64 = u64::MAX - 1;

impl EntryPointer {
    fn waiting(ticket: u64) -> Self {
        Self { segment: 0, offset: (ticket >> 32) as u32, payload_bytes: ticket as u32 }
    }

    /// All values fit into 32 bits. [`super::LogOptions`] bound the size of segments, and even with the smallest ones,
    /// sequence numbers would take 512 TiB of writes to get that high.
    fn written(segment: u64, offset: u64, payload_bytes: u64) -> Self {
        Self { segment: segment as u32, offset: offset as u32, payload_bytes: payload_bytes as u32 }
    }

    /// `None` while the entry waits to be written.
    pub fn location(self) -> Option<Location> {
        let [segment, offset, payload_bytes] = [self.segment, self.offset, self.payload_bytes].map(u64::from);
        (segment != 0).then_some(Location { segment, offset, payload_bytes })
    }
}

/// One group as its callers see it, including operations that are queued and not on disk yet.
#[derive(Default)]
pub(super) struct GroupIndex {
    /// Index of the first entry in `slots`.
    first: u64,
    /// How many entries before it were in segments that no longer exist. There are some only during recovery, which fails if any
    /// are left at its end.
    missing: u64,
    slots: VecDeque<EntryPointer>,
    /// The bytes of the most recent entries, the newest one last.
    cached: VecDeque<Bytes>,
    cached_bytes: usize,
    pub purged: Option<(u64, Bytes)>,
    pub vote: Option<Bytes>,
    pub committed: Option<Bytes>,
}

impl GroupIndex {
    /// First and last index, if there are entries.
    pub fn range(&self) -> Option<(u64, u64)> {
        let count = self.missing + self.slots.len() as u64;
        let first = self.first - self.missing;
        (count > 0).then(|| (first, first + count - 1))
    }

    /// The only index that the next entry may have; `None` if the group never had an entry, because it may start at
    /// any index.
    pub fn next_index(&self) -> Option<u64> {
        self.range().map(|(_, last)| last + 1).or(self.purged.as_ref().map(|(index, _)| index + 1))
    }

    /// Adds an entry that waits to be written. Returns by how many bytes the cache grew.
    pub fn push_waiting(&mut self, index: u64, ticket: u64, bytes: Bytes) -> usize {
        self.push_slot(index, EntryPointer::waiting(ticket));
        let cost = cache_cost(&bytes);
        self.cached.push_back(bytes);
        self.cached_bytes += cost;
        cost
    }

    pub fn push_written(&mut self, index: u64, segment: u64, offset: u64, payload_bytes: u64) {
        self.push_slot(index, EntryPointer::written(segment, offset, payload_bytes));
    }

    fn push_slot(&mut self, index: u64, slot: EntryPointer) {
        if self.slots.is_empty() && self.missing == 0 {
            self.first = index;
        }
        self.slots.push_back(slot);
    }

    /// Where the entry at `index` is, if the group has it.
    pub fn slot(&self, index: u64) -> Option<EntryPointer> {
        self.slots.get(self.position(index)?).copied()
    }

    /// Where in `slots` the entry at `index` belongs.
    fn position(&self, index: u64) -> Option<usize> {
        usize::try_from(index.checked_sub(self.first)?).ok()
    }

    /// Index of the first entry whose segment was not found.
    pub fn first_missing(&self) -> Option<u64> {
        (self.missing > 0).then(|| self.first - self.missing)
    }

    /// The entry's bytes, if they are in the cache.
    pub fn cached(&self, index: u64) -> Option<&Bytes> {
        self.cached.get(self.position(index)?.checked_sub(self.slots.len() - self.cached.len())?)
    }

    pub fn cached_bytes(&self) -> usize {
        self.cached_bytes
    }

    /// Records where a waiting entry was written, unless it was truncated or purged in the meantime.
    pub fn place(&mut self, index: u64, ticket: u64, segment: u64, offset: u64, payload_bytes: u64) {
        if let Some(slot) = self.position(index).and_then(|position| self.slots.get_mut(position))
            && *slot == EntryPointer::waiting(ticket)
        {
            *slot = EntryPointer::written(segment, offset, payload_bytes);
        }
    }

    /// Removes entries above `index`, or all if `None`. Returns by how many bytes the cache shrank.
    pub fn truncate_after(&mut self, index: Option<u64>) -> usize {
        let end = index.map_or(0, |index| index + 1);
        let keep = end.saturating_sub(self.first);
        let missing = self.first.saturating_sub(end).min(self.missing);
        (self.first, self.missing) = (self.first - missing, self.missing - missing);
        let mut freed = 0;
        while self.slots.len() as u64 > keep {
            self.slots.pop_back();
            freed += self.cached.pop_back().as_ref().map_or(0, cache_cost);
        }
        self.cached_bytes -= freed;
        freed
    }

    /// Removes entries up to `index`. Returns by how many bytes the cache shrank.
    pub fn purge(&mut self, index: u64, id: Bytes) -> usize {
        let mut freed = 0;
        self.missing = self.missing.min(self.first.saturating_sub(index + 1));
        while !self.slots.is_empty() && self.first <= index {
            if self.cached.len() == self.slots.len() {
                freed += self.cached.pop_front().as_ref().map_or(0, cache_cost);
            }
            self.slots.pop_front();
            self.first += 1;
        }
        // Returns the memory of a long index once a checkpoint has covered its entries; it may have had millions.
        if self.slots.capacity() > 4 * self.slots.len().max(1024) {
            self.slots.shrink_to(2 * self.slots.len());
        }
        self.cached_bytes -= freed;
        self.purged = Some((index, id));
        freed
    }

    /// Removes the bytes of the oldest written entries from the cache until `wanted` bytes are freed. Returns how
    /// many were.
    pub fn evict(&mut self, wanted: usize) -> usize {
        let mut freed = 0;
        while freed < wanted && !self.cached.is_empty() {
            let slot = self.slots[self.slots.len() - self.cached.len()];
            if slot.location().is_none() {
                break;
            }
            freed += self.cached.pop_front().as_ref().map_or(0, cache_cost);
        }
        self.cached_bytes -= freed;
        freed
    }
}

fn cache_cost(bytes: &Bytes) -> usize {
    const OVERHEAD: usize = 64;
    bytes.len() + OVERHEAD
}

impl From<Written> for GroupIndex {
    /// A group whose entries are all missing.
    fn from(Written { range, purged, vote, committed }: Written) -> Self {
        let (first, missing) = range.map_or((0, 0), |(first, last)| (last + 1, last + 1 - first));
        Self { first, missing, purged, vote, committed, ..Self::default() }
    }
}

/// The state of one group according to the frames written so far. Every new segment starts with a copy of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Written {
    pub range: Option<(u64, u64)>,
    pub purged: Option<(u64, Bytes)>,
    pub vote: Option<Bytes>,
    pub committed: Option<Bytes>,
}

impl Written {
    pub fn of(group: &GroupIndex) -> Self {
        Self {
            range: group.range(),
            purged: group.purged.clone(),
            vote: group.vote.clone(),
            committed: group.committed.clone(),
        }
    }

    /// Applies one record; the caller handles `Remove` and `State`.
    pub fn apply(&mut self, record: &Record) {
        match record.kind {
            Kind::Entry => self.range = Some((self.range.map_or(record.index, |(first, _)| first), record.index)),
            Kind::Vote => self.vote = Some(record.payload.clone()),
            Kind::Committed => self.committed = Some(record.payload.clone()),
            Kind::TruncateAfter => {
                self.range = self.range.filter(|(first, _)| *first <= record.index);
                self.range = self.range.map(|(first, last)| (first, last.min(record.index)));
            }
            Kind::TruncateAll => self.range = None,
            Kind::Purge => {
                self.range = self.range.filter(|(_, last)| *last > record.index);
                self.range = self.range.map(|(first, last)| (first.max(record.index + 1), last));
                self.purged = Some((record.index, record.payload.clone()));
            }
            Kind::Remove | Kind::State => {}
        }
    }

    /// The payload of a `State` record.
    pub fn encode(&self) -> Bytes {
        let range = self.range.map(|(first, last)| [first.to_le_bytes(), last.to_le_bytes()].concat());
        let purged = self.purged.as_ref().map(|(index, id)| [&index.to_le_bytes()[..], id].concat());
        let mut bytes = Vec::with_capacity(64);
        for value in [range.as_deref(), purged.as_deref(), self.vote.as_deref(), self.committed.as_deref()] {
            // The length plus one, so that zero means "absent".
            bytes.put_u32_le(value.map_or(0, |value| value.len() as u32 + 1));
            bytes.put_slice(value.unwrap_or_default());
        }
        bytes.into()
    }

    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let range = match take_optional(&mut bytes)? {
            None => None,
            Some(range) => Some((index_of(range.get(..8)?)?, index_of(range.get(8..)?)?)),
        };
        let purged = match take_optional(&mut bytes)? {
            None => None,
            Some(purged) => Some((index_of(purged.get(..8)?)?, Bytes::copy_from_slice(purged.get(8..)?))),
        };
        let vote = take_optional(&mut bytes)?.map(Bytes::copy_from_slice);
        let committed = take_optional(&mut bytes)?.map(Bytes::copy_from_slice);
        let is_possible = bytes.is_empty() && range.is_none_or(|(first, last)| first <= last);
        is_possible.then_some(Self { range, purged, vote, committed })
    }
}

/// Takes one value of a `State` record, which may be absent; `None` if it is cut.
fn take_optional<'a>(bytes: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match bytes.try_get_u32_le().ok()?.checked_sub(1) {
        Some(length) => bytes.split_off(..length as usize).map(Some),
        None => Some(None),
    }
}

fn index_of(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.try_into().ok()?)).filter(|index| *index <= INDEX_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_entries_take_no_memory_however_many_a_state_claims() {
        let mut group = GroupIndex::from(Written { range: Some((5, INDEX_MAX)), ..Written::default() });
        assert_eq!((group.range(), group.first_missing()), (Some((5, INDEX_MAX)), Some(5)));
        group.truncate_after(Some(7));
        assert_eq!((group.range(), group.next_index()), (Some((5, 7)), Some(8)));
        group.push_written(8, 1, 4096, 10);
        group.purge(6, Bytes::new());
        assert_eq!((group.range(), group.first_missing()), (Some((7, 8)), Some(7)));
        group.truncate_after(Some(7));
        assert_eq!((group.range(), group.slot(7)), (Some((7, 7)), None));
        group.push_written(8, 1, 8192, 10);
        group.purge(7, Bytes::new());
        assert_eq!((group.range(), group.first_missing()), (Some((8, 8)), None));
    }
}
