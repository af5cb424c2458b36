//! Which writes of a former primary other regions may lack, and the operation that reconciles each of them.

use super::ShardReport;
use crate::{
    Key, Op, Record, RegionId, ShardId, Stamp,
    control::{Founding, Region},
    reconciliation::Orphaned,
    state::{Receipt, Transaction},
    tombstones::Return,
};
use std::collections::BTreeSet;

/// The position in a shard's log up to which other regions have its writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopiedUpTo {
    /// Up to this stamp. If several entries have this stamp, the last of them may be missing.
    pub stamp: Stamp,
    /// Up to this index; 0 where only the stamp is known.
    pub index: u64,
}

impl CopiedUpTo {
    /// Up to where other regions had received what a shard of region `by` wrote for a home region. If some of the shard's
    /// slots came from another shard, their changes were logged there under other indexes, so only the lowest stamp
    /// counts.
    pub fn of(home: &Region, (by, shard): (RegionId, ShardId), has_moved_slots: bool) -> Self {
        if has_moved_slots {
            let theirs = home.cut.iter().filter(|((region, _), _)| *region == by);
            return Self { stamp: theirs.map(|(_, gap)| gap.stamp).min().unwrap_or(0), index: 0 };
        }
        home.cut.get(&(by, shard)).map_or(Self::default(), |gap| Self { stamp: gap.stamp, index: gap.index })
    }

    /// Whether a record lies beyond this position. `changed` holds the keys that entries after its index changed.
    pub fn excludes(&self, key: &Key, record: &Record, changed: &BTreeSet<Key>) -> bool {
        record.written > self.stamp || changed.contains(key)
    }
}

/// [`CopiedUpTo::of`] for a shard of region `by` that has made this report.
pub fn received_up_to(home: &Region, by: RegionId, (shard, standing): (ShardId, &ShardReport)) -> CopiedUpTo {
    CopiedUpTo::of(home, (by, shard), standing.has_moved)
}

/// What is reconciled in one step: a record, or those that transactions have linked.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WriteGroup {
    /// The records as the former primary has left them.
    pub records: Vec<(Key, Record)>,
    /// What links them.
    pub transactions: Vec<Transaction>,
    /// Their receipts.
    pub receipts: Vec<Receipt>,
}

impl WriteGroup {
    /// A record by itself.
    pub fn of(record: (Key, Record)) -> Self {
        Self { records: vec![record], ..Self::default() }
    }

    /// The operation with which the primary of `home` reconciles these writes of region `by`.
    pub fn settle_op(self, by: RegionId, home: &Region, how: Return, is_unacknowledged: bool) -> Op {
        let Self { records, transactions, receipts } = self;
        let is_contested =
            home.lost_successors.keys().chain([&home.id]).any(|other| *other != by && home.is_unsettled(*other));
        let (home, epoch) = (home.id, home.epoch);
        let written_under = records.iter().map(|(_, mine)| mine.version.epoch).max().unwrap_or(0);
        // Records with a later epoch than this region's last one were written by others. Its own may have any earlier
        // epoch.
        let since = if by != home && Founding::of_epoch(written_under).is_beside(Founding::of_epoch(epoch)) {
            // Two sides of a cut went on alone. The home region may have written since under the epoch that it had before,
            // so no epoch tells whether its record is older than this one.
            0
        } else {
            written_under.saturating_add(1).min(epoch)
        };
        let orphans = records.into_iter().map(|(key, mine)| Orphaned { key, mine, base: None }).collect();
        Op::Settle { by, home, epoch: since, how, orphans, is_contested, is_unacknowledged, transactions, receipts }
    }
}
