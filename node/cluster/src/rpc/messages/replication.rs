//! The messages of replication between regions.

use sojourn_core::{
    Key, NamespaceId, NodeId, Record, RegionId, ShardId, Slot, SlotSet, SlotTable, Stamp,
    change_feed::FeedCursor,
    change_stream::Span,
    digest::SlotDigest,
    duties::ShardReport,
    session::Edit,
    state::{HomeEpochs, Receipt},
};
use sojourn_proto::{wire_enum, wire_struct};
use std::collections::{BTreeMap, BTreeSet};

/// The format since which batches have edits, and large ones are sent in parts.
pub(crate) const EDITS_SINCE: u8 = 12;

/// The format since which shards have an outbox, and accept records by [`sojourn_core::stream_admission::cleared_homes`].
pub(crate) const OUTBOX_SINCE: u8 = 12;

/// Asks to follow the change stream of a shard.
#[derive(Clone, Debug, PartialEq)]
pub struct Follow {
    /// The number that the follower gave the stream.
    pub stream: u64,
    /// The shard to follow.
    pub shard: ShardId,
    /// The slots that the follower serves.
    pub slots: SlotSet,
    /// The last change that the follower has; none if it has nothing.
    pub cursor: Option<FeedCursor>,
    /// The slots for which that cursor is valid.
    pub cursor_slots: SlotSet,
    /// How many bytes may be sent before the follower confirms that it has logged them.
    pub window_bytes: u64,
    /// The version of the rule of residency that the follower has logged. Refused unless the source has logged the same.
    pub residency: u64,
    /// Large sessions whose next change has to come with all fields, because an edit did not fit.
    pub whole: BTreeSet<Key>,
}

/// The answer to [`Follow`].
#[derive(Clone, Debug, PartialEq)]
pub enum FollowReply {
    /// Batches follow, for the slots for which the follower's cursor is valid.
    Streaming,
    /// The feed does not reach back to the cursor: take a full copy of these slots, then follow from `begin`.
    CopyFirst {
        /// The end of the feed at present.
        begin: FeedCursor,
        /// The slots that both the follower and the shard serve.
        slots: SlotSet,
    },
    /// Since the cursor, both serve other slots in common than those for which the cursor is valid: copy the slots
    /// that are missing.
    Bounded {
        /// The slots that both serve now.
        slots: SlotSet,
    },
    /// Another node leads the shard.
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
}

/// What a follower reports to its source.
#[derive(Clone, Debug, PartialEq)]
pub struct Tick {
    /// The number of the stream.
    pub stream: u64,
    /// Bytes of batches that the follower has logged since the stream began.
    pub taken_bytes: u64,
    /// The index up to which the follower's region has every change on its disks.
    pub logged_index: u64,
    /// The follower's boot clock in ms. The source echoes it in the first batch after which the follower has been
    /// sent everything that was committed when this tick arrived.
    pub ping_ms: Option<u64>,
}

/// What changed since the previous batch. It is written in the version of the stream's [`Follow`].
#[derive(Clone, Debug, PartialEq)]
pub struct Batch {
    /// The end of the previous batch.
    pub after: FeedCursor,
    /// The end of this batch.
    pub next: FeedCursor,
    /// The stamp of the last entry that the batch contains; 0 if it contains none.
    pub as_of: Stamp,
    /// See [`Tick::ping_ms`].
    pub echo_ms: Option<u64>,
    /// The home regions that the source acts for, each with its epoch.
    pub acts: HomeEpochs,
    /// Whether a write waits for other regions to log it (`ack`): then the follower confirms at once.
    pub is_awaited: bool,
    /// The index of the last entry in the source's feed.
    pub end_index: u64,
    /// The latest record of each session that changed.
    pub records: Vec<(Key, Record)>,
    /// The changed fields of large sessions, whose records come without fields.
    pub edits: BTreeMap<Key, Edit>,
    /// The namespaces whose old store answers reads, or soon will. The follower's own metadata may be too old to say so.
    pub old_stores: BTreeSet<NamespaceId>,
    /// Slots that the source shard has released or taken over: see [`sojourn_core::change_stream::Piece::Changes`].
    pub turned: SlotSet,
    /// The results that travel with these records.
    pub receipts: Vec<Receipt>,
}

/// Logouts that overtake the backlog of a stream.
#[derive(Clone, Debug, PartialEq)]
pub struct Expedite {
    /// The number of the stream.
    pub stream: u64,
    /// See [`Batch::acts`].
    pub acts: HomeEpochs,
    /// For each logout, the index of its entry, and the records of its command as of that entry or later.
    pub logouts: Vec<(u64, Vec<(Key, Record)>)>,
    /// The results that travel with these records.
    pub receipts: Vec<Receipt>,
}

/// Asks for a page of a full copy.
#[derive(Clone, Debug, PartialEq)]
pub struct CopyRequest {
    /// The shard to copy.
    pub shard: ShardId,
    /// The end of the shard's feed when the copy was started.
    pub begin: FeedCursor,
    /// The part of the shard that is wanted.
    pub span: Span,
    /// See [`Follow::residency`].
    pub residency: u64,
}

/// The answer to [`CopyRequest`].
#[derive(Clone, Debug, PartialEq)]
pub enum CopyReply {
    /// The page.
    Page {
        /// The stamp of the source's log just before the page was read.
        as_of: Stamp,
        /// The slots that the page covers: those that were asked for and that the shard serves.
        slots: SlotSet,
        /// See [`Span::until`].
        until: Option<Key>,
        /// The home regions that the source acts for, each with its epoch.
        homes: HomeEpochs,
        /// Sessions whose writes the source's region orders, and those that have moved to another home region.
        records: Vec<(Key, Record)>,
        /// Sessions whose writes another region orders.
        elsewhere: Vec<Key>,
        /// See [`CopyPage::held`](sojourn_core::change_stream::CopyPage::held).
        held: BTreeMap<RegionId, Stamp>,
        /// The results that travel with these records.
        receipts: Vec<Receipt>,
    },
    /// The feed no longer reaches back to `begin`, or the shard's slots have changed: start a new copy.
    BeginAnew,
    /// Another node leads the shard.
    NotLeader,
}

/// Asks for a page of what a shard holds of a home region's sessions, whichever region wrote it.
#[derive(Clone, Debug, PartialEq)]
pub struct CatchUpRequest {
    /// The shard to read.
    pub shard: ShardId,
    /// The home region of the sessions.
    pub home: RegionId,
    /// The epoch that the shard must have promised. Until then it may still accept writes under earlier epochs, and
    /// the page would be incomplete.
    pub epoch: u32,
    /// Only records that were written at this stamp or later.
    pub since: Stamp,
    /// The part of the shard that is wanted.
    pub span: Span,
    /// See [`Follow::residency`].
    pub residency: u64,
    /// Whether very large sessions may come as a checksum in place of their fields.
    pub may_abridge: bool,
}

/// The answer to [`CatchUpRequest`].
#[derive(Clone, Debug, PartialEq)]
pub enum CatchUpReply {
    /// The page.
    Page {
        /// The sessions.
        records: Vec<(Key, Record)>,
        /// See [`Span::until`].
        until: Option<Key>,
        /// The results that travel with these records.
        receipts: Vec<Receipt>,
    },
    /// The page, with some sessions abridged.
    Abridged {
        /// The sessions.
        records: Vec<(Key, Record)>,
        /// See [`sojourn_core::change_stream::Piece::Held`].
        edits: BTreeMap<Key, Edit>,
        /// See [`Span::until`].
        until: Option<Key>,
        /// The results that travel with these records.
        receipts: Vec<Receipt>,
    },
    /// The shard has not promised the epoch yet, has another rule of residency, or does not serve all of the slots.
    NotYet,
    /// Another node leads the shard.
    NotLeader,
}

wire_struct!(CatchUpRequest { shard, home, epoch, since, span, @11 residency, @12 may_abridge });
wire_enum!(CatchUpReply { 0 => Page { records, until, @14 receipts }, 1 => NotYet, 2 => NotLeader, @12 3 => Abridged { records, edits, until, @14 receipts } });

/// Asks for digests of the sessions that a shard orders, to compare them with replicas.
#[derive(Clone, Debug, PartialEq)]
pub struct DigestRequest {
    /// The shard to read.
    pub shard: ShardId,
    /// Ranges of slots, each with its first and its last slot.
    pub slots: Vec<(Slot, Slot)>,
}

/// The digests of some slots of a shard.
#[derive(Clone, Debug, PartialEq)]
pub struct Digests {
    /// No entry after this index is included in the digests.
    pub index: u64,
    /// The home regions that the shard acts for, each with its epoch.
    pub homes: HomeEpochs,
    /// One digest per slot; slots that never had a session are left out.
    pub slots: Vec<SlotDigest>,
}

/// A report on all shards of a region.
#[derive(Clone, Debug, PartialEq)]
pub struct Survey {
    /// Which shard holds which slots.
    pub slots: SlotTable,
    /// The report of each shard's leader.
    pub shards: BTreeMap<ShardId, ShardReport>,
}

wire_struct!(Survey { slots, shards });
wire_struct!(DigestRequest { shard, slots });
wire_struct!(Digests { index, homes, slots });
wire_struct!(Follow { stream, shard, slots, cursor, cursor_slots, window_bytes, @11 residency, @12 whole });
wire_enum!(FollowReply { 0 => Streaming, 1 => CopyFirst { begin, slots }, 2 => NotLeader { leader }, 3 => Bounded { slots } });
wire_struct!(Expedite { stream, acts, logouts, receipts });
wire_struct!(Tick { stream, taken_bytes, logged_index, ping_ms });
wire_struct!(Batch { after, next, as_of, echo_ms, end_index, is_awaited, acts, records, @12 edits, @12 old_stores, turned, @14 receipts });
wire_struct!(CopyRequest { shard, begin, span, @11 residency });
wire_enum!(CopyReply { 0 => Page { as_of, slots, until, homes, records, elsewhere, held, @14 receipts }, 1 => BeginAnew, 2 => NotLeader });

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use sojourn_proto::wire::decode_all;

    proptest! {
        #[test]
        fn noise_is_never_a_panic(noise in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _outcome = decode_all::<Batch>(&noise);
            let _outcome = decode_all::<CopyReply>(&noise);
            let _outcome = decode_all::<Follow>(&noise);
        }
    }
}
