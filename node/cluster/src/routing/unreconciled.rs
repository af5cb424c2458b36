//! Reconciles a key on demand, before a former primary sends a request for it to its successor.
//!
//! The successor lacks this region's last writes. A user who read its copy and saved that would lose them for good. The failover
//! controller reconciles all keys, but requests cannot wait for that. Both send a write under the same request id, so it counts once.

use super::{SessionRouter, not_proposed};
use crate::shards::Shard;
use sha2::{Digest, Sha256};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Command, Key, Outcome, Record, RegionId, Request, Stamp,
    control::{ControlState, Region},
    duties::{CopiedUpTo, settle_op},
    policy::TOMBSTONE_MS_MIN,
    tombstones::Return,
};
use sojourn_proto::wire::encode;

impl SessionRouter {
    /// Returns once the primaries of these keys have all that this region wrote to them. Call it after choosing the primary, so
    /// that it sees the same cluster metadata or later one. `held` need not lead.
    ///
    /// # Errors
    /// A key has a write that cannot be reconciled yet.
    pub(crate) async fn reconcile_keys(&self, held: &Shard, keys: &[&Key]) -> Result<(), WriteError> {
        let Some(world) = self.world.borrow().clone() else { return Ok(()) };
        for home in world.regions.values().filter(|home| home.awaits_writes_of(self.here)) {
            Box::pin(self.reconcile_for(held, (&world, home), keys)).await?;
        }
        Ok(())
    }

    /// Whether this region has writes that it has not sent to their new primary yet.
    pub(crate) fn is_reconciling(&self) -> bool {
        self.world.borrow().iter().any(|world| world.regions.values().any(|home| home.awaits_writes_of(self.here)))
    }

    async fn reconcile_for(
        &self,
        held: &Shard,
        (world, home): (&ControlState, &Region),
        keys: &[&Key],
    ) -> Result<(), WriteError> {
        // Checked first: until the promise, the shard may still apply writes.
        let has_promised = held.group.machine().audit(|state| state.promised(home.id) == home.epoch);
        let (not_yet, primary) = (WriteError::NotActing(home.id), home.holders().first().copied());
        let mut commands = Vec::new();
        for key in keys {
            for record in self.unreplicated(held, home, key).await? {
                let primary = primary.ok_or(not_yet)?;
                if world.residency.tells((self.here, primary), key, &record) {
                    let key = world.residency.told_under(primary, key, &record);
                    commands.push(settle_command(self.here, home, Return::Merge, &key, &record));
                }
            }
        }
        commands.retain(|command| !held.reconciled.lock().contains(&command.request));
        let Some(primary) = primary.filter(|_| !commands.is_empty()) else { return Ok(()) };
        if !has_promised || !self.may_merge(world, home) {
            return Err(not_yet);
        }
        let requests = Vec::from_iter(commands.iter().map(|command| command.request));
        for (request, outcome) in requests.into_iter().zip(self.regions.write(primary, commands).await) {
            match outcome.map_err(|error| not_proposed(primary, &error))? {
                Outcome::Settled(_) => held.reconciled.lock().insert(request),
                _refused => return Err(not_yet),
            };
        }
        Ok(())
    }

    /// What the shard wrote to a key for `home` beyond the recovery point.
    async fn unreplicated(&self, held: &Shard, home: &Region, key: &Key) -> Result<Vec<Record>, WriteError> {
        let (sessions, shard) = (held.group.machine(), self.agreed.machine().now().slots.shard(key.slot()));
        let copied = CopiedUpTo::of(home, (self.here, shard), sessions.audit(|state| !state.holds().is_empty()));
        let mut records =
            sessions.unsettled_writes((home.id, home.epoch), copied.stamp, key).await.map_err(|error| {
                tracing::error!(%error, "cannot read a session from the storage engine");
                WriteError::Stopped
            })?;
        // Listing the changes is slow, and only decides ties.
        if records.iter().any(|record| record.written == copied.stamp)
            && let Some(changed) = sessions.changed_after(copied.index)
        {
            records.retain(|record| copied.excludes(key, record, &changed));
        }
        Ok(records)
    }

    /// Whether the others still have all tombstones that this region has missed. If not, a merge could undo a logout, and requests
    /// wait for the failover controller.
    fn may_merge(&self, world: &ControlState, home: &Region) -> bool {
        let (Some(own), now) = (world.regions.get(&self.here), self.clock.read_ms(&*self.env.clock)) else {
            return false;
        };
        // The others may stop keeping them for a region that is away, and this node may not know of that yet.
        let are_kept = !own.away || !home.is_outlasted(now, TOMBSTONE_MS_MIN);
        own.returns_by() == Return::Merge && are_kept && !self.is_outlasted(world, home, now)
    }

    /// See [`Region::is_outlasted`].
    pub(crate) fn is_outlasted(&self, world: &ControlState, home: &Region, now: Stamp) -> bool {
        let region = self.agreed.machine().now();
        let shortest_ms = region.namespaces.values().map(|namespace| namespace.policy.foreign_absolute_ms).min();
        home.is_outlasted(now, shortest_ms.unwrap_or(0)) && !world.is_only_holder(home.id)
    }
}

/// The command that reconciles one write of region `by`. Its request id follows from the handover, the key and the version.
pub(crate) fn settle_command(by: RegionId, home: &Region, how: Return, key: &Key, mine: &Record) -> Command {
    let origin = nonzero_hash(&[b"return", &encode(&(by, (home.id, home.epoch)))[..]].concat());
    let request = Request { origin, sequence: nonzero_hash(&encode(&(key.clone(), mine.version))), settled: 0 };
    Command { request, ..Command::internal(key.clone(), settle_op(by, home, how, key, mine)) }
}

fn nonzero_hash(bytes: &[u8]) -> u64 {
    Sha256::digest(bytes).first_chunk().map_or(0, |first| u64::from_le_bytes(*first)).max(1)
}
