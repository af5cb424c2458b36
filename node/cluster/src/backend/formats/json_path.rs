//! Follows a path through JSON without building the rest of the value.

use super::{
    Found,
    path::{Node, follow},
};
use crate::backend::json;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Value, value::RawValue};
use sojourn_core::policy::FieldsFormat;
use std::{borrow::Cow, fmt};

pub(super) fn find(value: &[u8], format: FieldsFormat, path: &str) -> Option<Found> {
    // What only the lenient reader accepts is rare.
    follow(Json(value.trim_ascii()), format, path)
        .or_else(|| follow(Json(String::from_utf8_lossy(&json::tamed(value)?).as_bytes().trim_ascii()), format, path))
}

/// The text of one value, without white space around it.
#[derive(Clone, Copy)]
pub(super) struct Json<'a>(pub &'a [u8]);

impl<'a> Node<'a> for Json<'a> {
    fn member(self, name: &str) -> Option<Option<Self>> {
        if !matches!(self.0, [b'{' | b'[', ..]) {
            return Some(None);
        }
        let mut parser = serde_json::Deserializer::from_slice(self.0);
        let member = parser.deserialize_any(Member(name)).ok()?;
        parser.end().ok().map(|()| member.map(|raw| Self(raw.get().as_bytes())))
    }

    fn text(self) -> Option<Cow<'a, [u8]>> {
        let quoted = Some(self.0).filter(|text| text.starts_with(b"\""))?;
        serde_json::from_slice::<String>(quoted).ok().map(|text| text.into_bytes().into())
    }

    fn found(self) -> Option<Found> {
        let digits = self.0.strip_prefix(b"-").unwrap_or(self.0);
        Some(match self.0 {
            [b'"', ..] => Found::Text(self.text()?.into()),
            [b'{' | b'[', members @ .., _] if !members.trim_ascii().is_empty() => Found::Object,
            [b'{' | b'[', ..] | b"null" => Found::Nothing,
            // The parser would round an integer of more than 64 bits.
            integer if digits.iter().all(u8::is_ascii_digit) => Found::Text(integer.into()),
            other => Found::scalar(serde_json::from_slice::<Value>(other).ok()?),
        })
    }
}

/// Finds the member with this name or index. Of two with one name, the last counts, as it does for applications.
struct Member<'a>(&'a str);

impl<'de> Visitor<'de> for Member<'_> {
    type Value = Option<&'de RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a list")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut members: M) -> Result<Self::Value, M::Error> {
        let mut found = None;
        while let Some(is_wanted) = members.next_key_seed(IsNamed(self.0))? {
            if is_wanted {
                found = Some(members.next_value()?);
            } else {
                members.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut items: S) -> Result<Self::Value, S::Error> {
        let (wanted, mut index, mut found) = (self.0.parse::<usize>().ok(), 0, None);
        while let Some(item) = items.next_element()? {
            if wanted == Some(index) {
                found = Some(item);
            }
            index += 1;
        }
        Ok(found)
    }
}

/// Compares a name without copying it.
struct IsNamed<'a>(&'a str);

impl<'de> DeserializeSeed<'de> for IsNamed<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<bool, D::Error> {
        parser.deserialize_str(self)
    }
}

impl Visitor<'_> for IsNamed<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E>(self, name: &str) -> Result<bool, E> {
        Ok(name == self.0)
    }
}
