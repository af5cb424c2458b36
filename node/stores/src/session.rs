//! A session as a store keeps it, in the terms of Sojourn.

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
