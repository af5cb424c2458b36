//! Sorted names and values in one allocation.
//!
//! The layout is `width u8 | count | end of each name and of each value | names and values`; numbers are
//! little-endian and have `width` bytes. The ends give the position of any name without reading those before it, so a
//! name is found by binary search.

use std::{ops::Deref, sync::Arc};

/// An empty slice stands for no pairs.
#[derive(Clone, Debug, Default)]
pub(super) struct Packed<Bytes = Arc<[u8]>>(pub Bytes);

/// Possible widths of numbers; the narrowest that fits is used. Most sessions have less than 64 KiB.
const WIDTHS: [usize; 3] = [2, 4, 8];

impl Packed {
    /// What a pair takes beside its name and value, with numbers of the least width.
    pub const PAIR_BYTES: usize = 2 * WIDTHS[0];

    /// Packs pairs that are in strictly ascending order of names.
    pub fn of(pairs: &[(&[u8], &[u8])]) -> Self {
        if pairs.is_empty() {
            return Self::default();
        }
        let bytes: usize = pairs.iter().map(|(name, value)| name.len() + value.len()).sum();
        let (mut out, width) = begun(pairs.len(), bytes);
        let mut end = 0;
        for piece in pairs.iter().flat_map(|(name, value)| [name, value]) {
            end += piece.len();
            put(end, width, &mut out);
        }
        pairs.iter().flat_map(|(name, value)| [name, value]).for_each(|piece| out.extend_from_slice(piece));
        Self(out.into())
    }

    /// These pairs with `name` set, or without it if there is no value. What is around it is copied as it is.
    pub fn edited(&self, name: &[u8], value: Option<&[u8]>) -> Self {
        let found = self.find(name);
        let (at, removed) = (found.unwrap_or_else(|at| at), usize::from(found.is_ok()));
        let count = self.len() - removed + usize::from(value.is_some());
        if count == 0 {
            return Self::default();
        }
        let set = value.map(|value| [name, value]);
        let set = set.as_slice().as_flattened();
        let (begin, old_end) = (self.begin(at), self.begin(at + removed));
        let end = begin + set.iter().map(|piece| piece.len()).sum::<usize>();
        let pieces = self.pieces();
        let (mut out, width) = begun(count, pieces.len() - old_end + end);
        (0..2 * at).for_each(|piece| put(self.end(piece), width, &mut out));
        if value.is_some() {
            put(begin + name.len(), width, &mut out);
            put(end, width, &mut out);
        }
        let behind = 2 * (at + removed)..2 * self.len();
        behind.for_each(|piece| put(self.end(piece) - old_end + end, width, &mut out));
        out.extend_from_slice(&pieces[..begin]);
        set.iter().for_each(|piece| out.extend_from_slice(piece));
        out.extend_from_slice(&pieces[old_end..]);
        Self(out.into())
    }
}

impl<Bytes: Deref<Target = [u8]>> Packed<Bytes> {
    /// The number of pairs.
    pub fn len(&self) -> usize {
        if self.0.is_empty() { 0 } else { self.number(0) }
    }

    /// The pair at `at`, which is below [`Packed::len`].
    pub fn pair(&self, at: usize) -> (&[u8], &[u8]) {
        let (begin, middle, end) = (self.begin(at), self.end(2 * at), self.end(2 * at + 1));
        let pieces = self.pieces();
        (&pieces[begin..middle], &pieces[middle..end])
    }

    /// All pairs, in order.
    pub fn pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        (0..self.len()).map(move |at| self.pair(at))
    }

    /// The value of `name`.
    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.find(name).ok().map(|at| self.pair(at).1)
    }

    /// The position of `name`, or the one where it would be inserted.
    fn find(&self, name: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low + (high - low) / 2;
            match self.pair(middle).0.cmp(name) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Greater => high = middle,
                std::cmp::Ordering::Equal => return Ok(middle),
            }
        }
        Err(low)
    }

    /// The bytes of all names and values.
    pub fn bytes(&self) -> usize {
        self.pieces().len()
    }

    /// The size of the allocation.
    pub fn memory_bytes(&self) -> usize {
        self.0.len()
    }

    /// All names and values.
    fn pieces(&self) -> &[u8] {
        if self.0.is_empty() { &[] } else { &self.0[self.head_bytes()..] }
    }

    fn width(&self) -> usize {
        usize::from(self.0[0])
    }

    fn head_bytes(&self) -> usize {
        1 + self.width() * (1 + 2 * self.len())
    }

    /// Where the pair number `pair` begins, or the last one ends.
    fn begin(&self, pair: usize) -> usize {
        if pair == 0 { 0 } else { self.end(2 * pair - 1) }
    }

    /// Where the name or value number `piece` ends.
    fn end(&self, piece: usize) -> usize {
        self.number(1 + piece)
    }

    fn number(&self, at: usize) -> usize {
        let width = self.width();
        let from = 1 + width * at;
        match self.0[from..from + width] {
            [low, high] => usize::from(u16::from_le_bytes([low, high])),
            ref number => {
                let mut bytes = [0; 8];
                bytes[..width].copy_from_slice(number);
                u64::from_le_bytes(bytes) as usize
            }
        }
    }
}

/// The memory for so many pairs with so many bytes of names and values, and the width of its numbers. It has their count.
fn begun(count: usize, bytes: usize) -> (Vec<u8>, usize) {
    let greatest = bytes.max(count) as u64;
    let width = WIDTHS.into_iter().find(|width| greatest < 1 << (8 * width - 1)).unwrap_or(8);
    let mut out = Vec::with_capacity(1 + width * (1 + 2 * count) + bytes);
    out.push(width as u8);
    put(count, width, &mut out);
    (out, width)
}

fn put(number: usize, width: usize, out: &mut Vec<u8>) {
    let bytes = (number as u64).to_le_bytes();
    if width == WIDTHS[0] {
        // A copy whose length is known is one instruction.
        out.extend_from_slice(&bytes[..WIDTHS[0]]);
    } else {
        out.extend_from_slice(&bytes[..width]);
    }
}
