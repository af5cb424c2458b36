//! What Sojourn records about a login besides its user, why sessions end, and which ones exceed a user's limit.

mod eviction;
mod stored;

pub use eviction::{Eviction, excess_sessions};

use crate::{
    digest,
    ids::{Key, RegionId, Stamp},
    query::{Line, View},
    session::{Incarnation, Life, Owner, Record},
};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// The part of a namespace's policy that concerns logins. The default does nothing, like the formats before 14.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoginRules {
    /// How long after its creation a session with a client-supplied id ends; 0 for no limit.
    pub lifetime_ms: u64,
    /// Whether a late save is kept from recreating a user's session that this command deletes.
    pub protects_logouts: bool,
    /// Whether saves name their user, so that one without a user is anonymous.
    pub reads_users: bool,
    /// Whether sessions get a [`Login::logged_in_at`].
    pub records_logins: bool,
    /// What the tombstone of a session that this command deletes says about its end. From format 15 on.
    pub end_cause: Option<EndCause>,
}

impl LoginRules {
    /// When the lifetime of a live record began; `None` if it has no such limit, like a lock or a counter.
    pub(crate) fn start_of(&self, record: &Record) -> Option<Stamp> {
        self.start(record.login(), user_of(record.owner.as_deref()).is_some(), record.incarnation)
    }

    /// The same from its parts.
    pub(crate) fn start(&self, login: &Login, has_user: bool, incarnation: Incarnation) -> Option<Stamp> {
        login.created_at.or(has_user.then_some(incarnation.stamp)).filter(|_| self.lifetime_ms > 0)
    }
}

/// What the state machine records about a session. It follows the session through replication, moves and renames.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Login {
    /// When the session was first created. Unlike its incarnation, this survives renames and restores.
    pub created_at: Option<Stamp>,
    /// When it got its present user, or the last one that it had.
    pub logged_in_at: Option<Stamp>,
    /// When a command named its user, which saves then leave in place.
    pub named_at: Option<Stamp>,
    /// Until when it must stay anonymous, because a login under its id was ended.
    pub anonymous_until: Option<Stamp>,
    /// When the login expired that this anonymous session has replaced. A slow request may still save that login.
    pub former_expired_at: Option<Stamp>,
    /// When the lifetime of that login began.
    pub former_created_at: Option<Stamp>,
    /// By region, the last "log out the other devices" of its user that does not concern it: see [`crate::state::Cutoff`].
    pub logout_epochs: BTreeMap<RegionId, u64>,
    /// Set by its first rename.
    pub origin: Option<Origin>,
    /// In a tombstone: why the session was deleted, unless a client has simply asked for that.
    pub ended_by: Option<EndCause>,
}

static NO_LOGIN: Login = Login {
    created_at: None,
    logged_in_at: None,
    named_at: None,
    anonymous_until: None,
    former_expired_at: None,
    former_created_at: None,
    logout_epochs: BTreeMap::new(),
    origin: None,
    ended_by: None,
};

impl Login {
    /// That of an owner; an empty one if there is none.
    pub fn of(owner: Option<&Owner>) -> &Self {
        owner.map_or(&NO_LOGIN, |owner| &owner.login)
    }

    /// Puts it into an owner, which is created only if there is something to record.
    pub(crate) fn store(self, owner: &mut Option<Box<Owner>>) {
        if owner.is_some() || self != NO_LOGIN {
            owner.get_or_insert_default().login = self;
        }
    }
}

impl Record {
    /// What is recorded about its login.
    pub fn login(&self) -> &Login {
        Login::of(self.owner.as_deref())
    }

    /// Whether this is a tombstone whose owner only says how the session ended.
    pub(crate) fn has_end_note(&self) -> bool {
        self.renamed_to().is_some() || self.life != Life::Live && self.login().ended_by.is_some()
    }
}

/// Identifies a session under all the ids that renames give it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    /// A hash of its first id.
    pub id_hash: u64,
    /// The stamp of its incarnation under that id.
    pub stamp: Stamp,
}

impl Origin {
    pub(crate) fn new(key: &Key, incarnation: Incarnation) -> Self {
        Self { id_hash: digest::bytes(key.id()), stamp: incarnation.stamp }
    }

    /// The name under which it is indexed and revoked, in place of a user's. It is not valid UTF-8.
    pub(crate) fn name(self) -> [u8; 24] {
        let mut name = *b"\xfforigin:0123456789abcdef";
        name[8..16].copy_from_slice(&self.id_hash.to_be_bytes());
        name[16..].copy_from_slice(&self.stamp.to_be_bytes());
        name
    }
}

/// The writes that may not create a session under the id of a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ban {
    /// All. The session's user was named by a command, so a late save looks like an anonymous one.
    All,
    /// Those that name a user.
    Logins,
    /// Plain `SET` and `HSET`, unless they are known to be anonymous. The session had no known user.
    Saves,
}

/// Why a session has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EndCause {
    /// Its idle or its absolute deadline has passed.
    Expired,
    /// It got another id.
    Renamed,
    /// Its user was revoked.
    Revoked,
    /// A request for some of its user's sessions has ended it, usually from another device.
    Logout,
    /// Its user had too many sessions.
    Limit,
    /// Any other deletion, such as its own device's logout.
    Deleted,
}

impl EndCause {
    const ALL: [Self; 6] = [Self::Expired, Self::Renamed, Self::Revoked, Self::Logout, Self::Limit, Self::Deleted];

    /// What these parts of a record say; `None` if it is no tombstone.
    pub fn of(life: Life, idle_deadline: Stamp, owner: Option<&Owner>) -> Option<Self> {
        match life {
            Life::Live => None,
            Life::Dead { expired: true, .. } => Some(Self::Expired),
            Life::Dead { .. } if idle_deadline == Record::RENAMED => Some(Self::Renamed),
            Life::Dead { .. } => Some(Login::of(owner).ended_by.unwrap_or(Self::Deleted)),
        }
    }

    /// Its name in replies and stored records.
    pub fn name(self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::Renamed => "renamed",
            Self::Revoked => "revoked",
            Self::Logout => "logout",
            Self::Limit => "limit",
            Self::Deleted => "deleted",
        }
    }
}

/// Whether a label is Sojourn's own, and so not shown to applications.
pub fn is_reserved(label: &[u8]) -> bool {
    label == Unreadable::LABEL
}

/// Why it is unknown whether a session has a user. Unlike a [`Login`], this comes with the value, and is an indexed label.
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
    let login = Login::of(owner);
    login.logged_in_at.or(login.created_at).unwrap_or(incarnation.stamp)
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
    /// Those with this label.
    Label {
        /// Its name.
        name: Box<[u8]>,
        /// Its value.
        value: Box<[u8]>,
    },
}

impl Selection {
    /// Whether this session is among them.
    pub fn includes(&self, Line { id, view }: &Line) -> bool {
        match self {
            Self::Handle(wanted) => handle(id) == *wanted,
            Self::Except(kept) => !kept.contains(id),
            Self::Label { name, value } => view.owner.as_ref().is_some_and(|it| it.labels.get(name) == Some(value)),
        }
    }
}

/// Sorts a user's sessions by login, newest first. The order depends only on the records, so all regions agree on it. A session
/// beyond a limit in a part of the list is also beyond it in the whole list.
pub fn sort_newest_first(sessions: &mut [Line]) {
    sessions.sort_by_cached_key(|line| std::cmp::Reverse((line.view.login_time(), line.id.clone())));
}
