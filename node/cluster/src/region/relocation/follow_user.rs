//! Moves sessions to the region of their users. The leader of a shard counts from which regions the sessions that it
//! orders are used, and releases those that are used mostly from one other region.
//!
//! The counts are only in the leader's memory, so a new leader begins anew. If a session cannot be released, it
//! stays, and its count starts again.

use crate::region::{
    node::{Inner, RegionNode},
    remote::ForwardScope,
    shards::Shard,
};
use parking_lot::Mutex;
use sojourn_core::{
    Command, Key, Op, Outcome, Refusal, RegionId, Stamp,
    follow_user::{TravelPolicy, Uses},
};
use sojourn_storage::env::spawn;
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::Semaphore;

/// How many sessions of a shard are counted. With one more, all counts start again.
const COUNTED_MAX: usize = 65_536;

/// How many sessions a node moves at a time. Others stay until they have been used as often again.
const LEAVING_MAX: usize = 16;

/// How often the release of a session is tried that cannot leave because answers may still be asked for again. After
/// a moment they mostly are not.
const TRIES_MAX: u32 = 5;

/// The pause before each attempt, also before the first: the request that decided on the move is still being
/// answered.
const TRY_PAUSE: Duration = Duration::from_millis(200);

/// From which regions the sessions of one shard are used.
#[derive(Default)]
pub(crate) struct UseCounts {
    known: Mutex<BTreeMap<Key, Uses>>,
}

impl UseCounts {
    /// Counts a use of a session from region `from`. If the session should move, returns the region to move it to,
    /// and forgets its count.
    fn note(&self, key: &Key, from: RegionId, home: RegionId, now: Stamp) -> Option<RegionId> {
        let policy = TravelPolicy::default();
        let mut known = self.known.lock();
        // A session that is used only at home needs no count.
        if from == home && !known.contains_key(key) {
            return None;
        }
        if known.len() >= COUNTED_MAX && !known.contains_key(key) {
            known.clear();
        }
        let uses = known.entry(key.clone()).or_default();
        uses.note(from, home, now, &policy);
        let to = uses.should_move(&policy)?;
        known.remove(key);
        Some(to)
    }

    /// The other region that a session is used from most, as far as that was counted.
    pub(crate) fn mostly_from(&self, key: &Key) -> Option<RegionId> {
        self.known.lock().get(key)?.mostly_from()
    }
}

/// Permits for sessions that are being moved.
pub(crate) struct Departures(Arc<Semaphore>);

impl Default for Departures {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(LEAVING_MAX)))
    }
}

impl RegionNode {
    /// Counts writes that came from another region, for sessions of shards that this node leads.
    pub fn note_writes(&self, from: RegionId, commands: &[Command]) {
        commands.iter().filter(|command| is_use(&command.op)).for_each(|command| self.note_use(from, &command.key));
    }

    /// Counts a request for a session that came from another region, if this node leads the session's shard.
    pub fn note_use(&self, from: RegionId, key: &Key) {
        let Some(region) = self.inner.agreed() else { return };
        if let Some(held) = self.inner.shards.get(region.slots.shard(key.slot())).filter(|held| held.leads()) {
            self.inner.note_use(&held, from, key);
        }
    }
}

/// Whether an operation comes from a user, and not from a region that puts its sessions in order.
fn is_use(op: &Op) -> bool {
    !(op.is_of_shard() || matches!(op, Op::Release { .. } | Op::Settle { .. } | Op::Swept { .. }))
}

impl Inner {
    /// Counts a use of a session, if this is its home region and its namespace lets sessions follow their users.
    /// Moves the session if that is due.
    pub(crate) fn note_use(self: &Arc<Self>, held: &Arc<Shard>, from: RegionId, key: &Key) {
        let Some(router) = self.router.get() else { return };
        let region = self.region();
        let travels = region.namespaces.get(&key.namespace()).is_some_and(|namespace| namespace.policy.travel);
        if !travels {
            return;
        }
        let sessions = held.group.machine();
        // Sessions of another home region for which this one only acts stay here. They return when their home region
        // does.
        let Some(record) = sessions.record(key).filter(|record| record.home == self.options.region) else { return };
        let Some(to) = held.use_counts.note(key, from, record.home, self.now_ms()) else { return };
        if router.takes_in(to, key)
            && let Ok(room) = self.departures.0.clone().try_acquire_owned()
        {
            let (node, key) = (Arc::downgrade(self), key.clone());
            drop(spawn(async move {
                send_off(node, key, to).await;
                drop(room);
            }));
        }
    }
}

/// Releases a session to another region, if that succeeds within a few attempts.
async fn send_off(node: Weak<Inner>, key: Key, to: RegionId) {
    for _try in 0..TRIES_MAX {
        tokio::time::sleep(TRY_PAUSE).await;
        let Some(inner) = node.upgrade() else { return };
        match (RegionNode { inner }).release(ForwardScope::Region, &key, to).await {
            Ok(Outcome::Refused(Refusal::Busy)) | Err(_) => {}
            Ok(_done_or_elsewhere) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::NamespaceId;

    const NA: RegionId = RegionId(0);
    const EU: RegionId = RegionId(1);

    fn key(number: usize) -> Key {
        Key::new(NamespaceId(0), &number.to_be_bytes()).expect("a key")
    }

    #[test]
    fn a_session_is_sent_off_once_and_counted_anew() {
        let counts = UseCounts::default();
        let uses = |from, count: usize| (0..count).filter_map(|_| counts.note(&key(1), from, NA, 1)).count();
        assert_eq!(uses(NA, 100), 0);
        let needed = usize::from(TravelPolicy::default().uses_min);
        assert_eq!((uses(EU, needed - 1), uses(EU, 1)), (0, 1));
        assert_eq!(uses(EU, needed - 1), 0, "it was not let go, or came back");
    }

    #[test]
    fn what_is_counted_is_bounded() {
        let counts = UseCounts::default();
        for number in 0..=COUNTED_MAX {
            counts.note(&key(number), EU, NA, 1);
        }
        assert!(counts.known.lock().len() <= COUNTED_MAX);
    }
}
