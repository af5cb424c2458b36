//! Writes to large sessions travel as edits: a source notes which fields changed, and a follower applies them to its replica.
//! A write that changes no field, as most page views do, is an empty edit whatever the size.

use super::{Edition, State};
use crate::{
    command::Refusal,
    control::EPOCH_ALONE,
    ids::{Key, RegionId},
    session::{Body, Edit, Life, Record},
};
use std::{collections::BTreeMap, sync::Arc};

/// Roughly the memory of the branches that a write to a large session copies.
const BRANCHES_BYTES: u64 = 1 << 10;

/// Smaller sessions take no more room than an edit.
const UNCHANGED_BYTES_MIN: u64 = 64;

/// The fields that one write to a large session changed.
#[derive(Clone, Debug, Default)]
pub struct Edited {
    /// Their names.
    pub names: Arc<[Box<[u8]>]>,
    /// Roughly the memory that the new version takes beside the previous one.
    pub bytes: u64,
}

impl Edited {
    /// `None` if followers should get all fields of `after`.
    pub(super) fn between(here: RegionId, before: &Record, after: &Record, is_unchanged: bool) -> Option<Self> {
        if !before.is_large() {
            // After a failover or a move, the earlier version came in another stream, which a follower may lag in.
            // Joining a cluster begins an epoch too, but in the same region.
            let has_same_primary = before.version.epoch == after.version.epoch
                || before.version.epoch == EPOCH_ALONE && before.home == here;
            let has_same_stream =
                has_same_primary && (before.home, before.is_frozen()) == (after.home, after.is_frozen());
            let bytes = after.body_bytes();
            let is_worth_it = is_unchanged && bytes >= UNCHANGED_BYTES_MIN && has_same_stream;
            return is_worth_it.then(|| Self { names: Arc::default(), bytes });
        }
        // Fields on disk do not change.
        let Some(new) = after.fields() else { return Some(Self::default()) };
        let old = before.fields()?;
        Some(Self { names: new.changed_names(old)?.into(), bytes: BRANCHES_BYTES + new.unshared_bytes(old) })
    }
}

/// Whether a write has left the fields of a small session as they were.
pub(super) fn is_unchanged(edition: Edition, before: &Record, after: &Record) -> bool {
    let is_same_session =
        before.life == Life::Live && after.life == Life::Live && before.incarnation == after.incarnation;
    edition >= Edition::Format14
        && is_same_session
        && !before.is_large()
        && before.kind == after.kind
        && before.body == after.body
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
            let known = self.records.get(key);
            // A logout may overtake its stream.
            let is_later = |known: &Record| {
                known.home == record.home && known.incarnation >= record.incarnation && known.version > record.version
            };
            if self.edition >= Edition::Format14 && known.as_deref().is_some_and(is_later) {
                return false;
            }
            let known = known.filter(|known| known.life == Life::Live);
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
