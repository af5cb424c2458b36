//! When a tombstone may be dropped, and what keeps the session destroyed after that.
//!
//! An older copy of the session may still arrive: from a region that is cut off, or among the changes of its previous
//! home region. So a tombstone is dropped only when a [`TombstoneCollection`] has shown that every region has it and has
//! received everything that any region sent before; [`Collectable`] says which tombstones these are.
//!
//! No time that has passed proves as much. Each write extends the absolute deadline of a foreign id, so a region that has
//! not heard of the destroy keeps its session alive for as long as it is used.
//!
//! A region that is away would keep that from ever being shown. So the world agrees at some point that it returns
//! with a copy of what the others have: see [`WayBack`](crate::control::WayBack).
//!
//! The end of a session by its own deadline needs a tombstone for as long. The deadline says nothing about earlier copies:
//! an earlier version may have had a later one, and so may an earlier session under the same id, whose tombstone this
//! one has replaced.
//!
//! Regions that write format 7 or an earlier one also drop tombstones that are overdue ([`is_overdue`]). So a region that
//! was replaced for longer than those of foreign ids stand starts over with a copy ([`plan_return`]).

use crate::{
    ids::{RegionId, ShardId, Stamp},
    session::{Life, Record},
};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum difference between the stamps of two regions, in ms.
pub const CLOCK_SLACK_MS: u64 = 60_000;

/// Before format 12, whether a copy that arrives at `now` may replace `known`: a tombstone always, a live session before its
/// absolute deadline. An overdue live session is not readable, and accepted only where a session is still live:
/// - the same session, which may have changed its home region on the way: only that region ends it;
/// - an earlier session that it replaced, whose tombstone may have been left out because the later session implies
///   it.
pub fn is_admissible(record: &Record, known: Option<&Record>, now: Stamp) -> bool {
    let lives_on = |known: &Record| known.life == Life::Live && known.incarnation <= record.incarnation;
    record.life != Life::Live || now < record.absolute_deadline || known.is_some_and(lives_on)
}

/// Whether `newer` implies that the session which is still live in `older` has ended.
pub(crate) fn replaces(newer: &Record, older: &Record) -> bool {
    older.life == Life::Live && older.incarnation < newer.incarnation
}

/// Whether a tombstone may be dropped at `now`. `swept` says that a collection which began after the tombstone was
/// made has finished.
pub fn may_collect(record: &Record, swept: bool, now: Stamp) -> bool {
    swept && matches!(record.life.get(), Life::Dead { collect_at, .. } if now >= collect_at)
}

/// Whether the absolute deadline of a tombstone has passed in every region. For a foreign id it is counted from the
/// destroy.
pub fn is_overdue(record: &Record, now: Stamp) -> bool {
    now >= record.absolute_deadline.saturating_add(CLOCK_SLACK_MS)
}

/// How a region that was away returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Return {
    /// With its sessions: its orphans are settled against what the others have.
    Merge,
    /// With a copy of what the others have: its own sessions are retired, and its orphans go to the journal.
    Copy,
}

/// How a region returns at `now` that has everything that was written up to `complete_until`. `foreign_ms_min` is the
/// shortest absolute lifetime of foreign ids in any namespace since then.
///
/// Tombstones made while it was away, of sessions that it may have written to, are kept at least that long.
pub fn plan_return(complete_until: Stamp, now: Stamp, foreign_ms_min: u64) -> Return {
    // Both times come from other regions' clocks and may be off; in doubt, the region copies.
    let tombstones_stand_until = complete_until.saturating_add(foreign_ms_min);
    if now.saturating_add(CLOCK_SLACK_MS) < tombstones_stand_until { Return::Merge } else { Return::Copy }
}

/// Identifies tombstones that are known everywhere, so that no region can bring back a live copy of their sessions.
///
/// A collection begins at a time when nobody's right to act changes, and every region that is waited for lacks nothing
/// and has settled all writes. `epoch` is the highest epoch that the world has drawn by then, for any region, and all
/// shards of these regions are past the stamp `through`. After that the collection asks how far the shards have sent
/// their changes. When it is finished, all tombstones that this value covers are known in all of these regions:
///
/// - They were made before the collection began, whichever shard made them and whatever its clock says: the stamps of
///   a shard ascend, and all shards were past `through`. Tombstones of a region that joins later have a higher epoch
///   and are not covered. Those that a region made alone, which then returns by copy, count as made when they are
///   settled.
/// - A tombstone made before then is among the changes of the shard that made it, up to the position determined
///   afterwards, and every region has those. Changes beyond a cut, from when the right to act changed hands, have
///   been settled and sent by the regions that acted.
///
/// So the statement remains true for these tombstones, however the right to act changes in the meantime.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Collectable {
    /// Tombstones of sessions that were written under this epoch or a lower one,
    pub epoch: u32,
    /// and that were made at this stamp or before.
    pub through: Stamp,
}

impl Collectable {
    /// Whether a record is a tombstone that this value covers.
    pub fn covers(self, record: &Record) -> bool {
        let Life::Dead { at, .. } = record.life.get() else { return false };
        record.version.epoch <= self.epoch && at <= self.through
    }
}

/// Identifies the change feed of a shard by its region and number.
pub type Feed = (RegionId, ShardId);

/// How far the regions have followed each other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The index of the last change of each feed. Each region reports its cursors first and this afterwards.
    pub heads: BTreeMap<Feed, u64>,
    /// For each region, the index up to which all of its shards have logged the changes of each other feed.
    pub cursors: BTreeMap<RegionId, BTreeMap<Feed, u64>>,
}

impl Progress {
    fn has(&self, reader: RegionId, feed: Feed, index: u64) -> bool {
        let cursor = self.cursors.get(&reader).and_then(|cursors| cursors.get(&feed));
        reader == feed.0 || cursor.copied().unwrap_or(0) >= index
    }

    fn all_have(&self, regions: &BTreeSet<RegionId>, through: &BTreeMap<Feed, u64>) -> bool {
        regions.iter().all(|region| through.iter().all(|(feed, index)| self.has(*region, *feed, *index)))
    }
}

/// The procedure that proves that tombstones are known wherever they matter.
///
/// All regions that are waited for take part, whether they can be reached or not: an unreachable one keeps the
/// collection from finishing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TombstoneCollection {
    /// Waits until every region has the tombstones.
    Spreading {
        /// The changes that contain them: the last index of each feed.
        through: BTreeMap<Feed, u64>,
    },
    /// Every region has the tombstones, so any session created under these ids is newer. Waits until every region has
    /// received everything that was sent before, since it may contain an older copy.
    Flushing {
        /// How far each feed was at that time.
        through: BTreeMap<Feed, u64>,
    },
    /// No region can bring back an older copy.
    Done,
}

impl TombstoneCollection {
    /// Starts a collection for all tombstones in the changes up to these indexes.
    pub fn begin(through: BTreeMap<Feed, u64>) -> Self {
        Self::Spreading { through }
    }

    /// The next state. `progress` must have been reported by all `regions` after the collection reached its current
    /// state.
    #[must_use]
    pub fn advance(self, regions: &BTreeSet<RegionId>, progress: &Progress) -> Self {
        match self {
            Self::Spreading { through } => {
                let told = |region: &RegionId| progress.heads.keys().any(|feed| feed.0 == *region);
                if regions.iter().all(told) && progress.all_have(regions, &through) {
                    Self::Flushing { through: progress.heads.clone() }
                } else {
                    Self::Spreading { through }
                }
            }
            Self::Flushing { through } if progress.all_have(regions, &through) => Self::Done,
            Self::Flushing { through } => Self::Flushing { through },
            Self::Done => Self::Done,
        }
    }
}

#[cfg(test)]
mod tests;
