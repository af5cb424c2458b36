//! Carries out the lease protocol of `strong` and `bounded` namespaces. [`sojourn_core::key_leases`] has its rules; this module has the IO.

mod grants;

pub(crate) use grants::LeaseReply;

use super::SessionRouter;
use crate::shards::{Shard, ShardLeases};
use parking_lot::{Mutex, MutexGuard};
use sojourn_consensus::shard::WriteError;
use sojourn_core::{
    Answer, Key, RegionId, Stamp, State,
    key_leases::{KeyLeases, LEASE_MS, Tenure},
    policy::Consistency,
    region::RegionState,
    request_routing::Logouts,
};
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU64, Ordering},
};

/// The format since which regions grant each other leases on keys.
const KEY_LEASES_SINCE: u8 = 12;

impl SessionRouter {
    pub(crate) fn consistency(&self, key: &Key) -> Consistency {
        consistency(&self.agreed.machine().now(), key)
    }

    /// Whether absence leases decide which region may create a key.
    pub(crate) fn reserves(&self, key: &Key) -> bool {
        self.reserves_by(&self.agreed.machine().now(), key)
    }

    pub(super) fn reserves_by(&self, region: &RegionState, key: &Key) -> bool {
        let namespace = region.namespaces.get(&key.namespace());
        self.written.now() >= KEY_LEASES_SINCE && namespace.is_some_and(|namespace| namespace.policy.reserves_keys())
    }

    /// Periodic work. Noticing a leader change early means that its leases have usually ended before a request has to wait for them.
    pub(crate) fn tend_leases(&self, held: &Shard) {
        let _not_leading = self.with_leases(held, |_, _, _| ());
        let (leases, now_ms) = (self.shard_leases(held), self.leases.now_ms());
        if now_ms >= leases.pruned_ms.load(Ordering::Relaxed) + LEASE_MS / 2 {
            leases.pruned_ms.store(now_ms, Ordering::Relaxed);
            leases.table.lock().prune(now_ms);
            leases.contention.lock().prune(now_ms);
            if let Ok(now) = held.proposer.lead() {
                self.logouts(held, now).prune(now);
            }
        }
    }

    /// What this leader knows about shortened sessions. Locked before the shard's state.
    pub(super) fn logouts<'a>(&self, held: &'a Shard, now: Stamp) -> MutexGuard<'a, Logouts> {
        let (term, slots_changed) = (held.group.leading_term().unwrap_or_default(), held.group.machine().turned());
        let mut logouts = self.shard_leases(held).logouts.lock();
        logouts.observe(Tenure { term, slots_changed }, now);
        logouts
    }

    /// Passes the table to `work`, with the shard's state and the time.
    ///
    /// # Errors
    /// This node does not lead the shard.
    pub(super) fn with_leases<T>(
        &self,
        held: &Shard,
        work: impl FnOnce(&mut KeyLeases, &State, u64) -> T,
    ) -> Result<T, WriteError> {
        let world = self.world.borrow().clone();
        let mut table = self.shard_leases(held).table.lock();
        table.add_regions(world.iter().flat_map(|world| world.members()).map(|region| region.id));
        let term = held.group.leading_term().ok_or(WriteError::NotLeader)?;
        let sessions = held.group.machine();
        Ok(sessions.audit(|state| {
            let now_ms = self.leases.now_ms();
            table.observe(Tenure { term, slots_changed: sessions.turned() }, state.rights(), now_ms);
            world.iter().for_each(|world| table.exempt_former_primaries(world));
            work(&mut table, state, now_ms)
        }))
    }

    pub(crate) fn shard_leases<'a>(&self, held: &'a Shard) -> &'a ShardLeases {
        held.key_leases.get_or_init(|| {
            let others = self.regions.regions();
            ShardLeases {
                table: Mutex::new(KeyLeases::new(self.here, others.iter().copied().collect(), self.plants)),
                logouts: Mutex::default(),
                contention: Mutex::default(),
                recalling_all: others.into_iter().map(|region| (region, tokio::sync::Mutex::new(()))).collect(),
                pruned_ms: AtomicU64::new(0),
            }
        })
    }
}

/// The consistency of a key's namespace.
pub(super) fn consistency(region: &RegionState, key: &Key) -> Consistency {
    region
        .namespaces
        .get(&key.namespace())
        .map(|namespace| namespace.policy.effective_consistency())
        .unwrap_or_default()
}

/// Turns an answer with a lease into an ordinary one. Returns the rivals that it named, or `None` if it had no lease.
pub(super) fn take_lease(answer: &mut Answer) -> Option<BTreeSet<RegionId>> {
    let Answer::Leased { view, token, rivals } = answer else { return None };
    let rivals = std::mem::take(rivals);
    *answer = Answer::Seen { view: view.take(), token: *token, age_ms: 0 };
    Some(rivals)
}
