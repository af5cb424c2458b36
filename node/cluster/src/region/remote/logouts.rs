//! Makes deletes in `strong` and `local` namespaces survive the loss of their region: another region logs them before the reply.

use super::{SessionRouter, geo_acks::RequiredAcks, key_leases::consistency, waits::WaitReason};
use crate::region::shards::Shard;
use sojourn_consensus::shard::WriteBatch;
use sojourn_core::{
    Key, RegionId, Slot,
    policy::{Consistency, EXACT_LIFETIME_MS_MAX},
};
use std::collections::{BTreeMap, BTreeSet};

impl SessionRouter {
    /// The confirmations that the deletes in a batch need. A key that is deleted already counts too: the client may be retrying
    /// because the first delete was not confirmed.
    pub(super) fn logout_acks(&self, held: &Shard, batch: &WriteBatch) -> Vec<RequiredAcks> {
        let world = batch.deletes().then(|| self.world.borrow().clone()).flatten();
        // Without automatic failover, a region has to keep serving while it is partitioned.
        let Some(world) = world.filter(|world| world.is_leased(self.here)) else { return Vec::new() };
        let region = self.agreed.machine().now();
        let successors = |key: &Key| {
            let record =
                held.group.machine().record(key).filter(|_| consistency(&region, key) != Consistency::Bounded)?;
            let is_brief = (1..=EXACT_LIFETIME_MS_MAX).contains(&record.idle_timeout_ms);
            Some(world.move_witnesses(self.here, record.home, key.namespace()))
                .filter(|all| !is_brief && !all.is_empty())
        };
        let mut slots = BTreeMap::<BTreeSet<RegionId>, BTreeSet<Slot>>::new();
        for command in batch.commands() {
            command.op.each_step(&command.key, &mut |key, op| {
                if let Some(successors) = op.deletes().then(|| successors(key)).flatten() {
                    slots.entry(successors).or_default().insert(key.slot());
                }
            });
        }
        if !slots.is_empty() {
            self.waits.count(WaitReason::Logout);
        }
        slots.into_iter().map(|(successors, slots)| RequiredAcks::one_of(successors, slots)).collect()
    }
}
