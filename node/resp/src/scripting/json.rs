//! The library `cjson`. As in Redis, an empty table is an object, and tables with gaps are arrays if the gaps are few.

use super::library::problem;
use mlua::{Lua, MultiValue, Result, Table, Value};
use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use std::fmt;

/// How deeply values may be nested; serde_json has the same bound for what it reads.
const DEPTH_MAX: usize = 128;

/// Arrays up to this length may have any number of gaps.
const SPARSE_LENGTH_MAX: u64 = 10;

/// Longer arrays have at most so many places for each item.
const SPARSE_RATIO_MAX: u64 = 2;

/// The library.
pub fn library(lua: &Lua) -> Result<Table> {
    let cjson = lua.create_table()?;
    cjson.raw_set("null", Value::NULL)?;
    let encode = |lua: &Lua, words: MultiValue| match (words.len(), words.front()) {
        (1, Some(value)) => {
            let mut text = Vec::new();
            encode(lua, value, &mut text, 0).map_err(|failure| match failure {
                mlua::Error::RuntimeError(text) => problem(lua, &text),
                other => other,
            })?;
            lua.create_string(text)
        }
        _ => Err(problem(lua, "bad argument #1 to 'encode' (expected 1 argument)")),
    };
    cjson.raw_set("encode", lua.create_function(encode)?)?;
    let decode = |lua: &Lua, text: mlua::LuaString| {
        let text = text.as_bytes();
        let mut reader = serde_json::Deserializer::from_slice(&text);
        let value = Builder(lua).deserialize(&mut reader);
        value.and_then(|value| reader.end().map(|()| value)).map_err(|error| problem(lua, &error.to_string()))
    };
    cjson.raw_set("decode", lua.create_function(decode)?)?;
    Ok(cjson)
}

fn encode(lua: &Lua, value: &Value, out: &mut Vec<u8>, depth: usize) -> Result<()> {
    let refuse = |text: String| Err(mlua::Error::RuntimeError(text));
    match value {
        Value::Nil => out.extend_from_slice(b"null"),
        null if null.is_null() => out.extend_from_slice(b"null"),
        Value::Boolean(value) => out.extend_from_slice(if *value { b"true" } else { b"false" }),
        Value::Number(number) if !number.is_finite() => {
            return refuse("Cannot serialise number: must not be NaN or Inf".to_owned());
        }
        Value::Integer(_) | Value::Number(_) => out.extend_from_slice(&digits(lua, value)?),
        Value::String(text) => encode_text(&text.as_bytes(), out),
        Value::Table(_) if depth >= DEPTH_MAX => {
            return refuse(format!("Cannot serialise, excessive nesting ({})", depth + 1));
        }
        Value::Table(table) => match array_length(table)? {
            Some(length) => {
                out.push(b'[');
                for at in 1..=length {
                    out.extend((at > 1).then_some(b','));
                    encode(lua, &table.raw_get::<Value>(at)?, out, depth + 1)?;
                }
                out.push(b']');
            }
            None => encode_object(lua, table, out, depth + 1)?,
        },
        other => return refuse(format!("Cannot serialise {}: type not supported", other.type_name())),
    }
    Ok(())
}

fn encode_object(lua: &Lua, table: &Table, out: &mut Vec<u8>, depth: usize) -> Result<()> {
    out.push(b'{');
    for (at, pair) in table.pairs::<Value, Value>().enumerate() {
        let (name, value) = pair?;
        out.extend((at > 0).then_some(b','));
        match &name {
            Value::String(text) => encode_text(&text.as_bytes(), out),
            Value::Integer(_) | Value::Number(_) => encode_text(&digits(lua, &name)?, out),
            other => {
                let text = format!("Cannot serialise {}: table key must be a number or string", other.type_name());
                return Err(mlua::Error::RuntimeError(text));
            }
        }
        out.push(b':');
        encode(lua, &value, out, depth)?;
    }
    out.push(b'}');
    Ok(())
}

/// The length of a table that is an array, with its gaps; `None` if it is an object.
///
/// # Errors
/// It has far more gaps than items.
fn array_length(table: &Table) -> Result<Option<u64>> {
    let (mut length, mut count) = (0, 0);
    for pair in table.pairs::<Value, Value>() {
        match pair?.0 {
            Value::Integer(at) if at > 0 => length = length.max(at.unsigned_abs()),
            _ => return Ok(None),
        }
        count += 1;
    }
    if length > SPARSE_LENGTH_MAX && length > count * SPARSE_RATIO_MAX {
        return Err(mlua::Error::RuntimeError("Cannot serialise table: excessively sparse array".to_owned()));
    }
    Ok((count > 0).then_some(length))
}

/// A number as Lua writes it.
fn digits(lua: &Lua, number: &Value) -> Result<Vec<u8>> {
    Ok(lua.coerce_string(number.clone())?.map(|text| text.as_bytes().to_vec()).unwrap_or_default())
}

fn encode_text(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for &byte in text {
        match byte {
            b'"' | b'\\' | b'/' => out.extend([b'\\', byte]),
            b'\n' => out.extend(b"\\n"),
            b'\r' => out.extend(b"\\r"),
            b'\t' => out.extend(b"\\t"),
            8 => out.extend(b"\\b"),
            12 => out.extend(b"\\f"),
            0..32 | 127 => out.extend(format!("\\u{byte:04x}").bytes()),
            other => out.push(other),
        }
    }
    out.push(b'"');
}

/// Makes Lua values of what a parser finds.
#[derive(Clone, Copy)]
struct Builder<'a>(&'a Lua);

impl<'de> DeserializeSeed<'de> for Builder<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> std::result::Result<Value, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Builder<'_> {
    type Value = Value;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a value")
    }

    fn visit_unit<E>(self) -> std::result::Result<Value, E> {
        Ok(Value::NULL)
    }

    fn visit_bool<E>(self, value: bool) -> std::result::Result<Value, E> {
        Ok(Value::Boolean(value))
    }

    fn visit_i64<E>(self, value: i64) -> std::result::Result<Value, E> {
        Ok(Value::Number(value as f64))
    }

    fn visit_u64<E>(self, value: u64) -> std::result::Result<Value, E> {
        Ok(Value::Number(value as f64))
    }

    fn visit_f64<E>(self, value: f64) -> std::result::Result<Value, E> {
        Ok(Value::Number(value))
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> std::result::Result<Value, E> {
        self.0.create_string(text).map(Value::String).map_err(E::custom)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> std::result::Result<Value, A::Error> {
        let (table, mut at) = (self.0.create_table().map_err(A::Error::custom)?, 0);
        while let Some(item) = items.next_element_seed(self)? {
            at += 1;
            table.raw_set(at, item).map_err(A::Error::custom)?;
        }
        Ok(Value::Table(table))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut pairs: A) -> std::result::Result<Value, A::Error> {
        let table = self.0.create_table().map_err(A::Error::custom)?;
        while let Some(name) = pairs.next_key_seed(self)? {
            table.raw_set(name, pairs.next_value_seed(self)?).map_err(A::Error::custom)?;
        }
        Ok(Value::Table(table))
    }
}
