//! The batches of one connection that are in flight at the same time.
//!
//! An application's requests often share a connection. If one of them waits for another region, those that arrive meanwhile are
//! started too, unless they use one of its keys. So they wait for their round trips side by side. Replies keep their order.

use super::{
    args::Args,
    batch::{Batch, Results},
    call,
    command_table::flag,
    reply::Reply,
    server::Server,
};
use futures::future::BoxFuture;
use sojourn_core::Key;
use sojourn_storage::env::spawn;
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};
use tokio::{task::JoinHandle, time::Instant};

/// The most batches in flight.
const BATCHES_MAX: usize = 256;

/// No batch is started while replies of this size wait for their turn.
const READY_BYTES_MAX: usize = 64 << 10;

/// A batch that has been taken from its connection.
pub struct Sent {
    /// Completes with the batch and its results.
    pub running: BoxFuture<'static, (Batch, Results)>,
    keys: Option<Vec<Key>>,
    load: f64,
}

impl Sent {
    /// Takes the commands out of `batch`. They are sent when the future is polled.
    pub fn take(batch: &mut Batch, server: &Arc<Server>) -> Self {
        let (mut batch, server) = (batch.take(), Arc::clone(server));
        let (keys, load) = (batch.keys(), batch.load());
        let running = Box::pin(async move {
            let results = batch.execute(&server).await;
            (batch, results)
        });
        Self { running, keys, load }
    }
}

/// See the module's documentation. Dropping it cancels the batches.
#[derive(Default)]
pub struct Pipeline(VecDeque<InFlight>);

struct InFlight {
    /// Replies that come before those of the batch.
    ready: Reply,
    /// A task of its own, so that it goes on while a slow client keeps the connection from writing.
    task: JoinHandle<(Batch, Results)>,
    /// The ids that it uses, in whichever namespace; `None` if it may use any.
    ids: Option<BTreeSet<Box<[u8]>>>,
    load: f64,
    since: Instant,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Pipeline {
    /// Adds a batch, after the replies that are `ready`.
    pub fn push(&mut self, ready: Reply, Sent { running, keys, load }: Sent) {
        let ids = keys.map(|keys| keys.iter().map(|key| key.id().into()).collect());
        let task = spawn(sojourn_gateway::client_tasks::future(running));
        self.0.push_back(InFlight { ready, task, ids, load, since: Instant::now() });
    }

    /// When the oldest batch was added, if there is one.
    pub fn since(&self) -> Option<Instant> {
        self.0.front().map(|batch| batch.since)
    }

    /// Whether another batch may be started. Those in flight stay within the limits of one, so memory is bounded by two.
    pub fn has_room(&self) -> bool {
        let load: f64 = self.0.iter().map(|batch| batch.load).sum();
        let ready_bytes: usize = self.0.iter().map(|batch| batch.ready.len()).sum();
        self.0.len() < BATCHES_MAX && load < 1.0 && ready_bytes < READY_BYTES_MAX
    }

    /// Whether a request concerns only keys that it names, and no batch in flight uses them.
    pub fn is_independent(&self, args: Args<'_>) -> bool {
        let Ok(spec) = call::find(args) else { return false };
        let ids = spec.keys_of(args);
        let is_apart =
            |batch: &InFlight| batch.ids.as_ref().is_some_and(|used| !ids.iter().any(|id| used.contains(*id)));
        !ids.is_empty() && !spec.has(flag::BARRIER) && self.0.iter().all(is_apart)
    }

    /// Waits for the oldest batch, and returns it with the replies before it. `None` if there is none, or it has panicked.
    /// Cancelling this loses nothing.
    pub async fn next(&mut self) -> Option<(Reply, Batch, Results)> {
        let (batch, results) = (&mut self.0.front_mut()?.task).await.ok()?;
        let ready = std::mem::take(&mut self.0.pop_front()?.ready);
        Some((ready, batch, results))
    }
}
