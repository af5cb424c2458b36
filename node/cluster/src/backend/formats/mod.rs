//! Finds a session's user and labels in what frameworks store: JSON, pickle, PHP's formats, MessagePack and hashes.
//!
//! The readers only follow a path through the bytes: they execute nothing, and step over whatever else is there. Libraries for these
//! formats build the whole value, and fail on an unknown class or deep nesting. A user who can bring such a thing into a session
//! would then escape revocation. No reader recurses on its input, and time and memory are linear in its size.

mod json_path;
mod message_pack;
mod php;
mod pickle;
#[cfg(test)]
mod tests;

use sojourn_core::{
    Fields, Kind, Owner,
    policy::{FieldsFormat, Policy},
};

/// What a value has at a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// A string or an integer. Only these name a user.
    Text(Box<[u8]>),
    /// A boolean, or a number with a fraction. It can be a label.
    Scalar(Box<[u8]>),
    /// A map or object that is not empty.
    Object,
    /// Nothing, or something else.
    Nothing,
}

impl Found {
    fn display(value: impl ToString) -> Self {
        Self::Text(value.to_string().into_bytes().into())
    }

    fn scalar(value: impl ToString) -> Self {
        Self::Scalar(value.to_string().into_bytes().into())
    }

    /// Empty for none.
    fn into_label(self) -> Box<[u8]> {
        match self {
            Self::Text(text) | Self::Scalar(text) => text,
            Self::Object | Self::Nothing => Box::default(),
        }
    }

    /// Empty for none.
    fn into_user(self, policy: &Policy) -> Box<[u8]> {
        match self {
            Self::Text(text) if !policy.guest_ids.contains(&text) => text,
            Self::Text(_) | Self::Scalar(_) | Self::Object | Self::Nothing => Box::default(),
        }
    }
}

/// A value whose format its first bytes have shown.
enum Document<'a> {
    Json(&'a [u8]),
    Pickle(pickle::Pickle<'a>),
    MessagePack(&'a [u8]),
    Php(&'a [u8]),
}

impl<'a> Document<'a> {
    fn of(format: FieldsFormat, value: &'a [u8]) -> Option<Self> {
        // Laravel's cache serializes the serialized session once more.
        let value = if format == FieldsFormat::Auto { php::string_in(value).unwrap_or(value) } else { value };
        match (format, value) {
            (FieldsFormat::Opaque, _) => None,
            (FieldsFormat::Auto, _) if is_disguised_php(value) => Some(Self::Php(value)),
            _ if matches!(value.trim_ascii_start(), [b'{' | b'[', ..]) => Some(Self::Json(value)),
            (FieldsFormat::Json, _) => None,
            (_, [0x80, 2..=5, ..]) => pickle::Pickle::read(value).map(Self::Pickle),
            (_, [0x80..=0x8f | 0xde | 0xdf, ..]) => Some(Self::MessagePack(value)),
            _ => Some(Self::Php(value)),
        }
    }

    fn find(&self, path: &str) -> Option<Found> {
        match self {
            Self::Json(value) => json_path::find(value, path),
            Self::Pickle(pickle) => pickle.find(path),
            Self::MessagePack(value) => message_pack::find(value, path),
            Self::Php(value) => php::find(value, path),
        }
    }
}

/// Whether a value is a PHP session whose first name starts like another format. A string within that format must not pass for one.
fn is_disguised_php(value: &[u8]) -> bool {
    match value.trim_ascii_start() {
        [b'{' | b'[', ..] => php::is_session(value) && super::json::read(value).is_none(),
        [0x80..=0x8f | 0xde | 0xdf, ..] => php::is_session(value) && !message_pack::is_one_value(value),
        _ => false,
    }
}

/// What a value has at a path; `None` if it is no map or list in a format that is read.
pub fn find(format: FieldsFormat, value: &[u8], path: &str) -> Option<Found> {
    Document::of(format, value)?.find(path)
}

/// The user and labels in a string. Both are empty if it has none.
pub fn owner_of_value(policy: &Policy, value: &[u8]) -> Owner {
    let document = Document::of(policy.fields, value);
    owner_by(policy, |path| document.as_ref()?.find(path))
}

/// The same for a whole session; `None` if the namespace does not read sessions of this kind.
pub fn owner_of(policy: &Policy, kind: Kind, fields: &Fields) -> Option<Owner> {
    match kind {
        Kind::String if policy.fields.reads_json() => Some(owner_of_value(policy, fields.get(b"")?)),
        Kind::Hash if policy.fields == FieldsFormat::Auto => {
            Some(owner_by(policy, |path| in_hash(fields, path).filter(|found| *found != Found::Text(Box::default()))))
        }
        _ => None,
    }
}

/// Whether visitors may be indexed under this name: since before it became a guest id, or by a release before 0.7.0, which took
/// booleans for users. Their next save removes it.
pub fn is_guest(policy: &Policy, user: &[u8]) -> bool {
    policy.guest_ids.contains(user) || policy.reads_users() && matches!(user, b"false" | b"true")
}

fn owner_by(policy: &Policy, at: impl Fn(&str) -> Option<Found>) -> Owner {
    let user =
        Some(&*policy.user_path).filter(|path| !path.is_empty()).and_then(&at).map(|found| found.into_user(policy));
    let labels = policy.label_paths.iter().filter_map(|(label, path)| match at(path)? {
        Found::Text(text) | Found::Scalar(text) => Some((label.as_bytes().into(), text)),
        Found::Object | Found::Nothing => None,
    });
    Owner { user: user.unwrap_or_default(), revocation_epoch: 0, labels: labels.collect() }
}

/// The user and labels that a write of some fields of a hash changes, as in [`sojourn_core::Op::HashSetOwned`]; `None` if it changes
/// neither. Pass removed fields with empty values.
pub fn hash_changes(policy: &Policy, fields: &Fields) -> Option<(Option<Box<[u8]>>, Fields)> {
    if policy.fields != FieldsFormat::Auto {
        return None;
    }
    let user = policy.reads_users().then(|| in_hash(fields, &policy.user_path)).flatten();
    let user = user.map(|found| found.into_user(policy));
    let labels = policy
        .label_paths
        .iter()
        .filter_map(|(label, path)| Some((label.as_bytes().into(), in_hash(fields, path)?.into_label())));
    let labels = Fields::from_pairs(labels);
    (user.is_some() || !labels.is_empty()).then_some((user, labels))
}

/// The field that the whole path names, or else what the rest of the path finds in the field of its first step. `None` if there is
/// neither field.
fn in_hash(fields: &Fields, path: &str) -> Option<Found> {
    if let Some(value) = fields.get(path.as_bytes()) {
        // Many libraries encode each field as JSON.
        return Some(match serde_json::from_slice::<Option<String>>(value) {
            Ok(text) => text.map_or(Found::Nothing, Found::display),
            Err(_) if matches!(value, b"false" | b"true") => Found::Scalar(value.into()),
            Err(_) => Found::Text(value.into()),
        });
    }
    let (name, rest) = path.split_once('.')?;
    Some(find(FieldsFormat::Auto, fields.get(name.as_bytes())?, rest).unwrap_or(Found::Nothing))
}

/// The unread part of a value. Its methods return `None` at the end.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    fn take(&mut self, length: u64) -> Option<&'a [u8]> {
        self.0.split_off(..usize::try_from(length).ok()?)
    }

    /// The bytes before the next `end`, which is skipped.
    fn until(&mut self, end: u8) -> Option<&'a [u8]> {
        let text = self.0.split_off(..self.0.iter().position(|byte| *byte == end)?);
        self.byte().and(text)
    }

    fn big_endian(&mut self, bytes: u64) -> Option<u64> {
        Some(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn little_endian(&mut self, bytes: u64) -> Option<u64> {
        Some(self.take(bytes)?.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte)))
    }
}
