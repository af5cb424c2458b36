//! The fields of a session: a sorted map in one block of memory, or in several if it is large.

mod changes;
mod packed;
mod tree;

pub use changes::{Block, Edit};

use crate::stored_form::hidden_bytes;
use packed::Packed;
use std::{ops::Range, sync::Arc};
use tree::Tree;

/// A sorted map of field names to values.
///
/// A plain value is stored as the single field `""`. Several fields are packed into one allocation, so a session
/// needs little memory. Clones share it, so that a read or a touch copies no contents. What a write to a large
/// session does not change is shared with the new version. Code that changes many
/// fields should do so at once, with [`Fields::with`] and [`Fields::without`].
#[derive(Clone, Debug)]
pub struct Fields(Repr);

#[derive(Clone, Debug)]
enum Repr {
    /// Exactly the field `""`.
    Value(Arc<[u8]>),
    /// Other fields, up to [`PACKED_BYTES_MAX`] or one field.
    Many(Packed),
    /// More than that.
    Large(Arc<Tree>),
}

/// The memory of fields that have one allocation.
pub(crate) enum FlatFields<'a> {
    Value(&'a [u8]),
    Pairs(&'a [u8]),
}

impl FlatFields<'_> {
    /// Their [`Fields::bytes`] and their number.
    pub fn size(&self) -> (u64, u64) {
        let (bytes, count) = match *self {
            Self::Value(value) => (value.len(), 1),
            Self::Pairs(pairs) => (Packed(pairs).bytes(), Packed(pairs).len() as u64),
        };
        (bytes as u64 + FIELD_OVERHEAD_BYTES * count, count)
    }

    pub fn to_fields(&self) -> Fields {
        Fields(match *self {
            Self::Value(bytes) => Repr::Value(bytes.into()),
            Self::Pairs(bytes) => Repr::Many(Packed(bytes.into())),
        })
    }
}

/// The size of names and values above which fields are divided into blocks.
const PACKED_BYTES_MAX: usize = 8 << 10;

/// A name with its new value, or with none to remove the field.
type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// The overhead of a field in the size that limits and metrics use.
const FIELD_OVERHEAD_BYTES: u64 = 2;

impl Default for Fields {
    fn default() -> Self {
        Self(Repr::Many(Packed::default()))
    }
}

impl Fields {
    /// No fields.
    pub fn new() -> Self {
        Self::default()
    }

    /// The single field `""`.
    pub fn value(value: Box<[u8]>) -> Self {
        Self(Repr::Value(value.into()))
    }

    /// The opposite of [`Self::value`]: the value of the field without a name, or nothing.
    pub fn into_value(self) -> Box<[u8]> {
        self.get(b"").unwrap_or_default().into()
    }

    /// The fields of `pairs`; of equal names the last one wins.
    pub fn from_pairs(pairs: impl IntoIterator<Item = (Box<[u8]>, Box<[u8]>)>) -> Self {
        let pairs: Vec<_> = pairs.into_iter().collect();
        Self::from_slices(pairs.iter().map(|(name, value)| (&**name, &**value)).collect())
    }

    /// The fields of `pairs`; of equal names the last one wins. Fastest if they are sorted.
    pub fn from_slices(mut pairs: Vec<(&[u8], &[u8])>) -> Self {
        if !pairs.is_sorted_by(|left, right| left.0 < right.0) {
            pairs.reverse();
            pairs.sort_by(|left, right| left.0.cmp(right.0));
            pairs.dedup_by(|later, earlier| later.0 == earlier.0);
        }
        Self::pack(&pairs)
    }

    /// `None` if they are divided into blocks.
    pub(crate) fn flat(&self) -> Option<FlatFields<'_>> {
        match &self.0 {
            Repr::Value(value) => Some(FlatFields::Value(value)),
            Repr::Many(packed) => Some(FlatFields::Pairs(&packed.0)),
            Repr::Large(_) => None,
        }
    }

    /// Packs pairs that are in strictly ascending order of names.
    fn pack(pairs: &[(&[u8], &[u8])]) -> Self {
        let bytes: usize = pairs.iter().map(|(name, value)| name.len() + value.len()).sum();
        match pairs {
            [(b"", value)] => Self(Repr::Value((*value).into())),
            [_, _, ..] if bytes > PACKED_BYTES_MAX => Self(Repr::Large(Tree::of_pairs(pairs))),
            pairs => Self(Repr::Many(Packed::of(pairs))),
        }
    }

    /// These fields after changes in strictly ascending order of names. What is around them is copied or shared as it is.
    fn edited(&self, changes: &[Change<'_>]) -> Self {
        let edited = match (&self.0, changes) {
            (Repr::Many(packed), [(name, value)]) if packed.len() > 1 => Self(Repr::Many(packed.edited(name, *value))),
            (Repr::Large(tree), _) => Self(Repr::Large(tree.edited(changes))),
            (Repr::Value(_) | Repr::Many(_), _) => return Self::pack(&changed(self.iter(), changes)),
        };
        let fits = match &edited.0 {
            Repr::Value(_) => true,
            Repr::Many(packed) => packed.len() > 1 && packed.bytes() <= PACKED_BYTES_MAX,
            Repr::Large(tree) => Self::is_large(edited.len() as u64, edited.bytes()) && !tree.is_sparse(),
        };
        if fits { edited } else { Self::pack(&edited.iter().collect::<Vec<_>>()) }
    }

    /// Whether so many fields of this size, as counted by [`Self::bytes`], are divided into blocks.
    pub fn is_large(count: u64, bytes: u64) -> bool {
        count > 1 && bytes.saturating_sub(FIELD_OVERHEAD_BYTES.saturating_mul(count)) > PACKED_BYTES_MAX as u64
    }

    /// The number of fields.
    pub fn len(&self) -> usize {
        match &self.0 {
            Repr::Value(_) => 1,
            Repr::Many(packed) => packed.len(),
            Repr::Large(tree) => tree.size.pairs,
        }
    }

    /// Whether there are no fields.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The value of `name`.
    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        match &self.0 {
            Repr::Value(value) => name.is_empty().then_some(value),
            Repr::Many(packed) => packed.get(name),
            Repr::Large(tree) => tree.get(name),
        }
    }

    /// The name and value at a position in name order.
    pub fn at(&self, position: usize) -> Option<(&[u8], &[u8])> {
        (position < self.len()).then(|| self.pairs().at(position))
    }

    fn pairs(&self) -> Pairs<'_> {
        Pairs { fields: self, positions: 0..self.len(), block: None }
    }

    /// Sets `name` and returns its old value.
    pub fn insert(&mut self, name: Box<[u8]>, value: Box<[u8]>) -> Option<Box<[u8]>> {
        let old = self.get(&name).map(Into::into);
        if name.is_empty() && self.len() == usize::from(old.is_some()) {
            *self = Self::value(value);
            return old;
        }
        *self = self.with(&Self::pack(&[(&name, &value)]));
        old
    }

    /// Removes `name` and returns its old value.
    pub fn remove(&mut self, name: &[u8]) -> Option<Box<[u8]>> {
        let old = self.get(name).map(Into::into)?;
        *self = self.without([name]);
        Some(old)
    }

    /// These fields, overwritten by those of `others`.
    pub fn with(&self, others: &Self) -> Self {
        self.edited(&Vec::from_iter(others.iter().map(|(name, value)| (name, Some(value)))))
    }

    /// These fields without the named ones.
    pub fn without<'a>(&self, names: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let mut changes = Vec::from_iter(names.into_iter().map(|name| (name, None)));
        changes.sort_unstable();
        changes.dedup();
        self.edited(&changes)
    }

    /// Names and values in name order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&[u8], &[u8])> + ExactSizeIterator + Clone {
        self.pairs()
    }

    /// The bytes of all names and values, and two for each field.
    pub fn bytes(&self) -> u64 {
        let bytes = match &self.0 {
            Repr::Value(value) => value.len(),
            Repr::Many(packed) => packed.bytes(),
            Repr::Large(tree) => tree.size.bytes,
        };
        (bytes as u64).saturating_add(FIELD_OVERHEAD_BYTES * self.len() as u64)
    }

    /// How much longer the values were when they were sent: see [`crate::stored_form`].
    pub fn hidden_bytes(&self) -> i64 {
        match &self.0 {
            Repr::Value(value) => hidden_bytes(value),
            Repr::Many(packed) => packed.pairs().map(|(_, value)| hidden_bytes(value)).sum(),
            Repr::Large(tree) => tree.size.hidden_bytes,
        }
    }

    /// The approximate memory use of the fields, including the allocator's rounding.
    pub fn memory_bytes(&self) -> u64 {
        let length = match &self.0 {
            Repr::Value(value) => value.len(),
            Repr::Many(packed) => packed.memory_bytes(),
            Repr::Large(tree) => tree.memory_bytes(),
        };
        (length + length / 8) as u64
    }
}

/// Sorted pairs after changes in strictly ascending order of names.
fn changed<'a>(pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>, changes: &[Change<'a>]) -> Vec<(&'a [u8], &'a [u8])> {
    let (mut result, mut pairs) = (Vec::with_capacity(pairs.size_hint().0 + changes.len()), pairs.peekable());
    for &(name, value) in changes {
        result.extend(std::iter::from_fn(|| pairs.next_if(|(other, _)| *other < name)));
        pairs.next_if(|(other, _)| *other == name);
        result.extend(value.map(|value| (name, value)));
    }
    result.extend(pairs);
    result
}

/// An iterator over fields.
#[derive(Clone)]
struct Pairs<'a> {
    fields: &'a Fields,
    positions: Range<usize>,
    /// The block that was read last, and the position of its first pair.
    block: Option<(&'a Packed, usize)>,
}

impl<'a> Pairs<'a> {
    fn at(&mut self, position: usize) -> (&'a [u8], &'a [u8]) {
        match &self.fields.0 {
            Repr::Value(value) => (&[], value),
            Repr::Many(packed) => packed.pair(position),
            Repr::Large(tree) => {
                let last = self.block.filter(|(block, begin)| (*begin..begin + block.len()).contains(&position));
                let (block, begin) = *self.block.insert(last.unwrap_or_else(|| tree.block_at(position)));
                block.pair(position - begin)
            }
        }
    }
}

impl<'a> Iterator for Pairs<'a> {
    type Item = (&'a [u8], &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        self.nth(0)
    }

    fn nth(&mut self, skipped: usize) -> Option<Self::Item> {
        self.positions.nth(skipped).map(|position| self.at(position))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.positions.size_hint()
    }
}

impl DoubleEndedIterator for Pairs<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.positions.next_back().map(|position| self.at(position))
    }
}

impl ExactSizeIterator for Pairs<'_> {}

impl PartialEq for Fields {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Repr::Value(one), Repr::Value(other)) | (Repr::Many(Packed(one)), Repr::Many(Packed(other)))
                if Arc::ptr_eq(one, other) =>
            {
                true
            }
            (Repr::Large(one), Repr::Large(other)) if Arc::ptr_eq(one, other) => true,
            _ => self.len() == other.len() && self.iter().eq(other.iter()),
        }
    }
}

impl Eq for Fields {}

impl PartialOrd for Fields {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Fields {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.iter().cmp(other.iter())
    }
}

#[cfg(test)]
mod tests;
