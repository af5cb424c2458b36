//! Finds out why a session has ended, as far as one of this region's replicas knows.

use crate::{host::Host, rpc::local};
use sojourn_core::{Key, logins::EndCause, placement::GroupName};
use std::time::Duration;

/// How long another node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks this node's replica, or else the first other one that answers. `None` if that has no tombstone under `key`.
pub(super) async fn find(host: &Host, key: &Key) -> Option<EndCause> {
    let region = host.agreed()?;
    let shard = region.slots.shard(key.slot());
    if let Some(held) = host.shards.get(shard) {
        let record = held.group.machine().record(key)?;
        return EndCause::of(record.life.get(), record.idle_deadline, record.owner.as_deref());
    }
    for node in region.placement.get(&GroupName::Shard(shard))?.clone() {
        let answer = host.peers.call(local::SESSION_TRACE, node, &(shard, key.clone()), ANSWER_TIMEOUT).await;
        if let Ok(Some(replica)) = answer {
            let known = replica.known?;
            return EndCause::of(known.life, known.view.idle_deadline, known.view.owner.as_deref());
        }
    }
    None
}
