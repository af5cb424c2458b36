//! Tells clients which node leads each shard, and where the other regions are.

use super::ShardRouter;
use crate::backend::{ShardPlace, Topology};
use sojourn_core::{NodeId, placement::GroupName};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// How long a [`Topology`] is used again: gateways ask for it with every request.
const TOPOLOGY_AGE_MAX: Duration = Duration::from_millis(10);

impl ShardRouter {
    pub fn topology(&self) -> Arc<Topology> {
        let region = self.host.region();
        let now = self.host.env.clock.boot();
        let mut last = self.topology.lock();
        if let Some((at, topology)) = &*last
            && now.saturating_sub(*at) <= TOPOLOGY_AGE_MAX
            && Arc::ptr_eq(&topology.region, &region)
        {
            return topology.clone();
        }
        let place = |(group, voters): (&GroupName, &BTreeSet<NodeId>)| {
            let GroupName::Shard(shard) = *group else { return None };
            let leader = self.leader(shard);
            let place = match self.host.shards.get(shard) {
                Some(held) => {
                    let figures = held.group.figures();
                    ShardPlace {
                        leader,
                        term: figures.term,
                        voters: figures.voters.into_iter().collect(),
                        learners: figures.learners.into_iter().collect(),
                        applied: figures.applied.max(held.group.machine().applied()),
                    }
                }
                None => ShardPlace { leader, voters: voters.iter().copied().collect(), ..ShardPlace::default() },
            };
            Some((shard, place))
        };
        let shards = region.placement.iter().filter_map(place).collect();
        let elsewhere = self.client_addresses_elsewhere();
        let (this_node, coordinator) = (self.host.options.node, self.host.system.leader());
        let topology = Arc::new(Topology { region, this_node, coordinator, shards, elsewhere });
        *last = Some((now, topology.clone()));
        topology
    }

    pub fn forget_topology(&self) {
        *self.topology.lock() = None;
    }

    /// Where clients reach the other regions, as far as these have told the world.
    fn client_addresses_elsewhere(&self) -> BTreeMap<String, BTreeSet<String>> {
        let world = self.host.world();
        let others = world.iter().flat_map(|world| world.regions.values());
        let told = others.filter(|region| region.id != self.host.options.region && !region.clients.is_empty());
        told.map(|region| (region.name.clone(), region.clients.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        backend::Backend,
        tests::{World, key, set},
    };

    #[tokio::test(start_paused = true)]
    async fn positions_include_every_change_from_before_a_subscription() {
        let world = World::founded(79, 1).await;
        let store = &world.node(1).store;
        let applied = || store.topology().shards[&store.topology().shard_of(&key(7))].applied;
        for value in 0..3 {
            let before = applied();
            store.write_one(set(7, value)).await.expect("written");
            let _notices = store.subscribe();
            assert!(applied() > before);
        }
    }
}
