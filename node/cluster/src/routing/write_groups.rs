//! Collects a former primary's unreplicated writes into the groups in which they are reconciled.

use super::SessionRouter;
use crate::shards::geo_acks::RequiredAcks;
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

/// The format since which a primary is told that the writes it reconciles were never acknowledged.
const UNACKNOWLEDGED_SINCE: u8 = 15;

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

    /// The writes that must reach the successor before a request for `key`: its own, and those of the transactions that have read it,
    /// such as a save that has checked a lock. Those would conflict with a later write of `key`.
    pub async fn writes_before(&self, key: &Key) -> Result<Vec<(Key, Record)>, WriteError> {
        let mut dependents = self.sessions.audit(|state| state.written_after_reading(key, self.copied.stamp));
        dependents.remove(key);
        let mut writes = Vec::new();
        for key in dependents.iter().chain([key]) {
            writes.extend(self.writes_of(key).await?);
        }
        Ok(writes)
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

impl SessionRouter {
    /// The command with which this region has `to` reconcile a group; `None` if nobody else can have written its sessions. Its request
    /// id follows from the handover, the keys and their versions.
    pub(crate) fn settle_command(
        &self,
        to: RegionId,
        (home, residency): (&Region, &Residency),
        how: Return,
        mut group: WriteGroup,
    ) -> Option<Command> {
        let by = self.here;
        group.records.retain(|(key, record)| residency.tells((by, to), key, record));
        group.records.iter_mut().for_each(|(key, record)| *key = residency.told_under(to, key, record));
        let key = group.records.first()?.0.clone();
        group.transactions.retain(|_| residency.allows(to, key.namespace(), home.id));
        let versions =
            Vec::from_iter(group.records.iter().flat_map(|(key, mine)| encode(&(key.clone(), mine.version))));
        let origin = nonzero_hash(&[b"return", &encode(&(by, (home.id, home.epoch)))[..]].concat());
        let request = Request { origin, sequence: nonzero_hash(&versions), settled: 0 };
        let is_unacknowledged = self.written.now() >= UNACKNOWLEDGED_SINCE
            && RequiredAcks::by(&self.agreed.machine().now(), std::slice::from_ref(&key)).is_some();
        Some(Command { request, ..Command::internal(key, group.settle_op(by, home, how, is_unacknowledged)) })
    }
}

fn nonzero_hash(bytes: &[u8]) -> u64 {
    Sha256::digest(bytes).first_chunk().map_or(0, |first| u64::from_le_bytes(*first)).max(1)
}
