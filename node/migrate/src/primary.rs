//! Whether this node may work on a session in both stores, and from when on.
//!
//! The old store knows nothing of epochs. So a node confirms its right just before it writes there, and the next one leaves that
//! write time to arrive before it relies on what the store has.

use crate::mover::{Served, SessionMover};
use parking_lot::Mutex;
use sojourn_cluster::region::{
    backend::{Backend, Unavailable, holding},
    requests::migration_primary::{CONFIRMED_MS_MAX, MigrationPrimary, Tenure},
};
use sojourn_core::{Key, RegionId, ShardId};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep_until};

/// How long a predecessor's write may take to reach the old store, in ms.
const STORE_WRITE_MS_MAX: u64 = 250;

/// How long a node waits for such writes.
const PREDECESSOR_WAIT: Duration = Duration::from_millis(CONFIRMED_MS_MAX + STORE_WRITE_MS_MAX);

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
        let shard = keys.first().map(|key| self.node.region().slots.shard(key.slot()));
        let primary = shard.and_then(|shard| self.node.migration_primary(shard, served.migration.region));
        let primary = primary.ok_or(Unavailable::POSTPONED)?;
        keys.iter().try_for_each(|key| primary.check(key)).map(|()| primary)
    }

    /// Waits until the old store has what other nodes have written of these sessions.
    pub(crate) async fn wait_for_predecessor(&self, primary: &MigrationPrimary, keys: &[Key]) {
        let Observed { since, slots_changed, .. } = self.tenures.observe(primary);
        let is_recent = |since: Instant| since.elapsed() < PREDECESSOR_WAIT;
        if is_recent(slots_changed.1) && keys.iter().any(|key| primary.has_moved(key)) {
            sleep_until(slots_changed.1 + PREDECESSOR_WAIT).await;
        } else if is_recent(since) {
            sleep_until(since + PREDECESSOR_WAIT).await;
        }
    }

    /// Periodic work, so that the wait is usually over before a request comes.
    pub(crate) fn observe_tenures(&self, served: &Served) {
        for shard in holding(&self.node.region().slots) {
            self.node.migration_primary(shard, served.migration.region).map(|primary| self.tenures.observe(&primary));
        }
    }
}
