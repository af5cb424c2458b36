//! Change streams: how a shard of one region follows the shards of another.
//!
//! A follower logs its cursor in the same entry as the changes that the cursor covers, so a change that is sent twice
//! is applied once. If the source no longer has the changes after the cursor, the follower takes a copy instead, page
//! by page in key order, and then continues with the changes since the copy was started.
//!
//! A shard sends the sessions whose writes it orders: those of every home region that it acts for. When another
//! region takes over a home region, followers receive that home region's sessions from the new source. They have the
//! old source's changes up to some entry, and the new source has at least as much as any region that answered during
//! the takeover. The difference is sent once, as [`Piece::Held`].

use crate::{
    change_feed::FeedCursor,
    ids::{Key, RegionId, SLOTS, ShardId, Slot, Stamp},
    session::{Edit, Record},
    slot_set::SlotSet,
    state::{HomeEpochs, Receipt},
};
use std::{collections::BTreeMap, sync::Arc};

/// The origin of changes: a shard of another region.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Source {
    /// Its region.
    pub region: RegionId,
    /// The shard.
    pub shard: ShardId,
}

/// How far a shard has followed a source.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Progress {
    /// All changes up to here have been applied; `None` until the first copy is complete.
    pub cursor: Option<FeedCursor>,
    /// The slots that the cursor covers.
    pub slots: SlotSet,
    /// The latest stamp of the source's log that any received piece had.
    pub as_of: Stamp,
    /// Everything that the source logged up to this stamp has been applied here, except that the last of several
    /// entries with this very stamp may be missing. The stamp is that of the source's own log, because the records it
    /// sends may have been written elsewhere, by a clock that is ahead of it.
    pub complete_until: Stamp,
    /// The copy that is being received.
    pub copying: Option<Copying>,
}

impl Progress {
    /// Whether the source may send sessions in slots of this shard: it did so last time, or has never been copied.
    pub fn shares_slots(&self) -> bool {
        self.cursor.is_none() || !self.slots.is_empty()
    }
}

/// The progress of a copy.
#[derive(Clone, Debug, PartialEq)]
pub struct Copying {
    /// The cursor to continue from after the copy: the end of the source's feed when the copy was started.
    pub begin: FeedCursor,
    /// The last key received; `None` before the first page.
    pub after: Option<Key>,
    /// The value that [`Progress::complete_until`] gets when the copy is complete: the stamp of the first page, since all
    /// others are read later.
    pub held: Stamp,
    /// The slots that every page so far covered.
    pub slots: SlotSet,
}

/// One message of a change stream.
#[derive(Clone, Debug, PartialEq)]
pub enum Piece {
    /// Changes after a cursor.
    Changes {
        /// The cursor that the changes start from. If it is not the follower's cursor, the piece is ignored.
        after: FeedCursor,
        /// The cursor after these changes.
        next: FeedCursor,
        /// The latest record of each session that changed.
        records: Vec<(Key, Record)>,
        /// The changed fields of large sessions, whose records come without fields. If one does not fit the follower's
        /// replica, the piece is refused with [`crate::Refusal::MissingBase`].
        edits: BTreeMap<Key, Edit>,
        /// Slots of the follower that the source has removed or added in the meantime. The cursor no longer covers
        /// them; earlier changes in them are among the records.
        turned: SlotSet,
    },
    /// A page of a copy.
    Page {
        /// The stamp of the follower's log when it requested the page. The page is ignored if the follower has logged
        /// a tombstone collection since: the page may have been read before other regions had tombstones that this
        /// shard has dropped by now.
        asked: Stamp,
        /// See [`Copying::begin`]. A value other than that of the current copy starts a new copy, provided that this
        /// is the first page and the cursor does not move backwards.
        begin: FeedCursor,
        /// The range of keys and slots that the page covers.
        span: Span,
        /// The home regions that the source acts for, with their epochs. Sessions of these home regions that the
        /// source does not know are dropped here, unless a later epoch was promised.
        homes: HomeEpochs,
        /// Whether the source's copy replaces this shard's records of home regions that its region no longer acts
        /// for. Set once a returned region has settled the writes it made while others acted for it.
        replaces: bool,
        /// Every session whose writes the source orders, and sessions that have changed their home region.
        records: Vec<(Key, Record)>,
        /// The keys of all other sessions that the source knows; another region orders their writes.
        elsewhere: Vec<Key>,
        /// See [`CopyPage::held`].
        held: BTreeMap<RegionId, Stamp>,
    },
    /// From its cursor on, the source covers only these slots. Others that the cursor covered moved to another shard
    /// of the source's region before.
    Bounded {
        /// The slots that it still covers, and possibly some that the cursor does not cover yet.
        slots: SlotSet,
    },
    /// Records of a home region's sessions as the source has them, whichever region wrote them. Sent to regions that
    /// are about to act for the home region, and to followers of the region that acts. It does not change how far the
    /// source itself has been followed.
    Held {
        /// As in [`Piece::Page`].
        asked: Stamp,
        /// The home region.
        home: RegionId,
        /// The epoch drawn for the takeover. The piece is refused unless this is the epoch promised here.
        epoch: u32,
        /// Sessions of this home region, and sessions that have changed their home region.
        records: Vec<(Key, Record)>,
        /// As in [`Piece::Changes`]. These change nothing: they stand for very large fields that the receiver probably has.
        edits: BTreeMap<Key, Edit>,
    },
}

impl Piece {
    /// The records that it brings.
    pub fn records(&self) -> &[(Key, Record)] {
        match self {
            Self::Changes { records, .. } | Self::Page { records, .. } | Self::Held { records, .. } => records,
            Self::Bounded { .. } => &[],
        }
    }

    /// The edits of records that come without fields.
    pub fn edits(&self) -> impl Iterator<Item = (&Key, &Edit)> {
        let edits = if let Self::Changes { edits, .. } | Self::Held { edits, .. } = self { Some(edits) } else { None };
        edits.into_iter().flatten()
    }
}

/// A part of a shard in key order.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    /// The key before the part; `None` for the first part.
    pub after: Option<Key>,
    /// The last key of the part; `None` if it extends to the end.
    pub until: Option<Key>,
    /// Only keys in these slots belong to the part.
    pub slots: SlotSet,
}

impl Span {
    /// All slots, from the key after `after` on.
    pub fn all_after(after: Option<Key>) -> Self {
        let slots = SlotSet::of(Slot::new(0).zip(Slot::new(SLOTS - 1)));
        Self { after, until: None, slots }
    }
}

/// A page of a copy as the source reads it.
#[derive(Clone, Debug)]
pub struct CopyPage {
    /// The home regions that the source acts for, with their epochs.
    pub homes: HomeEpochs,
    /// Sessions whose writes the source orders, and sessions that have changed their home region.
    pub records: Vec<(Key, Arc<Record>)>,
    /// The keys of sessions whose writes another region orders.
    pub elsewhere: Vec<Key>,
    /// For each region, the stamp up to which the source has everything that the region logged for these slots. A
    /// session that changed its home region later may not have reached the source. For the source's own region, it is
    /// the stamp of its last entry when the page was read.
    pub held: BTreeMap<RegionId, Stamp>,
    /// The last key that the page covers: see [`Span::until`].
    pub until: Option<Key>,
}

/// A page of a home region's records as the source has them.
#[derive(Clone, Debug)]
pub struct HeldPage {
    /// See [`Piece::Held`].
    pub records: Vec<(Key, Arc<Record>)>,
    /// The last key that the page covers: see [`Span::until`].
    pub until: Option<Key>,
}

/// What a shard logs of another region's changes.
#[derive(Clone, Debug, PartialEq)]
pub struct Absorbed {
    /// The shard that sent it.
    pub source: Source,
    /// The stamp of the source's last log entry that the piece contains, or that had been applied before the page was
    /// read; 0 if the piece corresponds to no entry.
    pub as_of: Stamp,
    /// The home regions whose records the source may send, each with the epoch as of which the shard's leader knows that:
    /// see [`crate::stream_admission`]. A later promise overrules it.
    pub believed: HomeEpochs,
    /// The home regions for which this shard may have unreconciled writes, each with the stamp of the earliest. If the
    /// piece replaces such a write, it goes to the outbox.
    pub unreconciled: BTreeMap<RegionId, Stamp>,
    /// The changes.
    pub piece: Piece,
    /// The results of the requests that made them, as far as those may be retried.
    pub receipts: Vec<Receipt>,
}
