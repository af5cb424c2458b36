//! Entries that are too large for the log, such as a whole large session from another region, are logged in fragments.
//!
//! The fragments of an entry follow each other without any other entry between them, and the entry is applied with the
//! last one. Whatever interrupts them, such as a new leader's first entry, discards them, and the caller retries.
//!
//! A fragment is `TAG u8 | length of the entry u64 | offset u64 | bytes`.

use super::entry::{self, Entry};
use crate::raft::Proposal;
use bytes::{Buf, Bytes};
use std::io;

/// The first format that has fragments.
pub const FRAGMENTS_SINCE: u8 = 12;

/// No format has this number, with which whole entries begin.
const TAG: u8 = 0xff;

/// Splits an entry into fragments with at most `bytes_max` of its bytes.
pub(super) fn split(entry: &[u8], bytes_max: usize) -> impl Iterator<Item = Bytes> {
    entry.chunks(bytes_max).enumerate().map(move |(number, bytes)| {
        let [length, offset] = [entry.len(), number * bytes_max].map(|number| (number as u64).to_le_bytes());
        [&[TAG], &length[..], &offset, bytes].concat().into()
    })
}

/// What a proposal means after the ones before it.
#[derive(Clone, Debug)]
pub enum Step {
    /// A whole entry, or the last fragment of one.
    Entry(Entry),
    /// A fragment that is not the last: the entry's first bytes if `is_first`, else its next ones.
    Fragment {
        /// Whether it begins an entry.
        is_first: bool,
        /// The bytes.
        bytes: Bytes,
    },
    /// A fragment whose predecessors were discarded.
    Orphan,
}

/// The fragments of the entry that is not complete yet. They are part of a shard's replicated state.
#[derive(Clone, Debug, Default)]
pub struct Fragments(Vec<Bytes>);

impl Fragments {
    /// Restores what [`Self::bytes`] returned.
    pub(super) fn of(bytes: &[u8]) -> Self {
        Self(vec![Bytes::copy_from_slice(bytes)])
    }

    /// The bytes so far; `None` between entries.
    pub(super) fn bytes(&self) -> Option<Vec<u8>> {
        (!self.0.is_empty()).then(|| self.0.concat())
    }

    /// Decodes the next proposal of the log.
    ///
    /// # Errors
    /// The entry has an unknown format.
    pub fn read(&self, proposal: &Proposal) -> io::Result<Step> {
        let Some(mut bytes) = proposal.0.strip_prefix(&[TAG]) else { return entry::decode(proposal).map(Step::Entry) };
        let (length, offset) = (bytes.try_get_u64_le()?, bytes.try_get_u64_le()?);
        let earlier = if offset == 0 { &[] } else { &self.0[..] };
        if earlier.iter().map(|bytes| bytes.len() as u64).sum::<u64>() != offset {
            return Ok(Step::Orphan);
        }
        // A copy, because the proposal holds space in the log.
        let bytes = Bytes::copy_from_slice(bytes);
        if offset + (bytes.len() as u64) < length {
            return Ok(Step::Fragment { is_first: offset == 0, bytes });
        }
        entry::decode(&Proposal([earlier, &[bytes]].concat().concat().into())).map(Step::Entry)
    }

    /// Goes on to the next proposal. Returns the entry that is to be applied, if any.
    pub fn advance(&mut self, step: Step) -> Option<Entry> {
        if !matches!(step, Step::Fragment { is_first: false, .. }) {
            self.discard();
        }
        match step {
            Step::Entry(entry) => return Some(entry),
            Step::Fragment { bytes, .. } => self.0.push(bytes),
            Step::Orphan => {}
        }
        None
    }

    /// Call this for each of Raft's own entries.
    pub fn discard(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::WriteBatch;
    use sojourn_core::{Command, Key, NamespaceId, Op};

    fn entry(stamp: u64) -> Bytes {
        let key = Key::new(NamespaceId(0), b"an id that makes for several fragments").expect("a key");
        let batch = WriteBatch::new(&[Command::internal(key, Op::Destroy)]);
        entry::encode(FRAGMENTS_SINCE, stamp, [&batch].into_iter()).expect("an entry").0
    }

    /// The stamps of the entries that a log yields. `None` stands for an entry of Raft. The replica restarts after each.
    fn applied(log: &[Option<Bytes>]) -> Vec<u64> {
        let mut fragments = Fragments::default();
        let apply = |proposal: &Option<Bytes>| {
            fragments = fragments.bytes().map(|bytes| Fragments::of(&bytes)).unwrap_or_default();
            let step = proposal.clone().map(|bytes| fragments.read(&Proposal(bytes)).expect("readable"));
            fragments.advance(step.unwrap_or(Step::Orphan)).map(|entry| entry.stamp)
        };
        log.iter().filter_map(apply).collect()
    }

    #[test]
    fn an_entry_is_applied_only_if_nothing_interrupts_its_fragments() {
        let [one, two] = [1, 2].map(|stamp| split(&entry(stamp), 16).map(Some).collect::<Vec<_>>());
        assert!(one.len() > 3);
        assert_eq!(applied(&[one.clone(), two.clone()].concat()), [1, 2]);
        for at in 1..one.len() {
            let (first, rest) = one.split_at(at);
            assert_eq!(applied(&[first, &[None], rest, &two].concat()), [2]);
            assert_eq!(applied(&[first, &[Some(entry(3))], rest].concat()), [3]);
            assert_eq!(applied(&[first, &two, rest].concat()), [2]);
            assert_eq!(applied(&[first, &rest[1..], &one].concat()), [1]);
        }
    }
}
