//! The answers to commands, and the reasons for refusing them.

use crate::{
    ids::{Key, RegionId, ShardId, Stamp},
    query::View,
    reconciliation::Tally,
    session::{Incarnation, Version},
    slot_move::SlotRefusal,
};

/// The answer to a command.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The command was applied.
    Done,
    /// There was no session or value, or a condition failed.
    Nothing,
    /// A number.
    Count(i64),
    /// A value.
    Bytes(Box<[u8]>),
    /// A score.
    Score(f64),
    /// Members.
    Members(Vec<Box<[u8]>>),
    /// Members with their scores.
    Scored(Vec<(Box<[u8]>, f64)>),
    /// A session was written.
    Written {
        /// Identifies the session among those that have had this id.
        incarnation: Incarnation,
        /// The new version.
        version: Version,
        /// When the session ends: the earlier of its deadlines.
        deadline: Stamp,
    },
    /// The session, or `None`.
    Record(Option<Box<View>>),
    /// One outcome for each step.
    Many(Vec<Outcome>),
    /// How the writes were settled that a region made while others acted for it.
    Settled(Tally),
    /// Nothing changed, for this reason.
    Refused(Refusal),
}

/// Why a command changed nothing.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Refusal {
    /// `create` found a live session.
    #[error("a session with this id exists")]
    Exists,
    /// `RENAME` or a related command found no source.
    #[error("no session with this id")]
    Missing,
    /// An update found a session destroyed, expired or never created.
    #[error("the session is gone: it was deleted, has expired, or never existed; an update never creates a session")]
    Gone,
    /// The write requires a version that is no longer current.
    #[error("the session was modified concurrently; use the current record returned with this error and try again")]
    Conflict {
        /// The current record.
        current: Box<View>,
    },
    /// A `RESTORE` to the id of a live session.
    #[error("the target id is in use")]
    Busy,
    /// The session has another data type.
    #[error("the operation is not valid for a session of this type")]
    WrongKind,
    /// The value is not an integer, or is out of range.
    #[error("the value is not an integer or out of range")]
    NotInteger,
    /// The value is not a float.
    #[error("the value is not a valid float")]
    NotFloat,
    /// A hash value is not an integer.
    #[error("the hash value is not an integer")]
    HashNotInteger,
    /// A hash value is not a float.
    #[error("the hash value is not a float")]
    HashNotFloat,
    /// The result would not fit 64 bits.
    #[error("the increment would overflow")]
    Overflow,
    /// The result would be NaN or infinite.
    #[error("the result would be NaN or infinite")]
    NotFinite,
    /// The session would be larger than the namespace allows.
    #[error("the session would be {bytes} bytes, but the namespace allows at most {bytes_max}")]
    TooLarge {
        /// The size that it would have.
        bytes: u64,
        /// The namespace's limit.
        bytes_max: u64,
        /// The largest fields and their sizes, at most five, largest first.
        largest: Vec<(Box<[u8]>, u64)>,
    },
    /// The login read a revocation epoch lower than the user's current one.
    #[error("the user's sessions were revoked after this login began; log in again")]
    Revoked {
        /// The user's current epoch.
        epoch: u64,
    },
    /// The id must not be used again: Sojourn minted it, or the namespace says so.
    #[error("a session with this id was destroyed or has expired, and the id must not be used again")]
    Destroyed,
    /// The keys of one command are in several shards.
    #[error("the keys of one atomic command must hash to the same slot")]
    CrossSlot,
    /// The session's fields are on disk only. They should have been loaded before; the request can be repeated.
    #[error("the session's fields were not loaded in memory; retry the request")]
    NotHere,
    /// Another shard of the region serves the slot, or soon will. The caller has to look it up in the slot table
    /// again.
    #[error("the slot is migrating or has moved to another shard")]
    SlotMoved {
        /// The shard that probably serves it.
        to: Option<ShardId>,
    },
    /// A step of a slot's move was refused.
    #[error(transparent)]
    Slot(SlotRefusal),
    /// Another region orders the writes of the session.
    #[error("the session's home is region {}", home.0)]
    Elsewhere {
        /// The session's home region.
        home: RegionId,
    },
    /// The caller, or the region that wrote the data it sends, has lost the right to act for a home region.
    #[error("write rejected: region {} is fenced at epoch {epoch}", home.0)]
    Fenced {
        /// The home region.
        home: RegionId,
        /// The current epoch, as promised by this shard.
        epoch: u32,
    },
    /// The request was carried out before, but its answer is not kept, mostly because it was too large.
    #[error(
        "the request was already executed, but its response is no longer stored; read the session to see the result"
    )]
    AnswerForgotten,
    /// The steps before this one in a transaction have answered so much that this one may not answer contents, too.
    #[error("the commands of this transaction read more than 64 MiB in total: split the transaction")]
    AnswersTooLarge,
    /// The operation needs fields that only the encode stage can read, or the encode stage has prepared it from an earlier version. It has
    /// to be prepared from the session as it is now.
    #[error("the session's values use a different encoding or were modified concurrently; retry the request")]
    Unprepared,
    /// The same, because the encode stage did not know that these ids must not be used again: reads do not tell that.
    #[error("the request uses ids of deleted or expired sessions, which cannot be reused; retry the request unchanged")]
    UsedBefore {
        /// The ids.
        keys: Vec<Key>,
    },
    /// The session must stay in its area, and the request would take it, or something that is written with it, to another one.
    #[error(
        "data residency pins this namespace's sessions to their area, and the request would move one to another area \
         or spans two areas"
    )]
    Stays,
    /// The session stays in another area, and its namespace refuses requests from elsewhere.
    #[error("the session is pinned to another area: send the request to region {}", region.0)]
    Abroad {
        /// The region that orders its writes.
        region: RegionId,
    },
    /// A key has to move to another region for this request, and cannot while recent writes to its slot may be retried.
    #[error("a key of this request has to move from region {}, where it is in use", region.0)]
    InUse {
        /// Its primary.
        region: RegionId,
    },
    /// The request was not attempted in this way, and its sender has another. Clients never see this.
    #[error("the request was deferred; retry it")]
    Deferred,
    /// Another region sent only the changed fields of large sessions, and the replicas here lack earlier changes.
    #[error("the replicas of {} sessions lack earlier changes, and need the whole sessions", keys.len())]
    MissingBase {
        /// The sessions.
        keys: Vec<Key>,
    },
}
