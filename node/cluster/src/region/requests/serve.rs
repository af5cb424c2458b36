//! Answers what gateways ask of this node, by way of the leaders of the region's shards.

use super::{forward::scatter, slot_redirect::slot_of, turns::Turn};
use crate::region::{
    admin::bulk::{BulkOperation, BulkOutcome, revocation_of, shard_keys},
    asking,
    backend::{Backend, Read, SPREAD_MS_MAX, ShardPlace, Topology, Unavailable, holding},
    node::{Inner, RegionNode},
    remote::ForwardScope,
    rpc_messages,
    subscribers::Subscribers,
};
use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use sojourn_consensus::{peers::Lane, shard::Notice};
use sojourn_core::{
    Answer, Command, Key, NamespaceId, NodeId, Op, Outcome, Refusal, RegionId, ShardId, Slot, Stamp,
    control::ControlState,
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
            let mut written = scatter(items, |shard, commands| inner.write_shard(shard, scope, commands).boxed()).await;
            for outcome in &mut written {
                *outcome = match outcome {
                    Ok(Outcome::Refused(Refusal::Abroad { region })) => Err(inner.refused_abroad(*region)),
                    Ok(Outcome::Refused(Refusal::InUse { region })) if scope == ForwardScope::World => {
                        Err(Unavailable::in_use(*region, inner.world().as_deref()))
                    }
                    _other => continue,
                };
            }
            written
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
            let mut read = scatter(items.collect(), |shard, queries| inner.read_served(shard, queries).boxed()).await;
            for answer in &mut read {
                if let Ok(Answer::Withheld(region)) = answer {
                    *answer = Err(inner.refused_abroad(*region));
                }
            }
            read
        })
    }

    /// Runs the operation on every shard of this region, and repeats it until there is nothing left to end.
    ///
    /// # Errors
    /// A shard does not answer; some sessions may have been ended.
    pub async fn run_bulk(&self, operation: BulkOperation) -> Result<BulkOutcome, Unavailable> {
        let BulkOperation { namespace, op, .. } = &operation;
        if let Op::Revoke { user, epoch, .. } = op {
            let everywhere = holding(&self.region().slots).into_iter().map(|shard| (shard, user.clone())).collect();
            let highest = asking::epochs(self, *namespace, everywhere).await?.into_iter().max().unwrap_or(0);
            // An equal epoch was drawn by another revocation, or by an earlier attempt at this one whose answer was
            // lost.
            if highest >= *epoch {
                return Ok(BulkOutcome::EpochTooLow { highest });
            }
        }
        if let Op::LearnRevocations { known, .. } = op {
            for news in known {
                let here = revocation_of(self, news.namespace, &news.user).await?;
                if here.epoch() >= news.revocation.epoch() && !here.includes(&news.revocation) {
                    return Ok(BulkOutcome::EpochTooLow { highest: here.epoch() });
                }
            }
        }
        self.write_to_all_shards(&operation).await.map(BulkOutcome::Ended)
    }

    /// Has every shard log an operation for the sessions whose writes this region orders. Returns how many it ended.
    ///
    /// # Errors
    /// A shard does not answer or refuses; the others may have logged it.
    pub(crate) async fn write_to_all_shards(&self, operation: &BulkOperation) -> Result<u64, Unavailable> {
        let write = |commands| self.write_within(ForwardScope::Region, commands);
        operation.write_by(self, write).await
    }

    /// One key in each shard, for commands that concern the shard itself.
    pub fn shard_keys(&self, namespace: NamespaceId) -> BTreeMap<ShardId, Key> {
        shard_keys(&self.region().slots, namespace)
    }
}

impl Backend for RegionNode {
    fn write(&self, commands: Vec<Command>) -> BoxFuture<'static, Vec<Result<Outcome, Unavailable>>> {
        self.write_wherever(ForwardScope::World, commands)
    }

    fn read(&self, reads: Vec<Read>) -> BoxFuture<'static, Vec<Result<Answer, Unavailable>>> {
        self.read_wherever(reads)
    }

    fn turn(&self, slot: Slot, is_contended: bool) -> BoxFuture<'static, Option<Turn>> {
        let inner = self.inner.clone();
        Box::pin(async move {
            let leader = inner.leader(inner.agreed()?.slots.shard(slot))?;
            if leader == inner.options.node {
                Some(inner.turns.take(slot).await)
            } else if is_contended {
                Turn::borrowed(&inner.rpc, leader, inner.env.random.next_u64(), slot).await
            } else {
                None
            }
        })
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
        if region == self.here() {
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

    fn world(&self) -> Option<Arc<ControlState>> {
        self.inner.world()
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

    fn is_memory_full(&self) -> bool {
        self.inner.memory_full.holds(|| self.inner.env.clock.boot())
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

    fn subscribers(&self) -> Arc<Subscribers> {
        self.inner.subscribers.clone()
    }

    fn count_subscribers(&self, namespace: NamespaceId, channels: Vec<Box<[u8]>>) -> BoxFuture<'static, Vec<u64>> {
        let inner = self.inner.clone();
        Box::pin(async move { inner.count_subscribers((namespace, channels)).await })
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
            let leader = self.leader(shard);
            let place = match self.shards.get(shard) {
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
