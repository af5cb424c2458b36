//! Answers the requests for sessions that other regions forward to this one.

use super::{
    Pipeline, context::Context, migration::MigrationRouter, route::backpressure::COMMANDS_UNDER_WAY_MAX, store::Store,
};
use crate::{
    backend::{Backend, Read, Results, Unavailable, moving::migration_of, only},
    routing::{Deadline, ForwardScope},
    rpc::{
        Handlers, Responder,
        encoding::{Fallible, Versioned},
        forwarding::WireResult,
        remote,
    },
};
use futures::future::BoxFuture;
use sojourn_core::{
    Answer, Command, Key, Op, Outcome, Projection, Query, RegionId, key_leases::Intent, migration::Migration,
};
use sojourn_storage::env::spawn;
use std::sync::Arc;

/// The entry into the pipeline for other regions.
pub(crate) struct RemoteRequests {
    pub store: Store,
}

/// Why another region reads a session here.
#[derive(Clone, Copy)]
pub(crate) enum ReadPurpose {
    /// It takes this region for the session's primary.
    Record,
    /// The same, and it wants a lease.
    Lease(Intent),
    /// It takes this region for the primary of an old store. This region's own record is no answer to that: the caller may have
    /// taken over that store since it asked, or a region in a later phase may have the session.
    Migrating,
}

impl RemoteRequests {
    pub fn serve_remote(self: &Arc<Self>, handlers: &mut Handlers) {
        handlers.on(remote::WRITE, self, |this, commands, reply| this.write(commands, false, reply));
        handlers.on(remote::MIGRATING_WRITE, self, |this, commands, reply| this.write(commands, true, reply));
        handlers.on(remote::READ, self, |this, read, reply| this.read(read, ReadPurpose::Record, reply));
        handlers.on(remote::MIGRATING_READ, self, |this, read, reply| this.read(read, ReadPurpose::Migrating, reply));
        handlers
            .on(remote::LEASE, self, |this, (read, intent), reply| this.read(read, ReadPurpose::Lease(intent), reply));
        handlers.on(remote::RECALL, self, |this, key, reply| this.recall(key, reply));
        handlers.on(remote::MOVER, &self.store.migration, MigrationRouter::handle_mover);
        handlers.spawn(remote::BULK, &self.store, |store, operation| async move {
            Ok(WireResult(store.run_bulk(operation).await))
        });
        handlers.spawn(remote::SETTLED, &self.store.propose, |leader, origins| async move {
            Ok(leader.open_requests(&origins).await.iter().map(|open| open.settled()).collect())
        });
        handlers.spawn(remote::OPEN_REQUESTS, &self.store.propose, |leader, origins| async move {
            Ok(leader.open_requests(&origins).await)
        });
    }

    /// Reads a session for another region.
    pub(crate) fn read_for(
        &self,
        region: RegionId,
        (key, projection): (Key, Projection),
        purpose: ReadPurpose,
        deadline: Option<Deadline>,
    ) -> BoxFuture<'static, Results<Answer>> {
        self.note_use(region, &key);
        let read = |query| vec![Read { shard: None, query }];
        let may_be_anywhere =
            || !migration_of(&self.store.region(), &key).is_some_and(Migration::has_only_migrated_sessions);
        match purpose {
            ReadPurpose::Lease(intent) if self.store.host.router.get().is_some_and(|router| router.reserves(&key)) => {
                self.store.read_by(deadline, read(Query::GetLeased { key, projection, by: region, intent }))
            }
            ReadPurpose::Record | ReadPurpose::Lease(_) if self.store.migration.is_migrated_by(region, &key) => {
                self.store.read_by(deadline, read(Query::GetAtHome { key, projection }))
            }
            ReadPurpose::Migrating if may_be_anywhere() => {
                self.store.read_anywhere_by(deadline, read(Query::GetSince { key, projection, token: None }))
            }
            _for_a_client => self.store.read_anywhere_by(deadline, read(Query::GetAtHome { key, projection })),
        }
    }

    /// Counts writes that came from another region, for sessions of shards that this node leads.
    fn note_writes(&self, from: RegionId, commands: &[Command]) {
        commands.iter().filter(|command| is_use(&command.op)).for_each(|command| self.note_use(from, &command.key));
    }

    /// Counts a request for a session that came from another region, if this node leads the session's shard.
    fn note_use(&self, from: RegionId, key: &Key) {
        let Some((region, router)) = self.store.host.agreed().zip(self.store.host.router.get()) else { return };
        if let Some(held) = self.store.host.shards.get(region.slots.shard(key.slot())).filter(|held| held.leads()) {
            router.note_use(|| self.store.host.now_ms(), &held, from, key);
        }
    }

    /// An answer as region `to` may see it.
    fn shown_to(&self, to: RegionId, key: &Key, answer: Answer) -> Answer {
        let is_live = matches!(answer, Answer::Seen { view: Some(_), .. } | Answer::Leased { view: Some(_), .. });
        let is_withheld = is_live && self.store.host.router.get().is_some_and(|router| router.refuses(key, to));
        if is_withheld { Answer::Withheld(self.store.host.options.region) } else { answer }
    }

    fn write(
        self: &Arc<Self>,
        commands: Vec<Command>,
        is_migrating: bool,
        reply: Responder<Versioned<Vec<WireResult<Outcome>>>>,
    ) {
        if self.store.host.health.is_isolated() {
            return reply.refuse(ISOLATED);
        }
        let region = reply.region();
        if reply.raw.transit().is_late {
            // Nothing was written, and the sender tries again at once if the write is not too old for it.
            let refused = Unavailable::Overloaded { requests_max: COMMANDS_UNDER_WAY_MAX.into() };
            let told: Vec<_> = commands.iter().map(|_| WireResult::<Outcome>(Err(refused.clone()))).collect();
            return reply.send(&told);
        }
        self.note_writes(region, &commands);
        let migration = self.store.migration.clone();
        let is_program = matches!(commands.first(), Some(Command { op: Op::Run { .. }, .. }));
        let host = &self.store.host;
        let context = Context::new(host, ForwardScope::For(region), Some(reply.deadline(&host.env)));
        let codec = is_program.then(|| self.store.route.codec.upgrade()).flatten();
        let pipeline = codec.map(|codec| Pipeline::within(codec, &context));
        self.store.propose.forwarded.push(reply.raw.served("write").run(async move {
            let written = if let Some(pipeline) = pipeline {
                Box::pin(pipeline.run_programs(region, commands)).await
            } else if is_migrating {
                Box::pin(migration.write_for(&context, commands)).await
            } else {
                migration.route_writes(&context, commands).await
            };
            if !written.is_empty() && written.iter().all(is_for_another_node) {
                return reply.refuse(STARTS_OR_STOPS);
            }
            let told: Vec<_> = written.into_iter().map(WireResult).collect();
            reply.send(&told);
        }));
    }

    fn read(
        self: &Arc<Self>,
        (key, projection): (Key, Projection),
        purpose: ReadPurpose,
        reply: Responder<Fallible<Answer>>,
    ) {
        if self.store.host.health.is_isolated() {
            return reply.refuse(ISOLATED);
        }
        let region = reply.region();
        let read =
            self.read_for(region, (key.clone(), projection), purpose, Some(reply.deadline(&self.store.host.env)));
        let (requests, served) = (self.clone(), reply.raw.served("read"));
        self.store.propose.forwarded.push(served.run(async move {
            let answer = only(read.await).map(|answer| requests.shown_to(region, &key, answer));
            if is_for_another_node(&answer) {
                return reply.refuse(STARTS_OR_STOPS);
            }
            reply.send(&WireResult(answer));
        }));
    }

    fn recall(&self, key: Option<Key>, reply: Responder<Fallible<bool>>) {
        if self.store.host.health.is_isolated() {
            return reply.refuse(ISOLATED);
        }
        // Also shards that hold no slots by this node's slot table, which may be out of date.
        let known = key.is_none().then(|| std::collections::BTreeSet::from_iter(self.store.host.region().shards()));
        let shards = known.as_ref().map_or(vec![None], |known| known.iter().copied().map(Some).collect());
        let store = self.store.clone();
        let recalls = shards.into_iter().map(|shard| Read { shard, query: Query::Recall { key: key.clone() } });
        let recalled = self.store.read_directly(recalls.collect());
        drop(spawn(async move {
            let recalled = recalled.await;
            // A node that is starting knows no shards yet.
            if recalled.is_empty() || recalled.iter().any(Result::is_err) {
                return reply.refuse(STARTS_OR_STOPS);
            }
            // An added shard that this node does not know may hold leases too.
            if let Some(known) = known
                && crate::backend::shard_set::is_complete(&store, &known).await != Ok(true)
            {
                return reply.refuse(STARTS_OR_STOPS);
            }
            reply.send(&WireResult(Ok(true)));
        }));
    }
}

const ISOLATED: &str = "this node has lost the others of its region";
const STARTS_OR_STOPS: &str = "this node is starting or stopping";

/// Whether another node of this region may know better. Whoever is refused asks the next one, but takes an error for the region's word.
fn is_for_another_node<T>(result: &Result<T, Unavailable>) -> bool {
    matches!(result, Err(Unavailable::Loading | Unavailable::NoLeader { .. }))
}

/// Whether an operation comes from a user, and not from a region that puts its sessions in order.
fn is_use(op: &Op) -> bool {
    !(op.is_of_shard()
        || op.destination().is_some()
        || matches!(op, Op::LogoutVersion | Op::Settle { .. } | Op::Swept { .. }))
}
