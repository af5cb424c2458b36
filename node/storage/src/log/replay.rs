//! Rebuilds the groups from recovered records, and detects records that contradict each other.

use super::{
    GroupId,
    entry_index::{GroupIndex, INDEX_MAX, Written},
    format::{Kind, Record},
    state::Segment,
};
use bytes::Bytes;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Replay {
    pub groups: BTreeMap<GroupId, GroupIndex>,
    /// Truncations and removals: the group, its last entry that is kept, and the segment that says so. Older segments need not be
    /// kept for later entries.
    pub cuts: Vec<(GroupId, Option<u64>, u64)>,
}

impl Replay {
    /// Applies the record at `offset` of `segment`. `opening` is true for the first frame of the oldest segment.
    ///
    /// # Errors
    /// Describes how the record contradicts what was read before.
    pub fn apply(
        &mut self,
        segment: &mut Segment,
        offset: u64,
        record: &Record<&[u8]>,
        opening: bool,
    ) -> Result<(), String> {
        let Record { group: id, kind, index, payload } = *record;
        if index > INDEX_MAX {
            return Err("the entry index is out of range".into());
        }
        if kind == Kind::State {
            return self.apply_state(id, payload, opening);
        }
        if matches!(kind, Kind::TruncateAfter | Kind::TruncateAll | Kind::Remove) {
            let kept = (kind == Kind::TruncateAfter).then_some(index);
            self.cuts.push((id, kept, segment.header.sequence));
            segment.note_cut(id, kept);
        }
        if kind == Kind::Remove {
            self.groups.remove(&id);
            return Ok(());
        }
        let group = self.groups.entry(id).or_default();
        match kind {
            Kind::Entry => {
                if let Some(next) = group.next_index().filter(|next| *next != index) {
                    return Err(format!("expected entry {next}"));
                }
                group.push_written(index, segment.header.sequence, offset, payload.len() as u64);
                segment.note_entry(id, index);
            }
            Kind::Vote => group.vote = Some(Bytes::copy_from_slice(payload)),
            Kind::Committed => group.committed = Some(Bytes::copy_from_slice(payload)),
            Kind::TruncateAfter => drop(group.truncate_after(Some(index))),
            Kind::TruncateAll => drop(group.truncate_after(None)),
            Kind::Purge => drop(group.purge(index, Bytes::copy_from_slice(payload))),
            Kind::Remove | Kind::State => {}
        }
        Ok(())
    }

    /// The `State` records of the oldest segment are the starting point; those of later segments must match what was
    /// read so far.
    fn apply_state(&mut self, id: GroupId, payload: &[u8], opening: bool) -> Result<(), String> {
        let state = Written::decode(payload).ok_or("cannot decode the group's state record")?;
        if !opening {
            let agrees = Written::of(self.groups.entry(id).or_default()) == state;
            return agrees.then_some(()).ok_or_else(|| "the state record does not match the preceding records".into());
        }
        // Entries from before the oldest segment have to be purged or truncated by later records, see
        // [`Replay::finish`].
        self.groups.insert(id, GroupIndex::from(state));
        Ok(())
    }

    /// Ends the replay: every entry that is not obsolete must have been found.
    pub fn finish(self) -> Result<Self, String> {
        for (id, group) in &self.groups {
            if let Some(index) = group.first_missing() {
                return Err(format!("entry {index} of group {id} was in an older segment, which is missing"));
            }
        }
        Ok(self)
    }

    /// The purged index of each group; the records that say so are on disk.
    pub fn purged(&self) -> BTreeMap<GroupId, u64> {
        self.groups.iter().filter_map(|(id, group)| Some((*id, group.purged.as_ref()?.0))).collect()
    }
}
