//! What Sojourn records about a login besides its user, and which logins exceed a user's limit.
//!
//! The stored form of a record never changes, so these facts are labels with a reserved prefix. As labels they follow the session
//! through replication, moves, renames and backups. Only `state::logins` writes them.

use crate::{
    ids::Stamp,
    query::{Line, View},
    session::{Incarnation, Owner, Record},
};
use sha2::{Digest, Sha256};

/// The part of a namespace's policy that concerns logins. The default does nothing, like the formats before 14.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoginRules {
    /// How long after its creation a session with a client-supplied id ends; 0 for no limit.
    pub lifetime_ms: u64,
    /// Whether a late save is kept from recreating a user's session that this command deletes.
    pub protects_logouts: bool,
    /// Whether saves name their user, so that one without a user is anonymous.
    pub reads_users: bool,
    /// Whether sessions get a [`Mark::Login`].
    pub records_logins: bool,
}

impl LoginRules {
    /// When the lifetime of a live record began; `None` if it has no such limit, like a lock or a counter.
    pub(crate) fn start_of(&self, record: &Record) -> Option<Stamp> {
        let owner = record.owner.as_deref().filter(|_| self.lifetime_ms > 0)?;
        Mark::Created.of(owner).or((!owner.user.is_empty()).then_some(record.incarnation.stamp))
    }
}

/// A reserved label. Its value is a timestamp in decimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// When the session was first created. Unlike its incarnation, this survives renames and restores.
    Created,
    /// When it got its present user.
    Login,
    /// When a command named its user, which saves then leave in place.
    Named,
    /// Until when it must stay anonymous, because a login under its id was ended.
    AnonymousUntil,
    /// When the login expired that this anonymous session has replaced. A slow request may still save that login.
    FormerExpired,
    /// When the lifetime of that login began.
    FormerCreated,
}

impl Mark {
    pub(crate) const ALL: [Self; 6] =
        [Self::Created, Self::Login, Self::Named, Self::AnonymousUntil, Self::FormerExpired, Self::FormerCreated];

    pub(crate) fn name(self) -> &'static [u8] {
        match self {
            Self::Created => b"sojourn:created",
            Self::Login => b"sojourn:login",
            Self::Named => b"sojourn:named",
            Self::AnonymousUntil => b"sojourn:anonymous-until",
            Self::FormerExpired => b"sojourn:former-expired",
            Self::FormerCreated => b"sojourn:former-created",
        }
    }

    /// Its value among an owner's labels.
    pub fn of(self, owner: &Owner) -> Option<Stamp> {
        std::str::from_utf8(owner.labels.get(self.name())?).ok()?.parse().ok()
    }

    pub(crate) fn on(self, record: &Record) -> Option<Stamp> {
        self.of(record.owner.as_deref()?)
    }

    pub(crate) fn set(self, owner: &mut Option<Box<Owner>>, value: Option<Stamp>) {
        if let Some(stamp) = value {
            owner.get_or_insert_default().labels.insert(self.name().into(), stamp.to_string().as_bytes().into());
        } else if let Some(owner) = owner {
            owner.labels.remove(self.name());
        }
    }
}

/// Whether a label is a [`Mark`]. Those are neither indexed nor shown to applications.
pub fn is_mark(label: &[u8]) -> bool {
    Mark::ALL.iter().any(|mark| mark.name() == label)
}

/// Whether a label is Sojourn's own, and so not shown to applications.
pub fn is_reserved(label: &[u8]) -> bool {
    is_mark(label) || label == Unreadable::LABEL
}

/// Why it is unknown whether a session has a user. Unlike a [`Mark`], this label comes with the value, and is indexed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreadable {
    /// The value is in no format that the namespace reads.
    Value,
    /// Somebody is logged in, but has no id by which a revocation could end the session.
    User,
}

impl Unreadable {
    /// The label's name.
    pub const LABEL: &[u8] = b"sojourn:unreadable";

    /// The label's value.
    pub fn name(self) -> &'static [u8] {
        match self {
            Self::Value => b"value",
            Self::User => b"user",
        }
    }

    /// What an owner's labels say.
    pub fn of(owner: &Owner) -> Option<Self> {
        let name = owner.labels.get(Self::LABEL)?;
        [Self::Value, Self::User].into_iter().find(|cause| *cause.name() == **name)
    }

    /// Sets or removes the label.
    pub fn set(cause: Option<Self>, owner: &mut Owner) {
        match cause {
            Some(cause) => owner.labels.insert(Self::LABEL.into(), cause.name().into()),
            None => owner.labels.remove(Self::LABEL),
        };
    }
}

/// The user of an owner, if it has one.
pub fn user_of(owner: Option<&Owner>) -> Option<&[u8]> {
    owner.map(|owner| &*owner.user).filter(|user| !user.is_empty())
}

/// When a session got its user; when it was created, if that was not recorded.
pub fn login_time(owner: Option<&Owner>, incarnation: Incarnation) -> Stamp {
    owner.and_then(|owner| Mark::Login.of(owner).or_else(|| Mark::Created.of(owner))).unwrap_or(incarnation.stamp)
}

impl View {
    /// See [`login_time`].
    pub fn login_time(&self) -> Stamp {
        login_time(self.owner.as_deref(), self.incarnation)
    }
}

/// A name for a session that grants no access: 32 hex digits of a hash of its id.
pub fn handle(id: &[u8]) -> String {
    format!("{:032x}", id_hash(id))
}

pub(crate) fn id_hash(id: &[u8]) -> u128 {
    let digest = Sha256::new().chain_update(b"sojourn device\0").chain_update(id).finalize();
    u128::from_be_bytes(digest.first_chunk().copied().unwrap_or_default())
}

/// Some of a user's sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    /// The one with this [`handle`].
    Handle(String),
    /// All but those with these ids.
    Except(Vec<Box<[u8]>>),
}

impl Selection {
    /// Whether the session with this id is among them.
    pub fn includes(&self, id: &[u8]) -> bool {
        match self {
            Self::Handle(wanted) => handle(id) == *wanted,
            Self::Except(kept) => kept.iter().all(|kept| **kept != *id),
        }
    }
}

/// Sorts a user's sessions by login, newest first. The order depends only on the records, so all regions agree on it. A session
/// beyond a limit in a part of the list is also beyond it in the whole list.
pub fn sort_newest_first(sessions: &mut [Line]) {
    sessions.sort_by_cached_key(|line| std::cmp::Reverse((line.view.login_time(), line.id.clone())));
}
