//! Answers to callers, and their conversion to responses.

use super::{
    session::{session, shared},
    v1,
};
use sojourn_core::{
    Event, Incarnation, Key, Owner, Record, Stamp, Token, Version, View, query::Line, routing::Country,
};

// These messages say all that there is to say, in types that need no conversion.
pub use v1::{ChangeKind, CountResponse as Total};

/// The answer to creating a session.
#[derive(Clone, PartialEq, Eq)]
pub struct Named {
    /// Its id.
    pub id: Box<[u8]>,
    /// Its new state.
    pub written: Written,
}

/// The answer to renaming a session.
#[derive(Clone, PartialEq, Eq)]
pub struct Renamed {
    /// Its new id and state.
    pub named: Named,
    /// Whether it was changed in the same step.
    pub changed: bool,
}

/// The answer to a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// What the caller has now seen: the session's incarnation and version.
    pub token: Token,
    /// When it ends: the earlier of its deadlines.
    pub deadline: Stamp,
}

/// The answer to a patch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patched {
    /// The session's new state.
    pub written: Written,
    /// Whether the fields are stored just as they were sent.
    pub stored_as_sent: bool,
}

/// The answer to a read.
#[derive(Clone, PartialEq)]
pub struct Got {
    /// The id that was asked for.
    pub id: Box<[u8]>,
    /// The session, or `None`.
    pub view: Option<Box<View>>,
    /// What the caller has now seen; `None` if no session with this id is known.
    pub token: Option<Token>,
    /// The maximum age of the replica's data; 0 for answers of the home region.
    pub age_ms: u64,
}

/// The answer to a destroy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destroyed {
    /// Whether there was a live session.
    pub destroyed: bool,
    /// What the caller has now seen; `None` if there was no live session.
    pub token: Option<Token>,
}

/// What a login needs to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UserEpoch {
    /// The user's revocation epoch.
    pub epoch: u64,
    /// How long ago the latest revocation of the user began, if that is known.
    pub revoked_ms_ago: Option<u64>,
    /// Where the user is.
    pub country: Option<Country>,
}

/// The answer to revoking a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revoked {
    /// The user's new revocation epoch.
    pub epoch: u64,
    /// The number of sessions that were destroyed.
    pub destroyed: u64,
    /// The number of shards that acknowledged in the region that was asked: all.
    pub shards: u32,
    /// The names of the regions that acknowledged.
    pub acknowledged: Vec<String>,
    /// The names of all other regions.
    pub pending: Vec<String>,
    /// For how long those may still answer for the user's sessions, in ms; `None` if there is no bound.
    pub bound_ms: Option<u64>,
}

/// A page of a listing.
#[derive(Clone, PartialEq)]
pub struct Page {
    /// Sessions without their fields.
    pub lines: Vec<Line>,
    /// Where to continue; empty at the end.
    pub next: Box<[u8]>,
}

/// The number of sessions that were destroyed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleared(pub u64);

/// One change of a session.
#[derive(Clone, PartialEq, Eq)]
pub struct Change {
    /// The session.
    pub id: Box<[u8]>,
    /// What happened.
    pub kind: ChangeKind,
    /// Identifies it among the sessions that have had this id.
    pub incarnation: Incarnation,
    /// Its new version.
    pub version: Version,
    /// When it ends, or when it ended.
    pub deadline: Stamp,
    /// The user it belongs to, and its labels, while it is live.
    pub owner: Option<Box<Owner>>,
}

impl Change {
    /// What watchers are told of an event that has left this record.
    pub fn of(key: &Key, event: Event, record: &Record) -> Self {
        let kind = match event {
            Event::Set | Event::SetExpiring | Event::Changed(_) => ChangeKind::Written,
            Event::Expire | Event::Touched | Event::Persist => ChangeKind::Touched,
            Event::Del | Event::Emptied(_) => ChangeKind::Destroyed,
            Event::Expired => ChangeKind::Expired,
            Event::RenameFrom => ChangeKind::RenamedAway,
            Event::RenameTo => ChangeKind::RenamedTo,
        };
        let Record { incarnation, version, .. } = *record;
        Self {
            id: key.id().into(),
            kind,
            incarnation,
            version,
            deadline: record.deadline(),
            owner: record.owner.clone(),
        }
    }
}

/// One message to a watcher.
#[derive(Clone, PartialEq, Eq)]
pub struct News {
    /// The changes; empty in a keep-alive message.
    pub changes: Vec<Change>,
    /// Whether earlier changes were missed.
    pub lagged: bool,
    /// The token to resume from after this message.
    pub resume: Box<[u8]>,
}

impl From<Named> for v1::CreateResponse {
    fn from(Named { id, written: Written { token, deadline } }: Named) -> Self {
        Self { id: shared(id), version: Some(token.version.into()), deadline_ms: deadline, token: token.to_string() }
    }
}

impl From<Renamed> for v1::RenameResponse {
    fn from(Renamed { named, changed }: Renamed) -> Self {
        let v1::CreateResponse { id, version, deadline_ms, token } = named.into();
        Self { id, version, deadline_ms, token, changed }
    }
}

impl From<Written> for v1::WriteResponse {
    fn from(Written { token, deadline }: Written) -> Self {
        let (version, token) = (Some(token.version.into()), token.to_string());
        Self { version, deadline_ms: deadline, token, stored_as_sent: false }
    }
}

impl From<Patched> for v1::WriteResponse {
    fn from(Patched { written, stored_as_sent }: Patched) -> Self {
        Self { stored_as_sent, ..written.into() }
    }
}

impl From<Got> for v1::GetResponse {
    fn from(Got { id, view, token, age_ms }: Got) -> Self {
        Self { session: view.map(|view| session(shared(id), *view)), token: text(token), age_ms }
    }
}

impl From<Destroyed> for v1::DestroyResponse {
    fn from(Destroyed { destroyed, token }: Destroyed) -> Self {
        Self { destroyed, token: text(token) }
    }
}

/// The text form of a token; empty for none.
fn text(token: Option<Token>) -> String {
    token.map_or_else(String::new, |token| token.to_string())
}

impl From<UserEpoch> for v1::ReadUserResponse {
    fn from(UserEpoch { epoch, revoked_ms_ago, country }: UserEpoch) -> Self {
        let country = country.map(|country| country.to_string()).unwrap_or_default();
        Self { revocation_epoch: epoch, revoked_ms_ago, country }
    }
}

impl From<Revoked> for v1::RevokeResponse {
    fn from(Revoked { epoch, destroyed, shards, acknowledged, pending, bound_ms }: Revoked) -> Self {
        Self { revocation_epoch: epoch, destroyed, shards, acknowledged, pending, bound_ms }
    }
}

impl From<Page> for v1::ListResponse {
    fn from(Page { lines, next }: Page) -> Self {
        let sessions = lines.into_iter().map(|Line { id, view }| session(shared(id), view)).collect();
        Self { sessions, next_page_token: shared(next) }
    }
}

impl From<Cleared> for v1::ClearResponse {
    fn from(Cleared(destroyed): Cleared) -> Self {
        Self { destroyed }
    }
}

impl From<Change> for v1::Change {
    fn from(Change { id, kind, incarnation, version, deadline, owner }: Change) -> Self {
        Self {
            id: shared(id),
            kind: kind.into(),
            version: Some(version.into()),
            deadline_ms: deadline,
            owner: owner.map(|owner| (*owner).into()),
            incarnation: Some(incarnation.into()),
        }
    }
}

impl From<News> for v1::WatchResponse {
    fn from(News { changes, lagged, resume }: News) -> Self {
        let changes = changes.into_iter().map(v1::Change::from).collect();
        Self { changes, lagged, resume_token: shared(resume) }
    }
}
