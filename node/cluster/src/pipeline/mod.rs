//! The path of a client's request. `docs/internals/architecture.md` has a drawing.
//!
//! 1. [`admit`](crate::backend::admit) applies the namespace's policy. Protocols call it for each command as they build it.
//! 2. [`encode`] compresses and encrypts values, if the namespace asks for that.
//! 3. `route` takes the request to the leader of its shard. A migrating namespace takes a detour through [`migration`].
//! 4. [`propose`] runs at that leader, and logs the write or answers the read.
//! 5. [`reply`] decodes values and reports the result.
//!
//! Each stage owns its state. One that a request does not need costs it a look at the namespace's settings.

mod backend;
pub mod encode;
mod end_cause;
mod isolation;
pub mod memory_guard;
pub mod migrating_rename;
pub mod migration;
mod programs;
pub mod propose;
pub(crate) mod pubsub;
pub(crate) mod remote_requests;
pub mod rename;
pub mod reply;
pub(crate) mod route;
pub mod shard_report;
pub mod store;
pub(crate) mod user_sessions;

use crate::{
    backend::{Early, Read, Results, only},
    routing::ForwardScope,
};
use encode::{Codec, writes::needs_codec};
use reply::{Observer, Reply};
use sojourn_core::{Answer, Command, Outcome};
use std::sync::Arc;
use store::Store;

/// A region as clients know it, seen from one of its nodes. Cheap to clone.
#[derive(Clone)]
pub struct Pipeline {
    codec: Arc<Codec>,
    observer: Option<Arc<dyn Observer>>,
}

impl Pipeline {
    pub(crate) fn new(codec: Arc<Codec>) -> Self {
        Self { codec, observer: None }
    }

    /// The same pipeline, which reports every operation to `observer`.
    #[must_use]
    pub fn observed_by(self, observer: impl Observer) -> Self {
        Self { observer: Some(Arc::new(observer)), ..self }
    }

    async fn run_writes(self, mut commands: Vec<Command>, early: Option<Early<Outcome>>) -> Results<Outcome> {
        let (codec, reply) = (&self.codec, Reply::to_writes(self.observer.as_deref(), &commands));
        let Store { host, migration, route, .. } = &codec.store;
        let outcomes = if needs_codec(&host.region(), &mut commands) {
            Box::pin(Self::new(codec.clone()).write_encoded(commands)).await
        } else if migration.takes_writes(&commands) {
            reply.decode_outcomes(codec, 0, Box::pin(migration.write(ForwardScope::World, commands)).await)
        } else {
            let early = early
                .as_ref()
                .map(|early| |at, outcome| early(at, only(reply.decode_outcomes(codec, at, vec![outcome]))));
            let early = early.as_ref().map(|early| early as _);
            reply.decode_outcomes(codec, 0, route.write_coalesced(commands, early).await)
        };
        reply.finish_writes(&codec.store, &outcomes).await;
        outcomes
    }

    async fn run_reads(self, reads: Vec<Read>, is_atomic: bool, early: Option<Early<Answer>>) -> Results<Answer> {
        let (codec, mut reply) = (&self.codec, Reply::to_reads(self.observer.as_deref(), &reads));
        let Store { migration, route, .. } = &codec.store;
        let answers = if migration.takes_reads(&reads) {
            Box::pin(migration.read(reads)).await
        } else {
            let early =
                early.as_ref().map(|early| |at, answer| early(at, only(reply.decode_answers(codec, at, vec![answer]))));
            route.read_coalesced(reads, is_atomic, early.as_ref().map(|early| early as _)).await
        };
        let answers = reply.decode_answers(codec, 0, answers);
        reply.finish(&answers, |_| false);
        answers
    }
}
