//! Answers to callers, and their conversion to responses.

use super::{
    session::{session, shared},
    v1,
};
use sojourn_core::{Event, Incarnation, Key, Owner, Record, Stamp, Token, Version, View, query::Line};

// These messages say all that there is to say, in types that need no conversion.
pub use v1::{
    ChangeKind, ClearResponse as Cleared, CountResponse as Total, ReadUserResponse as UserEpoch,
    RevokeResponse as Revoked,
};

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
    /// Where watchers are told of its changes.
    pub watched: Watched,
}

/// Where watchers are told of the changes of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Watched {
    /// In all regions.
    Everywhere,
    /// In the region that answers, which has this name, and not in all others.
    Here(String),
    /// Not in the region that answers.
    Abroad,
}

/// The answer to moving a session: what the caller has now seen, unless it was at home there already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moved(pub Option<Token>);

/// The answer to a destroy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destroyed {
    /// Whether there was a live session.
    pub destroyed: bool,
    /// What the caller has now seen; `None` if there was no live session.
    pub token: Option<Token>,
}

/// A page of a listing.
#[derive(Clone, PartialEq)]
pub struct Page {
    /// Sessions without their fields.
    pub lines: Vec<Line>,
    /// Where to continue; empty at the end.
    pub next: Box<[u8]>,
}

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
            // A tombstone may name the new id, which watchers of the old one must not learn.
            owner: record.owner.clone().filter(|_| record.life == sojourn_core::Life::Live),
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
    fn from(Got { id, view, token, age_ms, watched }: Got) -> Self {
        let got = Self { session: view.map(|view| session(shared(id), *view)), age_ms, ..Self::default() };
        match watched {
            Watched::Everywhere => Self { token: text(token), ..got },
            Watched::Here(region) => Self { token: text(token), watched_in: region, ..got },
            // No release of the client has a near cache that keeps a session without a token.
            Watched::Abroad => Self { token_abroad: text(token), ..got },
        }
    }
}

impl From<Moved> for v1::MoveSessionResponse {
    fn from(Moved(token): Moved) -> Self {
        Self { moved: token.is_some(), token: text(token) }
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

impl From<Page> for v1::ListResponse {
    fn from(Page { lines, next }: Page) -> Self {
        let sessions = lines.into_iter().map(|Line { id, view }| session(shared(id), view)).collect();
        Self { sessions, next_page_token: shared(next) }
    }
}

impl From<Change> for v1::Change {
    fn from(Change { id, kind, incarnation, version, deadline, owner }: Change) -> Self {
        Self {
            id: shared(id),
            kind: kind.into(),
            version: Some(version.into()),
            deadline_ms: deadline,
            owner: super::session::shown_owner(owner),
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
