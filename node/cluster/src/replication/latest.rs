//! Condenses the changes of several log entries into a batch: one record per session, and edits where followers have most of it.

use sojourn_core::{
    Effect, Key, Record, RegionId, Request, State,
    session::Edit,
    state::{Edited, Receipt},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The latest record of each session that changed, with the edits since the previous batch if all writes were edits.
#[derive(Default)]
pub(super) struct Latest(BTreeMap<Key, (Arc<Record>, Option<Vec<Edited>>)>);

impl Latest {
    pub fn add(&mut self, Effect { key, record, edited, .. }: Effect) {
        let record = record.to_arc();
        let (latest, edits) = self.0.entry(key).or_insert_with(|| (record.clone(), Some(Vec::new())));
        *latest = record;
        match (&mut *edits, edited) {
            (Some(edits), Some(edited)) => edits.push(edited),
            _ => *edits = None,
        }
    }

    /// The records and edits of the batch. `under` is the key that the follower knows a record by. `needs_whole` is asked
    /// once about each such key.
    pub fn finish(
        self,
        under: impl Fn(&Key, &Record) -> Key,
        mut needs_whole: impl FnMut(&Key) -> bool,
    ) -> (Vec<(Key, Record)>, BTreeMap<Key, Edit>) {
        let (mut records, mut edits) = (Vec::with_capacity(self.0.len()), BTreeMap::new());
        for (key, (record, edited)) in self.0 {
            let key = under(&key, &record);
            let takes_edit = !needs_whole(&key);
            let Some((edited, fields)) = edited.zip(record.fields()).filter(|_| takes_edit) else {
                records.push((key, Arc::unwrap_or_clone(record)));
                continue;
            };
            let mut names: Vec<&[u8]> = edited.iter().flat_map(|edited| &*edited.names).map(|name| &**name).collect();
            names.sort_unstable();
            names.dedup();
            edits.insert(key.clone(), Edit::of(fields, names));
            records.push((key, record.head()));
        }
        (records, edits)
    }
}

/// The requests whose receipts a stream has sent. Those of an idle client would otherwise go with each later write of their key.
#[derive(Default)]
pub(super) struct SentReceipts {
    requests: BTreeSet<Request>,
    pruned_at_len: usize,
}

impl SentReceipts {
    /// The receipts of the next batch.
    pub fn next(&mut self, state: &State, to: RegionId, records: &[(Key, Record)]) -> Vec<Receipt> {
        if self.requests.len() > self.pruned_at_len {
            self.requests.retain(|request| state.applied_by(*request).is_some());
            self.pruned_at_len = 2 * self.requests.len();
        }
        state.receipts_for(to, records, |request| self.requests.insert(Request { settled: 0, ..request }))
    }
}
