//! How the fields of a large session are stored in the engine: one row per block, so that a write replaces only its block.
//!
//! A row with the layout hash precedes the blocks. It shows whether they are those of a given version in memory, which may
//! have the same fields in other blocks, and whether all of them were read.

use super::engine_rows::fields_of;
use sha2::{Digest, Sha256};
use sojourn_core::{Fields, Key, session::Block};
use sojourn_proto::wire::encode;
use sojourn_storage::engine::{GroupRows, Row};
use std::{collections::BTreeMap, io};

/// The first format in which large sessions have these rows.
pub(super) const BLOCKS_SINCE: u8 = 12;

/// The key tag, after those of `engine_rows`.
const BLOCKS: u8 = 4;

/// Ids and field names are hashed to this many bytes: they may be longer than the engine's keys.
const HASH_BYTES: usize = 16;

/// The key of a session's layout hash, with which the keys of its blocks begin.
fn layout_key(key: &Key) -> Vec<u8> {
    let hash = Sha256::new().chain_update(key.namespace().0.to_be_bytes()).chain_update(key.id()).finalize();
    [&[BLOCKS], &hash[..HASH_BYTES]].concat()
}

fn block_key(layout_key: &[u8], block: &Block<'_>) -> Vec<u8> {
    [layout_key, &Sha256::digest(block.first_name())[..HASH_BYTES]].concat()
}

/// Rows to write and to remove. Blocks are encoded only when their turn comes.
#[derive(Default)]
pub(super) struct BlockRows<'a>(BTreeMap<Vec<u8>, Option<Value<'a>>>);

enum Value<'a> {
    Layout(u64),
    Block(Block<'a>),
}

impl<'a> BlockRows<'a> {
    /// Adds the rows that turn the stored blocks of a session into those of `new`. They are probably those of `base`.
    pub fn replace(
        &mut self,
        stored: &GroupRows,
        key: &Key,
        base: Option<&'a Fields>,
        new: Option<&'a Fields>,
    ) -> io::Result<()> {
        let layout_key = layout_key(key);
        let layout = stored.get(&layout_key)?;
        let base = base.filter(|base| base.layout_hash().is_some_and(|hash| is_layout(layout.as_deref(), hash)));
        if layout.is_some() && base.is_none() {
            stored.scan(&layout_key, &mut |key, _| {
                self.0.insert(key.to_vec(), None);
                Ok(())
            })?;
        }
        let [removed, added] = Fields::changed_blocks(base, new);
        self.0.extend(removed.iter().map(|block| (block_key(&layout_key, block), None)));
        self.0.extend(added.into_iter().map(|block| (block_key(&layout_key, &block), Some(Value::Block(block)))));
        self.0.insert(layout_key, new.and_then(Fields::layout_hash).map(Value::Layout));
        Ok(())
    }

    /// The rows in key order.
    pub fn into_rows(self) -> impl Iterator<Item = Row> + Send + 'a {
        let encoded = |value| match value {
            Value::Layout(hash) => hash.to_le_bytes().to_vec(),
            Value::Block(block) => encode(&block.fields()),
        };
        self.0.into_iter().map(move |(key, value)| (key, value.map(encoded)))
    }
}

fn is_layout(stored: Option<&[u8]>, hash: u64) -> bool {
    stored == Some(&hash.to_le_bytes())
}

/// The fields of a session; `None` unless the engine has all their blocks.
pub(super) fn read(stored: &GroupRows, key: &Key) -> io::Result<Option<Fields>> {
    let (layout_key, mut layout, mut blocks) = (layout_key(key), None, Vec::new());
    stored.scan(&layout_key, &mut |key, value| {
        if key == layout_key {
            layout = Some(value.to_vec());
        } else {
            blocks.push(fields_of(value)?);
        }
        Ok(())
    })?;
    let is_complete = |fields: &Fields| fields.layout_hash().is_some_and(|hash| is_layout(layout.as_deref(), hash));
    Ok(Fields::from_blocks(blocks).filter(is_complete))
}
