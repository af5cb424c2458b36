//! Keeps a former primary's transactions atomic: if one key of a group conflicts, none of its writes is applied.
//!
//! That also keeps out the first attempt of a request that was retried here, since the retry has written one of its keys. Deletes are
//! the exception, because a logout always wins.

use super::{Edition, Transaction, apply_context::ApplyContext};
use crate::{
    Body, Fields, Key, Life, Record, Stamp,
    policy::TOMBSTONE_MS_MIN,
    reconciliation::{Orphaned, Settled},
};

impl ApplyContext<'_> {
    /// Whether applying the orphans one by one would tear a transaction. This shard has written under `epoch` or later ones.
    pub(super) fn would_tear(
        &self,
        (transactions, orphans): (&[Transaction], &[Orphaned]),
        epoch: u32,
        loses: impl Fn(&Orphaned) -> bool,
    ) -> bool {
        let written_here = |key: &Key| self.state.records.get(key).filter(|it| it.version.epoch >= epoch);
        let is_inherited = |transaction: &&Transaction| {
            transaction.written.iter().any(|(key, rank)| {
                self.state.records.get(key).is_some_and(|it| it.version.epoch == rank.1.epoch && it.rank() >= *rank)
            })
        };
        let conflicts = |orphan: &&Orphaned| {
            let has_ended = orphan.mine.life != Life::Live && !orphan.mine.is_expiry();
            // Both sides have taken the same value away, or this one has logged out what the other has renamed.
            let has_ended_twice = has_ended && written_here(&orphan.key).is_some_and(|it| it.was_deleted_after(0));
            // A collection that was created here has this region's own epoch, which may be an earlier one.
            let is_superseded = self.state.edition >= Edition::Format15
                && orphan.mine.is_emptied()
                && self.state.records.get(&orphan.key).is_some_and(|it| it.incarnation > orphan.mine.incarnation);
            loses(orphan) || has_ended_twice || is_superseded
        };
        let conflicting = std::collections::BTreeSet::from_iter(orphans.iter().filter(conflicts).map(|it| &it.key));
        transactions.iter().filter(|transaction| !is_inherited(transaction)).any(|transaction| {
            transaction.written.iter().any(|(key, _)| conflicting.contains(key))
                || transaction.read.iter().filter_map(written_here).any(|record| !record.is_expiry())
        })
    }

    /// The record that undoes a write which would have been applied, in every region that has it.
    pub(super) fn reject(&mut self, key: &Key, settled: &Settled, current: Option<&Record>) -> Option<Record> {
        let Settled::FastForwarded { record: loser } = settled else { return None };
        self.state.orders(key, loser).then(|| {
            let kept = current.filter(|current| current.incarnation == loser.incarnation);
            let kept = kept.cloned().unwrap_or_else(|| expired(loser, self.stamp));
            let (version, life) = (self.next_version(key, loser.home, loser.version), kept.life.get().into());
            Record { version, life, home: loser.home, written: self.stamp, ..kept }
        })
    }
}

fn expired(record: &Record, at: Stamp) -> Record {
    let collect_at = at.max(record.incarnation.stamp).saturating_add(TOMBSTONE_MS_MIN);
    let life = Life::Dead { at, collect_at, expired: true }.into();
    Record { life, owner: None, ..record.with_body(Body::Hot(Fields::new())) }
}
