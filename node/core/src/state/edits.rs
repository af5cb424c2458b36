//! Writes to large sessions travel as edits: a source notes which fields changed, and a follower applies them to its replica.

use super::State;
use crate::{
    command::Refusal,
    ids::Key,
    session::{Body, Edit, Life, Record},
};
use std::{collections::BTreeMap, sync::Arc};

/// Roughly the memory of the branches that a write to a large session copies.
const BRANCHES_BYTES: u64 = 1 << 10;

/// The fields that one write to a large session changed.
#[derive(Debug, Default)]
pub struct Edited {
    /// Their names.
    pub names: Vec<Box<[u8]>>,
    /// Roughly the memory that the new version takes beside the previous one.
    pub bytes: u64,
}

impl Edited {
    /// `None` if followers should get all fields of `after`.
    pub(super) fn between(before: &Record, after: &Record) -> Option<Arc<Self>> {
        if !before.is_large() {
            return None;
        }
        // Fields on disk do not change.
        let Some(new) = after.fields() else { return Some(Arc::default()) };
        let old = before.fields()?;
        Some(Arc::new(Self { names: new.changed_names(old)?, bytes: BRANCHES_BYTES + new.unshared_bytes(old) }))
    }
}

impl State {
    /// The records of a piece, each with all its fields.
    pub(super) fn with_edits_applied(
        &self,
        mut records: Vec<(Key, Record)>,
        edits: &BTreeMap<Key, Edit>,
    ) -> Result<Vec<(Key, Record)>, Refusal> {
        let mut keys = Vec::new();
        records.retain_mut(|(key, record)| {
            let Some(edit) = edits.get(key) else { return true };
            let known = self.records.get(key).filter(|known| known.life == Life::Live);
            let known = known.as_deref();
            // Changes arrive a second time after a copy. A merge would ignore them, too.
            if known.is_some_and(|known| known.incarnation == record.incarnation && known.version > record.version) {
                return false;
            }
            match known.and_then(|known| edit.applied_to(known.fields()?)) {
                Some(fields) => record.body = Body::Hot(fields),
                None => keys.push(key.clone()),
            }
            true
        });
        if keys.is_empty() { Ok(records) } else { Err(Refusal::MissingBase { keys }) }
    }
}
