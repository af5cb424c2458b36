//! A node as the [`Backend`] of its own components. They see values as they are stored, and so bypass the encode stage.

use super::{
    RegionNode,
    admin::bulk::{BulkOperation, BulkOutcome, revocation_of, shard_keys},
    asking,
    backend::{Backend, Read, SPREAD_MS_MAX, Topology, Unavailable, holding},
    remote::ForwardScope,
    rpc_messages,
    subscribers::Subscribers,
};
use crate::pipeline::{Results, admit::Admission, propose::turns::Turn};
use bytes::Bytes;
use futures::future::BoxFuture;
use sojourn_consensus::{peers::Lane, shard::Notice};
use sojourn_core::{
    Answer, Command, Key, NamespaceId, Op, Outcome, RegionId, ShardId, Slot, Stamp,
    control::ControlState,
    region::{RegionCommand, RegionOutcome, RegionState},
};
use sojourn_proto::wire::encode;
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::broadcast;

impl RegionNode {
    /// Enters the pipeline at the route stage, so a migration's old store has no say. See [`ForwardScope`].
    pub fn write_within(&self, scope: ForwardScope, commands: Vec<Command>) -> BoxFuture<'static, Results<Outcome>> {
        let route = self.route.clone();
        Box::pin(async move { route.write(scope, commands).await })
    }

    /// The same for reads.
    pub fn read_directly(&self, reads: Vec<Read>) -> BoxFuture<'static, Results<Answer>> {
        let route = self.route.clone();
        Box::pin(async move { route.read(reads).await })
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
        let node = self.clone();
        Box::pin(async move { node.route_writes(ForwardScope::World, commands).await })
    }

    fn read(&self, reads: Vec<Read>) -> BoxFuture<'static, Vec<Result<Answer, Unavailable>>> {
        let node = self.clone();
        Box::pin(async move { node.route_reads(reads).await })
    }

    fn turn(&self, slot: Slot, is_contended: bool) -> BoxFuture<'static, Option<Turn>> {
        let node = self.clone();
        Box::pin(async move {
            let leader = node.route.leader(node.host.agreed()?.slots.shard(slot))?;
            if leader == node.host.options.node {
                Some(node.propose.turns.take(slot).await)
            } else if is_contended {
                Turn::borrowed(&node.host.rpc, leader, node.host.env.random.next_u64(), slot).await
            } else {
                None
            }
        })
    }

    fn written_format(&self) -> u8 {
        self.written().now()
    }

    fn other_regions(&self) -> Vec<RegionId> {
        self.host.router.get().map(|router| router.regions.regions()).unwrap_or_default()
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
        match self.host.router.get() {
            Some(router) => router.regions.run_bulk(region, operation),
            None => Box::pin(std::future::ready(Err(Unavailable::Loading))),
        }
    }

    fn log_out_elsewhere(&self, namespace: NamespaceId, user: &[u8]) -> BoxFuture<'static, Result<u64, Unavailable>> {
        let (migration, user) = (self.migration.clone(), user.into());
        Box::pin(async move { migration.log_out_elsewhere(namespace, user).await })
    }

    fn world(&self) -> Option<Arc<ControlState>> {
        self.host.world()
    }

    fn silent_within_ms(&self, regions: &[RegionId]) -> Option<u64> {
        let router = self.host.router.get()?;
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

    fn admission(&self) -> &Admission {
        &self.admit
    }

    fn is_memory_full(&self) -> bool {
        self.admit.memory_full.holds(|| self.host.env.clock.boot())
    }

    fn expired_sessions(&self) -> u64 {
        let held = self.host.shards.all().into_iter();
        held.map(|(_, shard)| shard.group.machine().turnover().expired).sum()
    }

    fn change_region(&self, command: RegionCommand) -> BoxFuture<'static, Result<RegionOutcome, Unavailable>> {
        let node = self.clone();
        Box::pin(async move { node.change_for_operator(command).await })
    }

    fn region(&self) -> Arc<RegionState> {
        self.host.region()
    }

    fn topology(&self) -> Arc<Topology> {
        self.route.topology()
    }

    fn subscribe(&self) -> broadcast::Receiver<Arc<Notice>> {
        self.notices.subscribe()
    }

    fn publish(&self, namespace: NamespaceId, channel: Bytes, message: Bytes) {
        let published = (namespace, (Box::from(&*channel), Box::from(&*message)));
        let bytes = encode(&published);
        for member in self.host.region().members.keys() {
            if *member != self.host.options.node {
                self.host.rpc.notify(*member, Lane::Fast, rpc_messages::PUBLISH, &[&bytes]);
            }
        }
        self.tell_published(published);
    }

    fn subscribers(&self) -> Arc<Subscribers> {
        self.subscribers.clone()
    }

    fn count_subscribers(&self, namespace: NamespaceId, channels: Vec<Box<[u8]>>) -> BoxFuture<'static, Vec<u64>> {
        let node = self.clone();
        Box::pin(async move { node.count_in_region((namespace, channels)).await })
    }

    fn now_ms(&self) -> Stamp {
        self.host.now_ms()
    }

    fn random_u64(&self) -> u64 {
        self.host.env.random.next_u64()
    }
}
