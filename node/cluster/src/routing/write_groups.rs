//! Collects a former primary's unreplicated writes into the groups in which they are reconciled.

use sha2::{Digest, Sha256};
use sojourn_consensus::shard::{Sessions, WriteError};
use sojourn_core::{
    Command, Key, Record, RegionId, Request,
    control::Region,
    duties::{CopiedUpTo, WriteGroup},
    residency::Residency,
    state::{ORPHANS_BYTES_PER_APPLY_MAX, ORPHANS_PER_APPLY_MAX},
    tombstones::Return,
};
use sojourn_proto::wire::encode;

/// What one shard wrote for a home region beyond the recovery point.
pub(crate) struct Unreplicated<'a> {
    pub sessions: &'a Sessions,
    /// The home region and its current epoch.
    pub home: (RegionId, u32),
    pub copied: CopiedUpTo,
}

impl Unreplicated<'_> {
    pub async fn writes_of(&self, key: &Key) -> Result<Vec<(Key, Record)>, WriteError> {
        let Self { sessions, home, copied } = self;
        let mut records = sessions.unsettled_writes(*home, copied.stamp, key).await.map_err(|error| {
            tracing::error!(%error, "cannot read a session from the storage engine");
            WriteError::Stopped
        })?;
        // Listing the changes is slow, and only decides ties.
        if records.iter().any(|record| record.written == copied.stamp)
            && let Some(changed) = sessions.changed_after(copied.index)
        {
            records.retain(|record| copied.excludes(key, record, &changed));
        }
        Ok(records.into_iter().map(|record| (key.clone(), record)).collect())
    }

    /// The groups of these writes, for the primary `to`. A group is the same through whichever of its keys it is found.
    pub async fn groups(&self, mut writes: Vec<(Key, Record)>, to: RegionId) -> Result<Vec<WriteGroup>, WriteError> {
        let (keys, mut groups) = (Vec::from_iter(writes.iter().map(|(key, _)| key)), Vec::new());
        for linked in self.sessions.audit(|state| state.linked_keys(&keys, self.copied.stamp)) {
            let mut records = Vec::new();
            for key in &linked.keys {
                records.extend(self.writes_of(key).await?);
            }
            let bytes: u64 = records.iter().map(|(_, record)| record.body_bytes()).sum();
            if (1..=ORPHANS_PER_APPLY_MAX).contains(&records.len()) && bytes < ORPHANS_BYTES_PER_APPLY_MAX {
                writes.retain(|(key, _)| !linked.keys.contains(key));
                groups.push(WriteGroup { records, transactions: linked.transactions, receipts: Vec::new() });
            }
        }
        groups.extend(writes.into_iter().map(WriteGroup::of));
        for group in &mut groups {
            group.receipts = self.sessions.audit(|state| state.receipts_for(to, &group.records, |_| true));
        }
        Ok(groups)
    }
}

/// The command with which region `by` has `to` reconcile a group; `None` if nobody else can have written its sessions. Its request id
/// follows from the handover, the keys and their versions.
pub(crate) fn settle_command(
    (by, to): (RegionId, RegionId),
    (home, residency): (&Region, &Residency),
    how: Return,
    mut group: WriteGroup,
) -> Option<Command> {
    group.records.retain(|(key, record)| residency.tells((by, to), key, record));
    group.records.iter_mut().for_each(|(key, record)| *key = residency.told_under(to, key, record));
    let key = group.records.first()?.0.clone();
    group.transactions.retain(|_| residency.allows(to, key.namespace(), home.id));
    let versions = Vec::from_iter(group.records.iter().flat_map(|(key, mine)| encode(&(key.clone(), mine.version))));
    let origin = nonzero_hash(&[b"return", &encode(&(by, (home.id, home.epoch)))[..]].concat());
    let request = Request { origin, sequence: nonzero_hash(&versions), settled: 0 };
    Some(Command { request, ..Command::internal(key, group.settle_op(by, home, how)) })
}

fn nonzero_hash(bytes: &[u8]) -> u64 {
    Sha256::digest(bytes).first_chunk().map_or(0, |first| u64::from_le_bytes(*first)).max(1)
}
