//! What a store has to offer so that sessions can move out of it, and back.

use crate::StoreError;
use async_trait::async_trait;
use sojourn_core::{Fields, Kind, Stamp};

/// A session of another store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSession {
    /// [`Kind::String`] for one value, which is the field with the empty name; [`Kind::Hash`] for a Redis hash; the other
    /// kinds for what applications keep beside their sessions.
    pub kind: Kind,
    /// Its contents. The text of sessions that the store keeps as JSON is JSON here, in whatever form the store has it.
    pub fields: Fields,
    /// When it ends, in ms since the Unix epoch; `None` if it never does.
    pub deadline: Option<Stamp>,
}

impl StoredSession {
    /// A session that is one value.
    pub fn value(value: impl Into<Box<[u8]>>, deadline: Option<Stamp>) -> Self {
        Self { kind: Kind::String, fields: Fields::value(value.into()), deadline }
    }

    /// The value, if it is one.
    pub fn as_value(&self) -> Option<&[u8]> {
        if self.kind == Kind::String { self.fields.get(b"") } else { None }
    }
}

/// What a store has under an id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// No session, or one that has ended.
    Nothing,
    /// A session.
    Session(StoredSession),
    /// Something that is not a session of this store, or that cannot be opened. The text says why, without any of the
    /// contents.
    Unreadable(String),
}

/// Some ids of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanPage {
    /// The ids, in no particular order. Sessions that have ended may be among them, and an id may come twice.
    pub ids: Vec<Box<[u8]>>,
    /// Where to go on, also after a restart; `None` at the end.
    pub next: Option<String>,
}

/// What a store says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// Its name and version, such as `PostgreSQL 15.18`.
    pub version: String,
    /// What an operator should know before sessions move, each a sentence with its remedy: a store that evicts sessions when
    /// its memory is full, say.
    pub warnings: Vec<String>,
    /// What would log users out, or keep them from logging in, in the same form.
    pub obstacles: Vec<String>,
    /// What it holds beside the sessions, if applications ask for that in the same way: keys with other prefixes.
    pub others: Option<String>,
    /// The ids of the world and of the namespace, if it is a Sojourn.
    pub namespace: Option<(u128, u32)>,
}

/// A store of sessions.
///
/// Ids are those that the application's library uses, without the store's own prefix, and have any bytes that it accepts.
/// Implementations keep their connections open, connect again by themselves, and give up a call after the time that
/// [`crate::StoreSettings`] states. All methods may be called at the same time, but never two that write one session.
#[async_trait]
pub trait SessionStore: Send + Sync + 'static {
    /// Reads sessions: one answer for each id, in order. An error concerns all of them.
    async fn get(&self, ids: &[Box<[u8]>]) -> Result<Vec<Found>, StoreError>;

    /// Creates or replaces a session.
    async fn set(&self, id: &[u8], session: &StoredSession) -> Result<(), StoreError>;

    /// Moves the end of a session without touching its contents, where the store can do that; whether there was one.
    async fn touch(&self, id: &[u8], deadline: Option<Stamp>) -> Result<bool, StoreError>;

    /// Destroys sessions. It is no error if some do not exist.
    async fn destroy(&self, ids: &[Box<[u8]>]) -> Result<(), StoreError>;

    /// Lists ids, about `count` of them, from where an earlier page said. A session that exists throughout is listed at
    /// least once.
    async fn scan(&self, from: Option<&str>, count: usize) -> Result<ScanPage, StoreError>;

    /// About how many sessions there are.
    async fn count(&self) -> Result<u64, StoreError>;

    /// Checks that the store can be reached, and that its tables, columns and rights are as needed.
    async fn check(&self) -> Result<Health, StoreError>;

    /// The settings that were not given and that the server knows better than their defaults, by their names.
    async fn find_settings(&self) -> Result<Vec<(String, String)>, StoreError> {
        Ok(Vec::new())
    }

    /// A text that changes when the store may have forgotten what it had acknowledged: the server was started again, replaced by
    /// a replica, or emptied. `None` if it does not tell.
    async fn run_id(&self) -> Result<Option<String>, StoreError> {
        Ok(None)
    }

    /// As [`Self::run_id`], but it stays when somebody empties the store on purpose.
    async fn server_id(&self) -> Result<Option<String>, StoreError> {
        self.run_id().await
    }
}
