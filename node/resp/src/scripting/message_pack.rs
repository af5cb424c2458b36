//! The library `cmsgpack`: values as MessagePack, in the shortest form that holds them.
//!
//! Source: the MessagePack specification. Like in Redis, there are neither binary strings nor extensions.

use super::library::problem;
use mlua::{Lua, MultiValue, Result, Table, Value};

/// What is nested more deeply is written as nil.
const WRITTEN_DEPTH_MAX: usize = 16;

/// What is nested more deeply is not read.
const READ_DEPTH_MAX: usize = 128;

const MISSING: &str = "Missing bytes in input.";
const BAD: &str = "Bad data format in input.";

/// The library.
pub fn library(lua: &Lua) -> Result<Table> {
    let cmsgpack = lua.create_table()?;
    let pack = |lua: &Lua, words: MultiValue| {
        if words.is_empty() {
            return Err(problem(lua, "bad argument #0 to 'pack' (MessagePack pack needs input.)"));
        }
        let mut out = Vec::new();
        words.iter().try_for_each(|value| write(value, &mut out, 0))?;
        lua.create_string(out)
    };
    cmsgpack.raw_set("pack", lua.create_function(pack)?)?;
    let unpack = |lua: &Lua, packed: mlua::LuaString| {
        let packed = packed.as_bytes();
        let (mut reader, mut values) = (Reader { lua, rest: &packed }, MultiValue::new());
        while !reader.rest.is_empty() {
            values.push_back(reader.value(0)?);
        }
        Ok(values)
    };
    cmsgpack.raw_set("unpack", lua.create_function(unpack)?)?;
    Ok(cmsgpack)
}

fn write(value: &Value, out: &mut Vec<u8>, depth: usize) -> Result<()> {
    match value {
        Value::Boolean(value) => out.push(if *value { 0xc3 } else { 0xc2 }),
        Value::Integer(number) => write_integer(*number, out),
        Value::Number(number) => {
            let short = *number as f32;
            if f64::from(short) == *number {
                write_tagged(0xca, &short.to_be_bytes(), out);
            } else {
                write_tagged(0xcb, &number.to_be_bytes(), out);
            }
        }
        Value::String(text) => {
            let text = text.as_bytes();
            match text.len() {
                length @ ..32 => out.push(0xa0 | length as u8),
                length @ ..0x100 => out.extend([0xd9, length as u8]),
                length => write_length(length, [0xda, 0xdb], out),
            }
            out.extend_from_slice(&text);
        }
        Value::Table(table) if depth < WRITTEN_DEPTH_MAX => {
            let pairs: Vec<(Value, Value)> = table.pairs().collect::<Result<_>>()?;
            let length = pairs.len();
            let is_place = |key: &Value| key.as_integer().is_some_and(|at| at > 0 && at <= length as i64);
            let is_array = pairs.iter().all(|(key, _)| is_place(key));
            match (is_array, length) {
                (true, ..16) => out.push(0x90 | length as u8),
                (true, _) => write_length(length, [0xdc, 0xdd], out),
                (false, ..16) => out.push(0x80 | length as u8),
                (false, _) => write_length(length, [0xde, 0xdf], out),
            }
            if is_array {
                return (1..=length).try_for_each(|at| write(&table.raw_get::<Value>(at)?, out, depth + 1));
            }
            for (key, value) in &pairs {
                write(key, out, depth + 1)?;
                write(value, out, depth + 1)?;
            }
        }
        _nothing => out.push(0xc0),
    }
    Ok(())
}

fn write_integer(number: i64, out: &mut Vec<u8>) {
    match number {
        -32..0x80 => out.push(number as u8),
        0x80..0x100 => out.extend([0xcc, number as u8]),
        0x100..0x1_0000_0000 => write_length(number as usize, [0xcd, 0xce], out),
        0x1_0000_0000.. => write_tagged(0xcf, &number.to_be_bytes(), out),
        -0x80..-32 => out.extend([0xd0, number as u8]),
        -0x8000..-0x80 => write_tagged(0xd1, &(number as i16).to_be_bytes(), out),
        -0x8000_0000..-0x8000 => write_tagged(0xd2, &(number as i32).to_be_bytes(), out),
        ..-0x8000_0000 => write_tagged(0xd3, &number.to_be_bytes(), out),
    }
}

fn write_tagged(tag: u8, number: &[u8], out: &mut Vec<u8>) {
    out.push(tag);
    out.extend_from_slice(number);
}

/// A number of 16 or 32 bits behind the tag for its size.
fn write_length(length: usize, [short, long]: [u8; 2], out: &mut Vec<u8>) {
    match u16::try_from(length) {
        Ok(length) => write_tagged(short, &length.to_be_bytes(), out),
        Err(_) => write_tagged(long, &(length as u32).to_be_bytes(), out),
    }
}

struct Reader<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
}

impl Reader<'_> {
    fn value(&mut self, depth: usize) -> Result<Value> {
        if depth > READ_DEPTH_MAX {
            return Err(problem(self.lua, BAD));
        }
        let [tag] = self.take()?;
        Ok(match tag {
            0..0x80 => Value::Integer(tag.into()),
            0xe0.. => Value::Integer(tag.cast_signed().into()),
            0xc0 => Value::Nil,
            0xc2 => Value::Boolean(false),
            0xc3 => Value::Boolean(true),
            0xca => Value::Number(f32::from_be_bytes(self.take()?).into()),
            0xcb => Value::Number(f64::from_be_bytes(self.take()?)),
            0xcc => Value::Integer(u8::from_be_bytes(self.take()?).into()),
            0xcd => Value::Integer(u16::from_be_bytes(self.take()?).into()),
            0xce => Value::Integer(u32::from_be_bytes(self.take()?).into()),
            0xcf => Value::Number(u64::from_be_bytes(self.take()?) as f64),
            0xd0 => Value::Integer(i8::from_be_bytes(self.take()?).into()),
            0xd1 => Value::Integer(i16::from_be_bytes(self.take()?).into()),
            0xd2 => Value::Integer(i32::from_be_bytes(self.take()?).into()),
            0xd3 => Value::Integer(i64::from_be_bytes(self.take()?)),
            0xa0..0xc0 | 0xd9..=0xdb => self.text(tag)?,
            0x90..0xa0 | 0xdc | 0xdd => self.array(tag, depth)?,
            0x80..0x90 | 0xde | 0xdf => self.map(tag, depth)?,
            0xc1 | 0xc4..=0xc9 | 0xd4..=0xd8 => return Err(problem(self.lua, BAD)),
        })
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or_else(|| problem(self.lua, MISSING))?;
        self.rest = rest;
        Ok(*taken)
    }

    /// The length of a string, an array or a map, which is in its tag or behind it.
    fn length(&mut self, tag: u8) -> Result<usize> {
        Ok(match tag {
            0x80..0xa0 => usize::from(tag & 0x0f),
            0xa0..0xc0 => usize::from(tag & 0x1f),
            0xd9 => u8::from_be_bytes(self.take()?).into(),
            0xda | 0xdc | 0xde => u16::from_be_bytes(self.take()?).into(),
            _ => u32::from_be_bytes(self.take()?) as usize,
        })
    }

    fn text(&mut self, tag: u8) -> Result<Value> {
        let length = self.length(tag)?;
        let (text, rest) = self.rest.split_at_checked(length).ok_or_else(|| problem(self.lua, MISSING))?;
        self.rest = rest;
        self.lua.create_string(text).map(Value::String)
    }

    fn array(&mut self, tag: u8, depth: usize) -> Result<Value> {
        let items = self.lua.create_table()?;
        for at in 1..=self.length(tag)? {
            items.raw_set(at, self.value(depth + 1)?)?;
        }
        Ok(Value::Table(items))
    }

    fn map(&mut self, tag: u8, depth: usize) -> Result<Value> {
        let pairs = self.lua.create_table()?;
        for _ in 0..self.length(tag)? {
            let key = self.value(depth + 1)?;
            pairs.raw_set(key, self.value(depth + 1)?)?;
        }
        Ok(Value::Table(pairs))
    }
}
