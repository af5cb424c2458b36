//! Why a session has ended, as far as one of this region's replicas knows.

use crate::{host::Host, rpc::local};
use sojourn_consensus::shard::{End, Ending};
use sojourn_core::{Key, Life, Stamp, placement::GroupName};
use std::time::Duration;

/// How long another node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The idle deadline of the tombstone that a rename leaves.
const RENAMED: Stamp = 0;

/// The causes that can be told apart for certain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndCause {
    /// Its idle or its absolute deadline has passed.
    Expired,
    /// It got another id.
    Renamed,
    /// Its user was revoked. Only the nodes that applied the revocation to it remember that.
    Revoked,
    /// Any other deletion, such as a logout or the session limit.
    Deleted,
}

impl EndCause {
    /// Its name in replies.
    pub fn name(self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::Renamed => "renamed",
            Self::Revoked => "revoked",
            Self::Deleted => "deleted",
        }
    }

    fn of(life: Life, idle_deadline: Stamp, ending: Option<Ending>) -> Option<Self> {
        let Life::Dead { at, expired, .. } = life else { return None };
        // An earlier session may have had the same id.
        let is_revoked = ending.is_some_and(|ending| ending.how == End::Revoked && ending.at >= at);
        Some(match (expired, idle_deadline, is_revoked) {
            (true, ..) => Self::Expired,
            (false, RENAMED, _) => Self::Renamed,
            (false, _, true) => Self::Revoked,
            (false, _, false) => Self::Deleted,
        })
    }
}

/// Asks this node's replica, or else the first other one that answers. `None` if that has no tombstone under `key`.
pub(super) async fn find(host: &Host, key: &Key) -> Option<EndCause> {
    let region = host.agreed()?;
    let shard = region.slots.shard(key.slot());
    if let Some(held) = host.shards.get(shard) {
        let sessions = held.group.machine();
        let record = sessions.record(key).filter(|record| record.life != Life::Live)?;
        return EndCause::of(record.life.get(), record.idle_deadline, sessions.ending(key));
    }
    for node in region.placement.get(&GroupName::Shard(shard))?.clone() {
        let answer = host.peers.call(local::SESSION_TRACE, node, &(shard, key.clone()), ANSWER_TIMEOUT).await;
        if let Ok(Some(replica)) = answer {
            let known = replica.known?;
            return EndCause::of(known.life, known.view.idle_deadline, replica.ending);
        }
    }
    None
}
