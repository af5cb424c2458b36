//! Finds out why a session has ended, as far as one of this region's replicas knows.

use crate::{backend::end_cause::EndCause, host::Host, rpc::local};
use sojourn_consensus::shard::{End, Ending};
use sojourn_core::{Key, Life, Record, Stamp, placement::GroupName};
use std::time::Duration;

/// How long another node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks this node's replica, or else the first other one that answers. `None` if that has no tombstone under `key`.
pub(super) async fn find(host: &Host, key: &Key) -> Option<EndCause> {
    let region = host.agreed()?;
    let shard = region.slots.shard(key.slot());
    if let Some(held) = host.shards.get(shard) {
        let sessions = held.group.machine();
        let record = sessions.record(key).filter(|record| record.life != Life::Live)?;
        return cause_of(record.life.get(), record.idle_deadline, sessions.ending(key));
    }
    for node in region.placement.get(&GroupName::Shard(shard))?.clone() {
        let answer = host.peers.call(local::SESSION_TRACE, node, &(shard, key.clone()), ANSWER_TIMEOUT).await;
        if let Ok(Some(replica)) = answer {
            let known = replica.known?;
            return cause_of(known.life, known.view.idle_deadline, replica.ending);
        }
    }
    None
}

fn cause_of(life: Life, idle_deadline: Stamp, ending: Option<Ending>) -> Option<EndCause> {
    let Life::Dead { at, expired, .. } = life else { return None };
    // An earlier session may have had the same id.
    let is_revoked = ending.is_some_and(|ending| ending.how == End::Revoked && ending.at >= at);
    Some(match (expired, idle_deadline, is_revoked) {
        (true, ..) => EndCause::Expired,
        (false, Record::RENAMED, _) => EndCause::Renamed,
        (false, _, true) => EndCause::Revoked,
        (false, _, false) => EndCause::Deleted,
    })
}
