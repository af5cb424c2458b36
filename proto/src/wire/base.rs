//! The binary form of numbers, bytes, text and collections.

use super::{Reader, Wire, WireError, Writer, put_varint};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};

macro_rules! wire_unsigned {
    ($($name:ty),*) => {$(
        impl Wire for $name {
            fn put(&self, out: &mut Writer) {
                put_varint(u64::from(*self), out);
            }
            fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
                Self::try_from(input.varint()?).map_err(|_| WireError::Invalid(stringify!($name)))
            }
        }
    )*};
}

wire_unsigned!(u8, u16, u32, u64);

impl Wire for u128 {
    fn put(&self, out: &mut Writer) {
        out.extend_from_slice(&self.to_le_bytes());
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        input.array().map(Self::from_le_bytes)
    }
}

impl Wire for i64 {
    /// Encoded as a zigzag varint.
    fn put(&self, out: &mut Writer) {
        put_varint(((self << 1) ^ (self >> 63)).cast_unsigned(), out);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let number = input.varint()?;
        Ok((number >> 1).cast_signed() ^ -((number & 1).cast_signed()))
    }
}

impl Wire for f64 {
    fn put(&self, out: &mut Writer) {
        out.extend_from_slice(&self.to_le_bytes());
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        input.array().map(Self::from_le_bytes)
    }
}

impl Wire for bool {
    fn put(&self, out: &mut Writer) {
        out.push(u8::from(*self));
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        match input.bytes(1)?[0] {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(WireError::Invalid("a boolean")),
        }
    }
}

/// Appends the length and the bytes.
pub fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    // With room for the few numbers that usually follow, which would otherwise double the buffer and copy the bytes again.
    if out.capacity() - out.len() < bytes.len() {
        out.reserve(bytes.len() + 64);
    }
    put_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Reads what [`put_bytes`] wrote.
pub fn take_bytes<'a>(input: &mut Reader<'a>) -> Result<&'a [u8], WireError> {
    let length = input.length()?;
    input.bytes(length)
}

impl Wire for Box<[u8]> {
    fn put(&self, out: &mut Writer) {
        put_bytes(self, out);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        take_bytes(input).map(Self::from)
    }
}

impl Wire for String {
    fn put(&self, out: &mut Writer) {
        put_bytes(self.as_bytes(), out);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let bytes = take_bytes(input)?;
        std::str::from_utf8(bytes).map(str::to_owned).map_err(|_| WireError::Invalid("UTF-8 text"))
    }
}

impl<T: Wire> Wire for Option<T> {
    fn put(&self, out: &mut Writer) {
        out.push(u8::from(self.is_some()));
        if let Some(value) = self {
            value.put(out);
        }
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        bool::take(input)?.then(|| T::take(input)).transpose()
    }
}

impl<T: Wire> Wire for Box<T> {
    fn put(&self, out: &mut Writer) {
        T::put(self, out);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        T::take(input).map(Self::new)
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn put(&self, out: &mut Writer) {
        put_varint(self.len() as u64, out);
        for value in self {
            value.put(out);
        }
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        // Each value takes at least one byte, so the count cannot exceed the remaining bytes. Memory is allocated as
        // values are read.
        let count = input.length()?;
        input.nested(|input| {
            let mut values = Self::with_capacity(count.min(64));
            for _ in 0..count {
                values.push(T::take(input)?);
            }
            Ok(values)
        })
    }
}

/// The same form as a `Vec`.
impl<T: Wire, const N: usize> Wire for SmallVec<T, N> {
    fn put(&self, out: &mut Writer) {
        put_varint(self.len() as u64, out);
        self.iter().for_each(|value| value.put(out));
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let count = input.length()?;
        input.nested(|input| (0..count).map(|_| T::take(input)).collect())
    }
}

impl<K: Wire + Ord, V: Wire> Wire for BTreeMap<K, V> {
    fn put(&self, out: &mut Writer) {
        put_varint(self.len() as u64, out);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        (0..input.length()?).map(|_| Ok((K::take(input)?, V::take(input)?))).collect()
    }
}

impl<T: Wire + Ord> Wire for BTreeSet<T> {
    fn put(&self, out: &mut Writer) {
        put_varint(self.len() as u64, out);
        self.iter().for_each(|item| item.put(out));
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        Vec::take(input).map(|items: Vec<T>| items.into_iter().collect())
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn put(&self, out: &mut Writer) {
        self.0.put(out);
        self.1.put(out);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok((A::take(input)?, B::take(input)?))
    }
}

impl<A: Wire, B: Wire, C: Wire> Wire for (A, B, C) {
    fn put(&self, out: &mut Writer) {
        self.0.put(out);
        self.1.put(out);
        self.2.put(out);
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok((A::take(input)?, B::take(input)?, C::take(input)?))
    }
}
