//! What a node needs of the one who moves sessions between this world and another store. `pipeline::migration` brings the
//! requests there.

use super::Unavailable;
use bytes::Bytes;
use futures::future::BoxFuture;
use sojourn_core::{
    Answer, Command, Key, NamespaceId, Outcome, Query,
    migration::{Migration, Phase},
    policy::Namespace,
    region::RegionState,
};
use sojourn_proto::wire_enum;
use std::sync::Arc;

/// The format since which a migration's writes name its home region, and movers of different regions talk to each other.
pub const FENCED_MIGRATION_SINCE: u8 = 12;

/// A request for a session that moves between two stores.
#[derive(Clone, Debug, PartialEq)]
pub enum MovingRequest {
    /// A write.
    Write(Box<Command>),
    /// A read of one session.
    Read(Box<Query>),
}

impl MovingRequest {
    /// The session that decides which node serves the request. Reads are always of one session here.
    pub fn key(&self) -> Option<&Key> {
        match self {
            Self::Write(command) => Some(&command.key),
            Self::Read(query) => query.key(),
        }
    }
}

/// The answer to a [`MovingRequest`].
#[derive(Clone, Debug, PartialEq)]
pub enum MovingAnswer {
    /// To a write.
    Written(Outcome),
    /// To a read.
    Read(Answer),
}

wire_enum!(MovingRequest { 0 => Write[command], 1 => Read[query] });
wire_enum!(MovingAnswer { 0 => Written[outcome], 1 => Read[answer] });

/// Serves the sessions of shards that this node leads while they move between two stores.
pub trait Mover: Send + Sync + 'static {
    /// Carries out requests for sessions of one shard: one result each. Those of one session keep their order.
    fn serve(
        self: Arc<Self>,
        requests: Vec<MovingRequest>,
    ) -> BoxFuture<'static, Vec<Result<MovingAnswer, Unavailable>>>;

    /// Ends all sessions of a user in both stores, and returns how many.
    fn log_out(
        self: Arc<Self>,
        namespace: NamespaceId,
        user: Box<[u8]>,
    ) -> BoxFuture<'static, Result<u64, Unavailable>>;

    /// Answers a question of another node's mover.
    fn answer(self: Arc<Self>, question: Bytes) -> BoxFuture<'static, Vec<u8>>;
}

/// The migration of a session's namespace.
pub(crate) fn migration_of<'a>(region: &'a RegionState, key: &Key) -> Option<&'a Migration> {
    region.namespaces.get(&key.namespace())?.policy.moving.migration.as_ref()
}

/// Whether the sessions of a namespace have to keep their home regions: see [`Migration::has_several_stores`].
pub(crate) fn pins_homes(namespace: &Namespace) -> bool {
    namespace.policy.moving.migration.as_ref().is_some_and(Migration::has_several_stores)
}

/// The migration of a session's namespace, if the old store still has a say in what is answered.
pub(crate) fn migration<'a>(region: &'a RegionState, key: Option<&Key>) -> Option<&'a Migration> {
    migration_of(region, key?).filter(|migration| migration.phase != Phase::Alone)
}
