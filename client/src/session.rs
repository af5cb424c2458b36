//! Sessions as applications see them.

use crate::{SessionId, clock::millis};
use bytes::Bytes;
use sojourn_proto::sessions::v1;
use std::{collections::BTreeMap, fmt, time::Duration};

/// The version of a session's content; later versions compare as greater. Pass the version you read to a write that
/// must not overwrite another request's change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// The highest region epoch under which the session was written.
    pub epoch: u32,
    /// Increases whenever the session's home region changes.
    pub home_epoch: u32,
    /// Increases with each write.
    pub sequence: u64,
}

/// The user and labels of a session.
///
/// ```
/// use sojourn_client::Owner;
///
/// let owner = Owner::from("user-7").label("device", "phone");
/// assert_eq!(owner.user, "user-7");
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Owner {
    /// The user; empty for an anonymous session.
    pub user: Bytes,
    /// The user's revocation epoch when the login began. With `None` the node reads the current one. See [`Login`].
    pub revocation_epoch: Option<u64>,
    /// Labels that listings can filter by.
    pub labels: BTreeMap<Bytes, Bytes>,
}

impl Owner {
    /// Adds a label that listings can filter by.
    #[must_use]
    pub fn label(mut self, name: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        let [name, value] = [name.as_ref(), value.as_ref()].map(Bytes::copy_from_slice);
        self.labels.insert(name, value);
        self
    }
}

impl From<&str> for Owner {
    fn from(user: &str) -> Self {
        user.to_owned().into()
    }
}

impl From<&String> for Owner {
    fn from(user: &String) -> Self {
        user.clone().into()
    }
}

impl From<String> for Owner {
    fn from(user: String) -> Self {
        Self { user: user.into(), ..Self::default() }
    }
}

impl From<Login> for Owner {
    fn from(Login { user, revocation_epoch }: Login) -> Self {
        Self { user, revocation_epoch: Some(revocation_epoch), ..Self::default() }
    }
}

/// A login in progress, returned by [`crate::Client::begin_login`] before the password check. Creating a session with
/// it fails if the user was revoked in between.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The user.
    pub user: Bytes,
    /// The user's revocation epoch when the login began.
    pub revocation_epoch: u64,
}

/// A session's idle expiry (TTL).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// Expires after this much inactivity. Each use restarts the timer.
    After(Duration),
    /// Expires at this time, in ms since the Unix epoch.
    AtMs(u64),
    /// Uses the namespace's idle timeout.
    NamespaceDefault,
    /// No idle timeout; only the absolute deadline applies.
    Never,
}

/// A session. `Debug` shows neither its id nor its values.
#[derive(Clone, PartialEq, Eq)]
pub struct Session {
    /// The session id.
    pub id: SessionId,
    /// The version, for conditional writes.
    pub version: Version,
    /// When the session was created or last changed its id. All timestamps are in ms since the Unix epoch.
    pub created_at_ms: u64,
    /// When it was last written or touched. Touches that are only in the leader's memory are not included.
    pub written_at_ms: u64,
    /// The idle timeout; 0 if only the absolute deadline applies.
    pub idle_timeout_ms: u64,
    /// When it expires unless it is used again.
    pub idle_deadline_ms: u64,
    /// When it expires even if it is used.
    pub absolute_deadline_ms: u64,
    /// The user and labels, if any.
    pub owner: Option<Owner>,
    /// The number of fields.
    pub field_count: u64,
    /// The size of all its fields in bytes.
    pub bytes: u64,
    /// The requested fields; empty in listings.
    pub fields: BTreeMap<Bytes, Bytes>,
    /// An upper bound on the staleness of the replica that served the read, in ms. It is 0 for the home region and in
    /// listings.
    pub age_ms: u64,
}

impl Session {
    /// A field's value.
    pub fn field(&self, name: impl AsRef<[u8]>) -> Option<&Bytes> {
        self.fields.get(name.as_ref())
    }

    /// A field's value, if it is text.
    pub fn text(&self, name: impl AsRef<[u8]>) -> Option<&str> {
        self.field(name).and_then(|value| std::str::from_utf8(value).ok())
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("version", &self.version)
            .field("field_count", &self.field_count)
            .field("bytes", &self.bytes)
            .finish_non_exhaustive()
    }
}

/// A session that was created or renamed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Created {
    /// The new id, for the cookie.
    pub id: SessionId,
    /// The session's version after the call.
    pub version: Version,
    /// When it expires unless it is used: the earlier of its two deadlines.
    pub deadline_ms: u64,
}

/// The result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// The session's version after the write.
    pub version: Version,
    /// When it expires unless it is used: the earlier of its two deadlines.
    pub deadline_ms: u64,
}

/// The result of revoking a user's sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revoked {
    /// The user's new revocation epoch. Logins that began under a lower one cannot create sessions.
    pub revocation_epoch: u64,
    /// The number of sessions deleted. It may be too low if the call was retried internally.
    pub destroyed: u64,
    /// The number of shards that acknowledged, which is all shards of the region.
    pub shards: u32,
}

/// The result of revoking a user's sessions, region by region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevokedEverywhere {
    /// The overall result.
    pub revoked: Revoked,
    /// The regions that have applied the revocation.
    pub acknowledged: Vec<String>,
    /// The remaining regions. Each applies the revocation once it reaches any region that has it.
    pub pending: Vec<String>,
    /// The time after which no region, reachable or not, serves the sessions. `None` if there is no bound, because
    /// partitioned regions keep serving (operator failover).
    pub bound: Option<Duration>,
}

/// The number and size of the counted sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Total {
    /// The number of sessions.
    pub sessions: u64,
    /// The total size of their fields in bytes.
    pub bytes: u64,
}

impl From<v1::Version> for Version {
    fn from(v1::Version { epoch, home_epoch, sequence }: v1::Version) -> Self {
        Self { epoch, home_epoch, sequence }
    }
}

impl From<Version> for v1::Version {
    fn from(Version { epoch, home_epoch, sequence }: Version) -> Self {
        Self { epoch, home_epoch, sequence }
    }
}

impl From<v1::Owner> for Owner {
    fn from(v1::Owner { user, revocation_epoch, labels }: v1::Owner) -> Self {
        let labels = labels.into_iter().map(|v1::Label { name, value }| (name, value)).collect();
        Self { user, revocation_epoch, labels }
    }
}

impl From<Owner> for v1::Owner {
    fn from(Owner { user, revocation_epoch, labels }: Owner) -> Self {
        let labels = labels.into_iter().map(|(name, value)| v1::Label { name, value }).collect();
        Self { user, revocation_epoch, labels }
    }
}

impl From<Expiry> for v1::Expiry {
    fn from(expiry: Expiry) -> Self {
        use v1::expiry::{NamespaceDefault, Never, When};
        let when = match expiry {
            Expiry::After(time) => When::AfterMs(millis(time)),
            Expiry::AtMs(ms) => When::AtMs(ms),
            Expiry::NamespaceDefault => When::NamespaceDefault(NamespaceDefault {}),
            Expiry::Never => When::Never(Never {}),
        };
        Self { when: Some(when) }
    }
}

impl From<v1::Session> for Session {
    fn from(session: v1::Session) -> Self {
        let v1::Session {
            id,
            kind: _,
            incarnation,
            version,
            written_at_ms,
            idle_timeout_ms,
            idle_deadline_ms,
            absolute_deadline_ms,
            owner,
            field_count,
            bytes,
            fields,
        } = session;
        Self {
            id: SessionId::from_wire(&id),
            version: version.unwrap_or_default().into(),
            created_at_ms: incarnation.unwrap_or_default().stamp_ms,
            written_at_ms,
            idle_timeout_ms,
            idle_deadline_ms,
            absolute_deadline_ms,
            owner: owner.map(Owner::from),
            field_count,
            bytes,
            fields: fields.into_iter().map(|v1::Field { name, value }| (name, value)).collect(),
            age_ms: 0,
        }
    }
}

impl From<v1::CreateResponse> for Created {
    fn from(v1::CreateResponse { id, version, deadline_ms, token: _ }: v1::CreateResponse) -> Self {
        Self { id: SessionId::from_wire(&id), version: version.unwrap_or_default().into(), deadline_ms }
    }
}

impl From<v1::RenameResponse> for Created {
    fn from(v1::RenameResponse { id, version, deadline_ms, token: _, changed: _ }: v1::RenameResponse) -> Self {
        Self { id: SessionId::from_wire(&id), version: version.unwrap_or_default().into(), deadline_ms }
    }
}

impl From<v1::WriteResponse> for Written {
    fn from(answer: v1::WriteResponse) -> Self {
        let v1::WriteResponse { version, deadline_ms, token: _, stored_as_sent: _ } = answer;
        Self { version: version.unwrap_or_default().into(), deadline_ms }
    }
}

impl From<v1::RevokeResponse> for Revoked {
    fn from(response: v1::RevokeResponse) -> Self {
        RevokedEverywhere::from(response).revoked
    }
}

impl From<v1::RevokeResponse> for RevokedEverywhere {
    fn from(response: v1::RevokeResponse) -> Self {
        let v1::RevokeResponse { revocation_epoch, destroyed, shards, acknowledged, pending, bound_ms } = response;
        let revoked = Revoked { revocation_epoch, destroyed, shards };
        Self { revoked, acknowledged, pending, bound: bound_ms.map(Duration::from_millis) }
    }
}

impl From<v1::CountResponse> for Total {
    fn from(v1::CountResponse { sessions, bytes }: v1::CountResponse) -> Self {
        Self { sessions, bytes }
    }
}
