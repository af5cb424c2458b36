//! Lets a leader apply the commands that other nodes have forwarded without decoding them a second time.

use super::entry::{Entry, WriteBatch};
use crate::raft::Proposal;
use bytes::Bytes;
use parking_lot::Mutex;
use sojourn_core::Stamp;
use sojourn_proto::wire::FORMAT_VERSION;
use std::collections::VecDeque;

/// The entries that this node has proposed and not applied yet, in their order.
#[derive(Default)]
pub(super) struct ProposedEntries(Mutex<VecDeque<(Bytes, Stamp, Vec<WriteBatch>)>>);

impl ProposedEntries {
    /// Remembers that `bytes` encode these batches, in the format of this build.
    pub fn push(&self, bytes: Bytes, stamp: Stamp, batches: Vec<WriteBatch>) {
        self.0.lock().push_back((bytes, stamp, batches));
    }

    /// What decoding `proposal` would return, if it is the next of these entries.
    pub fn take(&self, proposal: &Proposal) -> Option<Entry> {
        let (_, stamp, batches) = self.0.lock().pop_front_if(|(bytes, ..)| *bytes == proposal.0)?;
        let mut commands = Vec::with_capacity(batches.iter().map(|batch| batch.count() as usize).sum());
        batches.iter().for_each(|batch| batch.push_logged(&mut commands));
        Some(Entry { version: FORMAT_VERSION, stamp, commands })
    }

    /// Forgets all, because one of them has failed.
    pub fn clear(&self) {
        self.0.lock().clear();
    }
}
