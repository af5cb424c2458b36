//! Conversions of sessions and of the parts that several requests have in common.

use super::{LABELS_MAX, Malformed, OWNER_TEXT_BYTES_MAX, calls::OwnerGiven, v1};
use bytes::Bytes;
use sojourn_core::{
    Expiry, Fields, Incarnation, Kind, Owner, RegionId, Request, Stamp, Version, View, logins::is_reserved,
    query::Filter,
};
use std::collections::BTreeMap;

pub(super) fn boxed(bytes: &Bytes) -> Box<[u8]> {
    Box::from(&**bytes)
}

pub(super) fn shared(bytes: Box<[u8]>) -> Bytes {
    Bytes::from(bytes.into_vec())
}

pub(super) fn fields(fields: Vec<v1::Field>) -> Fields {
    Fields::from_pairs(fields.into_iter().map(|v1::Field { name, value }| (boxed(&name), boxed(&value))))
}

fn fields_out(fields: &Fields) -> Vec<v1::Field> {
    let field = |(name, value)| v1::Field { name: Bytes::copy_from_slice(name), value: Bytes::copy_from_slice(value) };
    fields.iter().map(field).collect()
}

impl From<Version> for v1::Version {
    fn from(Version { epoch, home_epoch, sequence }: Version) -> Self {
        Self { epoch, home_epoch, sequence }
    }
}

impl From<v1::Version> for Version {
    fn from(v1::Version { epoch, home_epoch, sequence }: v1::Version) -> Self {
        Self { epoch, home_epoch, sequence }
    }
}

impl From<Incarnation> for v1::Incarnation {
    fn from(Incarnation { stamp, region: RegionId(region) }: Incarnation) -> Self {
        Self { stamp_ms: stamp, region: region.into() }
    }
}

impl From<Kind> for v1::Kind {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::String => Self::String,
            Kind::Hash => Self::Hash,
            Kind::Set => Self::Set,
            Kind::SortedSet => Self::SortedSet,
            Kind::List => Self::List,
        }
    }
}

/// The kind with this number; `None` if unspecified.
fn kind(number: i32) -> Result<Option<Kind>, Malformed> {
    match v1::Kind::try_from(number) {
        Ok(v1::Kind::Unspecified) => Ok(None),
        Ok(v1::Kind::String) => Ok(Some(Kind::String)),
        Ok(v1::Kind::Hash) => Ok(Some(Kind::Hash)),
        Ok(v1::Kind::Set) => Ok(Some(Kind::Set)),
        Ok(v1::Kind::SortedSet) => Ok(Some(Kind::SortedSet)),
        Ok(v1::Kind::List) => Ok(Some(Kind::List)),
        Err(_) => Err(Malformed(format!("kind {number} is not supported by this version: omit it, or use 1 to 5"))),
    }
}

impl From<Owner> for v1::Owner {
    fn from(Owner { user, revocation_epoch, labels, login: _ }: Owner) -> Self {
        let labels = labels.into_iter().filter(|(name, _)| !is_reserved(name));
        let labels = labels.map(|(name, value)| v1::Label { name: shared(name), value: shared(value) });
        Self { user: shared(user), revocation_epoch: Some(revocation_epoch), labels: labels.collect() }
    }
}

/// A rename gives an anonymous session an owner, only to record its origin. Applications may take any owner for a login.
pub(super) fn shown_owner(owner: Option<Box<Owner>>) -> Option<v1::Owner> {
    let is_only_origin =
        |owner: &Owner| owner.login.origin.is_some() && owner.user.is_empty() && owner.labels.is_empty();
    owner.filter(|owner| !is_only_origin(owner)).map(|owner| (*owner).into())
}

impl TryFrom<v1::Owner> for OwnerGiven {
    type Error = Malformed;

    fn try_from(v1::Owner { user, revocation_epoch, labels }: v1::Owner) -> Result<Self, Malformed> {
        if labels.len() > LABELS_MAX {
            return Err(Malformed(format!(
                "too many labels ({}): a session can have at most {LABELS_MAX}",
                labels.len()
            )));
        }
        let labels = labels.into_iter().map(|v1::Label { name, value }| {
            Ok((owner_text("a label name", &name)?, owner_text("a label value", &value)?))
        });
        let labels: Result<BTreeMap<_, _>, Malformed> = labels.collect();
        Ok(Self { user: owner_text("the user", &user)?, revocation_epoch, labels: labels? })
    }
}

pub(super) fn owner_text(what: &str, text: &Bytes) -> Result<Box<[u8]>, Malformed> {
    if text.len() <= OWNER_TEXT_BYTES_MAX {
        return Ok(boxed(text));
    }
    Err(Malformed(format!("{what} is too long ({} bytes): use at most {OWNER_TEXT_BYTES_MAX}", text.len())))
}

/// The message for a session. It does not contain the home region.
pub(super) fn session(id: Bytes, view: View) -> v1::Session {
    let View {
        kind,
        incarnation,
        version,
        home: _,
        written,
        idle_timeout_ms,
        idle_deadline,
        absolute_deadline,
        owner,
        field_count,
        bytes,
        fields,
    } = view;
    v1::Session {
        id,
        kind: v1::Kind::from(kind).into(),
        incarnation: Some(incarnation.into()),
        version: Some(version.into()),
        written_at_ms: written,
        idle_timeout_ms,
        idle_deadline_ms: idle_deadline,
        absolute_deadline_ms: absolute_deadline,
        owner: shown_owner(owner),
        field_count,
        bytes,
        fields: fields_out(&fields),
    }
}

/// The expiry that a caller stated; `absent` if it stated none.
pub(super) fn expiry(given: Option<v1::Expiry>, absent: Expiry) -> Result<Expiry, Malformed> {
    use v1::expiry::{NamespaceDefault, Never, When};
    let Some(v1::Expiry { when }) = given else { return Ok(absent) };
    match when {
        Some(When::AfterMs(0)) => {
            Err(Malformed("`after_ms` must be at least 1; to delete the session, use `Destroy`".to_owned()))
        }
        Some(When::AfterMs(ms)) => Ok(Expiry::After { ms }),
        Some(When::AtMs(ms)) => Ok(Expiry::At { ms }),
        Some(When::NamespaceDefault(NamespaceDefault {})) => Ok(Expiry::Default),
        Some(When::Never(Never {})) => Ok(Expiry::Never),
        None => Err(Malformed("the expiry is empty: omit it, or set one of its fields".to_owned())),
    }
}

/// The request id, if there is one.
pub(super) fn request(given: Option<v1::RequestId>) -> Result<Option<Request>, Malformed> {
    let Some(v1::RequestId { origin, sequence, settled }) = given else { return Ok(None) };
    if origin == 0 || sequence == 0 || settled > sequence {
        let mend = "origin must be random and nonzero, sequence must start at 1, and settled must not exceed sequence";
        return Err(Malformed(format!(
            "invalid request id (origin {origin}, sequence {sequence}, settled {settled}): {mend}"
        )));
    }
    Ok(Some(Request { origin, sequence, settled }))
}

/// The filter; the returned function needs the node's current time.
pub(super) fn filter(given: Option<v1::Filter>) -> Result<impl FnOnce(Stamp) -> Filter, Malformed> {
    let v1::Filter { user, label, expiring_within_ms, kind: number, pattern } = given.unwrap_or_default();
    let user = user.map(|user| owner_text("the user", &user)).transpose()?;
    let label = label.map(|v1::Label { name, value }| (boxed(&name), boxed(&value)));
    let (kind, pattern) = (kind(number)?, pattern.as_ref().map(boxed));
    Ok(move |now: Stamp| {
        let expiring_before = expiring_within_ms.map(|ms| now.saturating_add(ms));
        Filter { user, label, expiring_before, kind, pattern, ..Filter::default() }
    })
}
