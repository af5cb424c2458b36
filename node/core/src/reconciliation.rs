//! Settles a region's last writes when it returns after others have acted for it.
//!
//! Each session that the region changed after the cut is compared with the record that all others have by now.
//! Nothing is dropped silently: a conflict goes to the journal with both values, and the four counts add up to the
//! number of sessions looked at. The resulting record is always the one that `merge` gives, so copies that were
//! merged before, or are merged again, agree.
//!
//! The version of a record shows whether the others have changed it since the cut: regions that acted after the cut
//! wrote under an epoch that was drawn after it.

use crate::{
    ids::{Key, Stamp},
    merge::{is_superseded_expiry, merge_in},
    session::{Incarnation, Life, Record, Version},
    state::Edition,
    tombstones::replaces,
};
use std::cmp::Ordering;

/// A session that the returned region changed after the cut, with the versions to compare.
#[derive(Clone, Copy, Debug)]
pub struct Orphan<'a> {
    /// The record as the returned region left it.
    pub mine: &'a Record,
    /// The record at the cut, if it is known: distinguishes a touch from a write.
    pub base: Option<&'a Record>,
    /// The record that all others have now.
    pub current: Option<&'a Record>,
    /// The rules by which it is settled.
    pub edition: Edition,
}

/// An orphan as it is sent to the region that acts for the home region.
#[derive(Clone, Debug, PartialEq)]
pub struct Orphaned {
    /// The session.
    pub key: Key,
    /// See [`Orphan::mine`].
    pub mine: Record,
    /// See [`Orphan::base`].
    pub base: Option<Record>,
}

/// How an orphan was settled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Settled {
    /// Nothing to do: the others have the change already, or the session's lifetime is over.
    AlreadyApplied,
    /// A destroy or a touch was merged: no write of the others is lost.
    Merged {
        /// The resulting record.
        record: Record,
    },
    /// The others have written nothing since the cut, so the change is applied as the next write.
    FastForwarded {
        /// The resulting record.
        record: Record,
    },
    /// Both sides have written: one of the two values goes to the journal.
    Journaled {
        /// The resulting record; `None` if there is none.
        record: Option<Record>,
        /// The value that lost.
        loser: Record,
    },
}

/// The number of orphans settled in each way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// See [`Settled::AlreadyApplied`].
    pub already_applied: u64,
    /// See [`Settled::Merged`].
    pub merged: u64,
    /// See [`Settled::FastForwarded`].
    pub fast_forwarded: u64,
    /// See [`Settled::Journaled`].
    pub journaled: u64,
}

impl Tally {
    /// Counts one settled orphan.
    pub fn count(&mut self, settled: &Settled) {
        let counter = match settled {
            Settled::AlreadyApplied => &mut self.already_applied,
            Settled::Merged { .. } => &mut self.merged,
            Settled::FastForwarded { .. } => &mut self.fast_forwarded,
            Settled::Journaled { .. } => &mut self.journaled,
        };
        *counter += 1;
    }

    /// The number of all settled orphans.
    pub fn total(&self) -> u64 {
        let Self { already_applied, merged, fast_forwarded, journaled } = self;
        already_applied + merged + fast_forwarded + journaled
    }
}

impl Settled {
    /// The record to write; `None` if the current record stays.
    pub fn record(&self) -> Option<&Record> {
        match self {
            Self::AlreadyApplied => None,
            Self::Merged { record } | Self::FastForwarded { record } => Some(record),
            Self::Journaled { record, .. } => record.as_ref(),
        }
    }
}

/// Settles one session at `now`. `epoch` is the first one that was drawn for the home region after it last acted for
/// itself.
///
/// This is for regions that return while all tombstones from the time since the cut still exist (see `tombstones`).
/// Then, if the others have no record, nobody destroyed the session.
pub fn settle(orphan: Orphan<'_>, epoch: u32, now: Stamp) -> Settled {
    let Orphan { mine, base, current, edition } = orphan;
    let lives = mine.life == Life::Live;
    let is_over = lives && now >= mine.absolute_deadline;
    if is_over && !current.is_some_and(|theirs| replaces(mine, theirs)) {
        return Settled::AlreadyApplied;
    }
    let Some(current) = current else {
        let record = mine.clone();
        return if lives { Settled::FastForwarded { record } } else { Settled::Merged { record } };
    };
    let record = merge_in(edition, mine, current);
    if edition >= Edition::Format12 {
        // An expiry that does not count is no conflict: it has no value that could be lost.
        if is_superseded_expiry(mine, current) {
            return Settled::AlreadyApplied;
        }
        if is_superseded_expiry(current, mine) {
            return Settled::FastForwarded { record };
        }
    }
    let erases_save = !lives && record.life != Life::Live && current.is_live(now) && current.version.epoch >= epoch;
    if edition >= Edition::Format14 && erases_save && !current.is_brief() {
        return Settled::Journaled { record: Some(record), loser: current.clone() };
    }
    match lineage(mine, base, current, epoch) {
        Lineage::Next if lives => Settled::FastForwarded { record },
        Lineage::Harmless if record == *current => Settled::AlreadyApplied,
        Lineage::Next | Lineage::Harmless => Settled::Merged { record },
        Lineage::Parted => Settled::Journaled { record: Some(record), loser: loser(mine, current).clone() },
    }
}

/// Settles a session of a region that was away so long that tombstones may have been dropped. A session that the others
/// still have goes on as usual. Otherwise the region's writes never create a session where none lives, and the others'
/// sessions stay, but sessions that it ended stay ended. If it ended a session that the others still have, and then
/// created a new one under the same id, the new one replaces the old one: the others cannot have destroyed a session
/// that they never knew.
pub fn retire(orphan: Orphan<'_>, epoch: u32, now: Stamp) -> Settled {
    let Orphan { mine, current, .. } = orphan;
    let goes_on = |theirs: &Record| theirs.life == Life::Live && theirs.incarnation == mine.incarnation;
    match settle(orphan, epoch, now) {
        Settled::FastForwarded { .. } | Settled::Journaled { .. }
            if mine.life == Life::Live && !current.is_some_and(|theirs| goes_on(theirs) || replaces(mine, theirs)) =>
        {
            Settled::Journaled { record: current.cloned(), loser: mine.clone() }
        }
        settled => settled,
    }
}

/// A returned region's last write to a session that the others have only used since. Each use extends the idle deadline,
/// so these do, too. Otherwise a session that was in use all the time would end because of a write from long ago.
pub fn with_later_uses(record: Record, current: &Record) -> Record {
    let is_used = current.incarnation == record.incarnation && current.written > record.written;
    if !is_used || record.idle_timeout_ms == 0 {
        return record;
    }
    let used_until = current.written.saturating_add(record.idle_timeout_ms).min(record.absolute_deadline);
    Record { written: current.written, idle_deadline: record.idle_deadline.max(used_until), ..record }
}

/// Whether `current` was used after the last use that `expiry` knew of, and outlives it for that reason. A later
/// deadline alone does not say so: the region that expired the session may have shortened its lifetime.
pub(crate) fn was_used_after(current: &Record, expiry: &Record, now: Stamp) -> bool {
    let is_same_session = expiry.is_expiry() && current.incarnation == expiry.incarnation;
    let last_use = expiry.idle_deadline.saturating_sub(expiry.idle_timeout_ms);
    is_same_session
        && current.is_live(now)
        && current.idle_deadline > expiry.idle_deadline
        && current.written > last_use
}

/// Whether `mine` has shortened the timeout of `current`. That is a logout, which no use undoes. Besides, a new primary assumes a
/// use that may never have happened: see [`crate::touch`].
pub(crate) fn has_shortened(edition: Edition, mine: &Record, current: &Record) -> bool {
    /// Clients state whole seconds, and requests take time to arrive.
    const ROUNDING_MS: u64 = 2_000;
    edition >= Edition::Format14
        && mine.incarnation == current.incarnation
        && mine.version > current.version
        && (1..current.idle_timeout_ms.saturating_sub(ROUNDING_MS)).contains(&mine.idle_timeout_ms)
}

/// How a record relates to the one that the others have.
enum Lineage {
    /// It follows the others' record.
    Next,
    /// The others have it already, or merging loses nothing that anybody wrote: it is a destroy, a touch, or an end
    /// long ago.
    Harmless,
    /// Both have changed independently, and one of the changes will be lost.
    Parted,
}

fn lineage(mine: &Record, base: Option<&Record>, current: &Record, epoch: u32) -> Lineage {
    let age = |record: &Record| (record.incarnation, record.version);
    let touched_at_most = base.is_some_and(|base| age(mine) <= age(base));
    if touched_at_most || age(mine) == age(current) {
        return Lineage::Harmless;
    }
    // Before the cut, one region wrote both records, one after the other.
    let same = mine.incarnation == current.incarnation || mine.home == current.home;
    let in_line = same && current.version.epoch < epoch;
    let current_lives = current.life == Life::Live;
    match (mine.incarnation.cmp(&current.incarnation), mine.life.get()) {
        // The id belongs to another session by now.
        (Ordering::Less, Life::Live) if !in_line => Lineage::Parted,
        (Ordering::Less, Life::Live | Life::Dead { .. }) => Lineage::Harmless,
        (Ordering::Equal, Life::Live) if in_line && mine.version < current.version => Lineage::Harmless,
        (Ordering::Equal, Life::Live) if in_line && current_lives => Lineage::Next,
        (Ordering::Equal, Life::Live) => Lineage::Parted,
        // A destroy is what the user asked for, whatever was written elsewhere. An expiry only means that this region
        // saw no use.
        (Ordering::Equal, Life::Dead { expired: true, .. }) if current_lives && !in_line => Lineage::Parted,
        (Ordering::Equal, Life::Dead { .. }) | (Ordering::Greater, Life::Dead { expired: false, .. }) => {
            Lineage::Harmless
        }
        (Ordering::Greater, _) if current_lives && !in_line => Lineage::Parted,
        (Ordering::Greater, _) => Lineage::Next,
    }
}

/// The record that loses a conflict.
fn loser<'a>(mine: &'a Record, current: &'a Record) -> &'a Record {
    let said = |record: &Record| (record.incarnation, record.life.get(), record.version);
    if prevails(said(mine), said(current)) { current } else { mine }
}

/// Whether the first of two conflicting records wins.
pub(crate) fn prevails(mine: (Incarnation, Life, Version), current: (Incarnation, Life, Version)) -> bool {
    let ((mine, mine_life, mine_version), (current, current_life, current_version)) = (mine, current);
    if mine != current {
        return mine > current;
    }
    mine_life != Life::Live || (current_life == Life::Live && mine_version >= current_version)
}

#[cfg(test)]
mod tests;
