//! Follows a path through JSON without building the rest of the value.

use super::Found;
use crate::backend::json;
use serde::de::{Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::Value;
use std::fmt;

pub(super) fn find(value: &[u8], path: &str) -> Option<Found> {
    let mut parser = serde_json::Deserializer::from_slice(value);
    match Path(Some(path)).deserialize(&mut parser) {
        Ok(found) if parser.end().is_ok() => Some(found),
        // Lists and escaped names on the path are rare, and so is what only the lenient reader accepts.
        _ => Some(json::at(&json::read(value)?, path).map_or(Found::Nothing, found)),
    }
}

fn found(value: &Value) -> Found {
    match value {
        Value::Object(members) if !members.is_empty() => Found::Object,
        Value::String(text) => Found::Text(text.as_bytes().into()),
        Value::Number(number) if !number.is_f64() => Found::display(number),
        Value::Number(_) | Value::Bool(_) => Found::scalar(value),
        Value::Null | Value::Array(_) | Value::Object(_) => Found::Nothing,
    }
}

/// The steps that are left.
struct Path<'a>(Option<&'a str>);

impl<'de> DeserializeSeed<'de> for Path<'_> {
    type Value = Found;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Found, D::Error> {
        match self.0 {
            Some(_) => parser.deserialize_map(self),
            None => Value::deserialize(parser).map(|value| found(&value)),
        }
    }
}

impl<'de> Visitor<'de> for Path<'_> {
    type Value = Found;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut members: M) -> Result<Found, M::Error> {
        let mut steps = self.0.unwrap_or_default().splitn(2, '.');
        let (step, rest, mut found) = (steps.next(), steps.next(), Found::Nothing);
        while let Some(name) = members.next_key::<&str>()? {
            if Some(name) == step {
                found = members.next_value_seed(Path(rest))?;
            } else {
                members.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }
}
