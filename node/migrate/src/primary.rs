//! Whether this node may work on a session in both stores, and from when on.
//!
//! The old store knows nothing of epochs. So a node confirms its right just before it writes there, and the next one leaves that
//! write time to arrive before it relies on what the store has.

use crate::mover::{Served, SessionMover};
use parking_lot::Mutex;
use sojourn_cluster::{
    backend::{Backend, Unavailable, holding},
    pipeline::migration::primary::{CONFIRMED_MS_MAX, MigrationPrimary, Tenure},
};
use sojourn_core::{Key, RegionId, ShardId, migration::Phase};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep_until};

/// How long a predecessor's write may take to reach the old store if this node has no note of it, in ms.
const STORE_WRITE_MS_MAX: u64 = 250;

/// How long a node waits for such writes.
const PREDECESSOR_WAIT: Duration = Duration::from_millis(CONFIRMED_MS_MAX + STORE_WRITE_MS_MAX);

/// The longest wait for a write that is known to be in flight. Requests must not time out meanwhile.
const NOTED_WAIT_MAX: Duration = Duration::from_secs(3);

/// How long a predecessor's write may take if it is known to be in flight.
fn in_flight_max(served: &Served) -> Duration {
    (Duration::from_millis(CONFIRMED_MS_MAX) + served.store.timeout).clamp(PREDECESSOR_WAIT, NOTED_WAIT_MAX)
}

/// Since when this node has been the primary in each shard.
#[derive(Default)]
pub struct Tenures(Mutex<BTreeMap<(ShardId, RegionId), Observed>>);

#[derive(Clone, Copy)]
struct Observed {
    tenure: Tenure,
    since: Instant,
    /// See [`MigrationPrimary::slots_changed`], with the time at which this value was first seen.
    slots_changed: (u64, Instant),
}

impl Tenures {
    fn observe(&self, primary: &MigrationPrimary) -> Observed {
        let (tenure, now, mut all) = (primary.tenure, Instant::now(), self.0.lock());
        let new = Observed { tenure, since: now, slots_changed: (primary.slots_changed(), now) };
        let known = all.entry((tenure.shard, tenure.home)).or_insert(new);
        if known.tenure != tenure {
            *known = new;
        } else if known.slots_changed.0 != new.slots_changed.0 {
            known.slots_changed = new.slots_changed;
        }
        *known
    }
}

impl SessionMover {
    /// The right to work on sessions of one shard.
    ///
    /// # Errors
    /// [`Unavailable::POSTPONED`] if this node lacks it for one of them.
    pub(crate) fn primary(&self, served: &Served, keys: &[Key]) -> Result<MigrationPrimary, Unavailable> {
        let shard = keys.first().map(|key| self.backend.region().slots.shard(key.slot()));
        let primary = shard.and_then(|shard| self.router.migration_primary(shard, served.home));
        let primary = primary.ok_or(Unavailable::POSTPONED)?;
        keys.iter().try_for_each(|key| primary.check(key)).map(|()| primary)
    }

    /// Waits until the old store has what other nodes have written of these sessions.
    pub(crate) async fn wait_for_predecessor(&self, primary: &MigrationPrimary, served: &Served, keys: &[Key]) {
        let since = self.primary_since(primary, keys);
        if since.elapsed() >= NOTED_WAIT_MAX {
            return;
        }
        // A note precedes each write to the store that answers, so that write gets all the time that its sender gives it.
        let is_in_flight = served.migration.phase < Phase::Switched && keys.iter().any(|key| primary.is_noted(key));
        let until = since + if is_in_flight { in_flight_max(served) } else { PREDECESSOR_WAIT };
        if Instant::now() < until {
            sleep_until(until).await;
        }
    }

    /// From phase 4, whether a predecessor may still be writing these sessions to the old store. Their notes have to stay until
    /// then. Nobody waits for that with a lock, since clients do not need the old store.
    pub(crate) fn may_be_overtaken(&self, primary: &MigrationPrimary, served: &Served, keys: &[Key]) -> bool {
        served.migration.phase >= Phase::Switched && self.primary_since(primary, keys).elapsed() < in_flight_max(served)
    }

    /// Since when no other node has had the right for these sessions.
    fn primary_since(&self, primary: &MigrationPrimary, keys: &[Key]) -> Instant {
        let Observed { since, slots_changed: (_, changed), .. } = self.tenures.observe(primary);
        let has_arrived = changed.elapsed() < NOTED_WAIT_MAX && keys.iter().any(|key| primary.has_moved(key));
        if has_arrived { changed } else { since }
    }

    /// Periodic work, so that the wait is usually over before a request comes.
    pub(crate) fn observe_tenures(&self, served: &Served) {
        for shard in holding(&self.backend.region().slots) {
            self.router.migration_primary(shard, served.home).map(|primary| self.tenures.observe(&primary));
        }
    }
}
