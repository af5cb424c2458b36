//! What differs between two versions of large fields: the changed fields for other regions, the changed blocks for the engine.

use super::{
    Fields, Repr,
    packed::Packed,
    tree::{Tree, content_hash, unshared},
};
use std::cmp::Ordering;

/// Some fields of a large session, in place of all.
///
/// It names no base version. A receiver applies it to the fields that it has, and the checksum shows whether those lacked
/// anything else. So it fits any version since the first of its changes, whichever region that came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    /// The changed fields that exist now.
    pub set: Fields,
    /// Those that do not.
    pub removed: Vec<Box<[u8]>>,
    /// Of all fields after the edit.
    pub checksum: u64,
}

impl Edit {
    /// The edit that leads to `fields` from versions that differ in no other fields than the named ones.
    pub fn of<'a>(fields: &Fields, names: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let (mut set, mut removed) = (Vec::new(), Vec::new());
        for name in names {
            match fields.get(name) {
                Some(value) => set.push((name, value)),
                None => removed.push(name.into()),
            }
        }
        Self { set: Fields::from_slices(set), removed, checksum: fields.checksum() }
    }

    /// Whether it changes no field.
    pub fn is_empty(&self) -> bool {
        self.set.is_empty() && self.removed.is_empty()
    }

    /// The fields that the edit was made of; `None` if it does not lead there from `base`.
    pub fn applied_to(&self, base: &Fields) -> Option<Fields> {
        let fields = match self.is_empty() && base.tree().is_none() {
            true => base.clone(),
            false => base.with(&self.set).without(self.removed.iter().map(|name| &**name)),
        };
        (fields.checksum() == self.checksum).then_some(fields)
    }
}

/// Adjacent fields of a large session, which are stored together.
#[derive(Clone, Copy, Debug)]
pub struct Block<'a>(&'a Packed);

impl Block<'_> {
    /// The lowest name, which identifies the block among those of one version.
    pub fn first_name(&self) -> &[u8] {
        self.0.pair(0).0
    }

    /// A copy of its fields.
    pub fn fields(&self) -> Fields {
        Fields::pack(&self.0.pairs().collect::<Vec<_>>())
    }
}

impl Fields {
    fn tree(&self) -> Option<&Tree> {
        if let Repr::Large(tree) = &self.0 { Some(tree) } else { None }
    }

    fn checksum(&self) -> u64 {
        self.tree().map_or_else(|| content_hash(self.iter()), |tree| tree.hashes().content)
    }

    /// A hash of the fields and of their division into blocks; `None` if they are small and have no blocks.
    pub fn layout_hash(&self) -> Option<u64> {
        self.tree().map(|tree| tree.hashes().layout)
    }

    /// The blocks that only `old` has, and those that only `new` has.
    pub fn changed_blocks<'a>(old: Option<&'a Self>, new: Option<&'a Self>) -> [Vec<Block<'a>>; 2] {
        unshared([old, new].map(|fields| fields?.tree())).map(|blocks| blocks.into_iter().map(Block).collect())
    }

    /// Large fields with exactly these blocks, given in any order; `None` if no such fields exist.
    pub fn from_blocks(blocks: impl IntoIterator<Item = Self>) -> Option<Self> {
        let packed = |fields: Self| (!fields.is_empty()).then(|| Packed::of(&fields.iter().collect::<Vec<_>>()));
        let mut blocks: Vec<Packed> = blocks.into_iter().map(packed).collect::<Option<_>>()?;
        blocks.sort_unstable_by(|left, right| left.pair(0).0.cmp(right.pair(0).0));
        let is_ordered = blocks.is_sorted_by(|left, right| left.pair(left.len() - 1).0 < right.pair(0).0);
        let fields = Self(Repr::Large(Tree::of_blocks(blocks)));
        (is_ordered && Self::is_large(fields.len() as u64, fields.bytes())).then_some(fields)
    }

    /// The names of the fields that differ from `old`, in order. `None` if either is small, or if so many differ that an
    /// [`Edit`] would save little.
    pub fn changed_names(&self, old: &Self) -> Option<Vec<Box<[u8]>>> {
        let blocks = unshared([Some(old.tree()?), Some(self.tree()?)]);
        let [mut old, mut new] = blocks.map(|blocks| blocks.into_iter().flat_map(Packed::pairs).peekable());
        let mut names = Vec::new();
        while names.len() <= self.len() / 2 {
            let order = match (old.peek(), new.peek()) {
                (Some(old), Some(new)) => old.0.cmp(new.0),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => return Some(names),
            };
            let (before, after) = (old.next_if(|_| order.is_le()), new.next_if(|_| order.is_ge()));
            names.extend(before.or(after).filter(|_| before != after).map(|(name, _)| name.into()));
        }
        None
    }

    /// Roughly the memory of the blocks that `old` does not share. All of it if either is small.
    pub fn unshared_bytes(&self, old: &Self) -> u64 {
        let Some(trees) = old.tree().zip(self.tree()) else { return self.bytes() };
        let [_, blocks] = unshared([Some(trees.0), Some(trees.1)]);
        blocks.iter().map(|block| block.memory_bytes() as u64).sum()
    }
}
