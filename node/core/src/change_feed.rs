//! The latest changes of a shard in log order, so that followers can ask what changed after a given entry.
//!
//! A feed carries the results of entries (records with their versions), not the commands, so a follower does not
//! decide anything again. It is bounded in bytes. A follower that asks for changes which are no longer in the feed is
//! told so and starts over with a copy of the shard. Replicas that applied the same entries give the same answers, so
//! a follower can switch to another replica. After a restart a feed reaches back as far as the log was replayed.

use crate::{
    ids::{Key, Slot, Stamp},
    slot_set::SlotSet,
    state::{Effect, Event},
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Identifies the feed that an index belongs to. A new id is drawn when a shard's log indexes start over, so that an
/// old cursor is not mistaken for a position in the new feed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeedId(pub u64);

impl FeedId {
    /// The id while the replica does not know yet which feed it has: no cursor matches it.
    pub const UNNAMED: Self = Self(0);
}

/// How far a follower has read a feed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeedCursor {
    /// The feed.
    pub feed: FeedId,
    /// The index of the last entry that the follower has read; 0 for none.
    pub index: u64,
}

/// Limits of one answer. An answer may always hold one entry, however large.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedBounds {
    /// The maximum number of entries, or of records in a page of a copy.
    pub entries_max: usize,
    /// Their maximum total size in bytes.
    pub bytes_max: u64,
}

/// The changes made by one log entry.
#[derive(Clone, Debug)]
pub struct EntryChanges {
    /// The entry's index.
    pub index: u64,
    /// Its stamp by this shard's log. The records themselves may have been written elsewhere, by another clock.
    pub stamp: Stamp,
    /// What the entry changed, in order; never empty.
    pub effects: Vec<Effect>,
}

/// The answer of a feed to a follower.
#[derive(Clone, Debug)]
pub enum FeedAnswer {
    /// The entries after the cursor that changed something, oldest first and never split; empty if nothing has
    /// changed since.
    Changes {
        /// The entries.
        entries: Vec<EntryChanges>,
        /// The cursor to continue from.
        next: FeedCursor,
    },
    /// The feed does not reach back to the cursor: the follower has to start with a copy of the shard.
    CursorTooOld,
}

/// The change feed of one shard; see the [module documentation](self).
#[derive(Debug, Default)]
pub struct Feed {
    id: FeedId,
    bytes_max: u64,
    bytes: u64,
    entries: VecDeque<(u64, EntryChanges)>,
    /// The feed holds every change after this index, up to `last`.
    after: u64,
    last: u64,
    /// The index of the last entry that changed which slots the shard serves, or a later one; 0 for none.
    turned: u64,
    /// Slots that the shard has removed or added, each with the last entry that did so.
    turns: BTreeMap<Slot, u64>,
    /// For each follower: after which index it needs the changes, and the stamp of the last entry when it said so.
    needed: BTreeMap<u64, (u64, Stamp)>,
    /// How many bytes are kept for them at most.
    needed_bytes_max: u64,
}

/// For how long changes are kept for a follower that does not ask again.
const NEEDED_MS: u64 = 10_000;

/// The estimated size of an effect without the session's fields.
const EFFECT_OVERHEAD_BYTES: u64 = 256;

impl Feed {
    /// The feed of a shard without entries. It keeps at most `bytes_max` bytes, or only the last entry if that is
    /// larger.
    pub fn new(id: FeedId, bytes_max: u64) -> Self {
        Self { id, bytes_max, ..Self::default() }
    }

    /// Keeps the changes after `index` for a follower, up to `bytes_max` in all. Without them it has to copy the whole shard, and
    /// begins that anew whenever more has changed meanwhile than is kept.
    pub fn keep_for(&mut self, follower: u64, index: u64, bytes_max: u64) {
        let now = self.entries.back().map_or(0, |(_, entry)| entry.stamp);
        self.needed.insert(follower, (index, now));
        self.needed_bytes_max = bytes_max;
    }

    /// Sets the id of the feed.
    pub fn name(&mut self, id: FeedId) {
        self.id = id;
    }

    /// Adds the changes made by the entry at `index` with this stamp. Indexes ascend; skipped entries changed
    /// nothing.
    pub fn push(&mut self, index: u64, stamp: Stamp, effects: Vec<Effect>) {
        self.last = index;
        if effects.is_empty() {
            return;
        }
        let bytes = effects.iter().map(bytes_of).sum();
        self.bytes += bytes;
        // Only time in which the shard is written counts against a follower.
        let paused_ms = stamp.saturating_sub(self.entries.back().map_or(0, |(_, entry)| entry.stamp));
        self.entries.push_back((bytes, EntryChanges { index, stamp, effects }));
        self.needed.retain(|_, (_, asked)| {
            *asked += paused_ms.saturating_sub(NEEDED_MS / 10);
            stamp < *asked + NEEDED_MS
        });
        let needed = self.needed.values().map(|(index, _)| *index);
        let needed_after = needed.filter(|index| *index >= self.after).min().unwrap_or(u64::MAX);
        while self.bytes > self.bytes_max && self.entries.len() > 1 {
            if self.bytes <= self.needed_bytes_max && (self.after..self.entries[0].1.index).contains(&needed_after) {
                return;
            }
            let Some((bytes, oldest)) = self.entries.pop_front() else { return };
            self.bytes -= bytes;
            self.after = oldest.index;
        }
    }

    /// Records that the entry at `index`, which may not have been added yet, removes these slots from the shard or
    /// adds them. No single answer contains entries from before and after that point.
    pub fn note_slot_change(&mut self, index: u64, slots: impl IntoIterator<Item = Slot>) {
        self.turned = index;
        self.turns.extend(slots.into_iter().map(|slot| (slot, index)));
    }

    /// The slots that entries after `after`, up to and including `until`, removed or added.
    pub fn turns(&self, after: u64, until: u64) -> SlotSet {
        if self.turned <= after {
            return SlotSet::default();
        }
        let within = self.turns.iter().filter(|(_, index)| (after + 1..=until).contains(index));
        SlotSet::of_slots(within.map(|(slot, _)| *slot))
    }

    /// The index of the last entry that changed which slots the shard serves, or a later one; 0 for none.
    pub fn last_slot_change(&self) -> u64 {
        self.turned
    }

    /// The keys of the sessions that entries after `index` changed; `None` if the feed does not cover that range.
    pub fn changed_after(&self, index: u64) -> Option<BTreeSet<Key>> {
        if !(self.after..=self.last).contains(&index) {
            return None;
        }
        let begin = self.entries.partition_point(|(_, entry)| entry.index <= index);
        let effects = self.entries.range(begin..).flat_map(|(_, entry)| &entry.effects);
        Some(effects.map(|effect| effect.key.clone()).collect())
    }

    /// The index of the last entry after `index` that may have changed more of a session than its idle deadline, among those with a
    /// stamp from `oldest` to `newest`.
    pub fn last_change(&self, key: &Key, index: u64, (oldest, newest): (Stamp, Stamp)) -> Option<u64> {
        let slot_arrival = self.turns.get(&key.slot()).copied().filter(|arrival| *arrival > index);
        let end = self.entries.partition_point(|(_, entry)| entry.stamp <= newest);
        for (_, entry) in self.entries.range(..end).rev() {
            if entry.index <= index || entry.stamp < oldest {
                return slot_arrival;
            }
            if entry.effects.iter().any(|effect| effect.key == *key && effect.event != Event::Touched) {
                return Some(entry.index);
            }
        }
        slot_arrival.max(Some(self.after).filter(|forgotten| *forgotten > index))
    }

    /// Clears the feed. The shard's state now corresponds to the entry at `index`, and the changes that led to it are
    /// not known here.
    pub fn skip(&mut self, index: u64) {
        *self = Self { after: index, last: index, turned: index, ..Self::new(self.id, self.bytes_max) };
    }

    /// The cursor of a follower that has read everything so far.
    pub fn end(&self) -> FeedCursor {
        FeedCursor { feed: self.id, index: self.last }
    }

    /// The changes after `cursor`, within `bounds`.
    pub fn follow(&self, cursor: FeedCursor, bounds: FeedBounds) -> FeedAnswer {
        let FeedBounds { entries_max, bytes_max } = bounds;
        if cursor.feed != self.id || self.id == FeedId::UNNAMED || cursor.index < self.after {
            return FeedAnswer::CursorTooOld;
        }
        let begin = self.entries.partition_point(|(_, entry)| entry.index <= cursor.index);
        let last = if cursor.index < self.turned { self.turned.min(self.last) } else { self.last };
        let (mut entries, mut bytes): (Vec<EntryChanges>, u64) = (Vec::new(), 0);
        for (more, entry) in self.entries.range(begin..).take_while(|(_, entry)| entry.index <= last) {
            if !entries.is_empty() && (bytes + more > bytes_max || entries.len() >= entries_max) {
                let index = entries.last().map_or(cursor.index, |entry| entry.index);
                return FeedAnswer::Changes { entries, next: FeedCursor { feed: self.id, index } };
            }
            bytes += more;
            entries.push(entry.clone());
        }
        // A follower that has read from a replica ahead of this one keeps its cursor.
        let index = last.max(cursor.index);
        FeedAnswer::Changes { entries, next: FeedCursor { feed: self.id, index } }
    }
}

fn bytes_of(effect: &Effect) -> u64 {
    let body_bytes = effect.edited.as_ref().map_or_else(|| effect.record.header().body_bytes(), |edited| edited.bytes);
    EFFECT_OVERHEAD_BYTES + effect.key.id().len() as u64 + body_bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Expiry, RegionId, State,
        samples::{command, set, slot},
    };

    const FEED: FeedId = FeedId(7);

    /// The effects of setting a value of so many bytes.
    fn effects(state: &mut State, bytes: usize) -> Vec<Effect> {
        let mut effects = Vec::new();
        state.apply(1, command("s", set(&"x".repeat(bytes), Expiry::Default)), &mut effects);
        effects
    }

    /// A feed of entries 11 to 20, of which the even ones changed something.
    fn feed(bytes_max: u64) -> Feed {
        let (mut feed, mut state) = (Feed::new(FEED, bytes_max), State::new(RegionId(0), 1));
        feed.skip(10);
        for index in 11..=20 {
            let effects = if index % 2 == 0 { effects(&mut state, 1_000) } else { Vec::new() };
            feed.push(index, index, effects);
        }
        feed
    }

    #[test]
    fn changes_are_kept_for_a_follower_that_is_behind_within_bounds_of_memory_and_time() {
        let reach_after = |bytes_max, entries: u64, asks_again: bool| {
            let (mut feed, mut state) = (feed(3_000), State::new(RegionId(0), 1));
            for index in 21..21 + entries {
                if index == 21 || asks_again {
                    feed.keep_for(1, 20, bytes_max);
                }
                feed.push(index, index * 100, effects(&mut state, 1_000));
            }
            feed.after
        };
        assert_eq!(reach_after(1 << 20, 50, false), 20, "and no more than it needs");
        assert_eq!(reach_after(1 << 20, 500, true), 20);
        assert_eq!(reach_after(1 << 20, 500, false), 518, "it is gone");
        assert_eq!(reach_after(20_000, 50, true), 68, "it has to copy the shard anyway");
    }

    #[test]
    fn what_changed_after_an_entry_is_known_as_far_as_the_feed_reaches_back() {
        let feed = feed(3_000);
        let reaches = |index| feed.changed_after(index).map(|keys| keys.len());
        assert_eq!([9, 13, 15].map(reaches), [None, None, None], "what went out of the feed is not known");
        assert_eq!([16, 19, 20].map(reaches), [Some(1), Some(1), Some(0)], "one session was set again and again");
        assert_eq!(reaches(21), None, "nor is what never came");
    }

    fn follow(feed: &Feed, index: u64, bytes_max: u64) -> Option<(Vec<u64>, u64)> {
        match feed.follow(FeedCursor { feed: FEED, index }, FeedBounds { entries_max: 5, bytes_max }) {
            FeedAnswer::Changes { entries, next } => {
                Some((entries.iter().map(|entry| entry.index).collect(), next.index))
            }
            FeedAnswer::CursorTooOld => None,
        }
    }

    #[test]
    fn tells_what_changed_after_a_cursor_page_by_page() {
        let feed = feed(1 << 20);
        assert_eq!(follow(&feed, 10, 1 << 20), Some((vec![12, 14, 16, 18, 20], 20)));
        assert_eq!(follow(&feed, 14, 3_000), Some((vec![16, 18], 18)));
        assert_eq!(follow(&feed, 18, 1), Some((vec![20], 20)), "at least one");
        assert_eq!(follow(&feed, 20, 1), Some((vec![], 20)));
        assert_eq!(follow(&feed, 25, 1), Some((vec![], 25)), "another replica is ahead");
        assert_eq!(feed.end(), FeedCursor { feed: FEED, index: 20 });
        let two = feed.follow(FeedCursor { feed: FEED, index: 10 }, FeedBounds { entries_max: 2, bytes_max: 1 << 20 });
        assert!(matches!(two, FeedAnswer::Changes { entries, next } if entries.len() == 2 && next.index == 14));
    }

    #[test]
    fn says_so_when_a_cursor_is_too_old_or_of_another_feed() {
        assert_eq!(follow(&feed(1 << 20), 9, 1), None, "entry 10 may have changed something");
        let small = feed(3_000);
        assert_eq!(follow(&small, 16, 1 << 20), Some((vec![18, 20], 20)));
        assert_eq!(follow(&small, 15, 1 << 20), None);
        let other = FeedCursor { feed: FeedId(8), index: 20 };
        let bounds = FeedBounds { entries_max: 1, bytes_max: 1 };
        assert!(matches!(small.follow(other, bounds), FeedAnswer::CursorTooOld));
        let unnamed = Feed::new(FeedId::UNNAMED, 1);
        assert!(matches!(unnamed.follow(unnamed.end(), bounds), FeedAnswer::CursorTooOld));
        let mut skipped = feed(1 << 20);
        skipped.skip(30);
        assert_eq!(follow(&skipped, 20, 1), None);
        assert_eq!(
            follow(&skipped, skipped.end().index, 1),
            Some((vec![], 30)),
            "who begins here need not begin again"
        );
    }

    #[test]
    fn nobody_is_told_of_both_sides_of_a_turn_at_once() {
        let mut feed = feed(1 << 20);
        feed.note_slot_change(17, [slot(5), slot(7)]);
        feed.note_slot_change(20, [slot(5)]);
        feed.push(21, 21, Vec::new());
        feed.push(22, 22, effects(&mut State::new(RegionId(0), 1), 10));
        assert_eq!(feed.last_slot_change(), 20);
        assert_eq!(feed.turns(16, 19), SlotSet::of_slots([slot(7)]), "the other one turned again");
        assert_eq!(feed.turns(16, 20), SlotSet::of_slots([slot(5), slot(7)]));
        assert_eq!(feed.turns(20, 22), SlotSet::default());
        assert_eq!(follow(&feed, 14, 1 << 20), Some((vec![16, 18, 20], 20)));
        assert_eq!(follow(&feed, 20, 1 << 20), Some((vec![22], 22)));
        feed.skip(30);
        assert_eq!(feed.last_slot_change(), 30, "what came before is not known");
    }

    #[test]
    fn an_entry_larger_than_the_feed_is_kept_until_the_next() {
        let feed = feed(10);
        assert_eq!(follow(&feed, 18, 1), Some((vec![20], 20)));
        assert_eq!(follow(&feed, 17, 1), None);
    }
}
