//! The path of a client's request. `docs/internals/architecture.md` has a drawing.
//!
//! 1. [`admit`](crate::backend::admit) applies the namespace's policy. Protocols call it for each command as they build it.
//! 2. [`encode`] compresses and encrypts values, if the namespace asks for that.
//! 3. `route` takes the request to the leader of its shard. A migrating namespace takes a detour through [`migration`].
//! 4. [`propose`] runs at that leader, and logs the write or answers the read.
//! 5. [`reply`] decodes values and reports the result.
//!
//! A single request is a batch of one, and a `Context` travels with it. Each stage owns its state.
//! One that a request does not need costs it a look at the namespace's settings.

mod backend;
pub(crate) mod context;
pub mod encode;
mod end_cause;
mod isolation;
mod late_saves;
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
    backend::{Early, Few, Read, Unavailable, caller::Caller, only},
    routing::{Deadline, ForwardScope},
};
use context::Context;
use encode::{Codec, writes::needs_codec};
use late_saves::Awaited;
use reply::{Observer, Reply};
use sojourn_core::{Answer, Command, Outcome};
use std::sync::Arc;
use store::Store;

/// A region as clients know it, seen from one of its nodes. Cheap to clone.
#[derive(Clone)]
pub struct Pipeline {
    codec: Arc<Codec>,
    observer: Option<Arc<dyn Observer>>,
    /// The connection whose requests these are.
    caller: Option<Caller>,
    /// That of the request of which they are steps.
    deadline: Option<Deadline>,
}

impl Pipeline {
    pub(crate) fn new(codec: Arc<Codec>) -> Self {
        Self { codec, observer: None, caller: None, deadline: None }
    }

    /// For the steps of a request.
    fn within(codec: Arc<Codec>, context: &Context) -> Self {
        let deadline = Some(context.deadline).filter(|deadline| !deadline.is_open());
        Self { codec, observer: None, caller: context.caller.clone(), deadline }
    }

    /// The same pipeline, which reports every operation to `observer`.
    #[must_use]
    pub fn observed_by(self, observer: impl Observer) -> Self {
        Self { observer: Some(Arc::new(observer)), ..self }
    }

    /// That of a request that begins now.
    fn context(&self) -> Context {
        let host = &self.codec.store.host;
        let context = Context::new(host, ForwardScope::World, self.deadline);
        self.caller.iter().fold(context, |context, caller| context.of_caller(host, caller.clone()))
    }

    async fn run_writes(
        self,
        mut commands: Vec<Command>,
        early: Option<Early<Outcome>>,
    ) -> Vec<Result<Outcome, Unavailable>> {
        let (codec, reply) = (&self.codec, Reply::to_writes(self.observer.as_deref(), &commands));
        let (store @ Store { host, migration, route, .. }, mut context) = (&codec.store, self.context());
        let awaited = Awaited::of_writes(host, &mut context, &mut commands);
        let outcomes = if let Some(error) = host.refusal_without_data() {
            vec![Err(if context.caller.is_some() { error.of_write(false) } else { error }); commands.len()]
        } else if needs_codec(&host.region(), &mut commands) {
            Box::pin(Self::within(codec.clone(), &context).write_encoded(commands)).await
        } else if migration.takes_writes(&commands) {
            reply.decode_outcomes(codec, 0, Box::pin(migration.write(&context, commands)).await)
        } else {
            let early = early
                .as_ref()
                .map(|early| |at, outcome| early(at, only(reply.decode_outcomes(codec, at, vec![outcome]))));
            reply.decode_outcomes(
                codec,
                0,
                route.write(&context, commands, early.as_ref().map(|early| early as _)).await,
            )
        };
        awaited.note_outcomes(host, &context, &outcomes);
        reply.finish_writes(store, &outcomes).await;
        outcomes
    }

    async fn run_reads(
        self,
        reads: Few<Read>,
        is_atomic: bool,
        early: Option<Early<Answer>>,
    ) -> Few<Result<Answer, Unavailable>> {
        let (codec, mut reply) = (&self.codec, Reply::to_reads(self.observer.as_deref(), &reads));
        let (Store { host, migration, route, .. }, context) = (&codec.store, self.context());
        let mut answers = if let Some(error) = host.refusal_without_data() {
            smallvec::from_elem(Err(error), reads.len())
        } else if migration.takes_reads(&reads) {
            Box::pin(migration.read(&context, reads.into_vec())).await.into()
        } else {
            let early = early.as_ref().map(|early| {
                |at, answer| {
                    let mut answers = [answer];
                    reply.decode_answers(codec, at, &mut answers);
                    early(at, only(answers));
                }
            });
            route.read(&context, reads, is_atomic, early.as_ref().map(|early| early as _)).await
        };
        reply.decode_answers(codec, 0, &mut answers);
        reply.finish(&answers, |_| false);
        answers
    }
}
