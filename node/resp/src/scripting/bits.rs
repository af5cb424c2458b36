//! The library `bit`: operations on 32 bits, as in Lua BitOp.

use super::library::{bad_argument, number};
use mlua::{Lua, MultiValue, Result, Table};

/// The library.
pub fn library(lua: &Lua) -> Result<Table> {
    let bit = lua.create_table()?;
    let of_one: [(&'static str, fn(u32) -> u32); 3] =
        [("tobit", |bits| bits), ("bnot", |bits| !bits), ("bswap", u32::swap_bytes)];
    for (name, change) in of_one {
        let function = move |lua: &Lua, words: MultiValue| Ok(change(bits(lua, &words, 0, name)?).cast_signed());
        bit.raw_set(name, lua.create_function(function)?)?;
    }
    let of_many: [(&'static str, fn(u32, u32) -> u32); 3] =
        [("band", |one, other| one & other), ("bor", |one, other| one | other), ("bxor", |one, other| one ^ other)];
    for (name, join) in of_many {
        let function = move |lua: &Lua, words: MultiValue| {
            let first = bits(lua, &words, 0, name)?;
            let joined = (1..words.len())
                .try_fold(first, |all, at| Ok::<_, mlua::Error>(join(all, bits(lua, &words, at, name)?)));
            joined.map(u32::cast_signed)
        };
        bit.raw_set(name, lua.create_function(function)?)?;
    }
    // Only the lowest five bits of a distance count.
    let shifts: [(&'static str, fn(u32, u32) -> u32); 5] = [
        ("lshift", u32::wrapping_shl),
        ("rshift", u32::wrapping_shr),
        ("arshift", |bits, by| bits.cast_signed().wrapping_shr(by).cast_unsigned()),
        ("rol", |bits, by| bits.rotate_left(by & 31)),
        ("ror", |bits, by| bits.rotate_right(by & 31)),
    ];
    for (name, shift) in shifts {
        let function = move |lua: &Lua, words: MultiValue| {
            Ok(shift(bits(lua, &words, 0, name)?, bits(lua, &words, 1, name)?).cast_signed())
        };
        bit.raw_set(name, lua.create_function(function)?)?;
    }
    bit.raw_set("tohex", lua.create_function(|lua, words: MultiValue| to_hex(lua, &words))?)?;
    Ok(bit)
}

/// Hexadecimal digits: eight or as many as asked for, in capitals if that is negative.
fn to_hex(lua: &Lua, words: &MultiValue) -> Result<String> {
    let bits = bits(lua, words, 0, "tohex")?;
    let digits = words.get(1).and_then(number).unwrap_or(8.0);
    let count = (digits.abs() as usize).min(8);
    let all = if digits < 0.0 { format!("{bits:08X}") } else { format!("{bits:08x}") };
    Ok(all[8 - count..].to_owned())
}

/// An argument's lowest 32 bits, after rounding to the nearest integer.
fn bits(lua: &Lua, words: &MultiValue, at: usize, function: &str) -> Result<u32> {
    /// Adding this moves the integer part to the end of a float's bits.
    const MOVES_TO_END: f64 = 6_755_399_441_055_744.0;
    let number = words.get(at).and_then(number).ok_or_else(|| bad_argument(lua, words, at, function, "number"))?;
    Ok((number + MOVES_TO_END).to_bits() as u32)
}
