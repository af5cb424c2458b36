//! A namespace that refuses ids whose sessions were destroyed.

use super::{Player, redis::Redis};
use crate::world::Running;
use sojourn_cluster::backend::Backend;
use sojourn_core::{
    NamespaceId,
    policy::{AfterDestroy, Policy},
    region::RegionCommand,
};

/// What it is called.
const NAME: &str = "once";

/// Creates the namespace, if it is not there, and waits until every node that runs knows it.
pub async fn found(player: &mut Player) -> Option<NamespaceId> {
    while player.pause(100).await {
        let running: Vec<Running> = player.world.all_running().collect();
        let known: Vec<Option<NamespaceId>> = running.iter().map(number_at).collect();
        match (known.first(), running.first()) {
            (Some(Some(number)), _) if known.iter().all(Option::is_some) => return Some(*number),
            (Some(None), Some(first)) if first.node.store.region().world != 0 => {
                let policy = Policy { after_destroy: AfterDestroy::Refuse, database: Some(1), ..Policy::default() };
                let change =
                    first.node.store.change_region(RegionCommand::CreateNamespace { name: NAME.to_owned(), policy });
                // Whether it was created shows in the next round.
                let _asked = first.life.spawn(change).await;
            }
            _ => {}
        }
    }
    None
}

fn number_at(running: &Running) -> Option<NamespaceId> {
    let region = running.node.store.region();
    region.namespaces.values().find(|namespace| namespace.name == NAME).map(|namespace| namespace.id)
}

/// A connection to some node, in this namespace.
pub async fn connect(player: &mut Player) -> Option<Redis> {
    let number = player.any();
    Redis::in_database(player.world.running(number)).await
}
