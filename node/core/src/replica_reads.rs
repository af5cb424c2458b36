//! Whether a shard's replica of a session may answer a read, as far as the shard's replicated state decides that.
//!
//! The caller adds what only the shard's leader knows: how recently it heard from the session's primary.

use crate::{Key, Life, Record, RegionId, Stamp, State, Token};

/// What a replica is good for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaStatus {
    /// It may answer if the stream of the primary of this home region is fresh and vouches for it.
    Usable(RegionId),
    /// The reader has seen a later state, which the replica will soon have.
    Behind,
    /// It may not answer.
    Stale,
}

/// The status of the replica under `key` for a reader that has seen `token`.
pub fn replica_status(state: &State, key: &Key, token: Option<Token>, now: Stamp) -> ReplicaStatus {
    match (state.record(key), token) {
        (None, None) => ReplicaStatus::Stale,
        (None, Some(_)) => ReplicaStatus::Behind,
        // The primary's leader may know a later deadline that is not logged yet.
        (Some(record), _) if record.life == Life::Live && record.deadline() <= now => ReplicaStatus::Stale,
        // The new primary is followed already, but writes from before the failover may be missing here.
        (Some(record), _) if state.lacks(record.home) => ReplicaStatus::Stale,
        // An earlier primary may have committed the move, and the destination may have written since.
        (Some(record), _) if record.is_frozen() => ReplicaStatus::Stale,
        // This shard moved the session away and was fenced. The move may never have taken effect.
        (Some(record), _) if state.may_have_moved_too_late(key, &record) => ReplicaStatus::Stale,
        (Some(record), Some(token)) if !token.is_reached_by(&record) => ReplicaStatus::Behind,
        (Some(record), _) => ReplicaStatus::Usable(record.home),
    }
}

/// Whether the record under `key` belongs to another area, so that the shard receives no later changes of it.
pub fn is_unfollowed(state: &State, key: &Key) -> bool {
    let is_abroad = |record: &Record| state.residency().is_abroad(state.region(), key, record);
    state.record(key).is_some_and(|record| is_abroad(&record) || !state.may_hold(key, &record))
}
