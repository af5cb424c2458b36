//! Answers what gateways ask of this node, by way of the leaders of the region's shards.

use super::{forward::scatter, slot_redirect::slot_of};
use crate::region::{
    admin::bulk::{BulkOperation, BulkOutcome},
    backend::{Backend, Read, SPREAD_MS_MAX, ShardPlace, Topology, Unavailable},
    node::{Inner, RegionNode},
    remote::ForwardScope,
    requests::turns::Turn,
    rpc_messages,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use sojourn_consensus::{peers::Lane, shard::Notice};
use sojourn_core::{
    Answer, Command, NamespaceId, NodeId, Outcome, RegionId, ShardId, Slot, Stamp,
    placement::GroupName,
    region::{RegionCommand, RegionOutcome, RegionState},
};
use sojourn_proto::wire::encode;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::sync::broadcast;

impl RegionNode {
    /// As [`Backend::write`]. Writes of sessions that another region orders are forwarded there only with
    /// [`ForwardScope::World`], and refused otherwise.
    pub fn write_within(
        &self,
        scope: ForwardScope,
        commands: Vec<Command>,
    ) -> BoxFuture<'static, Vec<Result<Outcome, Unavailable>>> {
        let inner = self.inner.clone();
        Box::pin(async move {
            let Some(region) = inner.agreed() else { return vec![Err(Unavailable::Loading); commands.len()] };
            let items = commands.into_iter().map(|command| (region.slots.shard(command.key.slot()), command)).collect();
            scatter(items, |shard, commands| {
                let inner = inner.clone();
                Box::pin(async move { inner.write_shard(shard, scope, commands).await })
            })
            .await
        })
    }

    /// As [`Backend::read`], whether another store has a say in the sessions or not.
    pub fn read_directly(&self, reads: Vec<Read>) -> BoxFuture<'static, Vec<Result<Answer, Unavailable>>> {
        let inner = self.inner.clone();
        Box::pin(async move {
            let Some(region) = inner.agreed() else { return vec![Err(Unavailable::Loading); reads.len()] };
            let items = reads.into_iter().map(|Read { shard, query }| {
                let shard = shard.or_else(|| slot_of(&query).map(|slot| region.slots.shard(slot)));
                (shard.unwrap_or(ShardId(0)), query)
            });
            scatter(items.collect(), |shard, queries| {
                let inner = inner.clone();
                Box::pin(async move { inner.read_served(shard, queries).await })
            })
            .await
        })
    }
}

impl Backend for RegionNode {
    fn write(&self, commands: Vec<Command>) -> BoxFuture<'static, Vec<Result<Outcome, Unavailable>>> {
        if self.is_any_write_moving(&commands) {
            return Box::pin(self.clone().write_moving(ForwardScope::World, commands));
        }
        self.write_within(ForwardScope::World, commands)
    }

    fn read(&self, reads: Vec<Read>) -> BoxFuture<'static, Vec<Result<Answer, Unavailable>>> {
        if self.is_any_read_moving(&reads) {
            Box::pin(self.clone().read_moving(reads))
        } else {
            self.read_directly(reads)
        }
    }

    fn turn(&self, slot: Slot, is_contended: bool) -> BoxFuture<'static, Option<Turn>> {
        Box::pin(self.inner.clone().turn(slot, is_contended))
    }

    fn written_format(&self) -> u8 {
        self.written().now()
    }

    fn other_regions(&self) -> Vec<RegionId> {
        self.inner.router.get().map(|router| router.regions.regions()).unwrap_or_default()
    }

    fn run_bulk_at(
        &self,
        region: RegionId,
        operation: BulkOperation,
    ) -> BoxFuture<'static, Result<BulkOutcome, Unavailable>> {
        if region == self.inner.options.region {
            let node = self.clone();
            return Box::pin(async move { node.run_bulk(operation).await });
        }
        match self.inner.router.get() {
            Some(router) => router.regions.run_bulk(region, operation),
            None => Box::pin(std::future::ready(Err(Unavailable::Loading))),
        }
    }

    fn log_out_elsewhere(&self, namespace: NamespaceId, user: &[u8]) -> BoxFuture<'static, Result<u64, Unavailable>> {
        Box::pin(self.clone().log_out_elsewhere(namespace, user.into()))
    }

    fn silent_within_ms(&self, regions: &[RegionId]) -> Option<u64> {
        let router = self.inner.router.get()?;
        let world = router.world.borrow();
        let world = world.as_ref()?;
        // Who was replaced under a lease has stopped, and learns of revocations before it gets another one.
        let has_stopped = |region: &RegionId| {
            let acts = world.regions.values().any(|home| home.holders().contains(region));
            let is_replaced = world.regions.get(region).is_some_and(|own| own.away && own.handover().is_none());
            world.is_leased(*region) && is_replaced && !acts
        };
        if regions.iter().all(has_stopped) {
            return Some(0);
        }
        // A region renews its lease only as long as it hears half of the others at least, and so one that knows.
        let is_known_to_most = 2 * regions.len() < world.regions.len();
        let is_bounded = is_known_to_most && regions.iter().all(|region| world.is_leased(*region));
        is_bounded.then(|| world.failover.lease_ms.saturating_add(SPREAD_MS_MAX))
    }

    fn expired_sessions(&self) -> u64 {
        let held = self.inner.shards.all().into_iter();
        held.map(|(_, shard)| shard.group.machine().turnover().expired).sum()
    }

    fn change_region(&self, command: RegionCommand) -> BoxFuture<'static, Result<RegionOutcome, Unavailable>> {
        let inner = self.inner.clone();
        Box::pin(async move { inner.change_for_operator(command).await })
    }

    fn region(&self) -> Arc<RegionState> {
        self.inner.region()
    }

    fn topology(&self) -> Arc<Topology> {
        self.inner.topology()
    }

    fn subscribe(&self) -> broadcast::Receiver<Arc<Notice>> {
        self.inner.notices.subscribe()
    }

    fn publish(&self, namespace: NamespaceId, channel: Bytes, message: Bytes) {
        let published = (namespace, (Box::from(&*channel), Box::from(&*message)));
        let bytes = encode(&published);
        for member in self.inner.region().members.keys() {
            if *member != self.inner.options.node {
                self.inner.rpc.notify(*member, Lane::Fast, rpc_messages::PUBLISH, &[&bytes]);
            }
        }
        self.inner.tell_published(published);
    }

    fn now_ms(&self) -> Stamp {
        self.inner.now_ms()
    }

    fn random_u64(&self) -> u64 {
        self.inner.env.random.next_u64()
    }
}

/// How long a [`Topology`] is used again: gateways ask for it with every request.
const TOPOLOGY_AGE_MAX: Duration = Duration::from_millis(10);

impl Inner {
    fn topology(&self) -> Arc<Topology> {
        let region = self.region();
        let now = self.env.clock.boot();
        let mut last = self.topology.lock();
        if let Some((at, topology)) = &*last
            && now.saturating_sub(*at) <= TOPOLOGY_AGE_MAX
            && Arc::ptr_eq(&topology.region, &region)
        {
            return topology.clone();
        }
        let place = |(group, voters): (&GroupName, &BTreeSet<NodeId>)| {
            let GroupName::Shard(shard) = *group else { return None };
            let place = match self.shards.get(shard) {
                Some(held) => {
                    let figures = held.group.figures();
                    ShardPlace {
                        leader: self.leader(shard),
                        term: figures.term,
                        voters: figures.voters.into_iter().collect(),
                        learners: figures.learners.into_iter().collect(),
                        applied: figures.applied.max(held.group.machine().applied()),
                    }
                }
                None => ShardPlace {
                    leader: self.leader(shard),
                    voters: voters.iter().copied().collect(),
                    ..ShardPlace::default()
                },
            };
            Some((shard, place))
        };
        let shards = region.placement.iter().filter_map(place).collect();
        let elsewhere = self.client_addresses_elsewhere();
        let (this_node, coordinator) = (self.options.node, self.system.leader());
        let topology = Arc::new(Topology { region, this_node, coordinator, shards, elsewhere });
        *last = Some((now, topology.clone()));
        topology
    }

    /// Where clients reach the other regions, as far as these have told the world.
    fn client_addresses_elsewhere(&self) -> BTreeMap<String, BTreeSet<String>> {
        let world = self.world();
        let others = world.iter().flat_map(|world| world.regions.values());
        let told = others.filter(|region| region.id != self.options.region && !region.clients.is_empty());
        told.map(|region| (region.name.clone(), region.clients.clone())).collect()
    }

    /// Gives a message to this node's subscribers.
    pub fn tell_published(&self, (namespace, (channel, message)): rpc_messages::Published) {
        let notice =
            Notice::Published { namespace, channel: channel.into_vec().into(), message: message.into_vec().into() };
        // Nobody may be listening.
        let _listeners = self.notices.send(Arc::new(notice));
    }
}
