//! A region's only shard: the real state machine and its change feed. Raft is an atomic log.

use crate::{
    bounds::Bounds,
    interning::{Interned, intern},
    world::START,
};
use sojourn_core::{
    Command, Key, NamespaceId, Op, Outcome, PlantedBugs, Record, RegionId, Request, ShardId, Stamp, State,
    change_feed::{FeedBounds, FeedCursor, FeedId},
    change_stream::Source,
    control::EPOCH_ALONE,
    duties::ShardReport,
    state::{Answers, Meta},
};
use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, LazyLock},
};

/// The key of the session.
pub static KEY: LazyLock<Key> = LazyLock::new(|| Key::new(NamespaceId(0), b"session").expect("a valid id"));

/// Another key of its slot, which only a transaction writes.
pub static SECOND_KEY: LazyLock<Key> = LazyLock::new(|| Key::new(NamespaceId(0), b"{session}2").expect("a valid id"));

pub const SHARD: ShardId = ShardId(0);

/// Everything fits on one page.
pub const ONE_PAGE: FeedBounds = FeedBounds { entries_max: usize::MAX, bytes_max: u64::MAX };

pub struct Shard {
    /// Its last stamp is 0: the time is kept once, in the world.
    pub state: State,
    feed: Vec<FeedEntry>,
}

/// The changes of one log entry that are sent to followers.
#[derive(Clone, Debug)]
pub struct FeedEntry {
    pub cursor: FeedCursor,
    pub stamp: Stamp,
    pub records: Vec<(Key, Record)>,
}

impl Shard {
    pub fn empty(region: RegionId, bounds: &Bounds) -> Interned<Self> {
        let mut state = State::new(region, EPOCH_ALONE);
        (state.edition, state.plants) = (bounds.edition, PlantedBugs::of(bounds.bug));
        intern(Self { state, feed: Vec::new() })
    }

    /// The shard after one more log entry, and the entry's outcome.
    pub fn log(&self, op: Op, now: Stamp) -> (Interned<Self>, Outcome) {
        self.log_as(0, op, now)
    }

    /// The same as the only request of a sender.
    pub fn log_as(&self, origin: u64, op: Op, now: Stamp) -> (Interned<Self>, Outcome) {
        let request = Request { origin, sequence: origin, settled: 0 };
        let (mut state, mut feed, mut effects) = (self.state_at(now), self.feed.clone(), Vec::new());
        let outcome = state.apply(now, Command { request, ..Command::internal(KEY.clone(), op) }, &mut effects);
        effects.retain(|effect| effect.told);
        if !effects.is_empty() {
            let records = owned(effects.into_iter().map(|effect| (effect.key, effect.record.to_arc())));
            feed.push(FeedEntry { cursor: cursor(self.feed_end().index + 1), stamp: now, records });
        }
        (intern(Self { state: copy(&state, 0), feed }), outcome)
    }

    /// The state of the shard if its last entry was logged at `now`.
    pub fn state_at(&self, now: Stamp) -> State {
        copy(&self.state, now)
    }

    pub fn session(&self) -> Option<std::sync::Arc<Record>> {
        self.state.record(&KEY)
    }

    pub fn source(&self) -> Source {
        Source { region: self.state.region(), shard: SHARD }
    }

    /// Any number of entries without changes counts as one, which follows each entry with changes. Counting them would
    /// only multiply the states, but the planners must see that a log is ahead of its followers' cursors, as it is in
    /// a real shard.
    pub fn feed_end(&self) -> FeedCursor {
        cursor(2 * self.feed.len() as u64 + 1)
    }

    pub fn feed_after(&self, index: u64) -> &[FeedEntry] {
        &self.feed[self.feed.partition_point(|entry| entry.cursor.index <= index)..]
    }

    /// What the planners are told about this shard's region. Its log counts as ending at the time of its last change, so
    /// that a report does not record how many requests other regions had served by then.
    pub fn reports(&self) -> BTreeMap<ShardId, ShardReport> {
        let stamp = self.feed.last().map_or(START, |entry| entry.stamp);
        [(SHARD, ShardReport { stamp, ..ShardReport::of(&self.state, self.feed_end(), stamp) })].into()
    }
}

/// The identity of a shard is what a snapshot of it holds, and its feed.
impl fmt::Debug for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { state, feed } = self;
        (state.edition, state.plants, state.meta(), Vec::from_iter(state.records(None)), feed).fmt(f)
    }
}

/// Records as they arrive in another region.
pub fn owned(records: impl IntoIterator<Item = (Key, Arc<Record>)>) -> Vec<(Key, Record)> {
    records.into_iter().map(|(key, record)| (key, (*record).clone())).collect()
}

fn cursor(index: u64) -> FeedCursor {
    FeedCursor { feed: FeedId(1), index }
}

/// Copies a state through a snapshot. All remembered answers are a second old, so they keep no session from moving.
fn copy(state: &State, last_stamp: Stamp) -> State {
    let mut origins = state.meta().answers.origins;
    for sender in origins.values_mut() {
        sender.heard_ms = 0;
        sender.answers.values_mut().for_each(|answer| answer.given_ms = 0);
    }
    let meta = Meta { last_stamp, answers: Answers { origins, swept: 0, clock_ms: 1_000 }, ..state.meta() };
    let mut copy = State::restore(meta, state.records(None).map(|(key, record)| (key.clone(), (*record).clone())));
    (copy.edition, copy.plants) = (state.edition, state.plants);
    copy
}
