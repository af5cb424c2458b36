//! The change streams between regions. This mirrors `sender.rs` and `follower.rs` of the cluster crate.
//!
//! A batch is read and logged in one step. One that is delayed on its way is a batch that holds later entries back.

use crate::{
    interning::{Interned, cached, intern},
    shard::{FeedEntry, ONE_PAGE, Shard, owned},
    world::World,
};
use sojourn_core::{
    Key, Op, Outcome, Record, RegionId, SlotSet, Stamp,
    change_feed::FeedCursor,
    change_stream::{Absorbed, CopyPage, Piece, Span},
    control::ControlState,
    state::{Edition, HomeEpochs},
    stream_admission::{accepted_homes, check_not_fenced, cleared_homes, unreconciled_homes, vouched_homes},
};
use std::collections::BTreeMap;

/// Why a follower logs nothing.
pub type Refused = Interned<String>;

/// All that a stream depends on.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Stream {
    source: Interned<Shard>,
    follower: Interned<Shard>,
    /// The follower's.
    view: Interned<ControlState>,
    now: Stamp,
}

/// How many entries of its source's feed a follower has not logged; `None` before its first copy.
pub fn backlog(world: &World, from: RegionId, to: RegionId) -> Option<usize> {
    Stream::of(world, from, to).pending().map(<[_]>::len)
}

/// The follower's shard after the next batch.
pub fn after_batch(world: &World, from: RegionId, to: RegionId, held_back: usize) -> Result<Interned<Shard>, Refused> {
    cached((Stream::of(world, from, to), held_back), |(stream, held_back)| {
        let believed = stream.accepted(stream.source.state.acts())?;
        let (Some(after), Some(pending)) = (stream.cursor(), stream.pending()) else {
            return Err(refused("no cursor"));
        };
        let entries = &pending[..pending.len() - held_back];
        let records = stream.batch(entries);
        // A batch without records is not logged.
        let Some(last) = entries.last().filter(|_| !records.is_empty()) else { return Ok(stream.follower) };
        let piece =
            Piece::Changes { after, next: last.cursor, records, edits: Default::default(), turned: SlotSet::default() };
        stream.absorb(last.stamp, believed, piece)
    })
}

/// The follower's shard after a full copy.
pub fn after_copy(world: &World, from: RegionId, to: RegionId) -> Result<Interned<Shard>, Refused> {
    cached(Stream::of(world, from, to), |stream| {
        let Stream { source, follower, now, .. } = stream;
        if source.state.residency().version != follower.state.residency().version {
            return Err(refused("different residency rules"));
        }
        let (span, begin) = (Span::all_after(None), source.feed_end());
        let CopyPage { homes, records, elsewhere, held, until: _ } =
            source.state_at(now).copy_page(follower.state.region(), &span, ONE_PAGE);
        let (believed, records) = (stream.accepted(homes)?, owned(records));
        let homes = believed.clone();
        let piece = Piece::Page { asked: now, begin, span, homes, replaces: false, records, elsewhere, held };
        stream.absorb(now, believed, piece)
    })
}

/// Whether a follower has all that its source has sent, and concludes that its replicas of `home` are fresh.
pub fn vouches(world: &World, from: RegionId, to: RegionId, home: RegionId) -> bool {
    cached((Stream::of(world, from, to), home), |(stream, home)| {
        let is_vouched = |acts| vouched_homes(&stream.follower.state, Some(&stream.view), &acts).contains(&home);
        stream.pending().is_some_and(|entries| stream.batch(entries).is_empty())
            && stream.accepted(stream.source.state.acts()).is_ok_and(is_vouched)
    })
}

/// Whether a follower has logged all that its source has to send to it.
pub fn has_confirmed(world: &World, from: RegionId, to: RegionId) -> bool {
    cached(Stream::of(world, from, to), |stream| {
        stream.pending().is_some_and(|entries| stream.batch(entries).is_empty())
    })
}

impl Stream {
    fn of(world: &World, from: RegionId, to: RegionId) -> Self {
        let (source, follower) = (&world.regions[from], &world.regions[to]);
        Self { source: source.shard, follower: follower.shard, view: follower.view, now: world.now }
    }

    fn cursor(&self) -> Option<FeedCursor> {
        self.follower.state.followed().get(&self.source.source())?.cursor
    }

    fn pending(&self) -> Option<&[FeedEntry]> {
        Some(self.source.feed_after(self.cursor()?.index))
    }

    /// The latest record of each key, of those that the follower may receive.
    fn batch(&self, entries: &[FeedEntry]) -> Vec<(Key, Record)> {
        let (source, to) = (&self.source.state, self.follower.state.region());
        let sent =
            entries.iter().flat_map(|entry| &entry.records).filter(|(key, record)| source.tells(to, key, record));
        let latest: BTreeMap<Key, Record> = sent.cloned().collect();
        latest.into_iter().map(|(key, record)| (source.residency().told_under(to, &key, &record), record)).collect()
    }

    fn accepted(&self, acts: HomeEpochs) -> Result<HomeEpochs, Refused> {
        accepted_homes(&self.follower.state, Some(&self.view), self.source.state.region(), acts).map_err(refused)
    }

    fn absorb(&self, as_of: Stamp, believed: HomeEpochs, piece: Piece) -> Result<Interned<Shard>, Refused> {
        check_not_fenced(&self.follower.state, Some(&self.view), piece.records()).map_err(refused)?;
        let (state, source, view) = (&self.follower.state, self.source.source(), Some(&*self.view));
        let is_legacy = state.edition < Edition::Format12;
        let believed = if is_legacy { believed } else { cleared_homes(view, state.region(), source.region, believed) };
        let unreconciled = if is_legacy { [].into() } else { unreconciled_homes(state.rights(), view, state.region()) };
        let receipts = self.source.state.receipts_for(state.region(), piece.records(), |_| true);
        let absorbed = Absorbed { source, as_of, believed, unreconciled, piece, receipts };
        let absorbed = self.follower.state_at(self.now).admit(absorbed).map_err(refused)?.into();
        match self.follower.log(Op::Absorb { absorbed }, self.now) {
            (shard, Outcome::Count(_)) => Ok(shard),
            (_, outcome) => Err(refused(outcome)),
        }
    }
}

fn refused(reason: impl std::fmt::Debug) -> Refused {
    intern(format!("{reason:?}"))
}
