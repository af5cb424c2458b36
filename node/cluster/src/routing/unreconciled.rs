//! Reconciles a key on demand, before a former primary sends a request for it to its successor.
//!
//! The successor lacks this region's last writes. A user who read its copy and saved that would lose them for good. The failover
//! controller reconciles all keys, but requests cannot wait for that. Both send a write under the same request id, so it counts once.

use super::{SessionRouter, not_proposed, write_groups::Unreplicated};
use crate::shards::Shard;
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Key, Outcome, Stamp,
    control::{ControlState, Region},
    duties::CopiedUpTo,
    policy::TOMBSTONE_MS_MIN,
    tombstones::Return,
};
use std::collections::BTreeSet;

impl SessionRouter {
    /// Returns once the primaries of these keys have all that this region wrote to them, or after reading them. Call it after choosing
    /// the primary, so that it sees the same cluster metadata or later one. `held` need not lead.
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
            let unreplicated = self.unreplicated(held, home, key);
            let writes = unreplicated.writes_before(key).await?;
            if !writes.is_empty() {
                let to = primary.ok_or(not_yet)?;
                let command = |group| self.settle_command(to, (home, &world.residency), Return::Merge, group);
                commands.extend(unreplicated.groups(writes, to).await?.into_iter().filter_map(command));
            }
        }
        let mut listed = BTreeSet::new();
        commands.retain(|command| listed.insert(command.request) && !held.reconciled.lock().contains(&command.request));
        let Some(primary) = primary.filter(|_| !commands.is_empty()) else { return Ok(()) };
        if !has_promised || !self.may_merge(world, home) {
            return Err(not_yet);
        }
        let requests = Vec::from_iter(commands.iter().map(|command| command.request));
        for (request, outcome) in
            requests.into_iter().zip(self.regions.write(primary, commands, self.new_deadline()).await)
        {
            match outcome.map_err(|error| not_proposed(primary, &error))? {
                Outcome::Settled(_) => held.reconciled.lock().insert(request),
                _refused => return Err(not_yet),
            };
        }
        Ok(())
    }

    fn unreplicated<'a>(&self, held: &'a Shard, home: &Region, key: &Key) -> Unreplicated<'a> {
        let (sessions, shard) = (held.group.machine(), self.agreed.machine().now().slots.shard(key.slot()));
        let copied = CopiedUpTo::of(home, (self.here, shard), sessions.audit(|state| !state.holds().is_empty()));
        Unreplicated { sessions, home: (home.id, home.epoch), copied }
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
