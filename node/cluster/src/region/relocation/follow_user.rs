//! Moves sessions to the region of their users. The leader of a shard counts from which regions the sessions that it
//! orders are used, and releases those that are used mostly from one other region.
//!
//! The counts are only in the leader's memory, so a new leader begins anew. If a session cannot be released, it
//! stays, and its count starts again.

use crate::{
    pipeline::migration::pins_homes,
    region::{
        RegionNode,
        host::Host,
        node::WeakNode,
        remote::{ForwardScope, SessionRouter},
        shards::Shard,
    },
};
use sojourn_core::{Command, Key, Op, Outcome, Refusal, RegionId};
use sojourn_storage::env::spawn;
use std::time::Duration;

/// How many sessions a node moves at a time. Others stay until they have been used as often again.
pub(crate) const LEAVING_MAX: usize = 16;

/// How often the release of a session is tried that cannot leave because answers may still be asked for again. After
/// a moment they mostly are not.
const TRIES_MAX: u32 = 5;

/// The pause before each attempt, also before the first: the request that decided on the move is still being
/// answered.
const TRY_PAUSE: Duration = Duration::from_millis(200);

impl RegionNode {
    /// Counts writes that came from another region, for sessions of shards that this node leads.
    pub fn note_writes(&self, from: RegionId, commands: &[Command]) {
        commands.iter().filter(|command| is_use(&command.op)).for_each(|command| self.note_use(from, &command.key));
    }

    /// Counts a request for a session that came from another region, if this node leads the session's shard.
    pub fn note_use(&self, from: RegionId, key: &Key) {
        let Some((region, router)) = self.host.agreed().zip(self.host.router.get()) else { return };
        if let Some(held) = self.host.shards.get(region.slots.shard(key.slot())).filter(|held| held.leads()) {
            router.note_use(&self.host, &held, from, key);
        }
    }
}

/// Whether an operation comes from a user, and not from a region that puts its sessions in order.
fn is_use(op: &Op) -> bool {
    !(op.is_of_shard()
        || op.destination().is_some()
        || matches!(op, Op::LogoutVersion | Op::Settle { .. } | Op::Swept { .. }))
}

impl SessionRouter {
    /// Counts a use of a session, if this is its home region and its namespace lets sessions follow their users.
    /// Moves the session if that is due.
    pub(crate) fn note_use(&self, host: &Host, held: &Shard, from: RegionId, key: &Key) {
        let region = host.region();
        let travels = region.namespaces.get(&key.namespace()).is_some_and(|it| it.policy.travel && !pins_homes(it));
        if !travels {
            return;
        }
        let sessions = held.group.machine();
        // Sessions of another home region for which this one only acts stay here. They return when their home region
        // does.
        let Some(record) = sessions.record(key).filter(|record| record.home == self.here) else { return };
        let Some(to) = held.use_counts.note(key, from, record.home, host.now_ms()) else { return };
        if self.takes_in(to, key)
            && let Ok(room) = self.departures.clone().try_acquire_owned()
        {
            let (node, key) = (self.node.clone(), key.clone());
            drop(spawn(async move {
                send_off(node, key, to).await;
                drop(room);
            }));
        }
    }
}

/// Releases a session to another region, if that succeeds within a few attempts.
async fn send_off(node: WeakNode, key: Key, to: RegionId) {
    for _try in 0..TRIES_MAX {
        tokio::time::sleep(TRY_PAUSE).await;
        let Some(node) = node.upgrade() else { return };
        match node.release(ForwardScope::Region, &key, to, false).await {
            Ok(Outcome::Refused(Refusal::Busy)) | Err(_) => {}
            Ok(_done_or_elsewhere) => return,
        }
    }
}
