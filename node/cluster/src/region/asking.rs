//! Queries with the one kind of answer that each has. A node of another version might give another kind, which counts as no answer.

use super::backend::{Backend, Read, Unavailable};
use sojourn_core::{
    Answer, NamespaceId, Query, ShardId, Slot,
    query::{RevocationPage, RevocationsOf},
};

/// The shard that is asked about a user, always the same one. Once a revocation is acknowledged, every shard has it, so one is enough.
pub fn shard_of_user(backend: &dyn Backend, user: &[u8]) -> ShardId {
    backend.region().slots.shard(Slot::of(user))
}

/// The revocation epoch that a login of a user has to have.
pub(crate) async fn epoch(backend: &dyn Backend, namespace: NamespaceId, user: &[u8]) -> Result<u64, Unavailable> {
    let query = Query::RevocationEpoch { namespace, user: user.into() };
    as_epoch(backend.read_one(Some(shard_of_user(backend, user)), query).await)
}

/// The revocation epochs of users, each as the shard beside it knows it.
///
/// # Errors
/// A shard does not answer.
pub async fn epochs(
    backend: &dyn Backend,
    namespace: NamespaceId,
    users: Vec<(ShardId, Box<[u8]>)>,
) -> Result<Vec<u64>, Unavailable> {
    let read = |(shard, user)| Read { shard: Some(shard), query: Query::RevocationEpoch { namespace, user } };
    let reads = users.into_iter().map(read).collect();
    backend.read(reads).await.into_iter().map(as_epoch).collect()
}

/// What each of these shards knows of revocations.
pub(crate) async fn revocations(
    backend: &dyn Backend,
    shards: &[ShardId],
    of: &RevocationsOf,
) -> Result<Vec<RevocationPage>, Unavailable> {
    let read = |shard: &ShardId| Read { shard: Some(*shard), query: Query::Revocations { of: of.clone() } };
    let reads = shards.iter().map(read).collect();
    let page = |answer: Result<Answer, Unavailable>| match answer? {
        Answer::Revocations(page) => Ok(page),
        _other => Err(Unavailable::Loading),
    };
    backend.read(reads).await.into_iter().map(page).collect()
}

fn as_epoch(answer: Result<Answer, Unavailable>) -> Result<u64, Unavailable> {
    if let Answer::Epoch(epoch) = answer? { Ok(epoch) } else { Err(Unavailable::Loading) }
}
