//! Decides which tombstones a shard drops, a few with each entry: see [`crate::tombstones`].
//!
//! The shard's region finds out which tombstones are known everywhere, for all home regions at once, and logs the
//! result. From that entry on, the shard accepts no data that was requested earlier: it may be older than the
//! tombstones that are dropped now.
//!
//! A shard that follows no region and is followed by none does not have to ask whether they are known everywhere.
//!
//! Entries up to format 7 also drop tombstones whose absolute deadline has passed. For them, tombstones are searched in
//! that order, too.

use super::{Edition, State, apply_context::ApplyContext, index::List};
use crate::{
    Bug,
    command::Outcome,
    ids::{Key, Stamp},
    session::{Life, Record},
    tombstones::{CLOCK_SLACK_MS, Collectable, is_overdue, may_collect},
};
use std::{collections::BTreeSet, sync::Arc};

/// The maximum number of tombstones that one entry drops, so that no entry takes long. It looks at twice as many.
pub const COLLECTED_PER_APPLY_MAX: usize = 16;

/// The maximum number of due tombstones that are looked at for [`State::tombs`].
const LOOKS_MAX: usize = 1_024;

/// The maximum number of due tombstones that are counted for [`State::tombs`], so that counting takes about a
/// millisecond.
pub const DUE_COUNTED_MAX: usize = 131_072;

/// The tombstones of a shard, summarised.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tombs {
    /// Their number.
    pub count: u64,
    /// Those that are known everywhere.
    pub swept: Collectable,
    /// The time at which the latest tombstone was made that is due and not known everywhere, among those that were
    /// looked at.
    pub waiting: Option<Stamp>,
    /// How many the next entries will drop, among those that were looked at.
    pub collectable: u64,
    /// How many are due, whether they may be dropped or not; at most [`DUE_COUNTED_MAX`].
    pub due: u64,
}

impl State {
    pub(super) fn collect_tombstones(&mut self, stamp: Stamp) {
        let looked_at = self.ended_until(stamp, List::Dead).chain(self.ended_until(stamp, List::Refused));
        let gone = looked_at.filter(|(_, record)| self.may_go(record, stamp)).map(|(key, _)| key.clone());
        // A tombstone may be in both lists.
        let gone: BTreeSet<Key> = gone.collect();
        self.collected = gone.into_iter().take(COLLECTED_PER_APPLY_MAX).collect();
        for at in 0..self.collected.len() {
            self.forget(&self.collected[at].clone());
        }
    }

    /// The first due tombstones of a list.
    fn ended_until(&self, stamp: Stamp, list: List) -> impl Iterator<Item = (Key, Arc<Record>)> {
        let entries = self.index.dead(list).until(stamp, None);
        entries.flat_map(move |entry| self.at(entry, list)).take(COLLECTED_PER_APPLY_MAX)
    }

    fn may_go(&self, record: &Record, stamp: Stamp) -> bool {
        let swept = self.plants.has(Bug::TombstonesByWindow) || self.is_alone() || self.swept.covers(record);
        let goes_by_deadline = self.edition < Edition::Format8 || self.plants.has(Bug::TombstonesByDeadline);
        let overdue = goes_by_deadline && self.acts_for(self.region).is_some() && is_overdue(record, stamp);
        may_collect(record, swept || overdue, stamp)
    }

    /// The state of the shard's tombstones at `now`.
    pub fn tombs(&self, now: Stamp) -> Tombs {
        let swept = self.swept;
        let dead = self.index.dead(List::Dead);
        let mut tombs = Tombs { count: dead.len(), swept, waiting: None, collectable: 0, due: 0 };
        if tombs.count == 0 {
            return tombs;
        }
        tombs.due = dead.until(now, None).take(DUE_COUNTED_MAX).count() as u64;
        let due = dead.until(now, None).take(LOOKS_MAX);
        for (_, record) in due.flat_map(|entry| self.at(entry, List::Dead)) {
            match record.life.get() {
                _ if self.may_go(&record, now) => tombs.collectable += 1,
                Life::Dead { at, .. } => tombs.waiting = tombs.waiting.max(Some(at)),
                Life::Live => {}
            }
        }
        tombs
    }

    /// Whether data that was requested at `asked` may have been read before other regions had a tombstone that this
    /// shard may have dropped by now.
    ///
    /// Data that was requested at the very stamp of the collection may have been requested before it: then the request
    /// is repeated. In the first release no two entries had the same stamp.
    pub(super) fn may_predate_a_sweep(&self, asked: Stamp) -> bool {
        if self.edition < Edition::Format4 { asked < self.swept_at } else { asked <= self.swept_at }
    }
}

impl ApplyContext<'_> {
    pub(super) fn swept(&mut self, known: Collectable) -> Outcome {
        if known > self.state.swept {
            (self.state.swept, self.state.swept_at) = (known, self.stamp);
        }
        Outcome::Done
    }
}

/// The time from which every region refuses a live copy of an ended session.
pub(super) fn refused_at(record: &Record, collect_at: Stamp) -> Stamp {
    record.absolute_deadline.saturating_add(CLOCK_SLACK_MS).max(collect_at)
}
