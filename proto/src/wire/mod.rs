//! The binary form of core types, for the log, snapshots and messages between nodes.
//!
//! Integers are LEB128 varints, bytes are length-prefixed, and enums have explicit tags. `wire_struct!` and
//! `wire_enum!` list types field by field, so a new field or variant in the core causes a compile error here, and a
//! tag on disk never changes by accident.
//!
//! Containers (log entry, snapshot, agreed state) start with their version; values do not. Earlier versions are read, and
//! also written as long as nodes of earlier builds take part: [`Reader`] and [`Writer`] know the version, and fields and
//! variants that were added later are marked with the version that brought them. The engine has rows without a version, so
//! the forms of `Record`, `Fields` and what they consist of never change.

mod access;
mod base;
mod command;
mod control;
mod query;
mod region;
mod session;
mod slots;
mod state;
mod stream;
mod written_format;

#[cfg(test)]
mod tests;

pub use written_format::WrittenFormat;

use std::ops::{Deref, DerefMut};

/// The version of the formats defined in this module.
pub const FORMAT_VERSION: u8 = 15;

/// The oldest version that is still read: that of the first release.
pub const FORMAT_VERSION_MIN: u8 = 3;

/// Why bytes cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The bytes end within a value.
    #[error("the data is truncated in the middle of a value")]
    Cut,
    /// Bytes remain after the value.
    #[error("{0} unexpected bytes follow the value")]
    Trailing(usize),
    /// The tag is not known to this version.
    #[error("tag {tag} of {of} is unknown to this version")]
    UnknownTag {
        /// The type.
        of: &'static str,
        /// The tag.
        tag: u64,
    },
    /// Lists are nested too deeply.
    #[error("lists are nested more than {NESTED_MAX} deep")]
    TooDeep,
    /// The container is of a version that this program does not read.
    #[error(
        "unsupported data format {0}: this version reads formats {FORMAT_VERSION_MIN} to {FORMAT_VERSION}; use the \
         version that wrote it, or a later one"
    )]
    UnknownVersion(u8),
    /// The value has something that the version in which it is written does not have.
    #[error(
        "this requires data format {needed}, but the region still writes format {written} for compatibility with older \
         nodes: upgrade all nodes to this version, then run `sojourn cluster upgrade finalize`"
    )]
    NotYet {
        /// The version that has it.
        needed: u8,
        /// The version that is written.
        written: u8,
    },
    /// The type does not allow this number or text.
    #[error("invalid value for {0}")]
    Invalid(&'static str),
}

/// The maximum nesting depth of lists; decoding is recursive.
pub const NESTED_MAX: u8 = 16;

/// A value with a binary form.
pub trait Wire: Sized {
    /// Appends the encoded value.
    fn put(&self, out: &mut Writer);

    /// Decodes a value from the front of the input.
    ///
    /// # Errors
    /// The bytes are not a valid value. Decoding never allocates more than a small multiple of the remaining bytes.
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError>;

    /// Whether the value may be left out of a version that does not have it. Otherwise that version cannot be written.
    fn may_be_left_out(&self) -> bool {
        true
    }
}

/// The output to which values are encoded, in one version.
#[derive(Clone, Debug)]
pub struct Writer {
    bytes: Vec<u8>,
    version: u8,
    /// The lowest version that has everything that was written.
    needed: u8,
}

impl Default for Writer {
    fn default() -> Self {
        Self::new(FORMAT_VERSION)
    }
}

impl Writer {
    /// Writes values of a version.
    pub fn new(version: u8) -> Self {
        Self { bytes: Vec::new(), version, needed: 0 }
    }

    /// Writes a container of a version.
    pub fn of_container(version: u8) -> Self {
        Self { bytes: vec![version], version, needed: 0 }
    }

    /// Whether fields that came with version `since` are written.
    pub fn has(&self, since: u8) -> bool {
        self.version >= since
    }

    /// Notes that something is written that came with version `since`.
    pub fn need(&mut self, since: u8) {
        self.needed = self.needed.max(since);
    }

    /// What was written.
    ///
    /// # Errors
    /// The version does not have all of it.
    pub fn finish(self) -> Result<Vec<u8>, WireError> {
        let Self { bytes, version, needed } = self;
        if needed > version { Err(WireError::NotYet { needed, written: version }) } else { Ok(bytes) }
    }

    /// What was written, if it is known that the version has all of it: because it came with that version.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }
}

impl Deref for Writer {
    type Target = Vec<u8>;

    fn deref(&self) -> &Vec<u8> {
        &self.bytes
    }
}

impl DerefMut for Writer {
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }
}

/// The input from which values are decoded.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
    depth: u8,
    version: u8,
}

impl<'a> Reader<'a> {
    /// Starts reading at the front of `bytes`, which are of the current version.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self::in_version(FORMAT_VERSION, bytes)
    }

    /// Starts reading at the front of `bytes`, which are of another version.
    pub fn in_version(version: u8, bytes: &'a [u8]) -> Self {
        Self { rest: bytes, depth: 0, version }
    }

    /// Starts reading the contents of a container, which starts with its version.
    ///
    /// # Errors
    /// The container is empty, or of a version that is not read.
    pub fn of_container(bytes: &'a [u8]) -> Result<Self, WireError> {
        let (version, rest) = bytes.split_first().ok_or(WireError::Cut)?;
        match *version {
            version @ FORMAT_VERSION_MIN..=FORMAT_VERSION => Ok(Self { rest, depth: 0, version }),
            version => Err(WireError::UnknownVersion(version)),
        }
    }

    /// The version that is read.
    pub fn version(&self) -> u8 {
        self.version
    }

    /// Whether fields that came with version `since` are there.
    pub fn has(&self, since: u8) -> bool {
        self.version >= since
    }

    /// The remaining bytes.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Decodes a part that is nested one level deeper.
    ///
    /// # Errors
    /// The error of `take`, or more than [`NESTED_MAX`] levels.
    pub fn nested<T>(&mut self, take: impl FnOnce(&mut Self) -> Result<T, WireError>) -> Result<T, WireError> {
        if self.depth == NESTED_MAX {
            return Err(WireError::TooDeep);
        }
        self.depth += 1;
        let taken = take(self);
        self.depth -= 1;
        taken
    }

    /// The next `count` bytes.
    ///
    /// # Errors
    /// Fewer bytes remain.
    pub fn bytes(&mut self, count: usize) -> Result<&'a [u8], WireError> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(WireError::Cut)?;
        self.rest = rest;
        Ok(taken)
    }

    fn array<const BYTES: usize>(&mut self) -> Result<[u8; BYTES], WireError> {
        self.bytes(BYTES)?.try_into().map_err(|_| WireError::Cut)
    }

    /// The next varint.
    ///
    /// # Errors
    /// The input ends within it, or it does not fit 64 bits.
    pub fn varint(&mut self) -> Result<u64, WireError> {
        // Most numbers have one byte.
        if let [number @ 0..0x80, rest @ ..] = self.rest {
            self.rest = rest;
            return Ok(u64::from(*number));
        }
        let mut value = 0_u64;
        for (at, byte) in self.rest.iter().take(10).enumerate() {
            // The tenth byte has room for one bit.
            if at == 9 && *byte > 1 {
                return Err(WireError::Invalid("a 64-bit number"));
            }
            value |= u64::from(byte & 0x7f) << (7 * at);
            if byte & 0x80 == 0 {
                self.rest = &self.rest[at + 1..];
                return Ok(value);
            }
        }
        Err(WireError::Cut)
    }

    /// The next length, checked against the number of remaining bytes.
    ///
    /// # Errors
    /// Fewer bytes remain.
    pub fn length(&mut self) -> Result<usize, WireError> {
        let length = usize::try_from(self.varint()?).map_err(|_| WireError::Cut)?;
        if length > self.rest.len() { Err(WireError::Cut) } else { Ok(length) }
    }

    /// Checks that no bytes remain.
    ///
    /// # Errors
    /// Some bytes remain.
    pub fn finish(self) -> Result<(), WireError> {
        if self.rest.is_empty() { Ok(()) } else { Err(WireError::Trailing(self.rest.len())) }
    }
}

/// Appends a varint.
pub fn put_varint(mut value: u64, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Encodes one value in the current version.
pub fn encode<T: Wire>(value: &T) -> Vec<u8> {
    let mut out = Writer::default();
    value.put(&mut out);
    out.bytes
}

/// Encodes one value in an earlier version.
///
/// # Errors
/// That version does not have all of it.
pub fn encode_in<T: Wire>(version: u8, value: &T) -> Result<Vec<u8>, WireError> {
    let mut out = Writer::new(version);
    value.put(&mut out);
    out.finish()
}

/// Decodes `bytes` as exactly one value of the current version.
///
/// # Errors
/// They are not one value.
pub fn decode_all<T: Wire>(bytes: &[u8]) -> Result<T, WireError> {
    decode_in(FORMAT_VERSION, bytes)
}

/// Decodes `bytes` as exactly one value of an earlier version.
///
/// # Errors
/// They are not one value.
pub fn decode_in<T: Wire>(version: u8, bytes: &[u8]) -> Result<T, WireError> {
    let mut input = Reader::in_version(version, bytes);
    let value = T::take(&mut input)?;
    input.finish()?;
    Ok(value)
}

/// Encodes a container: its version, then one value.
///
/// # Errors
/// That version does not have all of it.
pub fn encode_container<T: Wire>(version: u8, value: &T) -> Result<Vec<u8>, WireError> {
    let mut out = Writer::of_container(version);
    value.put(&mut out);
    out.finish()
}

/// Decodes a container: its version, then exactly one value.
///
/// # Errors
/// The version is not read, or the rest is not one value.
pub fn decode_container<T: Wire>(bytes: &[u8]) -> Result<T, WireError> {
    let Reader { version, rest, .. } = Reader::of_container(bytes)?;
    decode_in(version, rest)
}

/// Implements [`Wire`] for a struct with public fields: `wire_struct!(Version { epoch, home_epoch, sequence });`
///
/// A field that came with a later version says so. It is left out where an earlier version is written, and gets its default
/// where one is read: `wire_struct!(Meta { region, rights, @4 departed });`. A function may follow for [`Wire::may_be_left_out`].
/// `policy + 0` says that a byte follows the field which once meant something, and was always 0.
#[macro_export]
macro_rules! wire_struct {
    ($name:ty { $($(@$since:literal)? $field:ident $(+ $unused:literal)?),* $(,)? } $(, may_be_left_out: $may_be_left_out:expr)?) => {
        impl $crate::wire::Wire for $name {
            fn put(&self, out: &mut $crate::wire::Writer) {
                let Self { $($field),* } = self;
                $($crate::put_field!(out, $field $(, $since)? $(; $unused)?);)*
            }
            fn take(input: &mut $crate::wire::Reader<'_>) -> Result<Self, $crate::wire::WireError> {
                Ok(Self { $($field: $crate::take_field!(input $(, $since)? $(; $unused)?)),* })
            }
            $(fn may_be_left_out(&self) -> bool {
                let test: fn(&Self) -> bool = $may_be_left_out;
                test(self)
            })?
        }
    };
}

/// Implements [`Wire`] for an enum. Each variant has its tag, and its fields in braces or its contents in brackets:
/// `wire_enum!(Answer { 0 => Record[view], 1 => Page { lines, next }, @4 2 => Elsewhere });`
///
/// A variant that came with a later version says so. It cannot be written in an earlier one. A field says so like those of
/// [`wire_struct`].
#[macro_export]
macro_rules! wire_enum {
    ($name:ty {
        $(
            $(@$since:literal)? $tag:literal => $variant:ident
            $({ $($(@$field_since:literal)? $field:ident $(+ $unused:literal)?),* $(,)? })? $([ $($inner:ident),* ])?
        ),* $(,)?
    }) => {
        impl $crate::wire::Wire for $name {
            fn put(&self, out: &mut $crate::wire::Writer) {
                match self {
                    $(Self::$variant $({ $($field),* })? $(( $($inner),* ))? => {
                        $(out.need($since);)?
                        $crate::wire::put_varint($tag, out);
                        $($($crate::put_field!(out, $field $(, $field_since)? $(; $unused)?);)*)?
                        $($($crate::wire::Wire::put($inner, out);)*)?
                    })*
                }
            }
            fn take(input: &mut $crate::wire::Reader<'_>) -> Result<Self, $crate::wire::WireError> {
                match input.varint()? {
                    $($tag => {
                        $($(let $field = $crate::take_field!(input $(, $field_since)? $(; $unused)?);)*)?
                        $($(let $inner = $crate::wire::Wire::take(input)?;)*)?
                        Ok(Self::$variant $({ $($field),* })? $(( $($inner),* ))?)
                    })*
                    tag => Err($crate::wire::WireError::UnknownTag { of: stringify!($name), tag }),
                }
            }
        }
    };
}

/// Writes a field of [`wire_struct`] and [`wire_enum`].
#[doc(hidden)]
#[macro_export]
macro_rules! put_field {
    ($out:ident, $field:ident) => {
        $crate::wire::Wire::put($field, $out)
    };
    ($out:ident, $field:ident; $unused:literal) => {{
        $crate::wire::Wire::put($field, $out);
        $out.push($unused);
    }};
    ($out:ident, $field:ident, $since:literal) => {
        if $out.has($since) {
            $crate::wire::Wire::put($field, $out);
        } else if !$crate::wire::Wire::may_be_left_out($field) {
            $out.need($since);
        }
    };
}

/// Reads a field of [`wire_struct`] and [`wire_enum`].
#[doc(hidden)]
#[macro_export]
macro_rules! take_field {
    ($input:ident) => {
        $crate::wire::Wire::take($input)?
    };
    ($input:ident; $unused:literal) => {
        match ($crate::wire::Wire::take($input)?, $input.bytes(1)?) {
            (field, [$unused]) => field,
            _ => return Err($crate::wire::WireError::Invalid("an unused byte")),
        }
    };
    ($input:ident, $since:literal) => {
        if $input.has($since) { $crate::wire::Wire::take($input)? } else { Default::default() }
    };
}
