//! Builders for the content of writes.

use crate::{Error, Expiry, Login, Owner, SessionId, Version};
use bytes::Bytes;
use sojourn_proto::sessions::{MESSAGE_BYTES_MAX, v1};
use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

/// The most that the fields of one write may take, in bytes: the rest of a message is small.
const FIELDS_BYTES_MAX: usize = MESSAGE_BYTES_MAX - (128 << 10);

/// What a field takes in a message beside its name and value, at most.
const FIELD_OVERHEAD_BYTES: usize = 16;

/// How many fields an error names.
const LARGEST_NAMED: usize = 5;

fn copied(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

fn pairs(fields: BTreeMap<Bytes, Bytes>) -> Vec<v1::Field> {
    fields.into_iter().map(|(name, value)| v1::Field { name, value }).collect()
}

/// Refuses fields that no message can carry. Nodes refuse what their namespace does not allow, which is less.
pub(crate) fn check_size(fields: &BTreeMap<Bytes, Bytes>) -> Result<(), Error> {
    let size = |(name, value): (&Bytes, &Bytes)| name.len() + value.len() + FIELD_OVERHEAD_BYTES;
    let bytes: usize = fields.iter().map(size).sum();
    if bytes <= FIELDS_BYTES_MAX {
        return Ok(());
    }
    let mut largest: Vec<(Bytes, u64)> = fields.iter().map(|field| (field.0.clone(), size(field) as u64)).collect();
    largest.sort_by_key(|(_, bytes)| Reverse(*bytes));
    largest.truncate(LARGEST_NAMED);
    Err(Error::TooLarge { bytes: bytes as u64, bytes_max: FIELDS_BYTES_MAX as u64, largest })
}

/// A session to be created.
///
/// ```
/// use sojourn_client::NewSession;
/// use std::time::Duration;
///
/// let new = NewSession::new().user("user-7").field("theme", "dark").idle_timeout(Duration::from_secs(1_800));
/// ```
#[derive(Clone, Default)]
pub struct NewSession {
    pub(crate) id: Option<SessionId>,
    pub(crate) fields: BTreeMap<Bytes, Bytes>,
    expiry: Option<Expiry>,
    owner: Option<Owner>,
}

impl NewSession {
    /// Starts a session with no user or fields, a minted (server-generated) id and the namespace's default timeouts.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a client-supplied id of 1 to 512 bytes. Minted ids are safer, because they cannot be guessed or forged.
    #[must_use]
    pub fn id(mut self, id: SessionId) -> Self {
        self.id = Some(id);
        self
    }

    /// Adds a field.
    #[must_use]
    pub fn field(mut self, name: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.fields.insert(copied(name), copied(value));
        self
    }

    /// Sets the idle timeout.
    #[must_use]
    pub fn idle_timeout(self, time: Duration) -> Self {
        self.expiry(Expiry::After(time))
    }

    /// Sets the idle expiry.
    #[must_use]
    pub fn expiry(mut self, expiry: Expiry) -> Self {
        self.expiry = Some(expiry);
        self
    }

    /// Sets the user.
    #[must_use]
    pub fn user(mut self, user: impl AsRef<[u8]>) -> Self {
        self.owner.get_or_insert_default().user = copied(user);
        self
    }

    /// Sets the user from a [`Login`] that began before the password check.
    #[must_use]
    pub fn login(mut self, login: Login) -> Self {
        let Login { user, revocation_epoch } = login;
        let owner = self.owner.get_or_insert_default();
        (owner.user, owner.revocation_epoch) = (user, Some(revocation_epoch));
        self
    }

    /// Adds a label that listings can filter by.
    #[must_use]
    pub fn label(mut self, name: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.owner.get_or_insert_default().labels.insert(copied(name), copied(value));
        self
    }

    /// Sets the user and all labels.
    #[must_use]
    pub fn owner(mut self, owner: Owner) -> Self {
        self.owner = Some(owner);
        self
    }

    pub(crate) fn into_wire(self, request: v1::RequestId, made_at_ms: u64, slot: u16) -> v1::CreateRequest {
        let Self { id, fields, expiry, owner } = self;
        v1::CreateRequest {
            request: Some(request),
            id: id.map_or_else(Bytes::new, |id| id.to_wire()),
            fields: pairs(fields),
            expiry: expiry.map(v1::Expiry::from),
            owner: owner.map(v1::Owner::from),
            made_at_ms: Some(made_at_ms),
            slot: Some(slot.into()),
        }
    }
}

/// The new content of a session. It replaces all existing fields.
///
/// ```no_run
/// # use sojourn_client::{Client, Error, Put, Session};
/// # async fn example(client: Client, read: Session) -> Result<(), Error> {
/// // Fails if anybody has written since.
/// client.put(&read.id, Put::new().field("cart", "4 apples").if_version(read.version)).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
pub struct Put(pub(crate) Patch);

impl Put {
    /// Starts with no fields. Writing it unchanged empties the session.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a field.
    #[must_use]
    pub fn field(self, name: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        Self(self.0.set(name, value))
    }

    /// Makes the write conditional (compare-and-set): it fails with [`crate::Error::Conflict`] unless the session still
    /// has this version.
    #[must_use]
    pub fn if_version(self, version: Version) -> Self {
        Self(self.0.if_version(version))
    }

    /// Sets the idle expiry. By default, the write restarts the current idle timeout.
    #[must_use]
    pub fn expiry(self, expiry: Expiry) -> Self {
        Self(self.0.expiry(expiry))
    }

    /// Replaces the session's user and labels.
    #[must_use]
    pub fn owner(self, owner: Owner) -> Self {
        Self(self.0.owner(owner))
    }

    pub(crate) fn into_wire(self, request: v1::RequestId, id: &SessionId) -> v1::PutRequest {
        let v1::PatchRequest { request, id, set, remove: _, if_version, expiry, owner } = self.0.into_wire(request, id);
        v1::PutRequest { request, id, fields: set, if_version, expiry, owner }
    }
}

/// A partial update: fields to set and to remove. Other fields are unchanged, so concurrent patches to different fields
/// all take effect.
///
/// ```
/// use sojourn_client::{Expiry, Patch};
/// use std::time::Duration;
///
/// let changes = Patch::new().set("theme", "dark").remove("draft").expiry(Expiry::After(Duration::from_secs(1_800)));
/// ```
#[derive(Clone, Default)]
pub struct Patch {
    pub(crate) set: BTreeMap<Bytes, Bytes>,
    pub(crate) remove: Vec<Bytes>,
    pub(crate) if_version: Option<Version>,
    pub(crate) expiry: Option<Expiry>,
    pub(crate) owner: Option<Owner>,
}

impl Patch {
    /// Starts without changes.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a field.
    #[must_use]
    pub fn set(mut self, name: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.set.insert(copied(name), copied(value));
        self
    }

    /// Removes a field. Removals apply after all `set` fields.
    #[must_use]
    pub fn remove(mut self, name: impl AsRef<[u8]>) -> Self {
        self.remove.push(copied(name));
        self
    }

    /// As [`Put::if_version`].
    #[must_use]
    pub fn if_version(mut self, version: Version) -> Self {
        self.if_version = Some(version);
        self
    }

    /// As [`Put::expiry`].
    #[must_use]
    pub fn expiry(mut self, expiry: Expiry) -> Self {
        self.expiry = Some(expiry);
        self
    }

    /// Replaces the session's user and labels.
    #[must_use]
    pub fn owner(mut self, owner: Owner) -> Self {
        self.owner = Some(owner);
        self
    }

    /// The same after a step that has given the session another id and with it this version: a condition is about that one then.
    pub(crate) fn after(self, renamed: Version) -> Self {
        Self { if_version: self.if_version.map(|_| renamed), ..self }
    }

    /// A new session with what this sets. It ends as is `usual`, unless this says otherwise.
    #[cfg(feature = "axum")]
    pub(crate) fn into_session(self, usual: Option<Expiry>) -> NewSession {
        NewSession { id: None, fields: self.set, expiry: self.expiry.or(usual), owner: self.owner }
    }

    /// The same together with a new id, which is minted. `made_at_ms` is the nodes' time.
    pub(crate) fn into_login(self, request: v1::RequestId, id: &SessionId, made_at_ms: u64) -> v1::RenameRequest {
        let v1::PatchRequest { request, id, set, remove, if_version, expiry, owner } = self.into_wire(request, id);
        let (new_id, made_at_ms) = (Bytes::new(), Some(made_at_ms));
        v1::RenameRequest { request, id, new_id, made_at_ms, set, remove, expiry, owner, if_version }
    }

    pub(crate) fn into_wire(self, request: v1::RequestId, id: &SessionId) -> v1::PatchRequest {
        let Self { set, remove, if_version, expiry, owner } = self;
        v1::PatchRequest {
            request: Some(request),
            id: id.to_wire(),
            set: pairs(set),
            remove,
            if_version: if_version.map(v1::Version::from),
            expiry: expiry.map(v1::Expiry::from),
            owner: owner.map(v1::Owner::from),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_holds_for_the_version_that_came_with_another_id() {
        let version = |sequence| Version { sequence, ..Version::default() };
        assert_eq!(Patch::new().if_version(version(7)).after(version(9)).if_version, Some(version(9)));
        assert_eq!(Patch::new().after(version(9)).if_version, None);
    }
}
