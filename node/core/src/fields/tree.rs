//! Large sets of fields: a B-tree of sorted blocks, which the versions of a session share.
//!
//! A write makes a new version and leaves the previous one to its readers. It copies one block and the branches above it.
//! Comparing two versions skips whatever they share, so that costs as much as the writes between them.

use super::{Change, changed, packed::Packed};
use crate::{digest, stored_form::hidden_bytes};
use std::sync::{Arc, OnceLock};

/// The size to which blocks are filled when fields are divided into them, so that they have room to grow.
const BLOCK_BYTES: usize = 1_280;

/// The size above which a block is divided. A field that is larger has a block to itself.
const BLOCK_BYTES_MAX: usize = 2 << 10;

/// The most children of a branch.
const CHILDREN_MAX: usize = 32;

/// The memory of a block beside its pairs: its node, the reference to that, and the heads of two allocations.
const OVERHEAD_BYTES: usize = size_of::<Tree>() + 40;

#[derive(Debug)]
pub(super) struct Tree {
    content: Content,
    pub size: Size,
    /// Computed on first use: most trees are decoded for one read.
    hashes: OnceLock<Hashes>,
}

#[derive(Debug)]
enum Content {
    Block(Packed),
    /// At least one child. None is empty.
    Branch(Vec<Arc<Tree>>),
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub pairs: usize,
    /// The bytes of all names and values.
    pub bytes: usize,
    /// How much longer the values were when they were sent.
    pub hidden_bytes: i64,
    blocks: usize,
}

/// Sums of hashes. Log entries and the engine store them, so their definition cannot change.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Hashes {
    /// Of the pairs, however they are divided into blocks.
    pub content: u64,
    /// Of the blocks.
    pub layout: u64,
}

impl Tree {
    /// Divides pairs that are in strictly ascending order of names.
    pub fn of_pairs(pairs: &[(&[u8], &[u8])]) -> Arc<Self> {
        Self::of_blocks(divided(pairs, BLOCK_BYTES))
    }

    /// Joins blocks that are in order and not empty.
    pub fn of_blocks(blocks: Vec<Packed>) -> Arc<Self> {
        Self::root(blocks.into_iter().map(Self::leaf).collect())
    }

    fn leaf(pairs: Packed) -> Arc<Self> {
        let hidden_bytes = pairs.pairs().map(|(_, value)| hidden_bytes(value)).sum();
        let size = Size { pairs: pairs.len(), bytes: pairs.bytes(), hidden_bytes, blocks: 1 };
        Arc::new(Self { content: Content::Block(pairs), size, hashes: OnceLock::new() })
    }

    /// The fewest branches that hold these children, evenly filled.
    fn branches(children: &[Arc<Self>]) -> Vec<Arc<Self>> {
        let count = children.len().div_ceil(CHILDREN_MAX).max(1);
        let branch = |children: &[Arc<Self>]| {
            let size = children.iter().fold(Size::default(), |sum, child| Size {
                pairs: sum.pairs + child.size.pairs,
                bytes: sum.bytes + child.size.bytes,
                hidden_bytes: sum.hidden_bytes + child.size.hidden_bytes,
                blocks: sum.blocks + child.size.blocks,
            });
            Arc::new(Self { content: Content::Branch(children.to_vec()), size, hashes: OnceLock::new() })
        };
        children.chunks(children.len().div_ceil(count).max(1)).map(branch).collect()
    }

    fn root(mut level: Vec<Arc<Self>>) -> Arc<Self> {
        while level.len() > 1 {
            level = Self::branches(&level);
        }
        level.pop().unwrap_or_else(|| Self::leaf(Packed::default()))
    }

    /// The block with the pair at `at`, which is below the number of pairs, and the position of its first pair.
    pub fn block_at(&self, at: usize) -> (&Packed, usize) {
        let (mut node, mut begin) = (self, 0);
        loop {
            match &node.content {
                Content::Block(pairs) => return (pairs, begin),
                Content::Branch(children) => {
                    for child in children {
                        node = child;
                        if at < begin + child.size.pairs {
                            break;
                        }
                        begin += child.size.pairs;
                    }
                }
            }
        }
    }

    /// The value of `name`.
    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        match &self.content {
            Content::Block(pairs) => pairs.get(name),
            Content::Branch(children) => children[child_of(children, name)].get(name),
        }
    }

    /// This tree after changes in strictly ascending order of names.
    pub fn edited(self: &Arc<Self>, changes: &[Change<'_>]) -> Arc<Self> {
        Self::root(self.replacements(changes))
    }

    /// The nodes that take this one's place after the changes: none if it becomes empty, several if it overflows.
    fn replacements(self: &Arc<Self>, mut changes: &[Change<'_>]) -> Vec<Arc<Self>> {
        let mut rest = match &self.content {
            Content::Branch(children) => &children[..],
            Content::Block(pairs) if changes.iter().all(|(name, value)| pairs.get(name) == *value) => {
                return vec![self.clone()];
            }
            Content::Block(pairs) => {
                return divided(&changed(pairs.pairs(), changes), BLOCK_BYTES_MAX)
                    .into_iter()
                    .map(Self::leaf)
                    .collect();
            }
        };
        let mut children = Vec::with_capacity(rest.len() + 1);
        while let Some((first, _)) = changes.first() {
            let at = child_of(rest, first);
            let next = rest.get(at + 1).map(|next| next.first_name());
            let (own, later) =
                changes.split_at(changes.partition_point(|(name, _)| next.is_none_or(|next| *name < next)));
            children.extend_from_slice(&rest[..at]);
            children.extend(rest[at].replacements(own));
            (rest, changes) = (&rest[at + 1..], later);
        }
        children.extend_from_slice(rest);
        Self::branches(&children)
    }

    /// Whether so little is left in the blocks that the fields should be packed again.
    pub fn is_sparse(&self) -> bool {
        self.packed_bytes() < self.size.blocks * BLOCK_BYTES / 4
    }

    /// The size of all allocations. Blocks that other versions share count in full.
    pub fn memory_bytes(&self) -> usize {
        self.packed_bytes() + self.size.blocks * OVERHEAD_BYTES
    }

    fn packed_bytes(&self) -> usize {
        self.size.bytes + self.size.pairs * Packed::PAIR_BYTES
    }

    pub fn hashes(&self) -> Hashes {
        *self.hashes.get_or_init(|| match &self.content {
            Content::Block(pairs) => {
                let content = content_hash(pairs.pairs());
                Hashes { content, layout: digest::mixed([content, 0, 0, 0]) }
            }
            Content::Branch(children) => {
                children.iter().map(|child| child.hashes()).fold(Hashes::default(), |sum, child| Hashes {
                    content: sum.content.wrapping_add(child.content),
                    layout: sum.layout.wrapping_add(child.layout),
                })
            }
        })
    }

    fn first_name(&self) -> &[u8] {
        self.block_at(0).0.pair(0).0
    }
}

/// See [`Hashes::content`].
pub(super) fn content_hash<'a>(pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> u64 {
    pairs
        .map(|(name, value)| digest::mixed([digest::bytes(name), digest::bytes(value), 0, 0]))
        .fold(0, u64::wrapping_add)
}

/// The blocks of each tree that the other does not share, in order.
pub(super) fn unshared<'a>(trees: [Option<&'a Tree>; 2]) -> [Vec<&'a Packed>; 2] {
    // What is left of each tree, with its first node on top.
    let (mut rests, mut blocks) = (trees.map(Vec::from_iter), [Vec::new(), Vec::new()]);
    loop {
        let side = match rests.each_ref().map(|rest| rest.last().copied()) {
            [Some(old), Some(new)] if std::ptr::eq(old, new) => {
                rests.iter_mut().for_each(|rest| rest.truncate(rest.len() - 1));
                continue;
            }
            // The node that begins earlier cannot be shared as a whole. Of two that begin alike, one may contain the other.
            [Some(old), Some(new)] => {
                let order = |node: &'a Tree| {
                    (
                        node.first_name(),
                        std::cmp::Reverse((node.size.blocks, matches!(node.content, Content::Branch(_)))),
                    )
                };
                usize::from(order(new) < order(old))
            }
            [Some(_), None] => 0,
            [None, _] => 1,
        };
        match rests[side].pop().map(|node| &node.content) {
            Some(Content::Block(pairs)) => blocks[side].push(pairs),
            Some(Content::Branch(children)) => rests[side].extend(children.iter().rev().map(|child| &**child)),
            None => return blocks,
        }
    }
}

/// The child where `name` is, or would be inserted.
fn child_of(children: &[Arc<Tree>], name: &[u8]) -> usize {
    children.partition_point(|child| child.first_name() <= name).saturating_sub(1)
}

/// Packs pairs into one block if they have at most `bytes_max`, and else into blocks of about [`BLOCK_BYTES`].
fn divided(pairs: &[(&[u8], &[u8])], bytes_max: usize) -> Vec<Packed> {
    let size = |(name, value): &(&[u8], &[u8])| Packed::PAIR_BYTES + name.len() + value.len();
    let bytes_max = if pairs.iter().map(size).sum::<usize>() <= bytes_max { bytes_max } else { BLOCK_BYTES };
    let (mut blocks, mut begin, mut bytes) = (Vec::new(), 0, 0);
    for (at, more) in pairs.iter().map(size).enumerate() {
        if at > begin && bytes + more > bytes_max {
            blocks.push(Packed::of(&pairs[begin..at]));
            (begin, bytes) = (at, 0);
        }
        bytes += more;
    }
    blocks.extend((begin < pairs.len()).then(|| Packed::of(&pairs[begin..])));
    blocks
}
