//! Finds a session's user and labels in what frameworks store: JSON, pickle, PHP's formats, MessagePack, Ruby's Marshal, Java's
//! serialized objects, and hashes.
//!
//! The readers only follow a path through the bytes: they execute nothing, and step over whatever else is there. Libraries for these
//! formats build the whole value, and fail on an unknown class or deep nesting. A user who can bring such a thing into a session
//! would then escape revocation. Time and memory are linear in the size of the input. Only the readers of Marshal and Java recurse on
//! it, to a fixed depth.

pub mod frameworks;
mod graph;
mod ids;
mod java;
mod json_path;
mod marshal;
mod message_pack;
mod owner;
mod path;
mod php;
mod pickle;
pub mod setup;
#[cfg(test)]
mod tests;

pub use owner::{find_in, fit_to_format, hash_changes, is_guest, is_reloaded, owner_of, owner_of_value};

use graph::Graph;
use json_path::Json;
use message_pack::MessagePack;
use path::{Node, follow};
use php::Php;
use sojourn_core::policy::FieldsFormat;

/// What a value has at a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// A string, an integer, or an object that stands for one, such as a UUID. Only these name a user.
    Text(Box<[u8]>),
    /// A boolean, or a number with a fraction. It can be a label.
    Scalar(Box<[u8]>),
    /// Anything else that is not empty.
    Object,
    /// No such member, null, or an empty map or list.
    Nothing,
}

impl Found {
    fn display(value: impl ToString) -> Self {
        Self::Text(value.to_string().into_bytes().into())
    }

    fn scalar(value: impl ToString) -> Self {
        Self::Scalar(value.to_string().into_bytes().into())
    }
}

/// A value whose format its first bytes have shown.
enum Document<'a> {
    Json(&'a [u8]),
    /// With the name of its format.
    Graph(&'static str, Graph<'a>),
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
            (_, [0x80, 2..=5, ..]) => Some(Self::Graph("pickle", pickle::read(value)?)),
            (_, [0x80..=0x8f | 0xde | 0xdf, ..]) => Some(Self::MessagePack(value)),
            (_, [0x04, 0x08, ..] | [0xac, 0xed, ..]) => {
                Self::of_objects(value).or_else(|| php::is_session(value).then_some(Self::Php(value)))
            }
            _ => Some(Self::Php(value)),
        }
    }

    /// A value of Ruby or Java. A PHP session may start like one, but goes on after it.
    fn of_objects(value: &'a [u8]) -> Option<Self> {
        let marshal = marshal::read(value).map(|graph| Self::Graph("Marshal", graph));
        marshal.or_else(|| Some(Self::Graph("Java", java::read(value)?)))
    }

    fn find(&self, format: FieldsFormat, path: &str) -> Option<Found> {
        match self {
            Self::Json(value) => json_path::find(value, format, path),
            Self::Graph(_, graph) => follow(Some(graph.root()).filter(|root| root.is_container())?, format, path),
            Self::MessagePack(value) => follow(MessagePack(value), format, path),
            Self::Php(value) => follow(Php::of(value), format, path),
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
    Document::of(format, value)?.find(format, path)
}

/// The name of a value's format; `None` if it is no map or list in a format that is read.
fn format_name(value: &[u8]) -> Option<&'static str> {
    let document = Document::of(FieldsFormat::Auto, value)?;
    document.find(FieldsFormat::Auto, "").map(|_| match document {
        Document::Json(_) => "JSON",
        Document::Graph(name, _) => name,
        Document::MessagePack(_) => "MessagePack",
        Document::Php(_) => "PHP",
    })
}

/// What a field of a hash holds. Libraries store it as it is, or serialize each field by itself.
fn found_in_field(value: &[u8]) -> Option<Found> {
    let is_json = || serde_json::from_slice::<serde::de::IgnoredAny>(value).is_ok();
    let found = match value {
        b"" | b"null" => Found::Nothing,
        b"false" | b"true" => Found::Scalar(value.into()),
        [b'"' | b'{' | b'[', ..] if is_json() => Json(value.trim_ascii()).found()?,
        [0x80, 2..=5, .., b'.'] => pickle::read(value)?.root().found()?,
        _ if value.starts_with(java::MAGIC) => java::read(value)?.root().found()?,
        _ if php::is_one_value(value) => Php::Value(value).found()?,
        // A binary id may start like Marshal.
        _ => marshal::read(value).map_or(Some(Found::Text(value.into())), |graph| graph.root().found())?,
    };
    Some(if found == Found::Text(Box::default()) { Found::Nothing } else { found })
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
