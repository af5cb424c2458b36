//! The route stage: takes requests to the leader of their shard, on this node or another one, and retries until one answers.
//! A write that is retried is applied once.
//!
//! A batch is divided into [parts](part), which run at the same time. Each goes round one loop, in `writes` or `reads`: plan, send,
//! classify, [retry]. Single requests first try to [share](sharing) an attempt with those of other connections.
//!
//! What few requests need is boxed. A future has room for all that it may wait for, and each request would allocate and copy that.

pub(crate) mod backpressure;
mod in_doubt;
pub(crate) mod leader_cache;
mod leader_wait;
pub(crate) mod leaders;
mod outage_wait;
mod outages;
mod own_copy;
mod part;
mod reads;
pub(crate) mod request_ids;
mod retry;
mod shared_writes;
mod sharing;
mod topology;
mod waiting_room;
mod write_plan;
mod writes;

use super::{context::Context, encode::Codec, propose::ShardLeader};
use crate::{
    backend::{Results, Topology, Unavailable, region_name},
    host::Host,
    routing::{Deadline, ForwardScope, SessionRouter, ShardWriter},
};
use backpressure::Backpressure;
use futures::future::BoxFuture;
use leader_cache::LeaderCache;
use parking_lot::Mutex;
use request_ids::RequestIds;
use sojourn_core::{Answer, Bug, Command, Outcome, Query, RegionId, ShardId};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

/// How long one attempt may take at a leader that goes on answering other requests. Some request has to be the last
/// that it answers.
const TRY_TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// See [`Early`](crate::backend::Early).
pub(crate) type Report<'a, T> = Option<&'a (dyn Fn(usize, Result<T, Unavailable>) + Sync)>;

/// The state of the route stage.
pub(crate) struct ShardRouter {
    host: Arc<Host>,
    propose: Arc<ShardLeader>,
    /// A rename between shards enters the pipeline again, as several requests.
    pub codec: Weak<Codec>,
    pub request_ids: Arc<RequestIds>,
    /// Limits the requests that this node has in flight in each shard.
    pub backpressure: Backpressure,
    shared_reads: sharing::Lanes<ShardId, Query, Answer>,
    /// By shard, and by whether the writes may be mere touches. Those would be logged in a batch with others.
    shared_writes: sharing::Lanes<(ShardId, bool), Command, Outcome>,
    waiting: waiting_room::WaitingRoom,
    /// The shards' leaders, as other nodes reported them.
    pub leaders: LeaderCache,
    /// The last [`Topology`] that was handed out, and when it was made, on the boot clock.
    topology: Mutex<Option<(Duration, Arc<Topology>)>>,
}

impl ShardRouter {
    pub fn new(
        host: Arc<Host>,
        propose: Arc<ShardLeader>,
        request_ids: Arc<RequestIds>,
        codec: Weak<Codec>,
    ) -> Arc<Self> {
        Arc::new(Self {
            host,
            propose,
            codec,
            request_ids,
            backpressure: Backpressure::default(),
            shared_reads: sharing::Lanes::default(),
            shared_writes: sharing::Lanes::default(),
            waiting: waiting_room::WaitingRoom::default(),
            leaders: LeaderCache::default(),
            topology: Mutex::default(),
        })
    }

    /// That of a request of this node's own, or of a step of one with this `deadline`.
    pub fn context(&self, deadline: Option<Deadline>) -> Context {
        Context::new(&self.host, ForwardScope::World, deadline)
    }

    /// Whether the requests in a batch of this size may depend on different regions.
    fn splits(&self, requests: usize) -> bool {
        requests > 1 && self.host.router.get().is_some() && !self.host.env.planted_bugs.has(Bug::BatchesFailTogether)
    }

    /// Tells a client where to ask for a session of another area.
    fn refused_abroad(&self, region: RegionId) -> Unavailable {
        let name = region_name(region, self.host.world().as_deref());
        Unavailable::Refused(format!(
            "the session is pinned to another area, and its namespace rejects out-of-area requests: send the request \
             to region {name}"
        ))
    }
}

impl ShardWriter for ShardRouter {
    fn write_within(
        self: Arc<Self>,
        scope: ForwardScope,
        commands: Vec<Command>,
        deadline: Option<Deadline>,
    ) -> BoxFuture<'static, Results<Outcome>> {
        Box::pin(async move { self.write(&Context::new(&self.host, scope, deadline), commands, None).await })
    }

    fn session_router(&self) -> Option<Arc<SessionRouter>> {
        self.host.router.get().cloned()
    }
}
