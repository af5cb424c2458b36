//! Observes changes of leaders and primaries, so that the contract excuses their cost only when they happen.

use super::{Run, scenario::Node};
use sojourn_cluster::backend::Backend;
use sojourn_core::{NodeId, ShardId};
use std::{collections::BTreeMap, time::Duration};

/// When each kind of change was last seen by any node.
#[derive(Clone, Copy, Debug, Default)]
pub struct LastChanges {
    pub leader: Option<Duration>,
    pub primary: Option<Duration>,
    /// When a flapping link was last cut.
    pub cut: Option<Duration>,
}

#[derive(Default)]
pub struct Changes {
    leaders: BTreeMap<(Node, ShardId), (u64, NodeId)>,
    primaries: BTreeMap<Node, u64>,
    last: LastChanges,
}

pub fn note_cut(run: &Run) {
    run.ledger.note(format_args!("CUT"));
    run.changes.lock().last.cut = Some(run.now());
}

pub async fn watch(run: &Run) {
    while run.pause(300..400).await {
        look(run);
    }
}

pub fn look(run: &Run) -> LastChanges {
    let (mut changes, now) = (run.changes.lock(), Some(run.now()));
    for (node, running) in Node::all().filter_map(|node| Some((node, run.cluster.running(node)?))) {
        for (shard, place) in &running.node.store.topology().shards {
            let Some(leader) = place.leader.map(|leader| (place.term, leader)) else { continue };
            if changes.leaders.insert((node, *shard), leader).is_some_and(|before| before != leader) {
                changes.last.leader = now;
            }
        }
        let Some(latest) = running.node.host.world().map(|world| world.last_change_of_hands) else { continue };
        if changes.primaries.insert(node, latest).is_some_and(|before| before != latest) {
            changes.last.primary = now;
        }
    }
    changes.last
}
