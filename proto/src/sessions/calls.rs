//! Checked requests of callers, converted from messages.

use super::{
    Malformed, WATCHED_IDS_MAX,
    session::{boxed, expiry, fields, filter, owner_text, request},
    v1,
};
use sojourn_core::{Expiry, Fields, Owner, Projection, Request, Slot, Stamp, Version, query::Filter};
use std::{collections::BTreeMap, time::Duration};

/// An owner as a caller states it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerGiven {
    /// The user; empty for nobody.
    pub user: Box<[u8]>,
    /// The revocation epoch that the login read when it began; `None` to read it now.
    pub revocation_epoch: Option<u64>,
    /// Labels.
    pub labels: BTreeMap<Box<[u8]>, Box<[u8]>>,
}

impl OwnerGiven {
    /// The owner of a login that read `revocation_epoch`.
    pub fn at_epoch(self, revocation_epoch: u64) -> Owner {
        let Self { user, revocation_epoch: _, labels } = self;
        let mut owner = Owner { user, revocation_epoch, ..Owner::default() };
        // As replicas will decode it.
        labels.iter().for_each(|(name, value)| owner.add_stored_label(name, value));
        owner
    }
}

/// The request of `CreateRequest`.
#[derive(Clone, PartialEq)]
pub struct Create {
    /// The request id, if the request may be retried.
    pub request: Option<Request>,
    /// The application's own id; `None` to mint one.
    pub id: Option<Box<[u8]>>,
    /// All fields.
    pub fields: Fields,
    /// When it expires.
    pub expiry: Expiry,
    /// The user it belongs to, and its labels.
    pub owner: Option<OwnerGiven>,
    /// When the request was first sent.
    pub made_at: Option<Stamp>,
    /// The slot for a minted id; `None` for any.
    pub slot: Option<Slot>,
}

/// The request of `GetRequest`.
#[derive(Clone, PartialEq, Eq)]
pub struct Get {
    /// The session's id.
    pub id: Box<[u8]>,
    /// The part of the session to return.
    pub projection: Projection,
    /// The caller's last token for the session, unparsed.
    pub token: Option<Box<str>>,
    /// How old a copy may be, in ms, that answers without asking the session's home; `None` for what the region decides.
    pub stale_ms: Option<u64>,
}

/// The common part of [`Put`] and [`Patch`].
#[derive(Clone, PartialEq)]
pub struct Update {
    /// The request id, if the request may be retried.
    pub request: Option<Request>,
    /// The session's id.
    pub id: Box<[u8]>,
    /// Only if this is the current version.
    pub if_version: Option<Version>,
    /// When it expires.
    pub expiry: Expiry,
    /// The new owner; `None` keeps the current one.
    pub owner: Option<OwnerGiven>,
}

/// The request of `PutRequest`.
#[derive(Clone, PartialEq)]
pub struct Put {
    /// The session and the conditions.
    pub update: Update,
    /// The new fields.
    pub fields: Fields,
}

/// The request of `PatchRequest`.
#[derive(Clone, PartialEq)]
pub struct Patch {
    /// The session and the conditions.
    pub update: Update,
    /// Fields to set.
    pub set: Fields,
    /// Fields to remove.
    pub remove: Vec<Box<[u8]>>,
}

/// The request of `TouchRequest` and `DestroyRequest`.
#[derive(Clone, PartialEq, Eq)]
pub struct One {
    /// The request id, if the request may be retried.
    pub request: Option<Request>,
    /// The session's id.
    pub id: Box<[u8]>,
}

/// Gives a session another home region.
#[derive(Clone, PartialEq, Eq)]
pub struct MoveSession {
    /// The request id.
    pub request: Option<Request>,
    /// The session.
    pub id: Box<[u8]>,
    /// The name of its new home region.
    pub region: String,
    /// Whether it may leave the area in which it stays.
    pub leaves_area: bool,
}

/// What changes in the same step as a session's id.
#[derive(Clone, PartialEq)]
pub struct Changes {
    /// Fields to set.
    pub set: Fields,
    /// Fields to remove.
    pub remove: Vec<Box<[u8]>>,
    /// Only if this is the current version.
    pub if_version: Option<Version>,
    /// When it expires.
    pub expiry: Expiry,
    /// The new owner; `None` keeps the current one.
    pub owner: Option<OwnerGiven>,
}

/// The request of `RenameRequest`.
#[derive(Clone, PartialEq)]
pub struct Rename {
    /// The request id, if the request may be retried.
    pub request: Option<Request>,
    /// The old id.
    pub id: Box<[u8]>,
    /// The new id; `None` to mint one.
    pub new_id: Option<Box<[u8]>>,
    /// When the request was first sent.
    pub made_at: Option<Stamp>,
    /// What else changes; `None` for nothing.
    pub changes: Option<Changes>,
}

/// The request of `ReadUserRequest`.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    /// The user; not empty.
    pub user: Box<[u8]>,
}

/// The request of `RevokeRequest`.
#[derive(Clone, PartialEq, Eq)]
pub struct Revoke {
    /// The user; not empty.
    pub user: Box<[u8]>,
    /// How long to wait for regions that do not answer.
    pub wait: Duration,
}

/// The request of `ListRequest` and `CountRequest`.
pub struct List {
    /// The filter, given the current time.
    pub filter: Box<dyn FnOnce(Stamp) -> Filter + Send>,
    /// Sessions to look at per page.
    pub page_size: u64,
    /// Where to continue; empty to start.
    pub page_token: Box<[u8]>,
}

/// The request of `WatchRequest`.
#[derive(Clone, PartialEq, Eq)]
pub struct Watch {
    /// The ids to watch; empty for all.
    pub ids: Vec<Box<[u8]>>,
    /// Where to resume; empty to start with new changes.
    pub resume_token: Box<[u8]>,
    /// The interval between keep-alive messages.
    pub keep_alive: Duration,
}

/// The request of `ClearRequest` and `TopologyRequest`, which have no parameters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Nothing;

/// The default and the maximum number of sessions per page.
const PAGE_SIZE_DEFAULT: u32 = 100;
const PAGE_SIZE_MAX: u32 = 1_000;

/// For how long a revocation waits by default for regions that do not answer, and at most, in ms.
const WAIT_MS_DEFAULT: u32 = 2_000;
const WAIT_MS_MAX: u32 = 60_000;

/// The default interval between keep-alive messages, and its limits, in ms.
const KEEP_ALIVE_MS_DEFAULT: u32 = 10_000;
const KEEP_ALIVE_MS_MIN: u32 = 100;
const KEEP_ALIVE_MS_MAX: u32 = 60_000;

impl TryFrom<v1::CreateRequest> for Create {
    type Error = Malformed;

    fn try_from(message: v1::CreateRequest) -> Result<Self, Malformed> {
        let v1::CreateRequest { request: name, id, fields: pairs, expiry: ends, owner, made_at_ms, slot } = message;
        let slot = slot.map(|number| {
            let slot = u16::try_from(number).ok().and_then(Slot::new);
            slot.ok_or_else(|| Malformed(format!("invalid slot {number}: slots are numbered 0 to 16383")))
        });
        Ok(Self {
            request: request(name)?,
            id: (!id.is_empty()).then(|| boxed(&id)),
            fields: fields(pairs),
            expiry: expiry(ends, Expiry::Default)?,
            owner: owner.map(OwnerGiven::try_from).transpose()?,
            made_at: made_at_ms,
            slot: slot.transpose()?,
        })
    }
}

impl TryFrom<v1::GetRequest> for Get {
    type Error = Malformed;

    fn try_from(message: v1::GetRequest) -> Result<Self, Malformed> {
        let v1::GetRequest { id, fields, summary, token, stale_ms } = message;
        let projection = match (summary, fields.is_empty()) {
            (true, true) => Projection::Summary,
            (true, false) => {
                return Err(Malformed("`summary` and `fields` are mutually exclusive: set only one".to_owned()));
            }
            (false, true) => Projection::Whole,
            (false, false) => Projection::Fields(fields.iter().map(boxed).collect()),
        };
        Ok(Self { id: boxed(&id), projection, token: (!token.is_empty()).then(|| token.into()), stale_ms })
    }
}

impl TryFrom<v1::PutRequest> for Put {
    type Error = Malformed;

    fn try_from(message: v1::PutRequest) -> Result<Self, Malformed> {
        let v1::PutRequest { request: name, id, fields: pairs, if_version, expiry: ends, owner } = message;
        let update = Update {
            request: request(name)?,
            id: boxed(&id),
            if_version: if_version.map(Version::from),
            expiry: expiry(ends, Expiry::Keep)?,
            owner: owner.map(OwnerGiven::try_from).transpose()?,
        };
        Ok(Self { update, fields: fields(pairs) })
    }
}

impl TryFrom<v1::PatchRequest> for Patch {
    type Error = Malformed;

    fn try_from(message: v1::PatchRequest) -> Result<Self, Malformed> {
        let v1::PatchRequest { request, id, set, remove, if_version, expiry, owner } = message;
        let Put { update, fields } =
            v1::PutRequest { request, id, fields: set, if_version, expiry, owner }.try_into()?;
        Ok(Self { update, set: fields, remove: remove.iter().map(boxed).collect() })
    }
}

impl TryFrom<v1::TouchRequest> for One {
    type Error = Malformed;

    fn try_from(v1::TouchRequest { request: name, id }: v1::TouchRequest) -> Result<Self, Malformed> {
        Ok(Self { request: request(name)?, id: boxed(&id) })
    }
}

impl TryFrom<v1::DestroyRequest> for One {
    type Error = Malformed;

    fn try_from(v1::DestroyRequest { request: name, id }: v1::DestroyRequest) -> Result<Self, Malformed> {
        Ok(Self { request: request(name)?, id: boxed(&id) })
    }
}

impl TryFrom<v1::MoveSessionRequest> for MoveSession {
    type Error = Malformed;

    fn try_from(message: v1::MoveSessionRequest) -> Result<Self, Malformed> {
        let v1::MoveSessionRequest { request: name, id, region, leave_area } = message;
        Ok(Self { request: request(name)?, id: boxed(&id), region, leaves_area: leave_area })
    }
}

impl TryFrom<v1::RenameRequest> for Rename {
    type Error = Malformed;

    fn try_from(message: v1::RenameRequest) -> Result<Self, Malformed> {
        let v1::RenameRequest { request: name, id, new_id, made_at_ms, set, remove, expiry: ends, owner, if_version } =
            message;
        let new_id = (!new_id.is_empty()).then(|| boxed(&new_id));
        let has_fields = !set.is_empty() || !remove.is_empty();
        let has_changes = has_fields || ends.is_some() || owner.is_some() || if_version.is_some();
        let changes = Changes {
            set: fields(set),
            remove: remove.iter().map(boxed).collect(),
            if_version: if_version.map(Version::from),
            expiry: expiry(ends, Expiry::Keep)?,
            owner: owner.map(OwnerGiven::try_from).transpose()?,
        };
        let changes = has_changes.then_some(changes);
        Ok(Self { request: request(name)?, id: boxed(&id), new_id, made_at: made_at_ms, changes })
    }
}

fn user(user: bytes::Bytes) -> Result<User, Malformed> {
    if user.is_empty() {
        return Err(Malformed("a user is required: sessions without a user are not indexed".to_owned()));
    }
    Ok(User { user: owner_text("the user", &user)? })
}

impl TryFrom<v1::ReadUserRequest> for User {
    type Error = Malformed;

    fn try_from(v1::ReadUserRequest { user: name }: v1::ReadUserRequest) -> Result<Self, Malformed> {
        user(name)
    }
}

impl TryFrom<v1::RevokeRequest> for Revoke {
    type Error = Malformed;

    fn try_from(v1::RevokeRequest { user: name, wait_ms }: v1::RevokeRequest) -> Result<Self, Malformed> {
        let User { user } = user(name)?;
        let wait_ms = wait_ms.unwrap_or(WAIT_MS_DEFAULT);
        if wait_ms > WAIT_MS_MAX {
            return Err(Malformed(format!("`wait_ms` of {wait_ms} is too long: use at most {WAIT_MS_MAX}")));
        }
        Ok(Self { user, wait: Duration::from_millis(wait_ms.into()) })
    }
}

impl TryFrom<v1::ListRequest> for List {
    type Error = Malformed;

    fn try_from(message: v1::ListRequest) -> Result<Self, Malformed> {
        let v1::ListRequest { filter: given, page_size, page_token } = message;
        let page_size = match page_size {
            0 => PAGE_SIZE_DEFAULT,
            1..=PAGE_SIZE_MAX => page_size,
            _ => {
                return Err(Malformed(format!("`page_size` of {page_size} is too large: use at most {PAGE_SIZE_MAX}")));
            }
        };
        let filter = Box::new(filter(given)?);
        Ok(Self { filter, page_size: page_size.into(), page_token: boxed(&page_token) })
    }
}

impl TryFrom<v1::CountRequest> for List {
    type Error = Malformed;

    fn try_from(v1::CountRequest { filter: given }: v1::CountRequest) -> Result<Self, Malformed> {
        Ok(Self { filter: Box::new(filter(given)?), page_size: 1, page_token: Box::default() })
    }
}

impl TryFrom<v1::ClearRequest> for Nothing {
    type Error = Malformed;

    fn try_from(v1::ClearRequest {}: v1::ClearRequest) -> Result<Self, Malformed> {
        Ok(Self)
    }
}

impl TryFrom<v1::TopologyRequest> for Nothing {
    type Error = Malformed;

    fn try_from(v1::TopologyRequest {}: v1::TopologyRequest) -> Result<Self, Malformed> {
        Ok(Self)
    }
}

impl TryFrom<v1::WatchRequest> for Watch {
    type Error = Malformed;

    fn try_from(message: v1::WatchRequest) -> Result<Self, Malformed> {
        let v1::WatchRequest { ids, resume_token, keep_alive_ms } = message;
        if ids.len() > WATCHED_IDS_MAX {
            let count = ids.len();
            return Err(Malformed(format!(
                "too many ids ({count}): watch at most {WATCHED_IDS_MAX}, or the whole namespace"
            )));
        }
        let keep_alive_ms = match keep_alive_ms {
            0 => KEEP_ALIVE_MS_DEFAULT,
            KEEP_ALIVE_MS_MIN..=KEEP_ALIVE_MS_MAX => keep_alive_ms,
            _ => {
                let range = format!("{KEEP_ALIVE_MS_MIN} to {KEEP_ALIVE_MS_MAX}");
                return Err(Malformed(format!("`keep_alive_ms` of {keep_alive_ms} is out of range: use {range}")));
            }
        };
        Ok(Self {
            ids: ids.iter().map(boxed).collect(),
            resume_token: boxed(&resume_token),
            keep_alive: Duration::from_millis(keep_alive_ms.into()),
        })
    }
}
