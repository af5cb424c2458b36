//! Reconciles the removal of a collection's last member like any other removal, which loses to a write of the successor.
//!
//! Merging alone would not do that: a tombstone wins over its session, and a refilled collection is a later one. So the primary
//! writes its own members again, as a still later collection. The receipt of the removal loses with it, so a request that is still
//! waiting runs again here.

use super::{Edition, apply_context::ApplyContext};
use crate::{Incarnation, Key, Kind, Life, Record, logins::user_of, reconciliation::Orphaned};
use std::{cmp::Ordering, sync::Arc};

impl ApplyContext<'_> {
    /// Handles a delete that finds no live session. If the key was only emptied, it is deleted now, which wins over any write.
    pub(super) fn delete_missing(&mut self, key: &Key) {
        if self.state.edition >= Edition::Format15 && self.state.records.get(key).is_some_and(|it| it.is_emptied()) {
            self.end(key, false);
        }
        self.ban_expired(key);
    }

    /// The collection here that a merge with `mine` would replace, although nobody is known to have deleted it.
    pub(super) fn collection_replaced_by(
        &self,
        Orphaned { key, mine, .. }: &Orphaned,
        is_unacknowledged: bool,
    ) -> Option<Arc<Record>> {
        if self.state.edition < Edition::Format15 {
            return None;
        }
        self.state.records.get(key).filter(|current| {
            self.state.orders(key, current)
                && !current.is_frozen()
                && only_changes_members(mine, current, is_unacknowledged)
        })
    }

    /// The record with the members of `current` that wins over `loser` in every region.
    pub(super) fn keep_collection(&mut self, key: &Key, current: &Record, loser: &Record) -> Record {
        let incarnation = Incarnation { stamp: loser.incarnation.stamp.saturating_add(1), ..current.incarnation };
        let version = self.next_version(key, current.home, current.version.max(loser.version));
        Record { incarnation, version, written: self.stamp, ..current.clone() }
    }
}

fn only_changes_members(mine: &Record, current: &Record, is_unacknowledged: bool) -> bool {
    if (mine.home, mine.kind) != (current.home, current.kind) || user_of(current.owner.as_deref()).is_some() {
        return false;
    }
    let is_emptying = mine.is_emptied() && current.life == Life::Live;
    match (mine.kind, mine.incarnation.cmp(&current.incarnation)) {
        // A hash may be a session, so a delete that was acknowledged, or that a refill hides, has to win.
        (Kind::String, _) | (Kind::Hash, Ordering::Greater) | (_, Ordering::Less) => false,
        (Kind::Hash, Ordering::Equal) => is_emptying && is_unacknowledged,
        (Kind::Set | Kind::SortedSet | Kind::List, Ordering::Equal) => is_emptying,
        (Kind::Set | Kind::SortedSet | Kind::List, Ordering::Greater) => {
            is_unacknowledged && !is_deleted(mine) && (current.life == Life::Live || current.is_emptied())
        }
    }
}

fn is_deleted(record: &Record) -> bool {
    record.life != Life::Live && !record.is_expiry() && !record.is_emptied()
}
