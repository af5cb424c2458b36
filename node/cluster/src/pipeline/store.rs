//! The pipeline after the encode stage, as the [`Backend`] of a node's own components.

use super::{
    encode::Codec,
    migration::MigrationRouter,
    propose::{ShardLeader, turns::borrow_turn},
    pubsub::PubSub,
    route::{ShardRouter, request_ids::RequestIds},
};
use crate::{
    backend::{
        Backend, Read, Results, SPREAD_MS_MAX, Topology, Unavailable,
        admit::{Admission, memory_full::MemoryPressure},
        asking,
        bulk::{BulkOperation, BulkOutcome, revocation_of, shard_keys},
        holding,
        subscribers::Subscribers,
        turn::Turn,
    },
    host::Host,
    metadata::Metadata,
    routing::{Deadline, ForwardScope, ShardWriter},
    rpc::{Handlers, local},
};
use bytes::Bytes;
use futures::future::BoxFuture;
use sojourn_consensus::shard::Notice;
use sojourn_core::{
    Answer, Command, Key, NamespaceId, Op, Outcome, RegionId, ShardId, Slot, Stamp,
    control::ControlState,
    lease::Connectivity,
    query::Line,
    region::{RegionCommand, RegionOutcome, RegionState},
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};
use tokio::sync::broadcast;

/// The region's sessions, with their values as they are stored.
#[derive(Clone)]
pub struct Store {
    pub(crate) host: Arc<Host>,
    pub(crate) admit: Arc<Admission>,
    pub(crate) migration: Arc<MigrationRouter>,
    pub(crate) route: Arc<ShardRouter>,
    pub(crate) propose: Arc<ShardLeader>,
    pub(crate) pubsub: Arc<PubSub>,
    pub(super) programs: Arc<super::programs::Programs>,
    metadata: Arc<Metadata>,
}

impl Store {
    pub(crate) fn new(host: Arc<Host>, metadata: Arc<Metadata>, codec: Weak<Codec>) -> Self {
        let request_ids = Arc::new(RequestIds::new(host.env.random.next_u64()));
        let propose = Arc::new(ShardLeader::new(host.clone(), request_ids.clone()));
        let route = ShardRouter::new(host.clone(), propose.clone(), request_ids, codec);
        let migration = Arc::new(MigrationRouter::new(host.clone(), route.clone()));
        let pubsub = Arc::new(PubSub::new(host.clone()));
        let admit = Arc::new(Admission::new(route.backpressure.scheduler.clone()));
        Self { host, admit, migration, route, propose, pubsub, programs: Arc::default(), metadata }
    }

    pub(crate) fn serve(&self, handlers: &mut Handlers) {
        self.propose.serve(handlers);
        self.migration.serve(handlers);
        self.pubsub.serve(handlers);
        handlers.on(local::LEADER, &self.route, |route, shard, reply| {
            reply.send(&route.own_lead(shard).map(|lead| (lead.term, lead.node)))
        });
        handlers.on(local::MEMORY_FULL, self, |store, (), _| store.host.report_memory_pressure(MemoryPressure::Full));
        handlers.on(local::MEMORY_PRESSURE, self, |store, level, _| store.host.report_memory_pressure(level));
        handlers.spawn(local::SHARD_REPORT, self, |store, shard| async move { Ok(store.report_here(shard).await) });
    }

    /// Enters the pipeline at the route stage, so a migration's old store has no say. See [`ForwardScope`].
    pub fn write_within(&self, scope: ForwardScope, commands: Vec<Command>) -> BoxFuture<'static, Results<Outcome>> {
        self.route.clone().write_within(scope, commands, None)
    }

    /// The same for reads.
    pub fn read_directly(&self, reads: Vec<Read>) -> BoxFuture<'static, Results<Answer>> {
        self.read_by(None, reads)
    }

    /// The same, as steps of a request with this `deadline`.
    pub(super) fn read_by(&self, deadline: Option<Deadline>, reads: Vec<Read>) -> BoxFuture<'static, Results<Answer>> {
        let route = self.route.clone();
        Box::pin(async move { route.read(&route.context(deadline), reads.into(), false, None).await.into_vec() })
    }

    /// As [`Backend::read`], likewise.
    pub(super) fn read_anywhere_by(
        &self,
        deadline: Option<Deadline>,
        reads: Vec<Read>,
    ) -> BoxFuture<'static, Results<Answer>> {
        let (migration, route) = (self.migration.clone(), self.route.clone());
        Box::pin(async move { migration.route_reads(&route.context(deadline), reads).await })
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

impl Backend for Store {
    fn write(&self, commands: Vec<Command>) -> BoxFuture<'static, Vec<Result<Outcome, Unavailable>>> {
        let (migration, route) = (self.migration.clone(), self.route.clone());
        Box::pin(async move { migration.route_writes(&route.context(None), commands).await })
    }

    fn read(&self, reads: Vec<Read>) -> BoxFuture<'static, Vec<Result<Answer, Unavailable>>> {
        self.read_anywhere_by(None, reads)
    }

    fn turn(&self, slot: Slot, is_contended: bool) -> BoxFuture<'static, Option<Turn>> {
        let store = self.clone();
        Box::pin(async move {
            let shard = store.host.agreed()?.slots.shard(slot);
            let leader = store.route.leader(shard)?;
            if leader == store.host.options.node {
                Some(store.propose.turns.take(slot).await)
            } else if is_contended {
                tokio::select! {
                    biased;
                    turn = borrow_turn(&store.host.peers, leader, store.host.env.random.next_u64(), slot) => turn,
                    () = store.route.until_replaced(shard, leader) => None,
                }
            } else {
                None
            }
        })
    }

    fn written_format(&self) -> u8 {
        self.host.written().now()
    }

    fn other_regions(&self) -> Vec<RegionId> {
        self.host.other_regions()
    }

    fn run_bulk_at(
        &self,
        region: RegionId,
        operation: BulkOperation,
    ) -> BoxFuture<'static, Result<BulkOutcome, Unavailable>> {
        if region == self.host.here() {
            let store = self.clone();
            return Box::pin(async move { store.run_bulk(operation).await });
        }
        match self.host.router.get() {
            Some(router) => router.regions.run_bulk(region, operation),
            None => Box::pin(std::future::ready(Err(Unavailable::Loading))),
        }
    }

    fn user_sessions_at(
        &self,
        region: RegionId,
        namespace: NamespaceId,
        user: &[u8],
    ) -> BoxFuture<'static, Result<Vec<Line>, Unavailable>> {
        Box::pin(super::user_sessions::ask(self.host.clone(), region, (namespace, user.into())))
    }

    fn log_out_elsewhere(&self, namespace: NamespaceId, user: &[u8]) -> BoxFuture<'static, Result<u64, Unavailable>> {
        let (migration, user) = (self.migration.clone(), user.into());
        Box::pin(async move { migration.log_out_elsewhere(namespace, user).await })
    }

    fn world(&self) -> Option<Arc<ControlState>> {
        self.host.world()
    }

    fn connectivity(&self) -> Connectivity {
        self.host.connectivity()
    }

    fn is_isolated(&self, shard: ShardId) -> BoxFuture<'static, bool> {
        Box::pin(self.clone().check_isolation(shard))
    }

    fn silent_within_ms(&self, regions: &[RegionId]) -> Option<u64> {
        let router = self.host.router.get()?;
        let world = router.world.borrow();
        let world = world.as_ref().filter(|world| !world.failover.serves_in_isolation)?;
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
        self.host.has_memory_pressure(MemoryPressure::Full)
    }

    fn is_memory_exhausted(&self) -> bool {
        self.host.has_memory_pressure(MemoryPressure::Exhausted)
    }

    fn expired_sessions(&self) -> u64 {
        let held = self.host.shards.all().into_iter();
        held.map(|(_, shard)| shard.group.machine().turnover().expired).sum()
    }

    fn change_region(&self, command: RegionCommand) -> BoxFuture<'static, Result<RegionOutcome, Unavailable>> {
        let metadata = self.metadata.clone();
        Box::pin(async move { metadata.change_for_operator(command).await })
    }

    fn region(&self) -> Arc<RegionState> {
        self.host.region()
    }

    fn topology(&self) -> Arc<Topology> {
        self.route.topology()
    }

    fn subscribe(&self) -> broadcast::Receiver<Arc<Notice>> {
        let notices = self.pubsub.notices.subscribe();
        // The subscriber takes the topology's positions for the last changes that it has missed.
        self.route.forget_topology();
        notices
    }

    fn publish(&self, namespace: NamespaceId, channel: Bytes, message: Bytes) {
        self.pubsub.publish((namespace, (Box::from(&*channel), Box::from(&*message))));
    }

    fn subscribers(&self) -> Arc<Subscribers> {
        self.pubsub.subscribers.clone()
    }

    fn count_subscribers(&self, namespace: NamespaceId, channels: Vec<Box<[u8]>>) -> BoxFuture<'static, Vec<u64>> {
        let pubsub = self.pubsub.clone();
        Box::pin(async move { pubsub.count_in_region((namespace, channels)).await })
    }

    fn now_ms(&self) -> Stamp {
        self.host.now_ms()
    }

    fn random_u64(&self) -> u64 {
        self.host.env.random.next_u64()
    }
}
