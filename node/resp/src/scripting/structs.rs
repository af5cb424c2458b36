//! The library `struct`: numbers and strings in the layouts of C.
//!
//! Source: "Library for Converting Data to and from C Structs for Lua 5.1" by Roberto Ierusalimschy.

use super::library::{bad_argument, number, problem};
use mlua::{Lua, MultiValue, Result, Table, Value};

/// The longest integer in bytes.
const INTEGER_BYTES_MAX: usize = 32;

/// The library.
pub fn library(lua: &Lua) -> Result<Table> {
    let functions = lua.create_table()?;
    functions.raw_set("pack", lua.create_function(|lua, words: MultiValue| pack(lua, &words))?)?;
    functions.raw_set("unpack", lua.create_function(|lua, words: MultiValue| unpack(lua, &words))?)?;
    functions.raw_set("size", lua.create_function(|lua, words: MultiValue| size(lua, &words))?)?;
    Ok(functions)
}

/// One part of a layout.
#[derive(Clone, Copy)]
struct Part {
    kind: u8,
    bytes: usize,
    /// How many bytes to leave free before it.
    gap: usize,
    is_little: bool,
}

/// Reads a format part by part.
struct Format<'a> {
    lua: &'a Lua,
    function: &'static str,
    text: Vec<u8>,
    at: usize,
    is_little: bool,
    align: usize,
}

impl<'a> Format<'a> {
    fn new(lua: &'a Lua, words: &MultiValue, function: &'static str) -> Result<Self> {
        let Some(Value::String(text)) = words.front() else {
            return Err(bad_argument(lua, words, 0, function, "string"));
        };
        let text = text.as_bytes().to_vec();
        Ok(Self { lua, function, text, at: 0, is_little: cfg!(target_endian = "little"), align: 1 })
    }

    /// The next part, which would begin behind `offset` bytes.
    fn part(&mut self, offset: usize) -> Result<Option<Part>> {
        while let Some(&kind) = self.text.get(self.at) {
            self.at += 1;
            let bytes = match kind {
                b' ' => continue,
                b'<' | b'>' | b'=' => {
                    self.is_little = kind == b'<' || kind == b'=' && cfg!(target_endian = "little");
                    continue;
                }
                b'!' => {
                    self.align = self.digits().unwrap_or(8);
                    if !self.align.is_power_of_two() {
                        return Err(problem(self.lua, "alignment is not a power of 2"));
                    }
                    continue;
                }
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'l' | b'L' | b'T' | b'd' => 8,
                b'f' => 4,
                b's' => 0,
                b'c' => self.digits().unwrap_or(1),
                b'i' | b'I' => self.digits().unwrap_or(4),
                other => {
                    let (option, function) = (char::from(other), self.function);
                    let text = format!("bad argument #1 to '{function}' (invalid format option '{option}')");
                    return Err(problem(self.lua, &text));
                }
            };
            if matches!(kind, b'i' | b'I') && bytes > INTEGER_BYTES_MAX {
                let text = format!("integral size {bytes} is larger than limit of {INTEGER_BYTES_MAX}");
                return Err(problem(self.lua, &text));
            }
            // What the original does for sizes that are no powers of 2 counts, too.
            let unit = if matches!(kind, b'c' | b's') { 1 } else { bytes.min(self.align).max(1) };
            let gap = (unit - (offset & (unit - 1))) & (unit - 1);
            return Ok(Some(Part { kind, bytes, gap, is_little: self.is_little }));
        }
        Ok(None)
    }

    fn digits(&mut self) -> Option<usize> {
        let digits = self.text[self.at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        let number = std::str::from_utf8(&self.text[self.at..self.at + digits]).ok()?.parse().ok()?;
        self.at += digits;
        Some(number)
    }
}

fn pack(lua: &Lua, words: &MultiValue) -> Result<mlua::LuaString> {
    let (mut format, mut out, mut at) = (Format::new(lua, words, "pack")?, Vec::new(), 1);
    while let Some(part) = format.part(out.len())? {
        out.resize(out.len() + part.gap, 0);
        match part.kind {
            b'x' => {
                out.push(0);
                continue;
            }
            b'c' | b's' => {
                let Some(Value::String(text)) = words.get(at) else {
                    return Err(bad_argument(lua, words, at, "pack", "string"));
                };
                let text = text.as_bytes();
                let length = if part.bytes == 0 { text.len() } else { part.bytes };
                let Some(text) = text.get(..length) else {
                    return Err(problem(lua, &format!("bad argument #{} to 'pack' (string too short)", at + 2)));
                };
                out.extend_from_slice(text);
                out.extend((part.kind == b's').then_some(0));
            }
            _number => {
                let value =
                    words.get(at).and_then(number).ok_or_else(|| bad_argument(lua, words, at, "pack", "number"))?;
                let mut bytes = match part.kind {
                    b'f' => (value as f32).to_le_bytes().to_vec(),
                    b'd' => value.to_le_bytes().to_vec(),
                    _ if value < 0.0 => (value as i64).to_le_bytes().to_vec(),
                    _ => (value as u64).to_le_bytes().to_vec(),
                };
                bytes.resize(part.bytes, 0);
                if !part.is_little {
                    bytes.reverse();
                }
                out.extend(bytes);
            }
        }
        at += 1;
    }
    lua.create_string(out)
}

fn unpack(lua: &Lua, words: &MultiValue) -> Result<MultiValue> {
    let mut format = Format::new(lua, words, "unpack")?;
    let Some(Value::String(data)) = words.get(1) else { return Err(bad_argument(lua, words, 1, "unpack", "string")) };
    let (data, mut values) = (data.as_bytes(), Vec::new());
    let mut at = words.get(2).and_then(number).map_or(0, |first| (first as usize).saturating_sub(1)).min(data.len());
    let short = || problem(lua, "bad argument #2 to 'unpack' (data string too short)");
    while let Some(part) = format.part(at)? {
        at += part.gap;
        let rest = data.get(at..).ok_or_else(short)?;
        let length = match part.kind {
            b's' => rest.iter().position(|byte| *byte == 0).ok_or_else(|| problem(lua, "unfinished string in data"))?,
            // The length is the number before it.
            b'c' if part.bytes == 0 => match values.pop().as_ref().and_then(number) {
                Some(length) => length as usize,
                None => return Err(problem(lua, "format 'c0' needs a previous size")),
            },
            _ => part.bytes,
        };
        let bytes = rest.get(..length).ok_or_else(short)?;
        at += length + usize::from(part.kind == b's');
        match part.kind {
            b'x' => {}
            b'c' | b's' => values.push(Value::String(lua.create_string(bytes)?)),
            kind => values.push(Value::Number(decoded(kind, bytes, part.is_little))),
        }
    }
    values.push(Value::Integer(at as i64 + 1));
    Ok(MultiValue::from_vec(values))
}

fn decoded(kind: u8, bytes: &[u8], is_little: bool) -> f64 {
    let mut low = bytes.to_vec();
    if !is_little {
        low.reverse();
    }
    let is_negative = low.last().is_some_and(|highest| *highest >= 0x80);
    let filler = if is_negative && matches!(kind, b'b' | b'h' | b'l' | b'i') { 0xff } else { 0 };
    low.resize(8, filler);
    let number = u64::from_le_bytes(low.try_into().unwrap_or_default());
    match kind {
        b'f' => f32::from_bits(number as u32).into(),
        b'd' => f64::from_bits(number),
        b'b' | b'h' | b'l' | b'i' => number.cast_signed() as f64,
        _ => number as f64,
    }
}

fn size(lua: &Lua, words: &MultiValue) -> Result<usize> {
    let (mut format, mut bytes) = (Format::new(lua, words, "size")?, 0);
    while let Some(part) = format.part(bytes)? {
        if part.bytes == 0 {
            return Err(problem(lua, "variable-size format in size"));
        }
        bytes += part.gap + part.bytes;
    }
    Ok(bytes)
}
