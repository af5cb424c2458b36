//! Reads: queries that a shard answers without changing anything.

use crate::{
    ids::{Key, NamespaceId, RegionId, ShardId, Slot, Stamp},
    key_leases::Intent,
    session::{Fields, Incarnation, Kind, Owner, Version},
    state::{Ranks, ShardErasures, SlotPage, UserRevocation},
    version_token::Token,
};
use std::collections::{BTreeMap, BTreeSet};

/// The part of a session that a reader needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Projection {
    /// Everything.
    Whole,
    /// Everything but the fields; only their number and size.
    Summary,
    /// These fields only.
    Fields(Vec<Box<[u8]>>),
    /// Only the fields at these places in the order of names, such as some elements of a list.
    Range {
        /// The first place; a negative one counts from the end.
        start: i64,
        /// The last one, inclusive.
        stop: i64,
    },
    /// Only these members of a sorted set.
    Ranks(Box<Ranks>),
    /// As `Summary`, but [`View::written`] is when the session was last written or read, as far as the replica knows. Within a
    /// log entry, which all replicas must answer alike, it is when the session was last written.
    LastUse,
    /// As `Whole`, for exports and checks: it does not count as a use of the session. See [`Self::inspection`].
    Inspection,
}

/// The format since which [`Projection::Inspection`] is understood.
const INSPECTION_SINCE: u8 = 15;

impl Projection {
    /// For a read of all fields that is not made for the session's user, in a region that writes this data format.
    pub fn inspection(format: u8) -> Self {
        if format >= INSPECTION_SINCE { Self::Inspection } else { Self::Whole }
    }

    /// Whether it needs the session's fields. Without them, a read does not count as a use of the session's value.
    pub fn needs_fields(&self) -> bool {
        !matches!(self, Self::Summary | Self::LastUse)
    }
}

/// A session as a reader sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct View {
    /// Its data type.
    pub kind: Kind,
    /// Identifies the session among those that have had this id; its stamp is the time of creation.
    pub incarnation: Incarnation,
    /// The version of its fields and deadlines.
    pub version: Version,
    /// Its home region, as far as the answering region knows. The home region orders its writes unless others act for
    /// it.
    pub home: RegionId,
    /// The stamp of the last logged change.
    pub written: Stamp,
    /// The idle timeout; 0 if the client set no expiry.
    pub idle_timeout_ms: u64,
    /// When it ends unless it is used, including extensions that only the leader has in memory.
    pub idle_deadline: Stamp,
    /// When it ends at the latest.
    pub absolute_deadline: Stamp,
    /// The user it belongs to, and its labels.
    pub owner: Option<Box<Owner>>,
    /// How many fields it has.
    pub field_count: u64,
    /// The size of all fields, as counted by [`Fields::bytes`].
    pub bytes: u64,
    /// The fields that the projection asked for.
    pub fields: Fields,
}

impl View {
    /// When it ends unless it is used: the earlier of its deadlines.
    pub fn deadline(&self) -> Stamp {
        self.idle_deadline.min(self.absolute_deadline)
    }
}

/// Restricts a listing; the default restricts nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// Only sessions of this user.
    pub user: Option<Box<[u8]>>,
    /// Only sessions with this label at this value.
    pub label: Option<(Box<[u8]>, Box<[u8]>)>,
    /// Only sessions that end before this stamp.
    pub expiring_before: Option<Stamp>,
    /// Only sessions of this kind.
    pub kind: Option<Kind>,
    /// Only ids that match this glob (Redis's syntax).
    pub pattern: Option<Box<[u8]>>,
    /// Only sessions whose user is known.
    pub has_user: bool,
    /// Restricts nothing: [`View::written`] is the last use that the replica knows of, be it a write, a read or an extension.
    pub shows_last_use: bool,
}

/// A read on one shard.
#[derive(Clone, Debug, PartialEq)]
pub enum Query {
    /// One session. Answers `Record`.
    Get {
        /// The session.
        key: Key,
        /// The part of it to return.
        projection: Projection,
    },
    /// One session, if this region orders its writes; sent by other regions. Answers `Seen`, `Elsewhere` or
    /// `EndedElsewhere`.
    GetAtHome {
        /// The session.
        key: Key,
        /// The part of it to return.
        projection: Projection,
    },
    /// As `GetAtHome`, with a request for a lease: see [`crate::key_leases`]. Answers `Leased` if that is granted.
    GetLeased {
        /// The session.
        key: Key,
        /// The part of it to return.
        projection: Projection,
        /// The region that asks.
        by: RegionId,
        /// What for.
        intent: Intent,
    },
    /// Has the shard's leader give up leases that it holds. Answers `Record` with nothing.
    Recall {
        /// `None` for all.
        key: Option<Key>,
    },
    /// One session as this region has it, if it is known how old that may be. Answers `Seen` with the age, else `Record`
    /// with nothing.
    GetCopy {
        /// The session.
        key: Key,
        /// The part of it to return.
        projection: Projection,
    },
    /// One session, at least as recent as what the caller has seen. Answers `Seen`.
    GetSince {
        /// The session.
        key: Key,
        /// The part of it to return.
        projection: Projection,
        /// What the caller has seen; `None` for nothing.
        token: Option<Token>,
    },
    /// A page of a namespace in a stable order: by slot, then by a hash of the id; with only
    /// [`Filter::expiring_before`], by deadline first. A session that matches the filter throughout is returned at
    /// least once, unless its deadline is shortened during a scan by deadline. Filters by user, label and deadline
    /// use an index. Answers `Page`.
    Scan {
        /// The namespace.
        namespace: NamespaceId,
        /// Restricts the listing.
        filter: Filter,
        /// Where the last page ended; `None` to start.
        from: Option<Cursor>,
        /// The number of sessions to return, 1 to [`PAGE_COUNT_MAX`]. There are fewer if the page ends before, because it
        /// has looked at that many records. Sessions with the same cursor position are always in the same page.
        count: u64,
        /// The last slot that the caller expects this shard to serve, from `from` on. If the shard does not serve all
        /// of them, it answers [`Answer::SlotMoved`].
        until: Option<Slot>,
    },
    /// The number and size of live sessions. Answers `Total`. Without a filter the answer comes at once, and includes
    /// overdue sessions whose expiry is not logged yet.
    Count {
        /// The namespace.
        namespace: NamespaceId,
        /// Restricts the count.
        filter: Filter,
    },
    /// The number of live sessions of a namespace in a slot (`CLUSTER COUNTKEYSINSLOT`). Answers `Total`.
    CountSlot {
        /// The slot.
        slot: Slot,
        /// The namespace.
        namespace: NamespaceId,
    },
    /// The revocation epoch that a login of a user has to have now, 0 at first. Answers `Epoch`.
    RevocationEpoch {
        /// The user's namespace.
        namespace: NamespaceId,
        /// The user.
        user: Box<[u8]>,
    },
    /// What the shard knows of revocations. Answers `Revocations`.
    Revocations {
        /// Which of them.
        of: RevocationsOf,
    },
    /// A random session of the namespace, chosen by `seed` (`RANDOMKEY`). Answers `Page` with one session or none.
    Random {
        /// The namespace.
        namespace: NamespaceId,
        /// The random seed for the choice.
        seed: u64,
    },
    /// The shard's state of some slots, and their contents, for moving them. Answers `Slots`.
    Slots {
        /// The slots.
        slots: BTreeSet<Slot>,
        /// Where to start copying; `None` to copy nothing.
        copy: Option<SlotsFrom>,
    },
}

impl Query {
    /// The session that is asked for; `None` if the query is about several.
    pub fn key(&self) -> Option<&Key> {
        if let Self::Recall { key } = self { key.as_ref() } else { self.session().map(|(key, _)| key) }
    }

    /// The same with the part of it that is asked for.
    pub fn session(&self) -> Option<(&Key, &Projection)> {
        match self {
            Self::Get { key, projection }
            | Self::GetAtHome { key, projection }
            | Self::GetLeased { key, projection, .. }
            | Self::GetCopy { key, projection }
            | Self::GetSince { key, projection, .. } => Some((key, projection)),
            Self::Scan { .. }
            | Self::Count { .. }
            | Self::CountSlot { .. }
            | Self::RevocationEpoch { .. }
            | Self::Revocations { .. }
            | Self::Random { .. }
            | Self::Recall { .. }
            | Self::Slots { .. } => None,
        }
    }
}

/// Some of the revocations that a shard knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RevocationsOf {
    /// None: only the digests of all parts.
    Digests,
    /// None: only [`RevocationPage::recipients`].
    Recipients,
    /// Those of these parts.
    Parts(Vec<u8>),
    /// None: only [`RevocationPage::erasures`].
    Erasures {
        /// Whether to search for what is left of the erased users.
        with_remains: bool,
    },
    /// That of one user, with the epoch that a login has to have now. The next revocation is added to it.
    User {
        /// The user's namespace.
        namespace: NamespaceId,
        /// The user.
        user: Box<[u8]>,
    },
}

/// What a shard knows of revocations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevocationPage {
    /// One number for everything that the shard knows.
    pub digest: u64,
    /// The digest of each part that has revocations.
    pub digests: BTreeMap<u8, u64>,
    /// The answer to [`RevocationsOf::Erasures`].
    pub erasures: ShardErasures,
    /// Other shards that a revocation has to reach: see [`crate::State::recipients`].
    pub recipients: BTreeSet<ShardId>,
    /// Whether some need not be remembered any longer.
    pub is_due: bool,
    /// The revocations that were asked for.
    pub known: Vec<UserRevocation>,
}

/// The part of some slots that is copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotsFrom {
    /// Only records that were written at this stamp or later.
    pub since: Stamp,
    /// The last key of the previous page.
    pub after: Option<Key>,
}

/// The maximum number of records that one page looks at, whatever the caller asks for.
pub const PAGE_COUNT_MAX: u64 = 4_096;

/// A position in a scan: the sessions at or after `(slot, hash)` are still to come; in a scan by deadline, those at
/// or after `(deadline, slot, hash)`. It is valid on every node, also after slots were moved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor {
    /// The deadline in a scan by deadline, else 0.
    pub deadline: Stamp,
    /// The slot.
    pub slot: u16,
    /// The hash of the id, below 2^[`CURSOR_HASH_BITS`].
    pub hash: u64,
}

/// The number of bits of an id's hash in a cursor.
pub const CURSOR_HASH_BITS: u32 = crate::ids::HASH_BITS;

impl Cursor {
    /// The cursor as a number for clients, for scans by key. It is below 2^53, because some clients store cursors in
    /// floats, and never 0, which means "start" and "finished" to clients.
    pub fn to_number(self) -> u64 {
        (u64::from(self.slot) << CURSOR_HASH_BITS | self.hash) + 1
    }

    /// The position of a number that a client sent; `None` for 0 and for numbers that are no valid cursors.
    pub fn from_number(number: u64) -> Option<Self> {
        let number = number.checked_sub(1)?;
        let slot = u16::try_from(number >> CURSOR_HASH_BITS).ok().and_then(Slot::new)?;
        Some(Self { deadline: 0, slot: slot.number(), hash: number & ((1 << CURSOR_HASH_BITS) - 1) })
    }
}

/// One entry of a listing.
#[derive(Clone, Debug, PartialEq)]
pub struct Line {
    /// The id.
    pub id: Box<[u8]>,
    /// The session without its fields.
    pub view: View,
}

/// The live sessions of a namespace that have an idle timeout: to Redis clients, those with a TTL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expiring {
    /// Their number.
    pub sessions: u64,
    /// The mean of their logged deadlines; 0 if there are none.
    pub mean_deadline: Stamp,
}

/// The answer to a query.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// A live session, or `None`.
    Record(Option<Box<View>>),
    /// A live session, or `None`, as one replica has it.
    Seen {
        /// The session.
        view: Option<Box<View>>,
        /// What the caller has now seen; `None` if no session with this id is known.
        token: Option<Token>,
        /// The maximum age of the replica's data; 0 for answers of the home region.
        age_ms: u64,
    },
    /// As `Seen` by the session's primary, with a read lease. Without a token, an absence lease.
    Leased {
        /// The session.
        view: Option<Box<View>>,
        /// The version that is leased.
        token: Option<Token>,
        /// For an absence lease, the regions that may have reserved the key before.
        rivals: BTreeSet<RegionId>,
    },
    /// This region does not order the session's writes; the region that acts for this home region does.
    Elsewhere(RegionId),
    /// The same, and the session has ended or may never have existed. So it is not on its way to that region, which may
    /// have no record of it.
    EndedElsewhere(RegionId),
    /// This region orders the session, and shows it to no other area: see [`crate::policy::Abroad::Refuse`].
    Withheld(RegionId),
    /// A page of a listing.
    Page {
        /// Sessions that match the filter.
        lines: Vec<Line>,
        /// Where to continue; `None` at the end of this shard.
        next: Option<Cursor>,
    },
    /// The number and size of sessions.
    Total {
        /// Live sessions.
        sessions: u64,
        /// The bytes of their fields.
        bytes: u64,
        /// Those of them that expire. `None` if the query had a filter, or if an earlier build answered.
        expiring: Option<Expiring>,
    },
    /// A revocation epoch.
    Epoch(u64),
    /// Revocations.
    Revocations(RevocationPage),
    /// Another shard of the region serves the slot, or soon will. The caller has to look it up in the slot table
    /// again.
    SlotMoved {
        /// The shard that probably serves it.
        to: Option<ShardId>,
    },
    /// The state and contents of slots.
    Slots(Box<SlotPage>),
}
