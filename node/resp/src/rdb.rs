//! The serialisation format of `DUMP` and `RESTORE`, so that tools can copy keys between Redis servers and Sojourn.
//!
//! Values are written in version 9 of the format with its plain encodings, which Redis 5 and newer can read.
//! What Redis and Valkey write for strings, hashes without field expiry, sets, sorted sets and lists can be read.
//! Source: `rdb.c`
//! and `rdb.h` of Redis 7. The module `reader` has the primitives, `packed` the compact encodings of small collections,
//! and `lzf` the compression.

mod lzf;
mod packed;
mod reader;
#[cfg(test)]
mod tests;

use super::codec;
use packed::{intset, listpack, ziplist};
use reader::Reader;
use sojourn_core::{
    Fields, Kind,
    state::{decode_score, encode_score, list_of},
};

/// The format version that is written: the oldest with all the encodings used here.
const VERSION_WRITTEN: u16 = 9;

/// The highest format version that is read. Redis counts on from 12 and Valkey from 80. Both give new encodings new type bytes, so
/// the type byte decides whether a value is understood.
const VERSION_READ_MAX: u16 = 255;

/// The type bytes of the encodings, from `rdb.h`.
mod form {
    pub const STRING: u8 = 0;
    pub const LIST: u8 = 1;
    pub const SET: u8 = 2;
    pub const SORTED_SET_TEXT: u8 = 3;
    pub const HASH: u8 = 4;
    pub const SORTED_SET: u8 = 5;
    pub const LIST_ZIPLIST: u8 = 10;
    pub const SET_INTSET: u8 = 11;
    pub const SORTED_SET_ZIPLIST: u8 = 12;
    pub const HASH_ZIPLIST: u8 = 13;
    /// Several ziplists, one after the other.
    pub const LIST_ZIPLISTS: u8 = 14;
    pub const HASH_LISTPACK: u8 = 16;
    pub const SORTED_SET_LISTPACK: u8 = 17;
    /// Several listpacks, and large elements by themselves.
    pub const LIST_LISTPACKS: u8 = 18;
    pub const SET_LISTPACK: u8 = 20;
}

/// Why a payload cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RdbError {
    /// It is truncated or damaged.
    #[error("DUMP payload version or checksum are wrong")]
    Footer,
    /// It is intact, but has a value of a kind that Sojourn does not support.
    #[error("Bad data format")]
    Form,
}

/// Serialises the fields of a session.
pub fn dump(kind: Kind, fields: &Fields) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(usize::try_from(fields.bytes()).unwrap_or(0) + 64);
    bytes.push(match kind {
        Kind::String => form::STRING,
        Kind::Hash => form::HASH,
        Kind::Set => form::SET,
        Kind::SortedSet => form::SORTED_SET,
        Kind::List => form::LIST,
    });
    if kind == Kind::String {
        put_string(&mut bytes, fields.get(b"").unwrap_or_default());
    } else {
        put_length(&mut bytes, fields.len());
        for (name, value) in fields.iter() {
            // The names in a list only keep its order.
            put_string(&mut bytes, if kind == Kind::List { value } else { name });
            match kind {
                Kind::Hash => put_string(&mut bytes, value),
                Kind::SortedSet => bytes.extend_from_slice(&decode_score(value).to_le_bytes()),
                Kind::String | Kind::Set | Kind::List => {}
            }
        }
    }
    bytes.extend_from_slice(&VERSION_WRITTEN.to_le_bytes());
    let checksum = checksum(&bytes);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes
}

fn put_length(bytes: &mut Vec<u8>, length: usize) {
    match length {
        0..64 => bytes.push(length as u8),
        64..16_384 => bytes.extend_from_slice(&(0x4000 | length as u16).to_be_bytes()),
        _ => {
            bytes.push(0x81);
            bytes.extend_from_slice(&(length as u64).to_be_bytes());
        }
    }
}

fn put_string(bytes: &mut Vec<u8>, text: &[u8]) {
    // Like Redis, this stores integers of up to 32 bits in binary form.
    match codec::integer(text).and_then(|number| i32::try_from(number).ok()) {
        Some(number) if i8::try_from(number).is_ok() => bytes.extend_from_slice(&[0xc0, number as u8]),
        Some(number) if i16::try_from(number).is_ok() => {
            bytes.push(0xc1);
            bytes.extend_from_slice(&(number as i16).to_le_bytes());
        }
        Some(number) => {
            bytes.push(0xc2);
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        None => {
            put_length(bytes, text.len());
            bytes.extend_from_slice(text);
        }
    }
}

fn checksum(bytes: &[u8]) -> u64 {
    const CRC: crc::Crc<u64, crc::Table<16>> = crc::Crc::<u64, crc::Table<16>>::new(&crc::CRC_64_REDIS);
    CRC.checksum(bytes)
}

/// The kind and the fields of a serialised value.
///
/// # Errors
/// The payload is damaged, or of an unsupported kind.
pub fn restore(payload: &[u8]) -> Result<(Kind, Fields), RdbError> {
    let (summed, stored) = payload.split_last_chunk().ok_or(RdbError::Footer)?;
    let (body, version) = summed.split_last_chunk().ok_or(RdbError::Footer)?;
    let (version, stored) = (u16::from_le_bytes(*version), u64::from_le_bytes(*stored));
    // Redis writes 0 if checksums are turned off.
    let right = stored == 0 || stored == checksum(summed);
    if version > VERSION_READ_MAX || !right {
        return Err(RdbError::Footer);
    }
    let mut reader = Reader::new(body);
    let value = value(&mut reader).ok_or(RdbError::Form)?;
    if reader.is_empty() { Ok(value) } else { Err(RdbError::Form) }
}

fn value(reader: &mut Reader<'_>) -> Option<(Kind, Fields)> {
    match reader.byte()? {
        form::STRING => Some((Kind::String, Fields::value(reader.string()?))),
        form::SET => members(reader.strings(1)?),
        form::SET_INTSET => members(intset(&reader.string()?)?),
        form::SET_LISTPACK => members(listpack(&reader.string()?)?),
        form::HASH => hash(reader.strings(2)?),
        form::HASH_ZIPLIST => hash(ziplist(&reader.string()?)?),
        form::HASH_LISTPACK => hash(listpack(&reader.string()?)?),
        form::SORTED_SET => sorted(reader.scored(Reader::score)?),
        form::SORTED_SET_TEXT => sorted(reader.scored(Reader::score_text)?),
        form::SORTED_SET_ZIPLIST => sorted(scored(ziplist(&reader.string()?)?)?),
        form::SORTED_SET_LISTPACK => sorted(scored(listpack(&reader.string()?)?)?),
        form::LIST => list(&reader.strings(1)?),
        form::LIST_ZIPLIST => list(&ziplist(&reader.string()?)?),
        form::LIST_ZIPLISTS => list(&parts(reader, |reader| ziplist(&reader.string()?))?),
        form::LIST_LISTPACKS => list(&parts(reader, |reader| match reader.length()? {
            PLAIN => Some(vec![reader.string()?]),
            PACKED => listpack(&reader.string()?),
            _ => None,
        })?),
        _ => None,
    }
}

/// Builds a collection. It must not be empty or contain a name twice.
fn collection(kind: Kind, pairs: Vec<(Box<[u8]>, Box<[u8]>)>) -> Option<(Kind, Fields)> {
    let count = pairs.len();
    let fields = Fields::from_pairs(pairs);
    (count > 0 && fields.len() == count).then_some((kind, fields))
}

/// How a part of a list is kept: it is one large element, or a listpack. From `quicklist.h`.
const PLAIN: usize = 1;
const PACKED: usize = 2;

/// The elements of a list that is stored in several parts. Each may be compressed, so a short payload could have any number of
/// elements; together they may be as long as one string.
fn parts(reader: &mut Reader<'_>, part: impl Fn(&mut Reader<'_>) -> Option<Vec<Box<[u8]>>>) -> Option<Vec<Box<[u8]>>> {
    const ELEMENT_BYTES: usize = 6;
    let (count, mut elements, mut bytes) = (reader.length()?, Vec::new(), 0);
    for _ in 0..count {
        let more = part(reader)?;
        bytes += more.iter().map(|element| ELEMENT_BYTES + element.len()).sum::<usize>();
        if bytes > codec::BULK_BYTES_MAX {
            return None;
        }
        elements.extend(more);
    }
    Some(elements)
}

fn list(elements: &[Box<[u8]>]) -> Option<(Kind, Fields)> {
    (!elements.is_empty()).then(|| (Kind::List, list_of(elements.iter().map(|element| &**element))))
}

fn members(members: Vec<Box<[u8]>>) -> Option<(Kind, Fields)> {
    collection(Kind::Set, members.into_iter().map(|member| (member, Box::default())).collect())
}

fn hash(words: Vec<Box<[u8]>>) -> Option<(Kind, Fields)> {
    collection(Kind::Hash, pairs(words)?)
}

fn sorted(members: Vec<(Box<[u8]>, f64)>) -> Option<(Kind, Fields)> {
    if members.iter().any(|(_, score)| score.is_nan()) {
        return None;
    }
    collection(Kind::SortedSet, members.into_iter().map(|(member, score)| (member, encode_score(score))).collect())
}

fn scored(words: Vec<Box<[u8]>>) -> Option<Vec<(Box<[u8]>, f64)>> {
    let score = |text: &[u8]| std::str::from_utf8(text).ok()?.parse().ok();
    pairs(words)?.into_iter().map(|(member, text)| Some((member, score(&text)?))).collect()
}

fn pairs(words: Vec<Box<[u8]>>) -> Option<Vec<(Box<[u8]>, Box<[u8]>)>> {
    let mut words = words.into_iter();
    let mut pairs = Vec::with_capacity(words.len() / 2);
    while let Some(name) = words.next() {
        pairs.push((name, words.next()?));
    }
    Some(pairs)
}
