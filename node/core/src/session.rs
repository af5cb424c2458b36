//! A session's record: what a replica stores about a session, live or destroyed.

use crate::{
    ids::{RegionId, Stamp},
    logins::{Ban, Login},
};
use std::{collections::BTreeMap, fmt};

pub use crate::fields::{Block, Edit, Fields};

/// The version of a session's body within one incarnation; compared field by field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// The highest region epoch under which the session was ever written.
    pub epoch: u32,
    /// Raised whenever the session gets another home region.
    pub home_epoch: u32,
    /// A counter per slot, maintained by the state machine.
    pub sequence: u64,
}

impl Version {
    /// The version with which a record of this version arrives in another home region.
    #[must_use]
    pub fn moved(self) -> Self {
        Self { home_epoch: self.home_epoch.saturating_add(1), ..self }
    }
}

/// Distinguishes a session from earlier ones under the same id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation {
    /// `max(stamp of the creation, replaced incarnation + 1)`; raised to the stamp of the destroy when the session is
    /// destroyed.
    pub stamp: Stamp,
    /// The region where it was created.
    pub region: RegionId,
}

/// The stamp of every session that another store decides on. No session of a region began that long ago.
const OF_OTHER_STORE: Stamp = 1;

impl Incarnation {
    /// That of a session of another store, which decides on it as long as the namespace moves from there.
    pub const fn of_other_store(region: RegionId) -> Self {
        Self { stamp: OF_OTHER_STORE, region }
    }

    /// Whether another store decides on the session. Then nodes do not tell of all its changes.
    pub const fn is_of_other_store(self) -> bool {
        self.stamp == OF_OTHER_STORE
    }

    /// The incarnation of the tombstone of a session that was destroyed explicitly.
    ///
    /// Destroying an id destroys every session under it, including one that another region has created and not
    /// replicated yet: a login whose client gave up and tried another region. So the tombstone is newer than all
    /// sessions created before it. An expiry, in contrast, ends only the session whose deadline it was.
    #[must_use]
    pub fn destroyed_at(self, stamp: Stamp) -> Self {
        Self { stamp: self.stamp.max(stamp), ..self }
    }
}

/// The data type that a session has for Redis clients. All types are stored as maps of fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// One field with an empty name.
    String,
    /// Named fields. Applications that use the client crate work with this type.
    #[default]
    Hash,
    /// Members are the field names; the values are empty.
    Set,
    /// Members are the field names; the values are scores of 8 bytes: the bits of an `f64`, big-endian.
    SortedSet,
    /// Elements are the values; the field names are their places: see [`crate::state::list_of`].
    List,
}

/// The user and the labels of a session, as indexed.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// The user (principal); empty for none.
    pub user: Box<[u8]>,
    /// The revocation epoch of the user that the login read.
    pub revocation_epoch: u64,
    /// Labels that the application set.
    pub labels: BTreeMap<Box<[u8]>, Box<[u8]>>,
    /// What the state machine has recorded.
    pub login: Login,
}

/// Whether a session is live.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Life {
    /// Live until a deadline passes.
    Live,
    /// Ended. This is a tombstone, kept at least until `collect_at`.
    Dead {
        /// The stamp of the destroy or the expiry.
        at: Stamp,
        /// The earliest time at which the tombstone may be dropped.
        collect_at: Stamp,
        /// Whether a deadline ended it, and not an explicit destroy.
        expired: bool,
    },
}

/// A [`Life`] as records keep it, and whether the session is frozen for a move. It is boxed because nearly all sessions are
/// live and not moving.
#[derive(Clone, PartialEq, Eq)]
pub struct RecordLife(Option<Box<Status>>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Status {
    Ended(Life),
    MovingTo(RegionId),
}

impl RecordLife {
    /// A live session that is frozen for a move to another home region.
    pub fn moving_to(region: RegionId) -> Self {
        Self(Some(Box::new(Status::MovingTo(region))))
    }

    /// Whether the session is live, or when it ended.
    pub fn get(&self) -> Life {
        match self.0.as_deref() {
            Some(Status::Ended(life)) => *life,
            Some(Status::MovingTo(_)) | None => Life::Live,
        }
    }

    /// The next home region of a session that is frozen for a move.
    pub fn destination(&self) -> Option<RegionId> {
        match self.0.as_deref() {
            Some(Status::MovingTo(region)) => Some(*region),
            Some(Status::Ended(_)) | None => None,
        }
    }
}

impl From<Life> for RecordLife {
    fn from(life: Life) -> Self {
        Self((life != Life::Live).then(|| Box::new(Status::Ended(life))))
    }
}

impl PartialEq<Life> for RecordLife {
    fn eq(&self, other: &Life) -> bool {
        self.get() == *other
    }
}

impl fmt::Debug for RecordLife {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.destination() {
            Some(region) => f.debug_tuple("MovingTo").field(&region).finish(),
            None => fmt::Debug::fmt(&self.get(), f),
        }
    }
}

/// A session's fields, or the note that they are on disk only. Fields in memory are the greater, so they win a merge.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Body {
    /// On disk only. The caller of the state machine loads the fields before a command or a query needs them.
    Cold {
        /// The size of the fields, as counted by [`Fields::bytes`].
        bytes: u64,
        /// The number of fields.
        field_count: u64,
    },
    /// In memory.
    Hot(Fields),
}

/// A session as a replica stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Identifies the session among those that have had this id.
    pub incarnation: Incarnation,
    /// The version of its body.
    pub version: Version,
    /// Its home region, which orders its writes unless others act for it.
    pub home: RegionId,
    /// Its data type.
    pub kind: Kind,
    /// Whether it is live or a tombstone.
    pub life: RecordLife,
    /// The stamp of the last logged change of any kind, including touches.
    pub written: Stamp,
    /// The idle timeout, in ms; 0 if the client set no expiry (a TTL of −1 to Redis clients).
    pub idle_timeout_ms: u64,
    /// When it ends unless it is used; [`crate::ids::NEVER`] if only the absolute deadline applies.
    pub idle_deadline: Stamp,
    /// When it ends at the latest.
    pub absolute_deadline: Stamp,
    /// What a tombstone keeps from being written under its id. With one, it has no absolute deadline.
    pub ban: Option<Ban>,
    /// The user it belongs to, and its labels. Boxed because most sessions of Redis clients have none.
    pub owner: Option<Box<Owner>>,
    /// Its fields; empty in a tombstone.
    pub body: Body,
}

impl Record {
    /// The idle deadline of the tombstone that a rename leaves. The stored form of a record has no room for a flag.
    pub const RENAMED: Stamp = 0;

    /// That of a collection whose last member was removed. As a number it also passes through regions that write an earlier format.
    pub(crate) const EMPTIED: Stamp = 1;

    /// Whether it is the tombstone of a collection whose last member was removed, and that nobody has deleted.
    pub fn is_emptied(&self) -> bool {
        matches!(self.life.get(), Life::Dead { expired: false, .. }) && self.idle_deadline == Self::EMPTIED
    }

    /// Whether its timeout is as short as that of a lock.
    pub fn is_brief(&self) -> bool {
        (1..=crate::policy::EXACT_LIFETIME_MS_MAX).contains(&self.idle_timeout_ms)
    }

    /// Whether the session is frozen for a move, so that no region serves it.
    pub fn is_frozen(&self) -> bool {
        self.life.destination().is_some()
    }

    /// The home region whose primary serves the session next: its destination if it is frozen.
    pub fn next_home(&self) -> RegionId {
        self.life.destination().unwrap_or(self.home)
    }

    /// When it ends: the earlier of both deadlines.
    pub fn deadline(&self) -> Stamp {
        self.idle_deadline.min(self.absolute_deadline)
    }

    /// Whether it is live at `now`.
    pub fn is_live(&self, now: Stamp) -> bool {
        self.life == Life::Live && now < self.deadline()
    }

    /// Whether it is the tombstone of a session that reached its deadline, and was not destroyed.
    pub fn is_expiry(&self) -> bool {
        matches!(self.life.get(), Life::Dead { expired: true, .. })
    }

    /// The same record with another body, without copying the current one.
    pub fn with_body(&self, body: Body) -> Self {
        Self { life: self.life.clone(), owner: self.owner.clone(), body, ..*self }
    }

    /// The size of its fields in bytes, whether they are in memory or not.
    pub fn body_bytes(&self) -> u64 {
        match &self.body {
            Body::Hot(fields) => fields.bytes(),
            Body::Cold { bytes, .. } => *bytes,
        }
    }

    /// The memory used by its fields, in bytes; 0 if they are on disk only.
    pub fn hot_bytes(&self) -> u64 {
        match &self.body {
            Body::Hot(fields) => fields.memory_bytes(),
            Body::Cold { .. } => 0,
        }
    }

    /// Its fields, if they are in memory.
    pub fn fields(&self) -> Option<&Fields> {
        if let Body::Hot(fields) = &self.body { Some(fields) } else { None }
    }

    /// The same record with only the size and number of its fields.
    pub fn head(&self) -> Self {
        self.with_body(Body::Cold { bytes: self.body_bytes(), field_count: self.field_count() })
    }

    /// Whether its fields are divided into blocks, so that changes to them are stored and sent without the others.
    pub fn is_large(&self) -> bool {
        Fields::is_large(self.field_count(), self.body_bytes())
    }

    /// Whether its fields are on disk only.
    pub fn is_cold(&self) -> bool {
        matches!(self.body, Body::Cold { .. })
    }

    /// The number of its fields, whether they are in memory or not.
    pub fn field_count(&self) -> u64 {
        match &self.body {
            Body::Hot(fields) => fields.len() as u64,
            Body::Cold { field_count, .. } => *field_count,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Record;

    #[test]
    fn a_record_fills_a_size_class_of_the_allocator() {
        // With the counts of its `Arc` it has 128 bytes. The next larger class has 160.
        assert!(size_of::<Record>() <= 112, "{}", size_of::<Record>());
    }
}
