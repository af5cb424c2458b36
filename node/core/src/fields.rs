//! The fields of a session: a small sorted map in one block of memory, or in several if it is large.

mod blocks;
mod packed;

use crate::stored_form::hidden_bytes;
use blocks::Blocks;
use packed::Packed;
use std::sync::Arc;

/// A small sorted map of field names to values.
///
/// A plain value is stored as the single field `""`. Several fields are packed into one allocation, so a session
/// needs little memory, and the copies that writes make of it are plain copies of bytes. Sessions have at most about
/// a megabyte of fields; what a write to a large one does not change is shared with the copy. Code that changes many
/// fields should do so at once, with [`Fields::with`] and [`Fields::without`].
#[derive(Clone, Debug)]
pub struct Fields(Repr);

#[derive(Clone, Debug)]
enum Repr {
    /// Exactly the field `""`.
    Value(Box<[u8]>),
    /// Other fields, up to [`PACKED_BYTES_MAX`] or one field.
    Many(Packed),
    /// More than that.
    Large(Arc<Blocks>),
}

/// The size of names and values above which fields are divided into blocks.
const PACKED_BYTES_MAX: usize = 8 << 10;

/// Changes to fewer fields than one in so many are made one by one, and all others at once.
const FEW: usize = 16;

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
        Self(Repr::Value(value))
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

    /// Packs pairs that are in strictly ascending order of names.
    fn pack(pairs: &[(&[u8], &[u8])]) -> Self {
        let bytes: usize = pairs.iter().map(|(name, value)| name.len() + value.len()).sum();
        match pairs {
            [(b"", value)] => Self::value((*value).into()),
            [_, _, ..] if bytes > PACKED_BYTES_MAX => Self(Repr::Large(Arc::new(Blocks::of(pairs)))),
            pairs => Self(Repr::Many(Packed::of(pairs))),
        }
    }

    /// These fields after a few changes, each with a value, or with none to remove the field. What is around them is copied
    /// or shared as it is. `None` if going through all fields is no more work.
    fn edited<'a>(&self, mut changes: impl ExactSizeIterator<Item = (&'a [u8], Option<&'a [u8]>)>) -> Option<Self> {
        let edited = match &self.0 {
            Repr::Many(packed) if packed.len() > 1 && changes.len() == 1 => {
                let (name, value) = changes.next()?;
                Self(Repr::Many(packed.edited(name, value)))
            }
            Repr::Large(blocks) if changes.len() <= 1 + blocks.len() / FEW => {
                let mut blocks = Blocks::clone(blocks);
                changes.for_each(|(name, value)| blocks.edit(name, value));
                Self(Repr::Large(Arc::new(blocks)))
            }
            Repr::Value(_) | Repr::Many(_) | Repr::Large(_) => return None,
        };
        let fits = match &edited.0 {
            Repr::Value(_) => true,
            Repr::Many(packed) => packed.len() > 1 && packed.bytes() <= PACKED_BYTES_MAX,
            Repr::Large(blocks) => !blocks.is_sparse(),
        };
        Some(if fits { edited } else { Self::pack(&edited.iter().collect::<Vec<_>>()) })
    }

    /// The number of fields.
    pub fn len(&self) -> usize {
        match &self.0 {
            Repr::Value(_) => 1,
            Repr::Many(packed) => packed.len(),
            Repr::Large(blocks) => blocks.len(),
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
            Repr::Large(blocks) => blocks.get(name),
        }
    }

    /// The name and value at a position in name order.
    pub fn at(&self, position: usize) -> Option<(&[u8], &[u8])> {
        (position < self.len()).then(|| self.pair(position))
    }

    /// The same for a position below [`Self::len`].
    fn pair(&self, position: usize) -> (&[u8], &[u8]) {
        match &self.0 {
            Repr::Value(value) => (&[], value),
            Repr::Many(packed) => packed.pair(position),
            Repr::Large(blocks) => blocks.pair(position),
        }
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
        if let Some(edited) = self.edited(others.iter().map(|(name, value)| (name, Some(value)))) {
            return edited;
        }
        let mut pairs = Vec::with_capacity(self.len() + others.len());
        let (mut old, mut new) = (self.iter().peekable(), others.iter().peekable());
        while let (Some(kept), Some(set)) = (old.peek().copied(), new.peek().copied()) {
            if kept.0 < set.0 {
                pairs.push(kept);
                old.next();
                continue;
            }
            if kept.0 == set.0 {
                old.next();
            }
            pairs.push(set);
            new.next();
        }
        pairs.extend(old);
        pairs.extend(new);
        Self::pack(&pairs)
    }

    /// These fields without the named ones.
    pub fn without<'a>(&self, names: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let mut names: Vec<&[u8]> = names.into_iter().collect();
        if let Some(edited) = self.edited(names.iter().map(|name| (*name, None))) {
            return edited;
        }
        names.sort_unstable();
        let kept: Vec<_> = self.iter().filter(|(name, _)| names.binary_search(name).is_err()).collect();
        Self::pack(&kept)
    }

    /// Names and values in name order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&[u8], &[u8])> + ExactSizeIterator + Clone {
        (0..self.len()).map(move |position| self.pair(position))
    }

    /// The bytes of all names and values, and two for each field.
    pub fn bytes(&self) -> u64 {
        let bytes = match &self.0 {
            Repr::Value(value) => value.len(),
            Repr::Many(packed) => packed.bytes(),
            Repr::Large(blocks) => blocks.bytes(),
        };
        (bytes as u64).saturating_add(FIELD_OVERHEAD_BYTES * self.len() as u64)
    }

    /// How much longer the values were when they were sent: see [`crate::stored_form`].
    pub fn hidden_bytes(&self) -> i64 {
        match &self.0 {
            Repr::Value(value) => hidden_bytes(value),
            Repr::Many(packed) => packed.pairs().map(|(_, value)| hidden_bytes(value)).sum(),
            Repr::Large(blocks) => blocks.hidden_bytes(),
        }
    }

    /// The approximate memory use of the fields, including the allocator's rounding.
    pub fn memory_bytes(&self) -> u64 {
        let length = match &self.0 {
            Repr::Value(value) => value.len(),
            Repr::Many(packed) => packed.memory_bytes(),
            Repr::Large(blocks) => blocks.memory_bytes(),
        };
        (length + length / 8) as u64
    }
}

impl PartialEq for Fields {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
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
