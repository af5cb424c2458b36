//! Queries with the one kind of answer that each has. A node of another version might give another kind, which counts as no answer.

use super::{Backend, Read, Unavailable};
use sojourn_core::{
    Answer, NamespaceId, Query, ShardId, Slot, View,
    ids::SLOTS,
    query::{Cursor, Filter, Line, RevocationPage, RevocationsOf},
    state::Usage,
};
use std::time::Duration;

/// The pause before the slot table is read again after a shard no longer served some slots. The caller limits how
/// long that may go on.
const SLOTS_PAUSE: Duration = Duration::from_millis(5);

/// Some sessions without their contents, and where the next ones begin.
pub type Scanned = (Vec<Line>, Option<Cursor>);

/// Asks a shard a [`Query::Scan`]. Returns `None`, after a pause, if it does not serve all slots that the query names.
pub(crate) async fn scan(backend: &dyn Backend, shard: ShardId, query: Query) -> Result<Option<Scanned>, Unavailable> {
    match backend.read_one(Some(shard), query).await? {
        Answer::Page { lines, next } => Ok(Some((lines, next))),
        Answer::SlotMoved { .. } => {
            tokio::time::sleep(SLOTS_PAUSE).await;
            Ok(None)
        }
        _other => Err(Unavailable::Loading),
    }
}

/// Sessions in the order of slots, from a position up to the end of its [run](sojourn_core::SlotTable::run_of) at most.
/// Returns `None` if the slots have moved: then the caller looks the run up again.
///
/// # Errors
/// The shard does not answer.
pub async fn scan_run(
    backend: &dyn Backend,
    (shard, last): (ShardId, u16),
    (namespace, filter): (NamespaceId, Filter),
    from: Cursor,
    count: u64,
) -> Result<Option<Scanned>, Unavailable> {
    let query = Query::Scan { namespace, filter, from: Some(from), count, until: Slot::new(last) };
    let Some((mut lines, next)) = scan(backend, shard, query).await? else { return Ok(None) };
    // The shard may also hold later slots. Their sessions are returned when the scan gets there.
    lines.retain(|line| Slot::of(&line.id).number() <= last);
    Ok(Some((lines, next.filter(|next| next.slot <= last).or(after_run(last)))))
}

/// Where a scan goes on after the run that ends with this slot; `None` after the last one.
pub fn after_run(last: u16) -> Option<Cursor> {
    (last + 1 < SLOTS).then_some(Cursor { slot: last + 1, ..Cursor::default() })
}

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
    backend.read(reads).await.into_iter().map(as_revocations).collect()
}

/// The answer to a [`Query::Get`].
pub(crate) fn as_session(answer: Result<Answer, Unavailable>) -> Result<Option<Box<View>>, Unavailable> {
    if let Answer::Record(view) = answer? { Ok(view) } else { Err(Unavailable::Loading) }
}

/// The answer to a [`Query::Count`].
pub(crate) fn as_usage(answer: Result<Answer, Unavailable>) -> Result<Usage, Unavailable> {
    let Answer::Total { sessions, bytes, .. } = answer? else { return Err(Unavailable::Loading) };
    Ok(Usage { sessions, bytes })
}

fn as_revocations(answer: Result<Answer, Unavailable>) -> Result<RevocationPage, Unavailable> {
    if let Answer::Revocations(page) = answer? { Ok(page) } else { Err(Unavailable::Loading) }
}

fn as_epoch(answer: Result<Answer, Unavailable>) -> Result<u64, Unavailable> {
    if let Answer::Epoch(epoch) = answer? { Ok(epoch) } else { Err(Unavailable::Loading) }
}
