//! The user and labels of a session. Its user is known, absent, or [unreadable](Unreadable).

use super::{Document, Found, find, found_in_field, path::first_names};
use crate::backend::user_sessions::UNREADABLE_SINCE;
use sojourn_core::{
    Fields, Kind, Owner,
    logins::Unreadable,
    policy::{FieldsFormat, Policy},
};
use sojourn_proto::sessions::OWNER_TEXT_BYTES_MAX;

/// What the keys of Django's `cached_db` engine contain.
const CACHED_DB: &[u8] = b"django.contrib.sessions.cached_db";

/// The user and labels in the string under `id`. Both are empty if it has none.
pub fn owner_of_value(policy: &Policy, id: &[u8], value: &[u8]) -> Owner {
    let document = Document::of(policy.fields, value);
    // Counters and placeholders hold nobody.
    let is_blank = value.iter().all(|byte| byte.is_ascii_digit() || matches!(byte, b'-' | b'.'));
    owner_by(policy, id, |path| match is_blank {
        true => Some(Found::Nothing),
        false => document.as_ref()?.find(policy.fields, path),
    })
}

/// The same for a whole key; `None` if it is no session, or the namespace does not read sessions of this kind.
pub fn owner_of(policy: &Policy, id: &[u8], kind: Kind, fields: &Fields) -> Option<Owner> {
    match kind {
        _ if !policy.is_session(id) => None,
        Kind::String if policy.fields.reads_json() => Some(owner_of_value(policy, id, fields.get(b"")?)),
        Kind::Hash if policy.fields == FieldsFormat::Auto => {
            Some(owner_by(policy, id, |path| find_in(kind, fields, path)))
        }
        Kind::Hash if misses_hash(policy, id) => Some(owner_by(policy, id, |_| None)),
        _ => None,
    }
}

/// Prepares an owner for a region that writes this data format. Nodes of 0.6.0 would show [`Unreadable`] as a label of the application.
pub fn fit_to_format(owner: &mut Owner, format: u8) {
    if format < UNREADABLE_SINCE {
        Unreadable::set(None, owner);
    }
}

/// The user and labels that a write of some fields of a hash changes, as in [`sojourn_core::Op::HashSetOwned`]; `None` if it changes
/// neither. Pass removed fields with empty values. `format` is the region's data format.
pub fn hash_changes(policy: &Policy, id: &[u8], fields: &Fields, format: u8) -> Option<(Option<Box<[u8]>>, Fields)> {
    if misses_hash(policy, id) {
        return Some((None, Fields::from_slices(vec![(Unreadable::LABEL, Unreadable::Value.name())])));
    }
    if policy.fields != FieldsFormat::Auto || !policy.is_session(id) {
        return None;
    }
    let user = policy.reads_users().then(|| in_hash(fields, &policy.user_path)).flatten();
    let user = user.map(|found| user_in(policy, id, found));
    let unreadable = user.as_ref().filter(|_| format >= UNREADABLE_SINCE);
    let unreadable = unreadable.map(|user| user.as_ref().err().map_or(&[][..], |cause| cause.name()));
    let labels = policy.label_paths.iter().filter_map(|(label, path)| {
        Some((label.as_bytes().into(), in_hash(fields, path)?.and_then(label_in).unwrap_or_default()))
    });
    let labels = Fields::from_pairs(labels.chain(unreadable.map(|cause| (Unreadable::LABEL.into(), cause.into()))));
    (user.is_some() || !labels.is_empty()).then(|| (user.map(Result::unwrap_or_default), labels))
}

/// Whether visitors may be indexed under this name: since before it became a guest id, or by a release before 0.7.0, which took
/// booleans for users. Their next save removes it.
pub fn is_guest(policy: &Policy, user: &[u8]) -> bool {
    policy.guest_ids.contains(user) || policy.reads_users() && matches!(user, b"false" | b"true")
}

/// Whether the application reloads this session from SQL when it is missing, so that deleting it logs nobody out.
pub fn is_reloaded(id: &[u8]) -> bool {
    id.windows(CACHED_DB.len()).any(|part| part == CACHED_DB)
}

/// What a string or a hash has at a path, in any format; `None` if that cannot be read.
pub fn find_in(kind: Kind, fields: &Fields, path: &str) -> Option<Found> {
    match kind {
        Kind::String => find(FieldsFormat::Auto, fields.get(b"")?, path),
        Kind::Hash => in_hash(fields, path).unwrap_or(Some(Found::Nothing)),
        Kind::Set | Kind::SortedSet | Kind::List => Some(Found::Nothing),
    }
}

/// Whether a hash under `id` is declared a session, although the namespace reads only strings.
fn misses_hash(policy: &Policy, id: &[u8]) -> bool {
    policy.fields == FieldsFormat::Json && policy.reads_users() && policy.session_keys.matches(id)
}

fn owner_by(policy: &Policy, id: &[u8], at: impl Fn(&str) -> Option<Found>) -> Owner {
    let labels = policy.label_paths.iter();
    let labels = labels.filter_map(|(label, path)| Some((label.as_bytes().into(), label_in(at(path)?)?)));
    let mut owner = Owner { labels: labels.collect(), ..Owner::default() };
    if policy.reads_users() {
        match user_in(policy, id, at(&policy.user_path)) {
            Ok(user) => owner.user = user,
            Err(cause) => Unreadable::set(Some(cause), &mut owner),
        }
    }
    owner
}

/// The user that a path has found; empty for none.
fn user_in(policy: &Policy, id: &[u8], found: Option<Found>) -> Result<Box<[u8]>, Unreadable> {
    // With a user, the first revocation would delete the evidence, and the second one succeed.
    if is_reloaded(id) {
        return Err(Unreadable::User);
    }
    match found.ok_or(Unreadable::Value)? {
        Found::Text(text) | Found::Scalar(text) if policy.guest_ids.contains(&text) => Ok(Box::default()),
        Found::Text(text) if text.len() <= OWNER_TEXT_BYTES_MAX => Ok(text),
        Found::Scalar(text) if matches!(&*text, b"false" | b"true") => Ok(Box::default()),
        Found::Nothing => Ok(Box::default()),
        Found::Text(_) | Found::Scalar(_) | Found::Object => Err(Unreadable::User),
    }
}

/// Labels stay in memory, so a long one is cut between two characters.
fn label_in(found: Found) -> Option<Box<[u8]>> {
    let (Found::Text(text) | Found::Scalar(text)) = found else { return None };
    if text.len() <= OWNER_TEXT_BYTES_MAX {
        return Some(text);
    }
    let is_boundary = |at: &usize| text[*at] & 0xc0 != 0x80;
    let end = (OWNER_TEXT_BYTES_MAX - 3..=OWNER_TEXT_BYTES_MAX).rfind(is_boundary).unwrap_or(OWNER_TEXT_BYTES_MAX);
    Some(text[..end].into())
}

/// What the path finds in the field with the longest name that it begins with, as far as that can be read. `None` if there is no such
/// field.
fn in_hash(fields: &Fields, path: &str) -> Option<Option<Found>> {
    let (value, rest) =
        first_names(path).filter_map(|(name, rest)| Some((fields.get(name.as_bytes())?, rest))).last()?;
    let Some(rest) = rest else { return Some(found_in_field(value)) };
    let is_blank = || matches!(found_in_field(value), Some(Found::Nothing | Found::Scalar(_)));
    Some(find(FieldsFormat::Auto, value, rest).or_else(|| is_blank().then_some(Found::Nothing)))
}
