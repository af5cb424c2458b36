//! Moves sessions to the region of their users. The leader of a shard counts from which regions the sessions that it
//! orders are used, and releases those that are used mostly from one other region.
//!
//! The counts are only in the leader's memory, so a new leader begins anew. If a session cannot be released, it
//! stays, and its count starts again.

use super::{ForwardScope, SessionRouter, ShardWriter};
use crate::{
    backend::{moving::pins_homes, only},
    shards::Shard,
};
use sojourn_core::{Command, Key, Life, Op, Outcome, Refusal, RegionId, Stamp};
use sojourn_storage::env::spawn;
use std::{sync::Weak, time::Duration};

/// How many sessions a node moves at a time. Others stay until they have been used as often again.
pub(crate) const LEAVING_MAX: usize = 16;

/// How often the release of a session is tried that cannot leave because answers may still be asked for again. After
/// a moment they mostly are not.
const TRIES_MAX: u32 = 5;

/// The pause before each attempt, also before the first: the request that decided on the move is still being
/// answered.
const TRY_PAUSE: Duration = Duration::from_millis(200);

impl SessionRouter {
    /// Counts a use of a session, if this is its home region and its namespace lets sessions follow their users.
    /// Moves the session if that is due.
    pub(crate) fn note_use(&self, now_ms: impl FnOnce() -> Stamp, held: &Shard, from: RegionId, key: &Key) {
        if from == self.here && !held.use_counts.is_counted(key) {
            return;
        }
        let region = self.agreed.machine().now();
        let travels = region.namespaces.get(&key.namespace()).is_some_and(|it| it.policy.travel && !pins_homes(it));
        if !travels {
            return;
        }
        let sessions = held.group.machine();
        // Sessions of another home region for which this one only acts stay here. They return when their home region
        // does.
        let Some(record) = sessions.record(key).filter(|record| record.home == self.here) else { return };
        // A lock or a short window's counter ends before its move has paid off.
        if record.life != Life::Live || record.is_brief() {
            return;
        }
        let Some(to) = held.use_counts.note(key, from, (record.home, record.version.home_epoch > 0), now_ms()) else {
            return;
        };
        // The session would be unavailable until its move had crossed the link.
        if !held.geo_acks.has_backlog()
            && self.takes_in(to, key)
            && let Ok(room) = self.departures.clone().try_acquire_owned()
        {
            let (writer, key) = (self.writer.clone(), key.clone());
            drop(spawn(async move {
                send_off(writer, key, to).await;
                drop(room);
            }));
        }
    }
}

/// Releases a session to another region, if that succeeds within a few attempts.
async fn send_off(writer: Weak<dyn ShardWriter>, key: Key, to: RegionId) {
    for _try in 0..TRIES_MAX {
        tokio::time::sleep(TRY_PAUSE).await;
        let Some(writer) = writer.upgrade() else { return };
        let release = Command::internal(key.clone(), Op::Release { to, leaves_area: false });
        match only(writer.write_within(ForwardScope::Region, vec![release], None).await) {
            Ok(Outcome::Refused(Refusal::Busy)) | Err(_) => {}
            Ok(_done_or_elsewhere) => return,
        }
    }
}
