//! The path of a client's request. `docs/architecture.md` has a drawing.
//!
//! 1. [`admit`] applies the namespace's policy. Protocols call it for each command as they build it.
//! 2. [`encode`] compresses and encrypts values, if the namespace asks for that.
//! 3. `route` takes the request to the leader of its shard. A migrating namespace takes a detour through [`migration`].
//! 4. [`propose`] runs at that leader, and logs the write or answers the read.
//! 5. [`reply`] decodes values and reports the result.
//!
//! Each stage owns its state. One that a request does not need costs it a look at the namespace's settings.

pub mod admit;
mod backend;
pub mod encode;
pub mod migration;
pub mod propose;
pub mod reply;
pub(crate) mod route;

use crate::region::{
    RegionNode,
    backend::{Read, Unavailable},
    remote::ForwardScope,
};
use encode::writes::needs_codec;
use reply::{Observer, Reply};
use sojourn_core::{Answer, Command, Outcome};
use std::sync::Arc;

/// One result for each request, in order.
pub type Results<T> = Vec<Result<T, Unavailable>>;

/// A region as clients know it, seen from one of its nodes. Cheap to clone.
#[derive(Clone)]
pub struct Pipeline {
    node: RegionNode,
    observer: Option<Arc<dyn Observer>>,
}

impl Pipeline {
    /// The same pipeline, which reports every operation to `observer`.
    #[must_use]
    pub fn observed_by(self, observer: impl Observer) -> Self {
        Self { observer: Some(Arc::new(observer)), ..self }
    }

    async fn run_writes(self, mut commands: Vec<Command>) -> Results<Outcome> {
        let (node, reply) = (&self.node, Reply::to_writes(self.observer.as_deref(), &commands));
        let outcomes = if needs_codec(&node.host.region(), &mut commands) {
            Box::pin(node.pipeline().write_encoded(commands)).await
        } else {
            reply.decode_outcomes(node, node.route_writes(ForwardScope::World, commands).await)
        };
        reply.finish_writes(node, &outcomes).await;
        outcomes
    }

    async fn run_reads(self, reads: Vec<Read>) -> Results<Answer> {
        let (node, mut reply) = (&self.node, Reply::to_reads(self.observer.as_deref(), &reads));
        let answers = reply.decode_answers(node, node.route_reads(reads).await);
        reply.finish(&answers, |_| false);
        answers
    }
}

impl RegionNode {
    /// This node for callers who know values as clients do.
    pub fn pipeline(&self) -> Pipeline {
        Pipeline { node: self.clone(), observer: None }
    }

    /// Enters the pipeline after the encode stage.
    pub(crate) async fn route_writes(&self, scope: ForwardScope, commands: Vec<Command>) -> Results<Outcome> {
        if self.migration.takes_writes(&commands) {
            return Box::pin(self.migration.write(scope, commands)).await;
        }
        self.route.write(scope, commands).await
    }

    /// The same for reads.
    pub(crate) async fn route_reads(&self, reads: Vec<Read>) -> Results<Answer> {
        if self.migration.takes_reads(&reads) {
            return Box::pin(self.migration.read(reads)).await;
        }
        self.route.read(reads).await
    }
}
